// Goal: a pipeline takes one commit, whatever it mixes.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "actors/command_source.h"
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

std::string encoded(const model::Words& words) {
  std::string bytes = fmt::format("*{}\r\n", words.size());
  for (const std::string& word : words) bytes += fmt::format("${}\r\n{}\r\n", word.size(), word);
  return bytes;
}

// Counts the syncs of forty operations, in which the requests stand between a read and a write.
class Sandwiches : public ::testing::TestWithParam<size_t> {
 protected:
  static constexpr uint64_t kSyncsMax = 4;

  uint64_t syncs_with(const std::string& requests) {
    // Single reads let the connection forget its last pipeline.
    for (int i = 0; i < 8; ++i) client_.exchange("GET k0\nGET k1\n");
    std::string pipeline = "SET k0 value\n";
    for (int i = 0; i < 13; ++i) pipeline += "GET k0\n" + requests + "SET k0 value\n";
    const uint64_t before = nodes_.fs(leader_).counts().syncs;
    client_.exchange(pipeline);
    return nodes_.fs(leader_).counts().syncs - before;
  }

  Nodes nodes_{91, 3, [](size_t, node::NodeOptions& options) { options.wal_segment_bytes = 64_MiB; }};
  const size_t leader_ = nodes_.wait_leader();
  PipelineClient client_{nodes_, (leader_ + GetParam()) % nodes_.size()};
};

TEST_P(Sandwiches, no_command_on_keys_is_a_barrier_unless_it_may_block) {
  CommandSource source("k:", false, Rng(1));
  const std::vector<std::string_view> names = CommandSource::names();
  for (size_t row = 0; row < names.size(); ++row) {
    std::optional<DrawnCommand> command;
    while (!command) command = source.draw_row(row);
    if (command->may_block) continue;
    EXPECT_LE(syncs_with(encoded(command->words)), kSyncsMax) << encoded(command->words);
  }
}

TEST_P(Sandwiches, no_program_and_no_message_is_a_barrier) {
  for (const char* const requests :
       {"EVAL \"return redis.call('incr', KEYS[1])\" 1 c\n", "EVAL \"return redis.call('get', KEYS[1])\" 1 k0\n",
        "EVAL \"return redis.call('incr', ARGV[1])\" 0 c\n", "EVAL \"return redis.call('publish', 'c', 1)\" 0\n",
        "MULTI\nINCR c\nEXPIRE c 600\nEXEC\n", "MULTI\nGET c\nINCR c\nEXEC\n", "MULTI\nINCR c\nPUBLISH c 1\nEXEC\n",
        "PUBLISH c 1\n", "SPUBLISH c 1\n", "ECHO 1\n", "XREAD STREAMS s 0\n", "UNWATCH\n"})
    EXPECT_LE(syncs_with(requests), kSyncsMax) << requests;
}

TEST_P(Sandwiches, a_description_of_a_key_is_no_barrier_and_sees_the_write_before_it) {
  for (const char* const request : {"OBJECT ENCODING k0\n", "OBJECT REFCOUNT k0\n", "MEMORY USAGE k0\n"}) {
    EXPECT_LE(syncs_with(request), kSyncsMax) << request;
    const auto alone = [&](const std::string& one) {
      const std::string reply = client_.exchange(one);
      return reply.substr(0, reply.rfind("+PONG"));
    };
    std::string pipeline, expected;
    for (const std::string one : {"SET k0 7\n", request, "DEL k0\n", request, "HSET k0 f v\n", request, "DEL k0\n"})
      pipeline += one, expected += alone(one);
    EXPECT_EQ(alone(pipeline), expected);
  }
}

TEST_P(Sandwiches, a_transaction_in_a_round_keeps_the_guard_of_its_watch) {
  client_.exchange("WATCH watched\nSET watched 1\n");
  EXPECT_EQ(client_.exchange("SET k0 v\nGET k0\nMULTI\nSET guarded 1\nEXEC\nGET guarded\n"),
            "+OK\r\n$1\r\nv\r\n+OK\r\n+QUEUED\r\n*-1\r\n$-1\r\n+PONG\r\n");
}

INSTANTIATE_TEST_SUITE_P(NodesAfterLeader, Sandwiches, ::testing::Values(0, 1));

}  // namespace
}  // namespace flux::sim
