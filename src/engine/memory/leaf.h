// A small hash table with its records in one block of memory, for up to about a thousand keys that are neighbours in
// key order. Copying a leaf takes two memory copies. Growing it moves only its own records.
//
//   slots_: u32 each, 0 is free; high 16 bits: tag, the high bits of the key's hash, which also names the home slot
//           (tag * slots / 2^16); low 16 bits: place of the record in the arena, in units of 4 bytes, plus 1
//   arena_: records, each a multiple of 4 bytes:
//           u32 head: bits 0-16 key bytes, bits 17-30 value bytes, bit 31: the value is a pointer to a Blob
//           key, value
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "engine/batch.h"
#include "engine/memory/cow.h"
#include "engine/memory/memory_meter.h"

namespace flux::engine {

// Owned by one thread, unless it is shared.
class Leaf final : public CowNode {
 public:
  explicit Leaf(MemoryMeter& meter) : meter_(&meter) { meter_->add(sizeof(Leaf)); }
  Leaf(const Leaf& other);
  ~Leaf();

  size_t count() const { return count_; }
  bool empty() const { return count_ == 0; }
  // Bytes of keys and values.
  size_t content_bytes() const { return content_bytes_; }
  // The memory that the records need: their contents, their heads and slots, and the room that an arena usually has
  // left. A split does not change the sum.
  uint64_t data_bytes() const { return content_bytes_ + (arena_used_ - arena_garbage_) / 4 + uint64_t{count_} * 12; }

  bool find(uint64_t hash, std::string_view key, std::string_view& value) const;
  // Load into the processor's cache what find() reads first: the home slot, and then the record that it refers to.
  void prefetch_slot(uint64_t hash) const {
    if (slot_count_ > 0) __builtin_prefetch(&slots_[home_of(tag_of(hash))]);
  }
  void prefetch(uint64_t hash) const;

  enum class Put : uint8_t { kInserted, kReplaced, kFull };
  // kFull: nothing was changed. Split the leaf first.
  Put put(uint64_t hash, std::string_view key, std::string_view value);
  bool erase(uint64_t hash, std::string_view key);
  // See Engine::replace_front(). It works for a value of 2 KiB or more that no other leaf shares. The value may switch
  // between the size with which it was put, and kFrontBytes more.
  bool replace_front(uint64_t hash, std::string_view key, std::string_view front, std::string_view rest);
  static constexpr size_t kFrontBytes = 8;

  // A record in the arena. Valid until the leaf changes.
  struct Record {
    std::string_view key;
    std::string_view value;
  };
  // All records, in no particular order.
  std::vector<Record> records() const;
  void append_records(std::vector<Record>& out) const;
  // Load into the processor's cache what these read first: the slots, and then the records of a small leaf.
  void prefetch_slots() const { __builtin_prefetch(slots_); }
  void prefetch_records() const;
  // The records in the order of their keys, for record_of(). The leaf keeps this order, and brings it up to date for as
  // long as it is asked for now and then. Valid until the leaf changes. Only the writing thread may call this.
  std::span<const uint16_t> order() const;
  Record record_of(uint16_t ordered) const { return record_at(place_of(ordered)); }
  void prefetch_record_of(uint16_t ordered) const { __builtin_prefetch(arena_ + place_of(ordered)); }
  // The number of records below a key. REQUIRES: the leaf has not changed since order().
  size_t rank_of(std::string_view key) const;
  // Moves the upper half of the keys to a new leaf. REQUIRES: count() >= 2.
  Leaf* split();
  // Moves all records to a new leaf that has only the memory it needs. This leaf keeps its memory for others. REQUIRES:
  // no record was erased or replaced.
  Leaf* pack();
  std::string smallest_key() const;
  std::string largest_key() const;

 private:
  struct Blob;
  struct Order {
    std::vector<uint16_t> records;  // the low halves of their slots
    uint32_t changes = 0;           // since order() was called
    size_t bytes() const { return sizeof(Order) + records.size() * sizeof(uint16_t); }
  };
  static constexpr size_t kRecordsMax = 1024;
  static constexpr size_t kArenaBytesMax = (size_t{1} << 18) - 8;
  static constexpr size_t kInlineValueBytesMax = 512;
  static constexpr size_t kHeadBytes = 4;

  static size_t padded(size_t bytes) { return (bytes + 3) & ~size_t{3}; }
  static uint32_t tag_of(uint64_t hash) { return static_cast<uint32_t>(hash >> 48); }
  size_t home_of(uint32_t tag) const { return (size_t{tag} * slot_count_) >> 16; }
  size_t place_of(uint32_t slot) const { return (size_t{slot & 0xFFFF} - 1) * 4; }
  static uint32_t slot_for(uint32_t tag, size_t place) {
    FLUX_CHECK(place < kArenaBytesMax);
    return tag << 16 | static_cast<uint32_t>(place / 4 + 1);
  }

  Record record_at(size_t place) const;
  size_t stored_bytes_at(size_t place) const;
  Blob* blob_at(size_t place) const;
  void drop_value_at(size_t place);
  size_t find_slot(uint64_t hash, std::string_view key) const;  // slot_count_ if there is none
  void write_record(size_t place, std::string_view key, std::string_view value);
  bool make_room(size_t bytes);
  void rebuild_arena(size_t capacity);
  void take(uint32_t tag, const Leaf& from, size_t place);
  void insert_slot(uint32_t slot);
  void remove_slot(size_t at);
  void make_slot();
  void resize_slots(uint32_t count);
  // Gives the key's record this slot in order_; 0 removes it. REQUIRES: order_ is set, and its records are readable.
  void reorder(std::string_view key, uint32_t slot);
  void drop_order();

  // In this order, a leaf fills one cache line.
  uint32_t slot_count_ = 0;
  uint32_t count_ = 0;
  uint32_t arena_used_ = 0;
  uint32_t arena_capacity_ = 0;
  uint32_t arena_garbage_ = 0;  // bytes of records that were erased or replaced
  uint64_t content_bytes_ = 0;
  MemoryMeter* meter_;
  uint32_t* slots_ = nullptr;
  char* arena_ = nullptr;
  mutable std::unique_ptr<Order> order_;  // null: not known
};

}  // namespace flux::engine
