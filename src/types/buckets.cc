#include "types/buckets.h"

#include <algorithm>
#include <array>
#include <bit>
#include <numeric>

#include "base/fields.h"
#include "types/xxh3.h"

namespace flux::types {
namespace {

// The bounds of the average size of a bucket. Those that were not halved in this round are twice as large as the
// others.
constexpr uint64_t kBucketBytesMax = 320;
constexpr uint64_t kBucketBytesMin = 128;
constexpr uint64_t kBucketsMax = uint64_t{1} << 31;
constexpr size_t kEndBytes = 2;  // of an item in its page

}  // namespace

void Buckets::load(std::string_view state) {
  if (state.empty()) {
    state_.bytes = shape_.has_root ? pages_.read(Pages::kRoot).bytes().size() : 0;
    if (state_.bytes > 0) state_.bytes -= Page(0).bytes().size();
    return;
  }
  state_ = pages_.context().take(read_fields<State>(state, "the state of a hash table"));
  if (state_.count == 0 || state_.count > kBucketsMax) state_ = {}, pages_.fail_as_damaged();
}

std::string Buckets::state() const { return write_fields(state_); }

uint32_t Buckets::place_of(std::string_view name) const { return static_cast<uint32_t>(xxh3(name, state_.seed) >> 32); }

bool Buckets::has_name(Item item, std::string_view name, uint32_t place) const {
  if (!item.is_cut) {
    // Names of one size mostly differ at their ends, which spares the comparison of all bytes.
    return item.bytes.size() == shape_.name_offset + name.size() &&
           (name.empty() || (item.bytes.back() == name.back() && item.bytes.ends_with(name)));
  }
  if (Pages::place_of(item) != place || Pages::size_of(item) != shape_.name_offset + name.size()) return false;
  std::string buffer;
  return pages_.element_of(item, buffer).ends_with(name);
}

Buckets::Range Buckets::range_of(uint32_t place, uint64_t count) {
  uint64_t size = (uint64_t{1} << 32) / std::bit_floor(count);
  if (place < next_halved(count)) size /= 2;
  const uint64_t first = place & ~(size - 1);
  return {.first = static_cast<uint32_t>(first), .end = static_cast<uint32_t>(first + size)};
}

uint32_t Buckets::next_halved(uint64_t count) {
  return static_cast<uint32_t>((count - std::bit_floor(count)) << (33 - std::bit_width(count)));
}

uint64_t Buckets::number_of(uint32_t first) const {
  return shape_.has_root && is_single() ? Pages::kRoot : Pages::indexed(first);
}

Buckets::Slot Buckets::find(std::string_view name) const {
  pages_.context().count(1 + name.size() / WorkMeter::kStepBytes);
  Slot slot{.place = place_of(name)};
  slot.bucket = number_of(range_of(slot.place, state_.count).first);
  const Page& page = pages_.read(slot.bucket);
  slot.index = index_in(page, name, slot.place);
  if (slot.index < page.size()) slot.item = page.item(slot.index);
  return slot;
}

size_t Buckets::index_in(const Page& page, std::string_view name, uint32_t place) const {
  for (size_t index = 0;; ++index) {
    index = page.find(index, shape_.name_offset, name);
    if (index == page.size() || !page.item(index).is_cut || has_name(page.item(index), name, place)) return index;
  }
}

bool Buckets::has_room(const Page& page) const {
  if (page.bytes().size() <= Page::kBytesMax / 2) return true;
  pages_.context().fail({ErrorCode::kTooLarge, "too many members have the same hash"});
  return false;
}

void Buckets::put(const Slot& slot, Item item) {
  Page& page = pages_.change(slot.bucket);
  if (!has_room(page)) return;
  if (slot.item) state_.bytes -= slot.item->bytes.size() + kEndBytes, page.erase(slot.index, 1);
  page.insert(slot.index, item);
  state_.bytes += item.bytes.size() + kEndBytes;
  if (is_single() && state_.bytes < Page::kBytesTarget) return;
  while (state_.bytes > state_.count * kBucketBytesMax && state_.count < kBucketsMax && pages_.context().ok()) grow();
}

void Buckets::erase(const Slot& slot) {
  if (!slot.item) return pages_.fail_as_damaged();
  state_.bytes -= slot.item->bytes.size() + kEndBytes;
  pages_.change(slot.bucket).erase(slot.index, 1);
  while (!is_single() && state_.bytes < state_.count * kBucketBytesMin && pages_.context().ok()) shrink();
}

void Buckets::grow() {
  const uint32_t first = next_halved(state_.count);
  const Page old = std::exchange(pages_.change(number_of(first)), {});
  const uint32_t middle = range_of(first, ++state_.count).end;
  Page& lower = pages_.change(number_of(first));
  Page& upper = pages_.change(number_of(middle));
  for (size_t i = 0; i < old.size(); ++i) {
    const Item item = old.item(i);
    const size_t name_at = std::min(shape_.name_offset, item.bytes.size());
    Page& half = (item.is_cut ? Pages::place_of(item) : place_of(item.bytes.substr(name_at))) < middle ? lower : upper;
    half.insert(half.size(), item);
  }
}

void Buckets::shrink() {
  const uint32_t first = next_halved(state_.count - 1);
  Page joined = std::exchange(pages_.change(number_of(first)), {});
  const Page upper = std::exchange(pages_.change(number_of(range_of(first, state_.count).end)), {});
  if (joined.bytes().size() + upper.bytes().size() > Page::kBytesMax) {
    return pages_.context().fail({ErrorCode::kTooLarge, "too many members have the same hash"});
  }
  joined.append(upper);
  --state_.count;
  pages_.change(number_of(first)) = std::move(joined);
}

// A radix sort.
std::vector<Buckets::Placed> Buckets::by_place(const Names& names) const {
  std::vector<Placed> placed, sorted(names.size());
  placed.reserve(names.size());
  for (uint32_t i = 0; i < names.size(); ++i) {
    pages_.context().count(1 + names[i].size() / WorkMeter::kStepBytes);
    placed.push_back({place_of(names[i]), i});
  }
  if (constexpr size_t kFew = 200; placed.size() < kFew) {
    std::ranges::sort(placed, {}, [](Placed each) { return std::pair(each.place, each.index); });
    return placed;
  }
  for (unsigned shift = 0; shift < 32; shift += 8, placed.swap(sorted)) {
    std::array<uint32_t, 256> next{};
    for (const Placed each : placed) ++next[each.place >> shift & 0xFF];
    std::exclusive_scan(next.begin(), next.end(), next.begin(), 0U);
    for (const Placed each : placed) sorted[next[each.place >> shift & 0xFF]++] = each;
    pages_.context().count();
  }
  return placed;
}

const Page& Buckets::peek(uint32_t first, Page& scratch) const {
  const uint64_t number = number_of(first);
  return number == Pages::kRoot ? pages_.read(number) : pages_.peek(number, scratch);
}

std::vector<bool> Buckets::find_all(const Names& names) const {
  std::vector<bool> found(names.size());
  Page scratch;
  const Page* page = nullptr;
  uint32_t first = 0;
  for (const auto [place, index] : by_place(names)) {
    pages_.context().count();
    const uint32_t before = std::exchange(first, range_of(place, state_.count).first);
    if (page == nullptr || first != before) page = &peek(first, scratch);
    found[index] = index_in(*page, names[index], place) < page->size();
  }
  return found;
}

std::vector<bool> Buckets::fill(const Names& names) {
  Context& context = pages_.context();
  std::vector<Placed> placed = by_place(names);
  std::vector<bool> is_new(names.size());
  size_t kept = 0;
  for (const Placed each : placed) {
    context.count();
    bool is_known = false;
    for (size_t i = kept; i > 0 && placed[i - 1].place == each.place && !is_known; --i)
      is_known = names[placed[i - 1].index] == names[each.index];
    if (!is_known) is_new[each.index] = true, placed[kept++] = each;
  }
  placed.resize(kept);
  for (size_t i = 0; i < names.size(); ++i) state_.bytes += is_new[i] ? names[i].size() + kEndBytes : 0;

  if (state_.bytes >= Page::kBytesTarget) {
    pages_.change(Pages::indexed(0));
    while (state_.bytes > state_.count * kBucketBytesMax) {
      const uint32_t halved = next_halved(state_.count);
      pages_.change(Pages::indexed(range_of(halved, ++state_.count).end));
    }
  }
  for (auto begin = placed.begin(); begin != placed.end() && context.ok();) {
    const Range range = range_of(begin->place, state_.count);
    const auto end =
        std::find_if(begin, placed.end(), [&](Placed each) { return range.end != 0 && each.place >= range.end; });
    std::ranges::sort(begin, end, {}, &Placed::index);
    Page& page = pages_.change(number_of(range.first));
    for (; begin != end && has_room(page); ++begin) context.count(), page.insert(page.size(), {names[begin->index]});
  }
  return is_new;
}

uint32_t Buckets::visit_bucket(uint32_t place, absl::FunctionRef<void(Item)> visit) const {
  const Range range = range_of(place, state_.count);
  Page scratch;
  const Page& page = peek(range.first, scratch);
  pages_.context().count(1 + page.size());
  for (size_t i = 0; i < page.size(); ++i) visit(page.item(i));
  return pages_.context().ok() ? range.end : 0;
}

// Each try chooses one of many equal slots of the places, of which a bucket's items have the first. So all items have
// the same chance, unless their bucket is unusually full.
Item Buckets::draw(Rng& rng, uint64_t items) const {
  constexpr uint64_t kEvenTries = 64;
  auto place = static_cast<uint32_t>(rng.next());
  for (uint64_t tries = 0; tries <= kEvenTries + state_.count && pages_.context().ok(); ++tries) {
    const Range range = range_of(place, state_.count);
    const Page& page = pages_.read(number_of(range.first));
    const bool is_halved = place < next_halved(state_.count);
    const uint64_t slots = (items / std::bit_floor(state_.count) + 3) * (is_halved ? 1 : 2);
    const bool takes_any = is_single() || tries >= kEvenTries;
    if (page.size() > 0) {
      const uint64_t slot = rng.below(takes_any ? page.size() : std::max<uint64_t>(slots, page.size()));
      if (slot < page.size()) return page.item(slot);
    }
    place = takes_any ? range.end : static_cast<uint32_t>(rng.next());
  }
  pages_.fail_as_damaged();
  return {};
}

}  // namespace flux::types
