#include "engine/memory/leaf.h"

#include <malloc.h>

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <new>
#include <utility>

#include "base/check.h"

namespace flux::engine {
namespace {

constexpr uint32_t kOutOfLine = uint32_t{1} << 31;
constexpr uint32_t kKeyMask = (uint32_t{1} << 17) - 1;

// Less garbage than this is not worth a rebuild.
constexpr uint32_t kArenaSlackBytes = 2048;
// After this many changes without a scan, keeping the order of a leaf has cost about as much as sorting it.
constexpr uint32_t kOrderChangesMax = 256;

void* allocate(size_t bytes) {
  void* const memory = std::malloc(bytes);
  FLUX_CHECK(memory != nullptr, "no memory for {} bytes", bytes);
  return memory;
}

}  // namespace

// A value that is too large for the arena. Copies of a leaf share it.
struct Leaf::Blob {
  // From this size on, a blob lies kFrontBytes after the start of its allocation, so that it can grow at its front.
  static constexpr size_t kRoomFromBytes = 2'048;
  static_assert(alignof(std::max_align_t) > kFrontBytes, "the address of a blob tells whether it has that room");

  std::atomic<uint32_t> references;
  uint32_t size;

  char* bytes() { return reinterpret_cast<char*>(this + 1); }
  size_t room() const { return reinterpret_cast<uintptr_t>(this) & kFrontBytes; }
  static Blob* make(std::string_view value, MemoryMeter& meter) {
    const size_t room = value.size() >= kRoomFromBytes ? kFrontBytes : 0;
    char* const memory = static_cast<char*>(allocate(room + sizeof(Blob) + value.size()));
    Blob* const blob = new (memory + room) Blob{.references = 1, .size = static_cast<uint32_t>(value.size())};
    std::memcpy(blob->bytes(), value.data(), value.size());
    meter.add(sizeof(Blob) + value.size());
    return blob;
  }
  void release(MemoryMeter& meter) {
    if (references.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
    meter.subtract(sizeof(Blob) + size);
    std::free(reinterpret_cast<char*>(this) - room());
  }
};

Leaf::Leaf(const Leaf& other)
    : CowNode(other),
      slot_count_(other.slot_count_),
      count_(other.count_),
      arena_used_(other.arena_used_),
      arena_capacity_(other.arena_capacity_),
      arena_garbage_(other.arena_garbage_),
      content_bytes_(other.content_bytes_),
      meter_(other.meter_) {
  meter_->add(sizeof(Leaf) + slot_count_ * sizeof(uint32_t) + arena_capacity_);
  if (slot_count_ == 0) return;
  slots_ = static_cast<uint32_t*>(allocate(slot_count_ * sizeof(uint32_t)));
  std::memcpy(slots_, other.slots_, slot_count_ * sizeof(uint32_t));
  arena_ = static_cast<char*>(allocate(arena_capacity_));
  std::memcpy(arena_, other.arena_, arena_used_);
  for (size_t i = 0; i < slot_count_; ++i) {
    if (slots_[i] == 0) continue;
    if (Blob* const blob = blob_at(place_of(slots_[i]))) blob->references.fetch_add(1, std::memory_order_relaxed);
  }
}

Leaf::~Leaf() {
  drop_order();
  for (size_t i = 0; i < slot_count_; ++i) {
    if (slots_[i] != 0) drop_value_at(place_of(slots_[i]));
  }
  meter_->subtract(sizeof(Leaf) + slot_count_ * sizeof(uint32_t) + arena_capacity_);
  std::free(slots_);
  std::free(arena_);
}

// --- Records ---------------------------------------------------------------------------------------------------------

Leaf::Record Leaf::record_at(size_t place) const {
  uint32_t head;
  std::memcpy(&head, arena_ + place, kHeadBytes);
  const size_t key_bytes = head & kKeyMask;
  const char* const key = arena_ + place + kHeadBytes;
  if ((head & kOutOfLine) != 0) {
    Blob* const blob = blob_at(place);
    return {.key = {key, key_bytes}, .value = {blob->bytes(), blob->size}};
  }
  return {.key = {key, key_bytes}, .value = {key + key_bytes, head >> 17}};
}

size_t Leaf::stored_bytes_at(size_t place) const {
  uint32_t head;
  std::memcpy(&head, arena_ + place, kHeadBytes);
  const size_t value_bytes = (head & kOutOfLine) != 0 ? sizeof(Blob*) : head >> 17;
  return padded(kHeadBytes + (head & kKeyMask) + value_bytes);
}

Leaf::Blob* Leaf::blob_at(size_t place) const {
  uint32_t head;
  std::memcpy(&head, arena_ + place, kHeadBytes);
  if ((head & kOutOfLine) == 0) return nullptr;
  Blob* blob;
  std::memcpy(&blob, arena_ + place + kHeadBytes + (head & kKeyMask), sizeof(blob));
  return blob;
}

void Leaf::drop_value_at(size_t place) {
  if (Blob* const blob = blob_at(place)) blob->release(*meter_);
}

void Leaf::write_record(size_t place, std::string_view key, std::string_view value) {
  const bool out_of_line = value.size() > kInlineValueBytesMax;
  const uint32_t head =
      static_cast<uint32_t>(key.size()) | (out_of_line ? kOutOfLine : static_cast<uint32_t>(value.size()) << 17);
  char* at = arena_ + place;
  std::memcpy(at, &head, kHeadBytes);
  at += kHeadBytes;
  std::memcpy(at, key.data(), key.size());
  at += key.size();
  if (out_of_line) {
    Blob* const blob = Blob::make(value, *meter_);
    std::memcpy(at, &blob, sizeof(blob));
  } else if (!value.empty()) {  // an empty view may be null
    std::memcpy(at, value.data(), value.size());
  }
}

// --- Finding ---------------------------------------------------------------------------------------------------------

size_t Leaf::find_slot(uint64_t hash, std::string_view key) const {
  if (slot_count_ == 0) return slot_count_;
  const uint32_t tag = tag_of(hash);
  for (size_t at = home_of(tag); slots_[at] != 0; at = at + 1 == slot_count_ ? 0 : at + 1) {
    if (slots_[at] >> 16 == tag && record_at(place_of(slots_[at])).key == key) return at;
  }
  return slot_count_;
}

bool Leaf::find(uint64_t hash, std::string_view key, std::string_view& value) const {
  const size_t at = find_slot(hash, key);
  if (at == slot_count_) return false;
  value = record_at(place_of(slots_[at])).value;
  return true;
}

void Leaf::prefetch(uint64_t hash) const {
  constexpr size_t kCacheLineBytes = 64;
  if (slot_count_ == 0) return;
  const uint32_t tag = tag_of(hash);
  for (size_t at = home_of(tag); slots_[at] != 0; at = at + 1 == slot_count_ ? 0 : at + 1) {
    if (slots_[at] >> 16 != tag) continue;
    const size_t place = place_of(slots_[at]);
    __builtin_prefetch(arena_ + place);
    // The size of the record is not known before it is fetched, so the average stands in for it.
    if (arena_used_ < count_ * kCacheLineBytes || place + 3 * kCacheLineBytes > arena_used_) return;
    __builtin_prefetch(arena_ + place + kCacheLineBytes);
    __builtin_prefetch(arena_ + place + 2 * kCacheLineBytes);
    return;
  }
}

std::vector<Leaf::Record> Leaf::records() const {
  std::vector<Record> out;
  append_records(out);
  return out;
}

void Leaf::append_records(std::vector<Record>& out) const {
  out.reserve(out.size() + count_);
  for (size_t i = 0; i < slot_count_; ++i) {
    if (slots_[i] != 0) out.push_back(record_at(place_of(slots_[i])));
  }
}

void Leaf::prefetch_records() const {
  constexpr size_t kSlotsMax = 32;
  if (slot_count_ > kSlotsMax) return;
  for (const uint32_t slot : std::span(slots_, slot_count_)) {
    if (slot != 0) __builtin_prefetch(arena_ + place_of(slot));
  }
}

std::string Leaf::smallest_key() const {
  const std::vector<Record> all = records();
  return std::string(
      std::min_element(all.begin(), all.end(), [](const Record& a, const Record& b) { return a.key < b.key; })->key);
}

std::string Leaf::largest_key() const {
  const std::vector<Record> all = records();
  return std::string(
      std::max_element(all.begin(), all.end(), [](const Record& a, const Record& b) { return a.key < b.key; })->key);
}

// --- The order of keys -----------------------------------------------------------------------------------------------

std::span<const uint16_t> Leaf::order() const {
  if (order_ == nullptr) {
    std::vector<std::pair<std::string_view, uint16_t>> keys;
    keys.reserve(count_);
    for (const uint32_t slot : std::span(slots_, slot_count_)) {
      if (slot != 0) keys.emplace_back(record_at(place_of(slot)).key, static_cast<uint16_t>(slot));
    }
    std::ranges::sort(keys);
    order_ = std::make_unique<Order>();
    order_->records.reserve(count_);
    for (const auto& [key, record] : keys) order_->records.push_back(record);
    meter_->add(order_->bytes());
  }
  order_->changes = 0;
  return order_->records;
}

size_t Leaf::rank_of(std::string_view key) const {
  const auto key_of = [this](uint16_t record) { return record_of(record).key; };
  return static_cast<size_t>(std::ranges::lower_bound(order_->records, key, {}, key_of) - order_->records.begin());
}

void Leaf::reorder(std::string_view key, uint32_t slot) {
  if (++order_->changes > kOrderChangesMax) return drop_order();
  std::vector<uint16_t>& records = order_->records;
  const auto at = records.begin() + static_cast<ptrdiff_t>(rank_of(key));
  if (slot == 0) {
    records.erase(at);
    meter_->subtract(sizeof(uint16_t));
  } else if (at != records.end() && record_of(*at).key == key) {
    *at = static_cast<uint16_t>(slot);
  } else {
    records.insert(at, static_cast<uint16_t>(slot));
    meter_->add(sizeof(uint16_t));
  }
}

void Leaf::drop_order() {
  if (order_ != nullptr) meter_->subtract(std::exchange(order_, nullptr)->bytes());
}

// --- Changing --------------------------------------------------------------------------------------------------------

Leaf::Put Leaf::put(uint64_t hash, std::string_view key, std::string_view value) {
  FLUX_CHECK(key.size() <= kKeyBytesMax);
  const size_t value_bytes = value.size() > kInlineValueBytesMax ? sizeof(Blob*) : value.size();
  const size_t bytes = padded(kHeadBytes + key.size() + value_bytes);
  const size_t at = find_slot(hash, key);
  if (at != slot_count_) {
    const size_t place = place_of(slots_[at]);
    const size_t old_bytes = stored_bytes_at(place);
    const size_t old_value_bytes = record_at(place).value.size();
    // The page at the end of a queue changes its size with each command.
    const bool is_last = place + old_bytes == arena_used_;
    if (old_bytes == bytes || (is_last && place + bytes <= arena_capacity_)) {
      drop_value_at(place);
      write_record(place, key, value);
      arena_used_ += static_cast<uint32_t>(bytes - old_bytes);
    } else {
      if (!make_room(bytes)) return Put::kFull;
      const size_t old_place = place_of(slots_[at]);  // make_room() may have moved it
      const size_t new_place = arena_used_;
      if (order_ != nullptr) reorder(key, slot_for(0, new_place));
      drop_value_at(old_place);
      write_record(new_place, key, value);
      arena_used_ += static_cast<uint32_t>(bytes);
      arena_garbage_ += static_cast<uint32_t>(old_bytes);
      slots_[at] = slot_for(tag_of(hash), new_place);
    }
    content_bytes_ += value.size() - old_value_bytes;
    return Put::kReplaced;
  }
  if (count_ >= kRecordsMax) return Put::kFull;
  if (!make_room(bytes)) return Put::kFull;
  make_slot();
  const size_t place = arena_used_;
  write_record(place, key, value);
  arena_used_ += static_cast<uint32_t>(bytes);
  insert_slot(slot_for(tag_of(hash), place));
  if (order_ != nullptr) reorder(key, slot_for(0, place));
  count_ += 1;
  content_bytes_ += key.size() + value.size();
  return Put::kInserted;
}

bool Leaf::replace_front(uint64_t hash, std::string_view key, std::string_view front, std::string_view rest) {
  const size_t at = find_slot(hash, key);
  Blob* const old = at == slot_count_ ? nullptr : blob_at(place_of(slots_[at]));
  if (old == nullptr || old->references.load(std::memory_order_acquire) != 1) return false;
  const size_t old_size = old->size, size = front.size() + rest.size(),
               least_size = old_size + old->room() - kFrontBytes;
  if (rest.size() > old_size || rest.data() != old->bytes() + old_size - rest.size()) return false;
  if (size != least_size && size != least_size + kFrontBytes) return false;
  Blob* const blob =
      new (reinterpret_cast<char*>(old) + old_size - size) Blob{.references = 1, .size = static_cast<uint32_t>(size)};
  front.copy(blob->bytes(), front.size());
  std::memcpy(arena_ + place_of(slots_[at]) + kHeadBytes + key.size(), &blob, sizeof(blob));
  meter_->add(size);
  meter_->subtract(old_size);
  content_bytes_ += size - old_size;
  return true;
}

bool Leaf::erase(uint64_t hash, std::string_view key) {
  const size_t at = find_slot(hash, key);
  if (at == slot_count_) return false;
  const size_t place = place_of(slots_[at]);
  const Record record = record_at(place);
  content_bytes_ -= record.key.size() + record.value.size();
  arena_garbage_ += static_cast<uint32_t>(stored_bytes_at(place));
  if (order_ != nullptr) reorder(key, 0);
  drop_value_at(place);
  remove_slot(at);
  count_ -= 1;
  if (arena_garbage_ > kArenaSlackBytes && arena_garbage_ > arena_used_ / 2) {
    rebuild_arena(arena_used_ - arena_garbage_ + kArenaSlackBytes / 4);
  }
  return true;
}

Leaf* Leaf::split() {
  FLUX_CHECK(count_ >= 2);
  struct Item {
    std::string_view key;  // points into arena_
    uint32_t slot;
  };
  std::vector<Item> items;
  for (size_t i = 0; i < slot_count_; ++i) {
    if (slots_[i] != 0) items.push_back({.key = record_at(place_of(slots_[i])).key, .slot = slots_[i]});
  }
  const auto middle = items.begin() + static_cast<ptrdiff_t>(items.size() / 2);
  std::nth_element(items.begin(), middle, items.end(), [](const Item& a, const Item& b) { return a.key < b.key; });
  Leaf* const upper = new Leaf(*meter_);
  size_t moved = 0;
  for (auto item = middle; item != items.end(); ++item) moved += stored_bytes_at(place_of(item->slot));
  upper->rebuild_arena(moved + moved / 8);
  std::memset(slots_, 0, slot_count_ * sizeof(uint32_t));
  for (auto item = items.begin(); item != middle; ++item) insert_slot(item->slot);
  for (auto item = middle; item != items.end(); ++item) {
    const size_t place = place_of(item->slot);
    upper->take(item->slot >> 16, *this, place);
    content_bytes_ -= record_at(place).key.size() + record_at(place).value.size();
    arena_garbage_ += static_cast<uint32_t>(stored_bytes_at(place));
  }
  count_ = static_cast<uint32_t>(middle - items.begin());
  const size_t live = arena_used_ - arena_garbage_;
  rebuild_arena(live + live / 8);
  return upper;
}

Leaf* Leaf::pack() {
  FLUX_CHECK(arena_garbage_ == 0);
  drop_order();
  Leaf* const packed = new Leaf(*meter_);
  packed->rebuild_arena(arena_used_);
  std::memcpy(packed->arena_, arena_, arena_used_);
  packed->arena_used_ = std::exchange(arena_used_, 0);
  packed->resize_slots(count_ + count_ / 4 + 1);
  for (size_t i = 0; i < slot_count_; ++i) {
    if (slots_[i] != 0) packed->insert_slot(std::exchange(slots_[i], 0));
  }
  packed->count_ = std::exchange(count_, 0);
  packed->content_bytes_ = std::exchange(content_bytes_, 0);
  return packed;
}

// Adds a record of another leaf, which gives it up. The ownership of a Blob moves too.
void Leaf::take(uint32_t tag, const Leaf& from, size_t place) {
  const size_t bytes = from.stored_bytes_at(place);
  FLUX_CHECK(arena_used_ + bytes <= arena_capacity_);
  make_slot();
  std::memcpy(arena_ + arena_used_, from.arena_ + place, bytes);
  insert_slot(slot_for(tag, arena_used_));
  arena_used_ += static_cast<uint32_t>(bytes);
  count_ += 1;
  const Record record = from.record_at(place);
  content_bytes_ += record.key.size() + record.value.size();
}

// Makes room for `bytes` more at the end of the arena. Returns false if that is not possible.
bool Leaf::make_room(size_t bytes) {
  if (arena_used_ + bytes <= arena_capacity_) return true;
  const size_t needed = arena_used_ - arena_garbage_ + bytes;
  if (needed > kArenaBytesMax) return false;
  rebuild_arena(std::min(needed + needed / 8 + 32, kArenaBytesMax));
  return true;
}

// Copies the live records into a new block of at least `capacity` bytes.
void Leaf::rebuild_arena(size_t capacity) {
  capacity = std::clamp(capacity, kHeadBytes, kArenaBytesMax);
  char* const fresh = static_cast<char*>(allocate(capacity));
  capacity = std::max(capacity, std::min(malloc_usable_size(fresh), kArenaBytesMax));
  size_t used = 0;
  if (arena_garbage_ == 0 && arena_used_ > 0) {
    std::memcpy(fresh, arena_, arena_used_);
    used = arena_used_;
  } else {
    drop_order();
    for (size_t i = 0; i < slot_count_; ++i) {
      if (slots_[i] == 0) continue;
      const size_t place = place_of(slots_[i]);
      const size_t bytes = stored_bytes_at(place);
      std::memcpy(fresh + used, arena_ + place, bytes);
      slots_[i] = slot_for(slots_[i] >> 16, used);
      used += bytes;
    }
  }
  meter_->add(capacity);
  meter_->subtract(arena_capacity_);
  std::free(arena_);
  arena_ = fresh;
  arena_used_ = static_cast<uint32_t>(used);
  arena_capacity_ = static_cast<uint32_t>(capacity);
  arena_garbage_ = 0;
}

void Leaf::insert_slot(uint32_t slot) {
  size_t at = home_of(slot >> 16);
  while (slots_[at] != 0) at = at + 1 == slot_count_ ? 0 : at + 1;
  slots_[at] = slot;
}

// Moves slots into the gap if they would have been there from the start, so that a search may stop at a free slot.
void Leaf::remove_slot(size_t at) {
  const auto distance = [&](size_t from, size_t to) { return to >= from ? to - from : to + slot_count_ - from; };
  size_t gap = at;
  for (size_t next = at;;) {
    next = next + 1 == slot_count_ ? 0 : next + 1;
    if (slots_[next] == 0) break;
    const size_t home = home_of(slots_[next] >> 16);
    if (distance(home, next) >= distance(gap, next)) {
      slots_[gap] = slots_[next];
      gap = next;
    }
  }
  slots_[gap] = 0;
}

// Makes sure that a slot is free, and that a fifth of them still is after it is taken.
void Leaf::make_slot() {
  if (count_ + 1 > slot_count_ - slot_count_ / 5) resize_slots(slot_count_ + slot_count_ / 4);
}

void Leaf::resize_slots(uint32_t count) {
  const uint32_t old_count = slot_count_;
  uint32_t* const old = slots_;
  slot_count_ = std::max<uint32_t>(8, count);
  slots_ = static_cast<uint32_t*>(allocate(slot_count_ * sizeof(uint32_t)));
  std::memset(slots_, 0, slot_count_ * sizeof(uint32_t));
  meter_->add((slot_count_ - old_count) * sizeof(uint32_t));
  for (size_t i = 0; i < old_count; ++i) {
    if (old[i] != 0) insert_slot(old[i]);
  }
  std::free(old);
}

}  // namespace flux::engine
