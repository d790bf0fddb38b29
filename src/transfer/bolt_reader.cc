#include "transfer/bolt_reader.h"

#include <optional>

#include "base/codec.h"
#include "base/text.h"
#include "transfer/bolt_format.h"

namespace flux::transfer::bolt {
namespace {

constexpr uint64_t kPageBytesMin = 1_KiB, kPageBytesMax = 16_MiB;
constexpr size_t kDepthMax = 32;

Status damaged(std::string_view what) {
  return {ErrorCode::kCorruption, "its database is damaged: " + std::string(what)};
}

struct Meta {
  uint64_t page_bytes = 0;
  std::string_view root;
  uint64_t pages = 0;
  uint64_t transaction = 0;
};

std::optional<Meta> meta_at(std::string_view file, uint64_t offset) {
  if (offset + kPageBytesMin > file.size()) return std::nullopt;
  const std::string_view bytes = file.substr(offset + kHeaderBytes, kHashedMetaBytes + sizeof(uint64_t));
  Decoder in(bytes);
  if (in.u32() != kMagic || in.u32() != kVersion) return std::nullopt;
  Meta meta{.page_bytes = in.u32()};
  in.u32();
  meta.root = in.raw(kBucketBytes);
  in.u64();
  meta.pages = in.u64(), meta.transaction = in.u64();
  const bool is_right = in.u64() == fnv1a(bytes.substr(0, kHashedMetaBytes));
  return is_right && meta.page_bytes >= kPageBytesMin && meta.page_bytes <= kPageBytesMax ? std::optional(meta)
                                                                                          : std::nullopt;
}

}  // namespace

// Keys must ascend, and pages must not be empty, so no page can be walked twice.
class Reader::Walk {
 public:
  Walk(const Reader& reader, uint32_t flags, Visit visit) : reader_(reader), flags_(flags), visit_(visit) {}

  Status run(std::string_view bucket) {
    if (bucket.size() < kBucketBytes) return damaged("a bucket is cut off");
    const uint64_t root = Decoder(bucket).u64();
    return root == 0 ? walk(bucket.substr(kBucketBytes), 0) : walk_page(root, 0);
  }

 private:
  Status walk_page(uint64_t id, size_t depth) {
    const uint64_t page_bytes = reader_.page_bytes_, pages = reader_.pages_.size() / page_bytes;
    if (id < 2 || id >= pages || depth > kDepthMax) return damaged("a page is outside the file");
    Decoder header(reader_.pages_.substr(id * page_bytes));
    const uint64_t own_id = header.u64();
    header.u32();
    const uint64_t further = header.u32();
    if (own_id != id || further >= pages - id) return damaged("a page is not where it belongs");
    return walk(reader_.pages_.substr(id * page_bytes, (1 + further) * page_bytes), depth);
  }

  Status walk(std::string_view page, size_t depth) {
    Decoder in(page);
    in.u64();
    const uint16_t kind = in.u16(), count = in.u16();
    in.u32();
    if (!in.ok() || (kind != kBranch && kind != kLeaf) || in.remaining() < count * kElementBytes)
      return damaged("a page is malformed");
    if (count == 0 && depth > 0) return damaged("a page is empty");
    for (uint64_t at = kHeaderBytes; at < kHeaderBytes + count * kElementBytes; at += kElementBytes) {
      FLUX_RETURN_IF_ERROR(kind == kLeaf ? take(page.substr(at))
                                         : walk_page(Decoder(page.substr(at + 8)).u64(), depth + 1));
    }
    return {};
  }

  // `bytes`: from a leaf's element to the end of its page.
  Status take(std::string_view bytes) {
    Decoder in(bytes);
    const uint64_t flags = in.u32(), offset = in.u32(), key_bytes = in.u32(), value_bytes = in.u32();
    taken_bytes_ += key_bytes + value_bytes;
    if (offset + key_bytes + value_bytes > bytes.size() || taken_bytes_ > reader_.pages_.size())
      return damaged("a pair is outside its page");
    const std::string_view key = bytes.substr(offset, key_bytes);
    if (flags != flags_ || key <= std::exchange(last_, key)) return damaged("its keys are out of order");
    return visit_(key, bytes.substr(offset + key_bytes, value_bytes));
  }

  const Reader& reader_;
  const uint32_t flags_;
  const Visit visit_;
  std::string_view last_;
  uint64_t taken_bytes_ = 0;
};

bool is_database(std::string_view file) {
  return file.size() > kHeaderBytes && Decoder(file.substr(kHeaderBytes)).u32() == kMagic;
}

Result<Reader> Reader::open(std::string_view file) {
  std::optional<Meta> meta = meta_at(file, 0);
  const std::optional<Meta> second = meta ? meta_at(file, meta->page_bytes) : std::nullopt;
  // A snapshot is written whole, so the older of the two is no way out of damage.
  if (!second || second->page_bytes != meta->page_bytes) return damaged("its first pages are wrong");
  if (second->transaction > meta->transaction) meta = second;
  if (meta->pages > file.size() / meta->page_bytes) return damaged("it is cut off");
  Reader reader(file.substr(0, meta->pages * meta->page_bytes), meta->page_bytes);
  const auto add = [&](std::string_view name, std::string_view bucket) {
    return reader.buckets_[name] = bucket, Status();
  };
  FLUX_RETURN_IF_ERROR(Walk(reader, kIsBucket, add).run(meta->root));
  return reader;
}

Status Reader::visit(std::string_view bucket, Visit visit) const {
  const auto found = buckets_.find(bucket);
  return found != buckets_.end() ? Walk(*this, 0, visit).run(found->second) : Status();
}

}  // namespace flux::transfer::bolt
