// The syntax in the row of a command. HELP, COMMAND DOCS and the reference show it.
//
//   word      a value, in lower case        [a b]   optional
//   WORD      stands for itself             (a|b)   one of them; also [a|b]
//   a ...     once or more often
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "commands/command.h"

namespace flux::commands {

// A part of a syntax, with the kinds that COMMAND DOCS knows.
struct Syntax {
  enum class Kind : uint8_t { kValue, kToken, kBlock, kOneOf };
  Kind kind = Kind::kBlock;
  std::string_view word = {};  // of a value or a token
  std::vector<Syntax> parts = {};
  bool is_optional = false;
  bool repeats = false;
};

// Returns the parts in their order. They point into the text. REQUIRES: it is that of a row.
std::vector<Syntax> parse_syntax(std::string_view text);
// The name in upper case, then the syntax: "CLIENT SETNAME name".
std::string usage_of(const Command& command);

}  // namespace flux::commands
