#include "commands/syntax.h"

#include <gtest/gtest.h>

#include "commands/table.h"

namespace flux::commands {
namespace {

TEST(Syntax, a_group_in_brackets_is_one_part) {
  const auto parts = [](std::string_view syntax) {
    std::string all;
    for (const SyntaxPart& part : parts_of_syntax(syntax)) {
      all += '<' + std::string(part.text) + '>' + (part.is_optional ? "?" : "") + (part.repeats ? "+" : "");
    }
    return all;
  };
  EXPECT_EQ(parts(""), "");
  EXPECT_EQ(parts("key [member ...]"), "<key><member ...>?");
  EXPECT_EQ(parts("(*|id) (f v) ..."), "<(*|id)><(f v)>+");
  EXPECT_EQ(parts("[(EX|PX) [time]|KEEP] ... end"), "<(EX|PX) [time]|KEEP>?+<end>");
}

TEST(Syntax, a_usage_begins_with_the_words_of_the_name) {
  const std::string_view words[] = {"Memory", "usage"};
  EXPECT_EQ(usage_of(*data_table().find(words)), "MEMORY USAGE key [SAMPLES count]");
  EXPECT_EQ(usage_of(*data_table().find("time")), "TIME");
}

}  // namespace
}  // namespace flux::commands
