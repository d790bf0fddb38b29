#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "commands/syntax.h"
#include "server/resp/command.h"

namespace flux::server::resp {
namespace {

std::vector<const Command*> commands_and_subcommands() {
  std::vector<const Command*> rows;
  for (const Command& command : command_table().all()) {
    rows.push_back(&command);
    for (const Command& each : command.subcommands) rows.push_back(&each);
  }
  return rows;
}

// Takes alternatives up to their closing bracket, and returns the number of words that the shortest one needs.
int least_words(std::string_view& rest) {
  int least = INT_MAX, words = 0;
  while (!rest.empty()) {
    const std::string_view token = rest.substr(0, std::max<size_t>(rest.find_first_of(" |[]()"), 1));
    rest.remove_prefix(token.size());
    if (token == "]" || token == ")") break;
    if (token == "|") least = std::min(least, std::exchange(words, 0));
    if (token == "[") least_words(rest);
    if (token == "(") words += least_words(rest);
    if (token.find_first_of(" |[(.") != 0) ++words;
  }
  return std::min(least, words);
}

TEST(CommandTable, every_command_describes_itself) {
  for (const Command* command : commands_and_subcommands()) {
    std::vector<std::string_view> words = {command->top().name};
    if (command->parent != nullptr) words.push_back(command->name.substr(words.front().size() + 1));
    EXPECT_EQ(command_table().find(words), command) << command->name;
    EXPECT_NE(command->arity, 0) << command->name;
    EXPECT_FALSE(command->summary.empty()) << command->name;
    EXPECT_EQ(command->first_key == 0, command->key_step == 0) << command->name;
    EXPECT_TRUE(command->run != nullptr || (!command->subcommands.empty() && command->arity == -2)) << command->name;
  }
  EXPECT_EQ(command_table().find("GeT")->name, "get");
  EXPECT_EQ(command_table().find("getx"), nullptr);
  EXPECT_EQ(command_table().find("client|list"), nullptr);
  EXPECT_EQ(command_table().find(std::string(1000, 'a')), nullptr);
}

TEST(CommandTable, the_syntax_of_every_command_fits_its_arity) {
  for (const Command* command : commands_and_subcommands()) {
    std::string_view rest = command->syntax;
    const int least = least_words(rest) + (command->parent != nullptr ? 2 : 1);
    EXPECT_EQ(rest, "") << command->name;
    // The handler of FT.CREATE says what is missing.
    EXPECT_EQ(least, command->name == "ft.create" ? 5 : std::abs(command->arity)) << command->name;
    const bool has_options = command->syntax.find_first_of("[.") != std::string_view::npos;
    EXPECT_TRUE(!has_options || command->arity < 0 || command->is_further_form != nullptr) << command->name;
  }
}

TEST(CommandTable, every_command_is_known_to_the_rules) {
  for (const Command& command : command_table().all()) {
    ASSERT_NE(command.rule, acl::kNoCommand) << command.name;
    // For Redis, the word after DEBUG is an argument.
    EXPECT_EQ(acl::has_subcommands(command.rule), !command.subcommands.empty() && command.name != "debug")
        << command.name;
    for (const Command& each : command.subcommands) {
      EXPECT_THAT(acl::commands()[each.rule].name, ::testing::AnyOf(each.name, command.name));
    }
  }
}

}  // namespace
}  // namespace flux::server::resp
