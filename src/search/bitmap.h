// The numbers of documents, and sets of them. Value types.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <span>
#include <vector>

namespace flux::search {

// Numbers are dense, and a new document gets the highest one.
using DocId = uint32_t;
inline constexpr uint32_t kNoNumber = UINT32_MAX;
// The new number for each old one, or kNoNumber. The numbers that stay keep their order.
using Renumbering = std::span<const uint32_t>;

// It grows as needed.
class Bitmap {
 public:
  Bitmap() = default;
  explicit Bitmap(size_t expected_end) : words_((expected_end + 63) / 64) {}

  bool has(uint32_t number) const {
    return number / 64 < words_.size() && (words_[number / 64] >> number % 64 & 1) != 0;
  }
  void add(uint32_t number) {
    if (number / 64 >= words_.size()) [[unlikely]]
      words_.resize(number / 64 + 1);
    words_[number / 64] |= uint64_t{1} << number % 64;
  }
  void remove(uint32_t number) {
    if (number / 64 < words_.size()) words_[number / 64] &= ~(uint64_t{1} << number % 64);
  }

  void intersect(const Bitmap& other) {
    words_.resize(std::min(words_.size(), other.words_.size()));
    for (size_t i = 0; i < words_.size(); ++i) words_[i] &= other.words_[i];
  }
  void unite(const Bitmap& other) {
    words_.resize(std::max(words_.size(), other.words_.size()));
    for (size_t i = 0; i < other.words_.size(); ++i) words_[i] |= other.words_[i];
  }
  void subtract(const Bitmap& other) {
    for (size_t i = 0; i < std::min(words_.size(), other.words_.size()); ++i) words_[i] &= ~other.words_[i];
  }
  void renumber(Renumbering numbers) {
    Bitmap kept;
    for_each([&](uint32_t number) { return numbers[number] == kNoNumber || (kept.add(numbers[number]), true); });
    *this = std::move(kept);
  }

  size_t count() const {
    size_t sum = 0;
    for (const uint64_t word : words_) sum += static_cast<size_t>(std::popcount(word));
    return sum;
  }
  // Visits the numbers in order, until `visit` returns false. It may remove the number that it gets.
  void for_each(auto visit) const {
    for (size_t i = 0; i < words_.size(); ++i) {
      for (uint64_t rest = words_[i]; rest != 0; rest &= rest - 1) {
        if (!visit(static_cast<uint32_t>(i * 64 + static_cast<size_t>(std::countr_zero(rest))))) return;
      }
    }
  }
  size_t bytes() const { return words_.size() * sizeof(uint64_t); }

 private:
  std::vector<uint64_t> words_;
};

// Renumbers a list that has an element for each number, or for the first ones.
template <typename T>
void renumber(std::vector<T>& list, Renumbering numbers) {
  size_t kept = 0;
  for (size_t i = 0; i < list.size(); ++i) {
    if (numbers[i] != kNoNumber) list[kept++] = list[i];
  }
  list.resize(kept);
  list.shrink_to_fit();
}

}  // namespace flux::search
