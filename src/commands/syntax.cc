#include "commands/syntax.h"

#include <absl/strings/ascii.h>

#include <algorithm>

namespace flux::commands {

std::vector<SyntaxPart> parts_of_syntax(std::string_view syntax) {
  std::vector<SyntaxPart> parts;
  while (!syntax.empty()) {
    size_t end = 0;
    for (int depth = 0; end < syntax.size() && (depth > 0 || syntax[end] != ' '); ++end) {
      depth += syntax[end] == '[' || syntax[end] == '(' ? 1 : syntax[end] == ']' || syntax[end] == ')' ? -1 : 0;
    }
    const std::string_view text = syntax.substr(0, end);
    syntax.remove_prefix(std::min(end + 1, syntax.size()));
    if (text == "...") {
      parts.back().repeats = true;
    } else {
      parts.push_back(text.starts_with('[') ? SyntaxPart{text.substr(1, end - 2), true} : SyntaxPart{text});
    }
  }
  return parts;
}

std::string usage_of(const Command& command) {
  std::string usage = absl::AsciiStrToUpper(std::string(command.name));
  std::ranges::replace(usage, '|', ' ');
  return command.syntax.empty() ? usage : usage + ' ' + std::string(command.syntax);
}

}  // namespace flux::commands
