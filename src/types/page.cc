#include "types/page.h"

#include <bit>
#include <charconv>
#include <utility>

#include "base/text.h"

namespace flux::types {
namespace {

constexpr size_t kPackedScoreBytes = sizeof(uint64_t);

char* put_varint(char* out, uint64_t value) {
  for (; value >= 0x80; value >>= 7) *out++ = static_cast<char>(value | 0x80);
  *out++ = static_cast<char>(value);
  return out;
}

// Texts of one size mostly differ near one of their ends, so this spares the comparison of all their bytes.
uint64_t both_ends_of(const char* text, size_t size) {
  if (size >= 8) return get_fixed_at<uint64_t>(text) ^ std::rotl(get_fixed_at<uint64_t>(text + size - 8), 29);
  if (size >= 4) return get_fixed_at<uint32_t>(text) | uint64_t{get_fixed_at<uint32_t>(text + size - 4)} << 32;
  return size == 0 ? 0 : static_cast<uint8_t>(text[size - 1]);
}

}  // namespace

size_t Page::find(size_t from, size_t offset, std::string_view name) const {
  const char* const data = bytes_.data();
  const size_t count = size(), ends = ends_at(), items = ends + 2 * count, page_end = bytes_.size();
  const uint64_t wanted = both_ends_of(name.data(), name.size());
  for (size_t end = end_of(from); from < count; ++from) {
    const auto raw = get_fixed_at<uint16_t>(data + ends + 2 * from);
    if ((raw & kCut) != 0) return from;
    const size_t begin = std::exchange(end, items + raw) + offset;
    if (begin + name.size() != end || end > page_end) continue;
    if (both_ends_of(data + begin, name.size()) == wanted && std::string_view(data + begin, name.size()) == name)
      return from;
  }
  return count;
}

bool Page::open() {
  if (bytes_.empty()) return true;
  const auto items = static_cast<Items>(level());
  if (items == Items::kNumbers || items == Items::kScoredNumbers) return unpack(items == Items::kScoredNumbers);
  return bytes_.size() >= ends_at() && size() > 0 && bytes_.size() >= ends_at() + 2 * size() &&
         bytes_.size() <= kBytesMax;
}

bool Page::unpack(bool has_scores) {
  const std::string packed = std::exchange(bytes_, {});
  // Each varint ends with the only byte that lacks the highest bit, and each of its bytes gives up to four characters.
  const auto varints = std::ranges::count_if(packed, [](char byte) { return (byte & 0x80) == 0; });
  const size_t count = static_cast<size_t>(varints) / (has_scores ? 2 : 1);
  if (count == 0 || packed.size() > kBytesMax) return false;
  bytes_.resize(header_bytes(0) + count * (2 + (has_scores ? kPackedScoreBytes : 0)) + 4 * packed.size());
  char* const ends = bytes_.data() + header_bytes(0);
  char* const first = ends + 2 * count;
  char* next = first;
  Decoder decoder(std::string_view(packed).substr(1));
  for (size_t i = 0; i < count; ++i) {
    if (has_scores) put_fixed_at(next, decoder.varint()), next += kPackedScoreBytes;
    const uint64_t zigzag = decoder.varint();
    next = std::to_chars(next, bytes_.data() + bytes_.size(), static_cast<int64_t>(zigzag >> 1 ^ -(zigzag & 1))).ptr;
    put_fixed_at(ends + 2 * i, static_cast<uint16_t>(next - first));
  }
  bytes_.resize(static_cast<size_t>(next - bytes_.data()));
  set_size(count);
  return decoder.ok() && decoder.done() && bytes_.size() <= kBytesMax;
}

bool Page::append_packed(Items items, std::string& out) const {
  if (items == Items::kAny || bytes_.empty() || level() != 0) return false;
  const size_t skipped = items == Items::kScoredNumbers ? kPackedScoreBytes : 0;
  const auto number_of = [skipped](Item each) {
    return each.is_cut || each.bytes.size() < skipped ? std::nullopt : parse_integer(each.bytes.substr(skipped));
  };
  if (!number_of(item(0))) return false;
  const size_t before = out.size(), count = size();
  // No number grows, and a score grows by its end at most.
  out.resize(before + bytes_.size());
  char* next = out.data() + before;
  *next++ = static_cast<char>(items);
  for (size_t i = 0; i < count; ++i) {
    const Item each = item(i);
    const std::optional<int64_t> number = number_of(each);
    // The items of a damaged page may overlap.
    if (!number || static_cast<size_t>(out.data() + out.size() - next) < each.bytes.size() + 2)
      return out.resize(before), false;
    if (skipped != 0) next = put_varint(next, get_fixed_at<uint64_t>(each.bytes.data()));
    next = put_varint(next, static_cast<uint64_t>(*number) << 1 ^ static_cast<uint64_t>(*number >> 63));
  }
  out.resize(static_cast<size_t>(next - out.data()));
  return true;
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
