// The steps of FT.AGGREGATE. Rows pass through them one by one, so only sorting and grouping need memory.
//
// Not thread-safe.
#pragma once

#include <deque>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "base/fields.h"
#include "search/expression.h"

namespace flux::search {

// Names are without their '@'.
struct Apply {
  std::string expression;
  std::string name;
  static void fields(auto& self, auto& io) { io(self.expression, self.name); }
};
struct Filter {
  std::string expression;
  static void fields(auto& self, auto& io) { io(self.expression); }
};
struct Reducer {
  // All but kCount skip missing values, and the last four skip those that are no numbers.
  enum class Kind : uint8_t { kCount = 1, kCountDistinct, kSum, kMin, kMax, kAverage };
  friend constexpr Kind last_of(Kind) { return Kind::kAverage; }
  Kind kind = Kind::kCount;
  std::string input;  // empty for kCount
  std::string name;
  static void fields(auto& self, auto& io) { io(self.kind, self.input, self.name); }
};
// Groups have the order of their first rows.
struct GroupBy {
  std::vector<std::string> names;
  std::vector<Reducer> reducers;
  static void fields(auto& self, auto& io) { io(self.names, self.reducers); }
};
// Numbers come before texts, and missing values last. Equal rows keep their order.
struct SortBy {
  struct Key {
    std::string name;
    bool is_descending = false;
    static void fields(auto& self, auto& io) { io(self.name, self.is_descending); }
  };
  std::vector<Key> keys;
  uint64_t count_max = UINT64_MAX;
  static void fields(auto& self, auto& io) { io(self.keys, self.count_max); }
};
struct Limit {
  uint64_t offset = 0;
  uint64_t count = 0;
  static void fields(auto& self, auto& io) { io(self.offset, self.count); }
};
using Step = std::variant<Apply, Filter, GroupBy, SortBy, Limit>;

class Stage;

class Pipeline {
 public:
  static constexpr size_t kStepsMax = 256;

  // `bytes_max`: for all rows and groups that it holds. kInvalidArgument: an expression is malformed, or a step needs
  // a name that a GROUPBY before it has dropped.
  static Result<std::unique_ptr<Pipeline>> make(std::span<const Step> steps, size_t bytes_max);
  ~Pipeline();

  // The names that the steps read from the rows of add().
  const std::set<std::string>& inputs() const { return inputs_; }
  // False: further rows would change nothing.
  bool wants_more() const;
  // Both fail with kTooLarge beyond the limit of memory. The pipeline is of no use then.
  Status add(Row row);
  // Call it once, after the last row.
  Status finish();

  size_t ready_count() const { return ready_.size(); }
  // REQUIRES: ready_count() > 0.
  Row take();
  size_t bytes() const { return memory_.used; }

  struct Memory {
    size_t used = 0;
    size_t most = 0;
    Status take(size_t bytes);
  };

 private:
  explicit Pipeline(size_t bytes_max);

  Memory memory_;
  std::set<std::string> inputs_;
  std::deque<Row> ready_;
  std::vector<std::unique_ptr<Stage>> stages_;
};

}  // namespace flux::search
