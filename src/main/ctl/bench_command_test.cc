// Goal: the load driver sends the command that was typed, with each place filled.
#include "main/ctl/bench_command.h"

#include <gtest/gtest.h>

namespace flux::main::ctl {
namespace {

std::string request_of(std::string_view text) {
  std::string out;
  int count = 0;
  BenchCommand::parse(text)->append(out, [&](BenchCommand::Place place, std::string& word) {
    word += "KVD"[static_cast<size_t>(place)] + std::to_string(++count);
  });
  return out;
}

TEST(BenchCommand, places_are_filled_in_their_order) {
  EXPECT_EQ(request_of("  HSET h:{key}  f{digit}{digit}. {value} "),
            "*4\r\n$4\r\nHSET\r\n$4\r\nh:K1\r\n$6\r\nfD2D3.\r\n$2\r\nV4\r\n");
}

TEST(BenchCommand, other_braces_are_text) {
  EXPECT_EQ(request_of("GET {tag}{{key}}{key"), "*2\r\n$3\r\nGET\r\n$13\r\n{tag}{K1}{key\r\n");
}

TEST(BenchCommand, a_command_without_words_is_refused) {
  EXPECT_EQ(BenchCommand::parse("  ").status().code(), ErrorCode::kInvalidArgument);
}

TEST(BenchCommand, the_places_of_a_mix_are_text_in_a_lone_command) {
  EXPECT_EQ(request_of("GET {same};"), "*2\r\n$3\r\nGET\r\n$7\r\n{same};\r\n");
}

TEST(BenchCommand, an_operation_has_a_weight_and_commands) {
  Result<BenchOperation> operation = BenchOperation::parse(" 95: GET a:{key};TTL {same}{rank} ");
  ASSERT_EQ(operation->commands.size(), 2U);
  EXPECT_EQ(operation->weight, 95U);
  std::string out;
  operation->commands[1].append(out,
                                [](auto place, std::string& word) { word += "KVDSR"[static_cast<size_t>(place)]; });
  EXPECT_EQ(out, "*2\r\n$3\r\nTTL\r\n$2\r\nSR\r\n");
  EXPECT_EQ(BenchOperation::parse("GET a:b")->weight, 1U);
  for (const char* bad : {"", "5:", "0: GET k", "0.5: GET k", "GET k;;GET k"})
    EXPECT_EQ(BenchOperation::parse(bad).status().code(), ErrorCode::kInvalidArgument) << bad;
}

}  // namespace
}  // namespace flux::main::ctl
