#include "types/page.h"

namespace flux::types {

bool Page::is_well_formed() const {
  if (bytes_.empty()) return true;
  return bytes_.size() >= ends_at() && size() > 0 && bytes_.size() >= ends_at() + 2 * size() &&
         bytes_.size() <= kBytesMax;
}

// `by` may be the complement of a negative distance.
void Page::shift_ends(size_t first, size_t by) {
  char* const ends = bytes_.data() + ends_at();
  for (size_t i = first, count = size(); i < count; ++i) {
    put_fixed_at(ends + 2 * i, static_cast<uint16_t>(get_fixed_at<uint16_t>(ends + 2 * i) + by));
  }
}

void Page::insert(size_t place, Item item) {
  if (bytes_.empty()) bytes_.assign(header_bytes(0), '\0');
  const size_t at = end_of(place), end_at = ends_at() + 2 * place, old_bytes = bytes_.size();
  const size_t end = at - ends_at() - 2 * size() + item.bytes.size();
  bytes_.resize(old_bytes + 2 + item.bytes.size());
  char* const data = bytes_.data();
  std::memmove(data + at + 2 + item.bytes.size(), data + at, old_bytes - at);
  std::memmove(data + end_at + 2, data + end_at, at - end_at);
  item.bytes.copy(data + at + 2, item.bytes.size());
  put_fixed_at(data + end_at, static_cast<uint16_t>(end | (item.is_cut ? kCut : 0U)));
  set_size(size() + 1);
  shift_ends(place + 1, item.bytes.size());
}

void Page::erase(size_t first, size_t count) {
  if (count >= size()) return bytes_.clear();
  const size_t end = end_of(first + count), begin = std::min(end_of(first), end);
  bytes_.erase(begin, end - begin);
  bytes_.erase(ends_at() + 2 * first, 2 * count);
  set_size(size() - count);
  shift_ends(first, begin - end);
}

Page Page::split(size_t first) {
  Page upper = *this;
  upper.erase(0, first);
  erase(first, size() - first);
  return upper;
}

void Page::append(const Page& other) {
  for (size_t i = 0; i < other.size(); ++i) insert(size(), other.item(i));
}

size_t Page::middle() const {
  const size_t half = (end_of(0) + bytes_.size()) / 2;
  size_t place = 1;
  while (place + 1 < size() && end_of(place) < half) ++place;
  return place;
}

void Page::set_total(uint64_t total, size_t loose) {
  put_number(bytes_.data() + 3, total);
  put_fixed_at(bytes_.data() + 3 + kNumberBytes, static_cast<uint16_t>(loose));
}

}  // namespace flux::types
