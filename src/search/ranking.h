// Puts matches in order.
//
// The rank of a match is its sort value and then its key, so the matches of all groups merge by bytes. No sort value
// begins with another, and each has at least 8 bytes. As a number, those are its head.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/index.h"
#include "search/bitmap.h"

namespace flux::search {

// A key without a value comes last in both directions.
inline constexpr uint64_t kHeadOfNothing = UINT64_MAX;

uint64_t head_of(std::string_view sort_value);
// The sort value that has nothing but this head.
std::string sort_value_of(uint64_t head);
// The lowest and the highest value of a TAG or TEXT field, for an ascending order. REQUIRES: there is a text.
std::pair<std::string, std::string> sort_values_of(const api::IndexDefinition& index, size_t place,
                                                   std::span<const std::string> texts);
// These two turn the head of such a value, and the value, into those for a descending order.
inline uint64_t reversed(uint64_t head) { return head ^ UINT64_MAX >> 8; }
std::string reversed(std::string sort_value);
// Whether the head of such a value is all of it.
bool is_whole_value(uint64_t head);

// Keeps the first matches after a cursor. Not thread-safe.
class Ranking {
 public:
  struct Ranked {
    std::string value;
    std::string_view key;  // as its client names it
    DocId doc;
    std::string rank() const { return std::string(value).append(key); }
    bool operator<(const Ranked& other) const { return std::tie(value, key) < std::tie(other.value, other.key); }
  };

  // `after` is a rank, or empty. It must outlive the ranking, and so must the keys.
  Ranking(size_t count, std::string_view after) : count_(count), after_(after) {}

  // False if no value can enter whose head is this one or higher.
  bool may_take(uint64_t head) const { return count_ > 0 && head <= last_head_; }
  void offer(Ranked match);
  // The first one first.
  std::vector<Ranked> finish() &&;

 private:
  const size_t count_;
  const std::string_view after_;
  std::vector<Ranked> kept_;  // a heap, with the last one first
  uint64_t last_head_ = UINT64_MAX;
};

}  // namespace flux::search
