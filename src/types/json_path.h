// JSONPath, as RedisJSON has it.
//
//   path     '$' step*  |  step+  |  name step*  |  '.'          all but the first are the older form
//   step     ('.' | '..') (name | '*')  |  ('.' | '..')? '[' choice ']'
//   choice   '*' | string (',' string)* | integer (',' integer)* | integer? ':' integer? (':' integer?)? | '?' filter
//   filter   all ('||' all)*
//   all      test ('&&' test)*
//   test     '(' filter ')' | operand (('==' | '!=' | '<' | '<=' | '>' | '>=' | '=~') operand)?
//   operand  ('@' | '$') step* | number | string | 'true' | 'false' | 'null'
//
// Spaces may stand between the tokens inside brackets. A name ends at '.' or '[', and inside a filter also at a space
// or an operator.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "types/json_document.h"

namespace flux::types::json {

inline constexpr size_t kPathBytesMax = 64_KiB;
inline constexpr size_t kFilterDepthMax = 16;  // of filters, and of parentheses inside them
inline constexpr size_t kMatchesMax = api::kElementsPerCommandMax;

struct Step;

struct Operand {
  enum class Origin : uint8_t { kLiteral, kCurrent, kRoot };
  Origin origin = Origin::kLiteral;
  std::string literal = {};  // as JSON
  std::vector<Step> steps;
};

struct Filter {
  // A comparison holds if it does for any two values of its operands. kUnequal is the opposite of kEqual.
  enum class Test : uint8_t { kAny, kAll, kExists, kEqual, kUnequal, kLess, kAtMost, kGreater, kAtLeast, kMatches };
  Test test = Test::kAll;
  std::vector<Filter> parts = {};  // of kAny and kAll
  std::vector<Operand> operands = {};
};

struct Step {
  struct All {};
  using Names = std::vector<std::string>;
  using Places = std::vector<int64_t>;  // negative ones count from the end, here and in a slice
  struct Slice {
    int64_t first = 0;
    int64_t end = INT64_MAX;
    int64_t stride = 1;  // above 0
  };
  bool descends = false;  // it chooses among the children of all values inside, too
  std::variant<All, Names, Places, Slice, Filter> choice = {};
};

struct JsonPath {
  std::vector<Step> steps;
  bool is_legacy = false;  // a command answers for one value, and not with an array

  // kInvalidArgument, with a position. Before cluster version 4, the parentheses of `?(...)` count as a further level.
  static Result<JsonPath> parse(std::string_view text, ClusterVersion version = kNewestVersion);
  static bool is_legacy_text(std::string_view text) {
    return text != "$" && !text.starts_with("$.") && !text.starts_with("$[");
  }
  // Whether each step names one child.
  bool is_static() const;
};

using Matches = std::vector<Node*>;

// Returns the values that the steps reach from the root; one that they reach twice comes twice. Errors fail the budget
// of the document, and then there are no matches. REQUIRES: the document has not changed.
Matches find(Document& document, std::span<const Step> steps);

}  // namespace flux::types::json
