// Goal: Recover leaves a state in which only the survivors remain, and which comes to rest by itself.
#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

using namespace testing;

// Three groups on the nodes 1 to 3, of five.
Controller groups_on_three_nodes() {
  Controller controller;
  controller.ok(SetBalance{BalanceMode::kOff});
  for (uint64_t id = 1; id <= 3; ++id)
    controller.ok(Join{{{.id = GroupId(id), .voters = {NodeId(1), NodeId(2), NodeId(3)}}}});
  controller.run();
  controller.ok(hash_keyspace("default", 6));
  controller.run();
  return controller;
}

// Keeps the nodes 2 to 4. Node 3 is the only voter, and node 2 a learner.
Recover recovery(const std::set<GroupId>& dropped = {}) {
  Recover command{.timeline = {.id = api::TimelineId(7), .cause = api::Timeline::Cause::kRecovery, .dropped = dropped},
                  .survivors = {NodeId(2), NodeId(3), NodeId(4)}};
  for (GroupId id(1); id <= GroupId(3); ++id) {
    if (dropped.contains(id)) continue;
    command.groups.push_back({.group = id, .entry = Index(9), .voters = {NodeId(3)}, .learners = {NodeId(2)}});
  }
  return command;
}

// Begins the move of a shard from group `from` to group `to`, and makes it ready.
PlanId ready_move(Controller& controller, uint64_t from, uint64_t to) {
  const std::vector<Shard>& shards = controller.config().keyspace("default")->shards;
  const ShardId shard = std::ranges::find(shards, GroupId(from), &Shard::group)->id;
  const PlanId plan = controller.ok(Move{.shard = shard, .to = GroupId(to), .pin = true}).plan;
  controller.ok(ReportProgress{.plan = plan, .phase = StepPhase::kReady});
  return plan;
}

TEST(Recover, removes_the_lost_nodes_and_makes_survivors_voters) {
  Controller controller = groups_on_three_nodes();
  controller.ok(ReportSilent{.nodes = {NodeId(1)}, .lost = {NodeId(1)}});
  controller.ok(recovery());
  EXPECT_EQ(controller.config().node(NodeId(1))->state, NodeState::kRemoved);
  const std::string once = controller.bytes();
  EXPECT_TRUE(decode_state(once).ok());
  controller.ok(recovery());
  EXPECT_EQ(controller.bytes(), once);
  controller.run();
  for (const auto& [id, group] : controller.config().groups) EXPECT_EQ(group.voters, recovery().survivors);
}

TEST(Recover, notes_the_kept_configuration_from_version_3_on) {
  for (const ClusterVersion version : {kVersion2, kVersion3}) {
    Controller controller = groups_on_three_nodes();
    controller.ok(SetVersion{version, {NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)}});
    const ConfigNum kept = controller.config().num;
    controller.ok(recovery());
    std::map<api::TimelineId, ConfigNum> expected;
    if (version == kVersion3) expected[recovery().timeline.id] = kept;
    EXPECT_EQ(decode_state(controller.bytes()).value().kept_configs, expected);
  }
}

TEST(Recover, cancels_plans_but_ends_hand_overs) {
  Controller controller = groups_on_three_nodes();
  const PlanId handed = ready_move(controller, 1, 2), copying = ready_move(controller, 3, 1);
  controller.ok(HandOver{.plan = handed});
  const PlanId drain = controller.ok(DrainNode{NodeId(3)}).plan;
  controller.ok(recovery());
  EXPECT_EQ(controller.state().plan(handed)->steps[0].phase, StepPhase::kSettling);
  EXPECT_EQ(controller.state().plan(copying)->state, PlanState::kCancelled);
  EXPECT_EQ(controller.state().plan(drain)->state, PlanState::kCancelled);
  EXPECT_EQ(controller.config().node(NodeId(3))->state, NodeState::kActive);
  EXPECT_EQ(controller.state().pins.size(), 1U);
  controller.run();
  EXPECT_EQ(controller.state().plan(handed)->steps[0].phase, StepPhase::kDone);
}

TEST(Recover, gives_the_shards_of_dropped_groups_to_others_or_to_a_new_group) {
  Controller some = groups_on_three_nodes();
  some.ok(recovery({GroupId(1)}));
  EXPECT_EQ(some.spread("default"), (std::map<GroupId, size_t>{{GroupId(2), 3}, {GroupId(3), 3}}));
  Controller all = groups_on_three_nodes();
  all.ok(recovery({GroupId(1), GroupId(2), GroupId(3)}));
  all.run();
  EXPECT_EQ(all.config().owned_by(GroupId(4)), 6U);
  EXPECT_EQ(all.config().group(GroupId(4))->voters.size(), 3U);
}

TEST(Recover, is_refused_without_a_change_if_it_does_not_fit) {
  Controller controller = groups_on_three_nodes();
  controller.ok(HandOver{.plan = ready_move(controller, 1, 2)});
  const auto refused = [&](auto change) {
    Recover command = recovery();
    change(command);
    return controller.refused(command);
  };
  EXPECT_EQ(refused([](Recover& c) { c.timeline.id = {}; }), ErrorCode::kInvalidArgument);
  EXPECT_EQ(refused([](Recover& c) { c.survivors.insert(NodeId(9)); }), ErrorCode::kNotFound);
  EXPECT_EQ(refused([](Recover& c) { c.groups[0].voters = {NodeId(1)}; }), ErrorCode::kInvalidArgument);
  EXPECT_EQ(refused([](Recover& c) { c.groups[0].voters = {NodeId(2)}; }), ErrorCode::kInvalidArgument);
  EXPECT_EQ(refused([](Recover& c) { c.groups.pop_back(); }), ErrorCode::kPrecondition);
  EXPECT_EQ(refused([](Recover& c) { c.timeline.dropped = {GroupId(8)}; }), ErrorCode::kPrecondition);
  EXPECT_EQ(controller.refused(recovery({GroupId(1)})), ErrorCode::kPrecondition) << "group 2 would wait for ever";
  controller.ok(recovery());
  EXPECT_EQ(refused([](Recover& c) { c.timeline.id = api::TimelineId(6); }), ErrorCode::kStaleRequest);
}

}  // namespace
}  // namespace flux::ctrl
