#include "commands/syntax.h"

#include <absl/strings/ascii.h>

#include <algorithm>

namespace flux::commands {
namespace {

Syntax take_alternatives(std::string_view& rest);

// Takes the parts up to a bar, a closing bracket or the end.
std::vector<Syntax> take_sequence(std::string_view& rest) {
  std::vector<Syntax> parts;
  while (!rest.empty() && rest.find_first_of("|])") != 0) {
    const std::string_view word = rest.substr(0, std::max<size_t>(rest.find_first_of(" |[]()"), 1));
    rest.remove_prefix(word.size());
    if (word == "[" || word == "(") {
      parts.push_back(take_alternatives(rest));
      parts.back().is_optional = word == "[";
      FLUX_CHECK(rest.starts_with(word == "[" ? ']' : ')'));
      rest.remove_prefix(1);
    } else if (word == "...") {
      FLUX_CHECK(!parts.empty());
      parts.back().repeats = true;
    } else if (word != " ") {
      const bool is_value = word.front() >= 'a' && word.front() <= 'z';
      parts.push_back({.kind = is_value ? Syntax::Kind::kValue : Syntax::Kind::kToken, .word = word});
    }
  }
  return parts;
}

Syntax take_alternatives(std::string_view& rest) {
  Syntax choice{.kind = Syntax::Kind::kOneOf};
  for (;; rest.remove_prefix(1)) {
    std::vector<Syntax> parts = take_sequence(rest);
    choice.parts.push_back(parts.size() == 1 ? std::move(parts.front()) : Syntax{.parts = std::move(parts)});
    if (!rest.starts_with('|')) return choice.parts.size() == 1 ? std::move(choice.parts.front()) : std::move(choice);
  }
}

}  // namespace

std::vector<Syntax> parse_syntax(std::string_view text) {
  std::vector<Syntax> parts = take_sequence(text);
  FLUX_CHECK(text.empty());
  return parts;
}

std::string usage_of(const Command& command) {
  std::string usage = absl::AsciiStrToUpper(std::string(command.name));
  std::ranges::replace(usage, '|', ' ');
  return command.syntax.empty() ? usage : usage + ' ' + std::string(command.syntax);
}

}  // namespace flux::commands
