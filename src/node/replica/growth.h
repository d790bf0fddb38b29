// An upper bound of the bytes that writes which are not applied yet will add to each collection. Keys share counters,
// so the memory is constant. Not thread-safe.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>
#include <string_view>

#include "base/crc32c.h"

namespace flux::node {

class Growth {
 public:
  struct Bytes {
    size_t all = 0;
    size_t largest = 0;  // of one write
    void add(Bytes more) { all += more.all, largest = std::max(largest, more.largest); }
  };

  void add(std::string_view key, size_t bytes) {
    if (newer_ == nullptr) newer_ = std::make_unique<Counters>();
    (*newer_)[place_of(key)].add({.all = bytes, .largest = bytes});
  }
  Bytes of(std::string_view key) const {
    const size_t place = place_of(key);
    Bytes bytes = newer_ != nullptr ? (*newer_)[place] : Bytes();
    if (older_ != nullptr) bytes.add((*older_)[place]);
    return bytes;
  }
  // The writes with numbers below `first_under_way` are applied, and all that were added have numbers below `next`.
  void note_progress(uint64_t first_under_way, uint64_t next) {
    if (first_under_way < older_end_) return;
    older_ = std::move(newer_);
    older_end_ = next;
  }
  void clear() { newer_.reset(), older_.reset(); }

 private:
  using Counters = std::array<Bytes, 128>;
  static size_t place_of(std::string_view key) { return crc32c(key) % std::tuple_size_v<Counters>; }

  std::unique_ptr<Counters> newer_;  // null: all are 0
  std::unique_ptr<Counters> older_;
  uint64_t older_end_ = 0;  // the writes in older_ have lower numbers
};

}  // namespace flux::node
