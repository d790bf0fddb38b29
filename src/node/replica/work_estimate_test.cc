// Goal: an estimate does not hold the loop, even if the sizes of values come from a slow disk.
#include "node/replica/work_estimate.h"

#include <gtest/gtest.h>

#include "kv/testing/shard_group.h"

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

}  // namespace
}  // namespace flux::node
