// Goal: a pipeline takes one commit, whatever it mixes.
#include <gtest/gtest.h>

#include "pipelines.h"

namespace flux::sim {
namespace {

void expect_one_commit_for_each_pipeline(size_t nodes_after_leader) {
  constexpr uint64_t kPipelines = 20;
  Nodes nodes(91, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 64_MiB; });
  const size_t leader = nodes.wait_leader();
  PipelineClient client(nodes, (leader + nodes_after_leader) % nodes.size());
  for (const MixedLoad& load : kMixedLoads) {
    const uint64_t before = nodes.fs(leader).counts().syncs;
    for (uint64_t i = 0; i < kPipelines; ++i) client.send(load.commands, 16);
    EXPECT_LE(nodes.fs(leader).counts().syncs - before, kPipelines) << load.name;
  }
}

TEST(PipelineBudget, one_sync_at_the_leader) { expect_one_commit_for_each_pipeline(0); }

TEST(PipelineBudget, one_sync_through_a_follower) { expect_one_commit_for_each_pipeline(1); }

}  // namespace
}  // namespace flux::sim
