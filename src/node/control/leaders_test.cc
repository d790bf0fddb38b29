// Goal: nodes whose knowledge differs for a moment do not send a client in a circle.
#include "node/control/leaders.h"

#include <gtest/gtest.h>

namespace flux::node {
namespace {

constexpr Slot kSlot{7};

// Group N should be led by node N. One group has all slots.
ClusterStatePtr with_owner(uint64_t owner) {
  ctrl::Config config;
  for (const uint64_t id : {1U, 2U, 3U}) {
    config.nodes[NodeId(id)].record = {.id = NodeId(id),
                                       .addresses = {{std::string(api::protocol::kResp), "n" + std::to_string(id)}}};
    config.groups[GroupId(id)] = {.id = GroupId(id), .leader = NodeId(id)};
  }
  ctrl::Keyspace& keyspace = config.keyspaces[KeyspaceId(1)];
  keyspace = {.id = KeyspaceId(1), .name = "default"};
  keyspace.shards = {{.id = ShardId(1), .start = "", .group = GroupId(owner)}};
  return std::make_shared<const ClusterState>(
      ClusterState{.config = std::make_shared<const ctrl::Config>(config),
                   .routes = std::make_shared<const client::RoutingMap>(config)});
}

class LeadersOfNodeOne : public ::testing::Test {
 protected:
  const NodeId self{1};
  Leaders leaders{self};
};

TEST_F(LeadersOfNodeOne, a_slot_is_in_transition_until_its_moves_have_spread) {
  ASSERT_TRUE(leaders.set_cluster_state(with_owner(1)));
  EXPECT_FALSE(leaders.is_in_transition(kSlot));
  leaders.forget_oldest_routes();
  ASSERT_TRUE(leaders.set_cluster_state(with_owner(2)));
  const ClusterStatePtr newest = with_owner(3);
  ASSERT_TRUE(leaders.set_cluster_state(newest));
  ASSERT_FALSE(leaders.set_cluster_state(newest));
  EXPECT_EQ(leaders.redirect(kSlot), "n3") << "scans and events need one master for each slot";
  for (int move = 0; move < 2; ++move) {
    EXPECT_TRUE(leaders.is_in_transition(kSlot));
    leaders.forget_oldest_routes();
  }
  EXPECT_FALSE(leaders.is_in_transition(kSlot));
}

TEST_F(LeadersOfNodeOne, a_slot_is_in_transition_while_the_replica_knows_no_leader) {
  ASSERT_TRUE(leaders.set_cluster_state(with_owner(2)));
  leaders.set_leader(GroupId(2), NodeId(3));
  EXPECT_EQ(leaders.redirect(kSlot), "n3");
  EXPECT_FALSE(leaders.is_in_transition(kSlot));
  leaders.set_leader(GroupId(2), kNobody);
  EXPECT_EQ(leaders.redirect(kSlot), "n2");
  EXPECT_TRUE(leaders.is_in_transition(kSlot));
  leaders.forget_replica(GroupId(2));
  EXPECT_FALSE(leaders.is_in_transition(kSlot));
}

TEST_F(LeadersOfNodeOne, only_its_replica_can_say_that_a_node_leads) {
  ASSERT_TRUE(leaders.set_cluster_state(with_owner(1)));
  EXPECT_FALSE(leaders.leads({}, "key")) << "it only should";
  for (const NodeId leader : {self, kNobody, NodeId(2)}) {
    leaders.set_leader(GroupId(1), leader);
    EXPECT_EQ(leaders.leads({}, "key"), leader == self);
  }
}

}  // namespace
}  // namespace flux::node
