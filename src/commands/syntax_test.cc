#include "commands/syntax.h"

#include <gtest/gtest.h>

#include "commands/table.h"

namespace flux::commands {
namespace {

std::string spelled(const Syntax& syntax) {
  constexpr std::string_view kKinds[] = {"value", "token", "block", "oneof"};
  std::string text = std::string(kKinds[static_cast<size_t>(syntax.kind)]) + '<' + std::string(syntax.word);
  for (const Syntax& part : syntax.parts) text += spelled(part);
  return text + '>' + (syntax.is_optional ? "?" : "") + (syntax.repeats ? "+" : "");
}

TEST(Syntax, brackets_bars_and_dots_become_a_tree) {
  const auto parsed = [](std::string_view text) { return spelled({.parts = parse_syntax(text)}); };
  EXPECT_EQ(parsed(""), "block<>");
  EXPECT_EQ(parsed("key [member ...]"), "block<value<key>value<member>?+>");
  EXPECT_EQ(parsed("(*|id) (f v) ..."), "block<oneof<token<*>value<id>>block<value<f>value<v>>+>");
  EXPECT_EQ(parsed("[(EX|PX) time|KEEP]"), "block<oneof<block<oneof<token<EX>token<PX>>value<time>>token<KEEP>>?>");
}

TEST(Syntax, a_usage_begins_with_the_words_of_the_name) {
  const std::string_view words[] = {"Memory", "usage"};
  EXPECT_EQ(usage_of(*data_table().find(words)), "MEMORY USAGE key [SAMPLES count]");
  EXPECT_EQ(usage_of(*data_table().find("time")), "TIME");
}

}  // namespace
}  // namespace flux::commands
