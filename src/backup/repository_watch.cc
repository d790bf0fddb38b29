#include "backup/repository_watch.h"

#include <algorithm>

#include "backup/base_copy.h"
#include "base/portion.h"

namespace flux::backup {

Status RepositoryWatch::look(const std::vector<Base>& bases, LinkNumber cut) {
  if (bases.empty()) return {};
  std::erase_if(pieces_, [&](const auto& each) { return std::ranges::count(bases, each.first, &Base::id) == 0; });
  FLUX_TRY(const LinkNumber after_oldest, look_at_links(std::ranges::min(bases, {}, &Base::began).began, cut));
  if (next_link_ < after_oldest || next_link_ > cut) next_link_ = after_oldest;
  FLUX_TRY(next_link_, look_at_links(next_link_, cut));
  return look_at_base(bases[next_base_++ % bases.size()]);
}

// The listings of some stores lag, so only a read proves that an object is missing.
Result<LinkNumber> RepositoryWatch::look_at_links(LinkNumber first, LinkNumber last) const {
  if (first > last) return first;
  FLUX_TRY(const std::vector<std::string> names,
           repository_.store().list("log/", link_name(LinkNumber(first.value() - 1))));
  LinkNumber next = first;
  for (const std::string& name : names) {
    if (next <= last && name == link_name(next)) next = next + 1;
  }
  if (next > last || (!names.empty() && names.back() < link_name(next))) return next;
  FLUX_RETURN_IF_ERROR(repository_.get(link_name(next)).status());
  return next + 1;
}

Status RepositoryWatch::look_at_base(const Base& base) {
  std::vector<uint64_t> present;
  FLUX_RETURN_IF_ERROR(repository_.for_each_name(base_folder(base), [&](const std::string& name) {
    if (const std::optional<uint64_t> offset = number_in(name)) present.push_back(*offset);
    return Status();
  }));
  if (!pieces_.contains(base.id)) FLUX_RETURN_IF_ERROR(look_for_gaps(base, present));
  std::vector<uint64_t>& known = pieces_.try_emplace(base.id, std::vector<uint64_t>{0}).first->second;
  for (const uint64_t offset : known) {
    if (!std::ranges::binary_search(present, offset)) return repository_.get(piece_name(base, offset)).status();
  }
  known = std::move(present);
  return {};
}

// Listings have no sizes. But only the last piece may be small, so few pieces need a read.
Status RepositoryWatch::look_for_gaps(const Base& base, const std::vector<uint64_t>& offsets) const {
  const uint64_t piece_bytes_min = portion(BaseCopy::kPieceBytes);
  for (size_t i = 0; i < offsets.size(); ++i) {
    const bool is_last = i + 1 == offsets.size();
    const uint64_t next = is_last ? base.bytes : offsets[i + 1];
    if (next - offsets[i] < piece_bytes_min * (is_last ? 1 : 2)) continue;
    FLUX_TRY(const std::string piece, repository_.get(piece_name(base, offsets[i])));
    const uint64_t end = offsets[i] + piece.size();
    if (end < next) FLUX_RETURN_IF_ERROR(repository_.get(piece_name(base, end)).status());
  }
  return {};
}

}  // namespace flux::backup
