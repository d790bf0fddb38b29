// The regular expressions of JSONPath's filters. A search takes at most the size of the text times that of the program.
//
//   a|b  (a)  (?:a)  (?<name>a)    a*  a+  a?  a{2}  a{2,}  a{2,5}, each also with ?
//   .  [a-z]  [^a]  [[:alpha:]]    \d \w \s \D \W \S   \n \r \t \f \v \x41 \x{20AC}   \ before punctuation
//   ^  $  \A  \z  \b  \B           the flags i, m and s: (?i), (?-i), (?i:a)
//
// Texts are UTF-8. Letter case, \b and the named classes know only ASCII.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "types/json_budget.h"

namespace flux::types::json {

inline constexpr size_t kPatternBytesMax = 4_KiB;
inline constexpr size_t kPatternDepthMax = 32;
inline constexpr size_t kRegexInstructionsMax = 10'000;  // a{100} has 100

class Regex {
 public:
  // kInvalidArgument, with a position: the pattern is malformed, or beyond a limit.
  static Result<Regex> compile(std::string_view pattern, Budget& budget);

  // Whether any part of the text matches.
  bool is_in(std::string_view text, Budget& budget) const;

 private:
  class Compiler;
  struct Range {
    uint32_t first;
    uint32_t last;
  };
  using Set = std::vector<Range>;  // of code points; ascending, and no two touch
  enum class Op : uint8_t {
    kTake,  // a character of the set with the number `argument`
    kFork,  // goes on, and also `argument` instructions further
    kJump,
    // These go on only at such a place of the text:
    kTextBegin,
    kTextEnd,
    kLineBegin,
    kLineEnd,
    kWordBorder,
    kNoWordBorder,
  };
  struct Instruction {
    Op op;
    int argument = 0;
  };
  using Program = std::vector<Instruction>;  // a thread that leaves its end has matched

  static bool passes(Op op, std::string_view text, size_t at);

  Program program_;
  std::vector<Set> sets_;
};

}  // namespace flux::types::json
