#include "transfer/digest.h"

#include <algorithm>
#include <vector>

#include "base/overloaded.h"
#include "rdb/dump.h"
#include "rdb/value_reader.h"
#include "types/stream_contents.h"
#include "types/xxh3.h"

namespace flux::transfer {
namespace {

class Digest {
 public:
  uint64_t sum() const { return sum_; }

  void add(const rdb::Piece& piece) {
    using enum api::ValueType;
    type_ = piece.type;
    if (type_ == kString) return add_string(piece.contents);
    if (type_ == kHash) {
      std::ignore = rdb::for_each_field(piece.contents, [this](std::string_view name, std::string_view value,
                                                               uint64_t deadline) { add(deadline, name, value); });
      return;
    }
    for (Decoder in(piece.contents); in.remaining() > 0;) {
      const std::string_view element = in.bytes();
      if (type_ == kStream) add_record(element);
      if (type_ == kBloom) add(count_++, element);
      if (type_ == kList || type_ == kSet) add(type_ == kList ? count_++ : 0, element);
      if (type_ != kSortedSet) continue;
      const std::string_view score = in.bytes();
      add(0, element, score == "-0" ? "0" : score);
    }
  }

 private:
  // A sum does not depend on the order of its terms.
  void add(uint64_t number, std::string_view first, std::string_view second = {}) {
    buffer_.assign(1, static_cast<char>(type_));
    Encoder out(buffer_);
    out.u64(number), out.bytes(first), out.raw(second);
    sum_ += types::xxh3(buffer_);
  }

  void add_string(std::string_view text) {
    constexpr size_t kHyperLogLogHeaderBytes = 16;
    const bool has_cache = count_ == 0 && text.starts_with("HYLL") && text.size() >= kHyperLogLogHeaderBytes;
    has_cache ? add(count_++, text.substr(0, 5), text.substr(kHyperLogLogHeaderBytes)) : add(count_++, text);
  }

  void add_record(std::string_view bytes) {
    const Result<types::StreamRecord> record = read_fields<types::StreamRecord>(bytes, "a record of a stream");
    if (!record.ok()) return;
    std::visit(Overloaded{
                   [&](const types::StreamEntry& each) { entries_.push_back(each.id), add(0, bytes); },
                   [&](const types::StreamCounters& each) { add(1, each.last_id.key()); },
                   [&](const types::StreamGroup& each) { add(2, each.name, each.last_delivered.key()); },
                   [&](const types::StreamConsumer&) {},
                   [&](const types::StreamActivity&) {},
                   [&](const types::StreamProducing&) {},
                   [&](const types::StreamProduced&) {},
                   [&](const types::StreamPending& each) {
                     if (std::ranges::binary_search(entries_, each.id))
                       add(3, each.group, each.id.key() + std::string(each.consumer));
                   },
               },
               *record);
  }

  api::ValueType type_ = api::ValueType::kString;
  uint64_t count_ = 0;
  uint64_t sum_ = 0;
  std::vector<types::StreamId> entries_;  // in their order
  std::string buffer_;
};

}  // namespace

std::optional<uint64_t> digest_of(std::string_view key, std::string_view payload) {
  const std::optional<std::string_view> body = rdb::body_of_dump(payload);
  if (!body) return std::nullopt;
  Digest digest;
  const auto add = [&](const rdb::Piece& piece) { return digest.add(piece), true; };
  rdb::PieceMaker pieces({.bytes = 1_MiB}, add);
  rdb::Input in(*body);
  const uint8_t type = in.u8();
  const rdb::Loss loss = rdb::read_value(in, type, rdb::family_of_body(*body), pieces);
  const bool has_place = !loss.is_whole && rdb::excess_of(key.size(), type, pieces).empty();
  // The digest has neither the mark that FluxKV adds to a document, nor the records that it adds to a stream.
  const bool is_whole =
      in.done() || rdb::has_document_mark(*body) || in.raw(rdb::kOwnRecordsMark.size()) == rdb::kOwnRecordsMark;
  return is_whole && has_place ? std::optional(digest.sum()) : std::nullopt;
}

}  // namespace flux::transfer
