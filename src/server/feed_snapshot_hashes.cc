#include "server/feed_snapshot_hashes.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "api/elements.h"
#include "api/limits.h"

namespace flux::server {
namespace {

// Most hashes are small, so several share the wait for a quorum. Each answer has up to api::kAnswerBytesMax.
constexpr size_t kHashesAtOnce = 8;
constexpr uint64_t kHashPageFields = 1'000;

}  // namespace

void HashReader::add(const api::Change& read) {
  hashes_.push_back({.encoded_key = std::string(read.key),
                     .read = {.kind = api::ChangeKind::kRead,
                              .version = read.version,
                              .previous = read.previous,
                              .deadline = read.deadline,
                              .type = api::ValueType::kHash}});
}

void HashReader::next(Done done) {
  done_ = std::move(done);
  page_ = std::make_shared<KeysPage>();
  asked_ = std::min(hashes_.size(), kHashesAtOnce);
  for (size_t i = 0; i < asked_; ++i) ask(hashes_[i]);
}

void HashReader::ask(Hash& hash) {
  const std::array<std::string_view, 1> keys = {api::decoded_key(hash.encoded_key)};
  const std::string arguments = write_fields(api::HashScan{.cursor = hash.cursor, .count = kHashPageFields});
  kv_.read({.what = api::GetRequest{.keys = keys, .query = {.aspect = api::Aspect::kHashScan, .arguments = arguments}},
            .keyspace = keyspace_,
            .consistency = api::Consistency::kLinearizable},
           [this, alive = alive_, &hash](const api::ReadReply& reply) {
             if (!*alive) return;
             if (Status status = take(hash, reply); !status.ok()) status_ = std::move(status);
             if (--asked_ > 0) return;
             const auto asked_end = hashes_.begin() + static_cast<ptrdiff_t>(std::min(hashes_.size(), kHashesAtOnce));
             hashes_.erase(std::remove_if(hashes_.begin(), asked_end, [](const Hash& each) { return each.is_read; }),
                           asked_end);
             // The callback may destroy the reader.
             std::exchange(done_, nullptr)(std::exchange(status_, {}), std::exchange(page_, nullptr));
           });
}

Status HashReader::take(Hash& hash, const api::ReadReply& reply) {
  const ErrorCode code = reply.status.code();
  const bool is_gone = code == ErrorCode::kWrongType || (reply.status.ok() && !reply.items[0].found);
  if (is_gone || code == ErrorCode::kPermissionDenied) {
    if (!is_gone) add_to_page(hash, std::string(api::unlisted_edits()));
    hash.is_read = true;
    return {};
  }
  FLUX_RETURN_IF_ERROR(reply.status);
  FLUX_TRY(const api::Strings list, api::read_strings(reply.items[0].value));
  if (list.size() % 2 != 1) return {ErrorCode::kCorruption, "a page of a hash has no cursor"};
  newest_ = std::max(newest_, reply.items[0].version);
  std::string edits;
  if (hash.cursor == 0) append_fields(edits, api::HashEdit{.kind = api::HashEdit::Kind::kClear});
  for (size_t i = 1; i < list.size(); i += 2) {
    const std::string field = write_fields(api::HashEdit{.name = list[i], .value = list[i + 1]});
    if (!edits.empty() && edits.size() + field.size() > api::kHashEditsBytesMax) {
      add_to_page(hash, std::exchange(edits, {}));
    }
    edits += field;
  }
  if (!edits.empty()) add_to_page(hash, std::move(edits));
  hash.cursor = 0;
  std::from_chars(list[0].data(), list[0].data() + list[0].size(), hash.cursor);
  hash.is_read = hash.cursor == 0;
  return {};
}

void HashReader::add_to_page(const Hash& hash, std::string edits) {
  api::Change& read = page_->keys.emplace_back(hash.read);
  read.key = page_->keep(hash.encoded_key);
  read.edits = page_->keep(std::move(edits));
}

}  // namespace flux::server
