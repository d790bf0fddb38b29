// A list of arrays of one size. It grows in blocks, so that a large one is never copied, and has little to spare.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <vector>

#include "base/portion.h"
#include "search/bitmap.h"

namespace flux::search {

template <typename T>
class Slots {
 public:
  explicit Slots(size_t width)
      : width_(width),
        shift_(static_cast<uint32_t>(std::bit_width(std::max<size_t>(portion(kBlockBytes) / (width * sizeof(T)), 1)) -
                                     1)) {}

  size_t size() const { return size_; }
  auto* operator[](this auto& self, uint32_t number) {
    return self.blocks_[number >> self.shift_].data() + (number & ((1U << self.shift_) - 1)) * self.width_;
  }
  // New slots have zeros.
  void resize(size_t size) {
    blocks_.resize((size + (size_t{1} << shift_) - 1) >> shift_);
    for (size_t block = size_ >> shift_; block < blocks_.size(); ++block) blocks_[block].resize(width_ << shift_);
    for (; size_ < size; ++size_) std::fill_n((*this)[static_cast<uint32_t>(size_)], width_, T());
    size_ = size;
  }
  void renumber(Renumbering numbers) {
    uint32_t kept = 0;
    for (uint32_t number = 0; number < size_; ++number) {
      if (numbers[number] != kNoNumber && kept++ != number) std::copy_n((*this)[number], width_, (*this)[kept - 1]);
    }
    resize(kept);
  }
  size_t bytes() const { return blocks_.size() * (width_ << shift_) * sizeof(T); }

 private:
  static constexpr size_t kBlockBytes = 64 * 1'024;

  size_t width_;
  uint32_t shift_;
  size_t size_ = 0;
  std::vector<std::vector<T>> blocks_;
};

}  // namespace flux::search
