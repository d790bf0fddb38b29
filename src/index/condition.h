// A query as the groups get it: ranges of terms and other tests, joined by and, or and not.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <vector>

#include "index/derived_tests.h"
#include "index/ranges.h"
#include "index/row.h"

namespace flux::index {

struct Condition {
  enum class Kind : uint8_t {
    kTerms = 1,  // the row has a term in `ranges`
    kAnd = 2,    // without operands, it holds for all rows
    kOr = 3,     // without operands, it holds for none
    kNor = 4,
    kDerived = 5,  // `test` decides
  };
  friend constexpr Kind last_of(Kind) { return Kind::kDerived; }
  struct Node {
    Kind kind = Kind::kTerms;
    uint32_t operands = 0;
    Ranges ranges = {};
    DerivedTest test = {};

    // Null unless the node is such a test.
    template <typename Test>
    auto* as(this auto& self) {
      return self.kind == Kind::kDerived ? std::get_if<Test>(&self.test) : nullptr;
    }
    static void fields(auto& self, auto& io) {
      io(self.kind, self.operands, self.ranges);
      if (self.kind == Kind::kDerived) io(self.test);
    }
  };
  std::vector<Node> nodes;  // each after its operands

  static Condition all() { return {{{Kind::kAnd}}}; }
  static Condition none() { return {{{Kind::kOr}}}; }
  // The other functions require this.
  bool is_well_formed() const;
  const Nearest* nearest() const { return nodes.back().as<Nearest>(); }
  std::optional<uint64_t> nearest_count() const {
    return nearest() != nullptr ? std::optional<uint64_t>(nearest()->count) : std::nullopt;
  }
  // Adds a filter. With a Nearest, it narrows the keys among which that one chooses. REQUIRES: `more` has none.
  void narrow(const Condition& more) {
    const auto after = nodes.insert_range(nodes.end() - (nearest() != nullptr ? 1 : 0), more.nodes);
    nodes.insert(after + std::ssize(more.nodes), {Kind::kAnd, 2});
  }
  // Whether an index with rows can test it. The next two functions require this.
  bool suits_rows() const;
  // False if it asks for a part of a tag, and the row may have only the beginning of that.
  bool can_test(const Row& row) const;
  // Terms whose deadlines have passed do not count.
  bool holds_for(const Row& row, WallMillis now) const;

  // Returns the number of entries in the ranges, or any number from `enough` on if they are so many.
  using Count = absl::FunctionRef<uint64_t(const Ranges& ranges, uint64_t enough)>;
  // Returns ranges with few entries, in which each row that meets the condition has a term. Nothing: there are none.
  std::optional<Ranges> narrowest_cover(Count count) const;

  static void fields(auto& self, auto& io) { io(self.nodes); }
};

}  // namespace flux::index
