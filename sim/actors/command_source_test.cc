// Goal: the runs reach every command of the tables, and the model tells replies apart.
#include "actors/command_source.h"

#include <gtest/gtest.h>

namespace flux::sim {
namespace {

TEST(CommandSource, finds_words_for_every_command) {
  CommandSource source("k:", false, Rng(1));
  const std::vector<std::string_view> names = CommandSource::names();
  ASSERT_GT(names.size(), 180U);
  for (size_t row = 0; row < names.size(); ++row) {
    int found = 0;
    for (int draws = 0; draws < 10; ++draws) found += source.draw_row(row) ? 1 : 0;
    EXPECT_GE(found, 3) << "add a pattern for " << names[row] << " to kHints";
  }
}

TEST(Model, a_reply_must_have_the_same_elements) {
  const auto reply = [](std::string_view bytes) {
    model::RespReply parsed;
    EXPECT_EQ(history::parse_reply(bytes, parsed), bytes.size());
    return parsed;
  };
  using enum model::Match;
  const model::RespReply pair = reply("*2\r\n$1\r\na\r\n$1\r\n1\r\n"), swapped = reply("*2\r\n$1\r\n1\r\n$1\r\na\r\n");
  EXPECT_TRUE(model::agree(kInAnyOrder, pair, swapped));
  for (const model::Match match : {kExactly, kPairsInAnyOrder, kScores})
    EXPECT_FALSE(model::agree(match, pair, swapped));
  EXPECT_TRUE(model::agree(kScores, reply("$1\r\n1\r\n"), reply("$3\r\n1.0\r\n")));
  EXPECT_FALSE(model::agree(kExactly, reply("$1\r\n1\r\n"), reply(":1\r\n")));
  EXPECT_FALSE(model::agree(kExactly, reply("-ERR\r\n"), reply("-WRONGTYPE of key\r\n")));
}

}  // namespace
}  // namespace flux::sim
