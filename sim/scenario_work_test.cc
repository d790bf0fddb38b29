// Goal: the work of an entry and of a round is bounded by its effect, and no request is refused for that of others.
#include <gtest/gtest.h>

#include "scenario_shards.h"

namespace flux::sim {
namespace {

constexpr size_t kLargeValueBytes = 1_MiB;
constexpr api::SetRange kMakeLarge{.key = "k", .offset = kLargeValueBytes - 1, .value = "x"};

TEST(ScenarioWork, small_requests_on_a_large_value_are_all_served_in_short_rounds) {
  Nodes nodes(311, 3, [](size_t, node::NodeOptions& options) { options.apply_bytes_max = 2 * kLargeValueBytes; });
  const size_t leader = nodes.wait_leader();
  const size_t late = (leader + 1) % 3;
  nodes.kill(late);
  std::vector<api::WriteReply> replies;
  nodes.in_turn(leader, [&] {
    const auto send = [&](const api::Command& command) {
      nodes.node(leader).kv(0).write({.commands = {&command, 1}},
                                     [&](api::WriteReply reply) { replies.push_back(std::move(reply)); });
    };
    send(kMakeLarge);
    for (int i = 0; i < 20; ++i) send(api::SetExpiry{.key = "k", .expiry = in(60'000), .return_value = true});
  });
  nodes.until([&] { return replies.size() == 21; });
  std::map<Index, size_t> bytes_by_entry;
  for (const api::WriteReply& reply : replies) {
    ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
    EXPECT_LE(bytes_by_entry[reply.position.index] += reply.results.at(0).value.size(), api::kEntryWorkTarget);
  }
  ASSERT_TRUE(nodes.start(late).ok());
  Index before;
  nodes.watch([&] {
    if (!nodes.has_replica(late)) return;
    const Index now = nodes.applied(late);
    EXPECT_LE(std::distance(bytes_by_entry.upper_bound(before), bytes_by_entry.upper_bound(now)), 1);
    before = now;
  });
  nodes.until([&] { return before >= bytes_by_entry.rbegin()->first; });
  nodes.watch(nullptr);
  EXPECT_EQ(nodes.hash(late), nodes.hash(leader));
}

TEST(ScenarioWork, only_the_nodes_that_answer_do_a_read_in_the_log) {
  Nodes nodes(312, 3);
  const size_t leader = nodes.wait_leader();
  ASSERT_TRUE(nodes.write(leader, {kMakeLarge}).status.ok());
  const size_t asked = (leader + 1) % 3;
  EXPECT_EQ(nodes.write(asked, {api::Look{.key = "k"}}).results.at(0).had_value, true);
  nodes.settle();
  EXPECT_GE(nodes.replica(leader).state_machine().work_bytes(), kLargeValueBytes);
  EXPECT_EQ(nodes.replica((leader + 2) % 3).state_machine().work_bytes(), 0U);
}

TEST(ScenarioWork, a_transaction_that_reaches_a_limit_has_no_effect) {
  Nodes nodes(313, 1);
  ASSERT_TRUE(nodes.write(0, {api::OpenSession{.client = 5}}).status.ok());
  const std::string long_name(api::kKeyBytesMax + 100, 'n');
  const std::vector<api::Command> too_large[] = {
      {api::SetRange{.key = "k", .offset = api::kStringBytesMax - 1, .value = "x"},
       api::Append{.key = "k", .value = "y"}},
      {api::SetRange{.key = "k", .offset = 9_MiB, .value = "x"}, api::Look{.key = "k"}, api::Look{.key = "k"},
       api::Look{.key = "k"}},
      {api::HashIncrement{.key = "k", .name = long_name, .delta = "1"}}};
  uint64_t sequence = 0;
  for (std::vector<api::Command> commands : too_large) {
    commands.insert(commands.begin(), api::Increment{.key = "{k}debit", .delta = 1});
    for (const api::SessionRef session : {api::SessionRef(), api::SessionRef{5, ++sequence}}) {
      EXPECT_EQ(nodes.write(0, commands, session).status.code(), ErrorCode::kTooLarge) << sequence;
      EXPECT_EQ(nodes.get(0, "{k}debit").value, std::nullopt) << sequence;
    }
  }
}

// The second try finds the value too large, because the first one has happened.
TEST(ScenarioWork, a_repeated_transaction_gets_its_first_reply) {
  Nodes nodes(314, 1);
  ASSERT_TRUE(nodes.write(0, {api::OpenSession{.client = 5}}).status.ok());
  ASSERT_TRUE(
      nodes.write(0, {api::SetRange{.key = "k", .offset = api::kStringBytesMax - 2, .value = "x"}}).status.ok());
  for (int tries = 0; tries < 2; ++tries) {
    EXPECT_TRUE(nodes.write(0, {api::declared("k"), api::Append{.key = "k", .value = "y"}}, {5, 1}).status.ok());
  }
}

}  // namespace
}  // namespace flux::sim
