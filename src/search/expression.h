// The expressions of APPLY and FILTER, and the rows that they are about. Value types.
//
//   expression  operand (operator operand)*, where || binds least, then &&, comparisons, + -, * / %, and ^
//   operand     ('!' | '-') operand | '(' expression ')' | number | "'" text "'" | '"' text '"' | '@'? name |
//               function '(' expression (',' expression)* ')'
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/status.h"

namespace flux::search {

// A missing value is nothing, and so is the result of arithmetic with it.
using Value = std::variant<std::monostate, double, std::string>;

// A text counts if it spells a number.
std::optional<double> number_of(const Value& value);
// Empty for nothing.
std::string text_of(const Value& value);
bool is_true(const Value& value);

struct Cell {
  std::string name;
  Value value;
  bool operator==(const Cell&) const = default;
};
// No two cells have one name.
using Row = std::vector<Cell>;
const Value& value_in(const Row& row, std::string_view name);

class Expression {
 public:
  static constexpr size_t kBytesMax = 64 * 1'024;
  static constexpr size_t kDepthMax = 128;

  // kInvalidArgument, with the offset of the error.
  static Result<Expression> parse(std::string_view text);
  // The names that it reads.
  std::vector<std::string> names() const;
  Value evaluate(const Row& row) const;

 private:
  friend class ExpressionParser;
  struct Name {
    std::string text;
  };
  struct Call {
    Value (*function)(const Value* arguments);
    size_t count;
  };
  std::vector<std::variant<Value, Name, Call>> steps_;  // each after its arguments
};

}  // namespace flux::search
