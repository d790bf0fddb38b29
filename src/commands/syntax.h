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

// A word, or a group in brackets.
struct SyntaxPart {
  std::string_view text;  // without the brackets that make it optional
  bool is_optional = false;
  bool repeats = false;
};
// The parts point into the syntax. REQUIRES: it is that of a row.
std::vector<SyntaxPart> parts_of_syntax(std::string_view syntax);
// The name in upper case, then the syntax: "CLIENT SETNAME name".
std::string usage_of(const Command& command);

}  // namespace flux::commands
