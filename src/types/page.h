// A short sequence of byte strings, which is read and changed in its stored form.
//
//   page  level (1) | count (2) | [total (6) | loose (2): if level > 0] | the end of each item (2) | the items
//
//   page of numbers  0x80 | for each item: the number that its digits spell (zigzag varint)
//                    0x81 | for each item: its first 8 bytes, little endian (varint) | the number of its other ones
//
// From cluster version 4 on, a page of level 0 may be stored as one of numbers. It is unpacked when it is read.
//
// The highest bit of an end marks an item that is cut. No bytes at all are an empty page of level 0. Damaged bytes give
// wrong items, but no access outside the page.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/codec.h"

namespace flux::types {

struct Item {
  std::string_view bytes;
  bool is_cut = false;  // the bytes are only the beginning of something longer
};

// Numbers of parts and counts of items have 6 bytes.
inline constexpr size_t kNumberBytes = 6;
inline uint64_t get_number(const char* source) {
  return get_fixed_at<uint32_t>(source) | uint64_t{get_fixed_at<uint16_t>(source + 4)} << 32;
}
inline void put_number(char* target, uint64_t number) { std::memcpy(target, &number, kNumberBytes); }

class Page {
 public:
  // A longer page is split. With the header that the memory engine adds, it fills an allocation of 1 KiB.
  static constexpr size_t kBytesTarget = 1'016;
  // The ends have 15 bits.
  static constexpr size_t kBytesMax = 0x7FFF;

  Page() = default;
  explicit Page(uint8_t level) : bytes_(header_bytes(level), '\0') { bytes_[0] = static_cast<char>(level); }

  // What the items of a page may be.
  enum class Items : uint8_t { kAny = 0, kNumbers = 0x80, kScoredNumbers = 0x81 };

  // The stored form. Call open() after setting it.
  std::string& bytes() { return bytes_; }
  const std::string& bytes() const { return bytes_; }
  bool is_packed() const { return level() >= static_cast<uint8_t>(Items::kNumbers); }
  // Unpacks a page of numbers. Returns whether the page is well formed.
  bool open();
  // Appends the page as one of numbers. Returns false, and appends nothing, unless all items are such.
  bool append_packed(Items items, std::string& out) const;

  uint8_t level() const { return bytes_.empty() ? 0 : static_cast<uint8_t>(bytes_[0]); }
  size_t size() const { return bytes_.empty() ? 0 : get_fixed_at<uint16_t>(bytes_.data() + 1); }
  // Valid until the page changes. REQUIRES: place < size().
  [[gnu::always_inline]] Item item(size_t place) const {
    const size_t end = end_of(place + 1), begin = std::min(end_of(place), end);
    return {.bytes = {bytes_.data() + begin, end - begin}, .is_cut = (raw_end(place) & kCut) != 0};
  }
  // Returns the first place from `from` on whose item is cut, or is `name` behind `offset` bytes; else size().
  size_t find(size_t from, size_t offset, std::string_view name) const;
  // The number at an offset in an item of a page above level 0; 0 if it is outside the page.
  [[gnu::always_inline]] uint64_t number_in(size_t place, size_t offset) const {
    const char* const ends = bytes_.data() + header_bytes(1);
    const size_t begin = place == 0 ? 0 : get_fixed_at<uint16_t>(ends + 2 * (place - 1)) & kBytesMax;
    const size_t at = header_bytes(1) + 2 * size() + begin + offset;
    return at + kNumberBytes <= bytes_.size() ? get_number(bytes_.data() + at) : 0;
  }

  // REQUIRES: the item does not point into the page, and the page stays within kBytesMax.
  void insert(size_t place, Item item);
  void erase(size_t first, size_t count);
  // Moves the items from `first` on to a new page. REQUIRES: 0 < first < size().
  Page split(size_t first);
  void append(const Page& other);
  // The place that halves the bytes. REQUIRES: size() >= 2.
  size_t middle() const;

  // Two numbers for a tree (tree.h). REQUIRES: level() > 0.
  uint64_t total() const { return get_number(bytes_.data() + 3); }
  size_t loose() const { return get_fixed_at<uint16_t>(bytes_.data() + 3 + kNumberBytes); }
  void set_total(uint64_t total, size_t loose);

 private:
  static constexpr uint16_t kCut = 0x8000;
  static size_t header_bytes(uint8_t level) { return level == 0 ? 3 : 5 + kNumberBytes; }
  size_t ends_at() const { return header_bytes(level()); }
  uint16_t raw_end(size_t place) const { return get_fixed_at<uint16_t>(bytes_.data() + ends_at() + 2 * place); }
  // The offset after the first `items` items.
  size_t end_of(size_t items) const {
    const size_t end = items == 0 ? 0 : raw_end(items - 1) & kBytesMax;
    return std::min(ends_at() + 2 * size() + end, bytes_.size());
  }
  bool unpack(bool has_scores);
  void shift_ends(size_t first, size_t by);
  void set_size(size_t size) { put_fixed_at(bytes_.data() + 1, static_cast<uint16_t>(size)); }

  std::string bytes_;
};

}  // namespace flux::types
