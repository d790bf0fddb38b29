#include "transfer/bolt_writer.h"

#include "base/codec.h"
#include "base/text.h"
#include "transfer/bolt_format.h"

namespace flux::transfer::bolt {
namespace {

constexpr uint64_t kPageBytes = 4_KiB;
constexpr uint64_t kFreeListPage = 2;

std::string page_header(uint64_t id, uint16_t kind, size_t count, uint64_t further) {
  std::string header;
  Encoder out(header);
  out.u64(id), out.u16(kind), out.u16(static_cast<uint16_t>(count)), out.u32(static_cast<uint32_t>(further));
  return header;
}

}  // namespace

Status Writer::add(std::string_view key, std::string_view value) {
  const size_t bytes = kElementBytes + key.size() + value.size();
  if (!leaf_.empty() && kHeaderBytes + leaf_bytes_ + bytes > kPageBytes) FLUX_RETURN_IF_ERROR(end_leaf(0));
  leaf_.push_back({std::string(key), std::string(value)});
  leaf_bytes_ += bytes;
  return {};
}

Status Writer::end_leaf(uint32_t flags) {
  FLUX_TRY(leaves_.emplace_back(), write_page(kLeaf, flags, std::exchange(leaf_, {})));
  return leaf_bytes_ = 0, Status();
}

Result<std::string> Writer::end_tree(uint32_t flags) {
  FLUX_RETURN_IF_ERROR(end_leaf(flags));
  Elements level = std::exchange(leaves_, {});
  while (level.size() > 1) {
    Elements above, branch;
    size_t bytes = kHeaderBytes;
    for (size_t i = 0; i < level.size(); ++i) {
      const size_t more = kElementBytes + level[i].key.size();
      // bbolt stops at a branch with one child.
      if (branch.size() >= 2 && level.size() - i >= 2 && bytes + more > kPageBytes) {
        FLUX_TRY(above.emplace_back(), write_page(kBranch, 0, std::exchange(branch, {})));
        bytes = kHeaderBytes;
      }
      branch.push_back(std::move(level[i]));
      bytes += more;
    }
    FLUX_TRY(above.emplace_back(), write_page(kBranch, 0, branch));
    level = std::move(above);
  }
  std::string bucket;
  Encoder(bucket).u64(level.front().child), Encoder(bucket).u64(0);
  return bucket;
}

Result<Writer::Element> Writer::write_page(uint16_t kind, uint32_t flags, const Elements& elements) {
  std::string list, data;
  Encoder out(list);
  for (size_t i = 0; i < elements.size(); ++i) {
    const auto& [key, value, child] = elements[i];
    if (kind == kLeaf) out.u32(flags);
    out.u32(static_cast<uint32_t>((elements.size() - i) * kElementBytes + data.size()));
    out.u32(static_cast<uint32_t>(key.size()));
    kind == kLeaf ? out.u32(static_cast<uint32_t>(value.size())) : out.u64(child);
    data.append(key).append(value);
  }
  const uint64_t pages = (kHeaderBytes + list.size() + data.size() + kPageBytes - 1) / kPageBytes;
  const uint64_t id = std::exchange(next_page_, next_page_ + pages);
  std::string page = page_header(id, kind, elements.size(), pages - 1) + list + data;
  page.resize(pages * kPageBytes);
  FLUX_RETURN_IF_ERROR(file_.write_at(id * kPageBytes, page));
  return Element{.key = elements.empty() ? "" : elements.front().key, .child = id};
}

Status Writer::end_bucket(std::string name) {
  FLUX_TRY(buckets_[std::move(name)], end_tree(0));
  return {};
}

Result<uint64_t> Writer::finish() {
  for (const auto& [name, bucket] : buckets_) leaf_.push_back({name, bucket});
  FLUX_TRY(const std::string root, end_tree(kIsBucket));
  std::string first_pages;
  for (uint64_t id = 0; id < kFreeListPage; ++id) {
    std::string meta;
    Encoder out(meta);
    out.u32(kMagic), out.u32(kVersion), out.u32(kPageBytes), out.u32(0);
    meta += root;
    out.u64(kFreeListPage), out.u64(next_page_), out.u64(id);
    out.u64(fnv1a(meta));
    first_pages += page_header(id, kMeta, 0, 0) + meta;
    first_pages.resize((id + 1) * kPageBytes);
  }
  first_pages += page_header(kFreeListPage, kFreeList, 0, 0);
  first_pages.resize((kFreeListPage + 1) * kPageBytes);
  FLUX_RETURN_IF_ERROR(file_.write_at(0, first_pages));
  return next_page_ * kPageBytes;
}

}  // namespace flux::transfer::bolt
