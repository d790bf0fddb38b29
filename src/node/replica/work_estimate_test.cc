// Goal: an estimate follows what a command touches, and does not hold the loop even if sizes come from a slow disk.
#include "node/replica/work_estimate.h"

#include <gtest/gtest.h>

#include "kv/testing/shard_group.h"
#include "types/testing/words.h"

namespace flux::node {
namespace {

TEST(WorkEstimate, gives_up_on_a_mixed_run_when_it_is_late) {
  kv::testing::ShardGroup group(1);
  WorkEstimate estimate(group.machine());
  const std::vector<api::Command> looks(100, api::Look{.key = "k"});
  const api::WriteRequest run{.commands = looks, .mixed_run = api::MixedRun{100}};
  EXPECT_LE(estimate.of_mixed_run(run, [] { return false; }), api::kEntryWorkTarget);
  EXPECT_GT(estimate.of_mixed_run(run, [] { return true; }), api::kEntryWorkTarget);
}

TEST(WorkEstimate, a_trim_costs_what_it_removes) {
  using types::testing::Line;
  kv::testing::ShardGroup group(1);
  ASSERT_TRUE(
      group.configure(1, {kv::testing::cut(kv::testing::Cut::kOwn, 1), kv::testing::cut(kv::testing::Cut::kOwn, 2)}));
  for (int i = 0; i < 20'000; ++i) {
    const std::string number = std::to_string(i);
    for (const Line& line :
         {Line{"rpush", "l", number}, Line{"zadd", "z", number, number}, Line{"xadd", "x", "*", "f", "v"}})
      group.run(types::testing::parse_line(line, 0).operation());
  }
  WorkEstimate estimate(group.machine());
  const auto work_of = [&](const Line& line) {
    const auto parsed = types::testing::parse_line(line, 0);
    const api::Command command = parsed.operation();
    return estimate.of({}, {&command, 1}).bytes;
  };
  for (const Line& few : {Line{"ltrim", "l", "0", "19990"}, Line{"zremrangebyrank", "z", "0", "-19991"},
                          Line{"xtrim", "x", "maxlen", "19990"}})
    EXPECT_LT(work_of(few), 16_KiB) << few.front();
  for (const Line& most :
       {Line{"ltrim", "l", "0", "9"}, Line{"zremrangebyrank", "z", "0", "-10"}, Line{"xtrim", "x", "maxlen", "9"}})
    EXPECT_GT(work_of(most), api::kEntryWorkTarget) << most.front();
}

}  // namespace
}  // namespace flux::node
