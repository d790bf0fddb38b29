// Goal: if a step of a plan cannot go on, every node says why, and the log of the cluster does so once. When the step
// goes on, nobody speaks of it any more. And `node list` shows which nodes are missing.
#include <gtest/gtest.h>

#include <algorithm>

#include "base/log.h"
#include "scenario_shards.h"

namespace flux::sim {
namespace {

using env::testing::FsOp;
using node::PeerMessage;

class ScenarioTrouble : public ::testing::Test {
 protected:
  ScenarioTrouble() {
    log::set_writer([this](log::Level, std::string_view line) {
      if (line.find("cannot go on -> trying again") != std::string_view::npos) warnings.emplace_back(line);
    });
  }
  ~ScenarioTrouble() override { log::set_writer(nullptr); }

  static api::ClusterView view(Nodes& nodes, size_t asked) {
    std::optional<Result<api::ClusterView>> answer;
    nodes.in_turn(asked, [&] {
      nodes.node(asked).admin(0).cluster(ConfigNum(0), [&](Result<api::ClusterView> got) { answer = std::move(got); });
    });
    nodes.until([&] { return answer.has_value(); });
    return answer->value();
  }
  // Returns the reason of the first step, as `fluxctl plan show` prints it.
  static std::string reason(Nodes& nodes, size_t asked, uint64_t plan) {
    const api::ClusterView seen = view(nodes, asked);
    for (const api::PlanView& each : seen.plans) {
      if (each.id == plan) return each.steps.at(0).reason;
    }
    return "there is no plan " + std::to_string(plan);
  }
  // Waits until each of the nodes gives this reason; empty: none.
  static void wait_reason(Nodes& nodes, const std::vector<size_t>& asked, uint64_t plan, const std::string& part) {
    std::string last;
    const auto gives = [&](size_t i) {
      last = reason(nodes, i, plan);
      return part.empty() ? last.empty() : last.find(part) != std::string::npos;
    };
    for (int attempt = 0; attempt < 150; ++attempt) {
      if (std::all_of(asked.begin(), asked.end(), gives)) return;
      nodes.pass(Millis(100));
    }
    ADD_FAILURE() << "no node says '" << part << "', but: " << last;
  }
  static std::vector<size_t> all_up(Nodes& nodes) {
    std::vector<size_t> found;
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (nodes.up(i)) found.push_back(i);
    }
    return found;
  }
  static std::vector<size_t> members(Nodes& nodes, GroupId id) {
    std::vector<size_t> found = all_up(nodes);
    std::erase_if(found, [&](size_t i) { return !nodes.has_replica(i, id); });
    return found;
  }
  // The step is done, and says nothing any more.
  static void ends(Nodes& nodes, uint64_t plan) {
    nodes.wait_plan_done(somebody(nodes), plan);
    wait_reason(nodes, all_up(nodes), plan, "");
  }

  std::vector<std::string> warnings;
};

// --- Moves of shards -------------------------------------------------------------------------------------------------

// All disks of the destination group are full. Its nodes can still report that, because the controller has a quorum.
TEST_F(ScenarioTrouble, full_disks_of_the_destination_are_named) {
  Nodes nodes(201, 7, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 2)(i, options);
    options.wal_prefill = true;  // otherwise a write into a segment may fail, which ends the process
    options.wal_segment_bytes = 128 * 1024;
    options.shard_chunk_bytes = 8'000;
  });
  balance(nodes, "off");
  const std::vector<size_t> full = members(nodes, kTwo);
  ASSERT_EQ(full.size(), 3u);
  std::vector<size_t> others = all_up(nodes);
  std::erase_if(others, [&](size_t i) { return nodes.has_replica(i, kTwo); });
  const ShardId shard = shards_of(nodes, 0, kOne).front();
  for (int i = 0; i < 300; ++i) {
    ASSERT_TRUE(nodes.put(others[0], "k" + std::to_string(i), std::string(2'000, 'a')).ok());
  }
  bool staged = false;
  nodes.watch([&] { staged = staged || state_at_leader(nodes, kTwo, shard) == kv::ShardState::kStaged; });
  const uint64_t plan = begin_move(nodes, shard, kTwo);
  nodes.until([&] { return staged; });
  nodes.watch(nullptr);
  EXPECT_TRUE(warnings.empty()) << warnings[0];
  for (const size_t i : full) nodes.fs(i).set_free_bytes(0);
  wait_reason(nodes, others, plan, "group 2 cannot store shard");
  wait_reason(nodes, others, plan,
              "except for a reserve: delete some data. Free space on the disks of the nodes of group 2");
  const size_t told = warnings.size();
  nodes.pass(Millis(10'000));
  EXPECT_EQ(warnings.size(), told) << "once for each cause: " << warnings.back();
  for (const size_t i : full) nodes.fs(i).set_free_bytes(std::nullopt);
  ends(nodes, plan);
}

// The controller knows by itself which groups have no quorum.
TEST_F(ScenarioTrouble, a_group_without_quorum_is_named) {
  Nodes nodes(202, 7, with(2, 3, 4));
  balance(nodes, "off");
  const std::vector<size_t> source = members(nodes, kOne);
  const ShardId away = shards_of(nodes, 0, kOne).front();
  const ShardId towards = shards_of(nodes, 0, kTwo).front();
  nodes.crash(source[0]);
  nodes.crash(source[1]);
  const uint64_t from = begin_move(nodes, away, kTwo);
  const uint64_t to = begin_move(nodes, towards, kOne);
  for (const uint64_t plan : {from, to}) {
    wait_reason(nodes, all_up(nodes), plan, "waits: group 1 has no quorum: too many of its nodes are silent");
  }
  ASSERT_TRUE(nodes.start(source[0]).ok());
  ASSERT_TRUE(nodes.start(source[1]).ok());
  ends(nodes, from);
  ends(nodes, to);
}

// The controller hears all nodes, but the destination gets no answer from the source.
TEST_F(ScenarioTrouble, a_source_that_does_not_answer_is_named) {
  Nodes nodes(203, 6, with(2, 3, 4));
  balance(nodes, "off");
  bool deaf = true;
  nodes.network().set_tap(
      [&](Passing& passing) { return deaf && is(passing, PeerMessage::kShardPull) ? Fate::kDrop : Fate::kPass; });
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  wait_reason(nodes, all_up(nodes), plan, "waits for group 1: it does not answer");
  EXPECT_EQ(warnings.size(), 1u);
  deaf = false;
  ends(nodes, plan);
}

// The shard is handed over already, so its step cannot go back. It still says what keeps it from its end.
TEST_F(ScenarioTrouble, a_step_that_is_handed_over_has_a_reason_too) {
  Nodes nodes(204, 6, with(2, 3, 4));
  balance(nodes, "off");
  bool deaf = true;
  nodes.network().set_tap(
      [&](Passing& passing) { return deaf && is(passing, PeerMessage::kShardRelease) ? Fate::kReset : Fate::kPass; });
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  wait_reason(nodes, all_up(nodes), plan, "has moved, but group 1 cannot release it");
  EXPECT_EQ(view(nodes, 0).plans.back().steps[0].phase, "settling");
  deaf = false;
  ends(nodes, plan);
}

// The shard is handed over, but its new group commits nothing any more. So nobody serves the shard.
TEST_F(ScenarioTrouble, a_destination_that_cannot_take_over_is_named) {
  Nodes nodes(213, 6, with(2, 3, 4));
  balance(nodes, "off");
  const ShardId shard = shards_of(nodes, 0, kOne).front();
  const size_t asked = nodes.leader(kControlGroup);
  bool deaf = false;
  nodes.network().set_tap([&](Passing& passing) {
    GroupId group;
    return deaf && raft_message(passing, group) && group == kTwo ? drop_append_results(passing) : Fate::kPass;
  });
  nodes.watch([&] {
    const node::ClusterStatePtr known = nodes.cluster_state(asked);
    deaf = deaf || (!known->plans.empty() && known->plans.rbegin()->second.steps[0].phase == ctrl::StepPhase::kReady);
  });
  const uint64_t plan = begin_move(nodes, shard, kTwo);
  nodes.until([&] { return deaf; });
  nodes.watch(nullptr);
  wait_reason(nodes, all_up(nodes), plan, "group 2 cannot apply configuration");
  deaf = false;
  ends(nodes, plan);
}

// A report that was on its way for long arrives after newer ones: the leader of the group corrects it.
TEST_F(ScenarioTrouble, an_old_report_does_not_stay) {
  Nodes nodes(205, 6, with(2, 3, 4));
  balance(nodes, "off");
  bool deaf = true;
  nodes.network().set_tap(
      [&](Passing& passing) { return deaf && is(passing, PeerMessage::kShardRelease) ? Fate::kReset : Fate::kPass; });
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  wait_reason(nodes, all_up(nodes), plan, "cannot release it");
  bool arrived = false;
  nodes.in_turn(0, [&] {
    node::ReconcilerHost& host = static_cast<node::NodeImpl&>(nodes.node(0)).workers().at(0);
    host.submit({.expected = {},
                 .body =
                     ctrl::ReportProgress{
                         .plan = ctrl::PlanId(plan), .phase = ctrl::StepPhase::kSettling, .reason = "an old reason"}},
                [&](const ctrl::Outcome& outcome) { arrived = outcome.status.ok(); });
  });
  nodes.until([&] { return arrived; });
  wait_reason(nodes, all_up(nodes), plan, "cannot release it");
  deaf = false;
  ends(nodes, plan);
}

// --- Changes of replicas ---------------------------------------------------------------------------------------------

// The disk of the new member has no space for the snapshot.
TEST_F(ScenarioTrouble, a_new_member_that_cannot_take_the_snapshot_is_named) {
  Nodes nodes(206, 4, with(1, 3, 2));
  balance(nodes, "off");
  const std::vector<size_t> voters = members(nodes, kOne);
  ASSERT_EQ(voters.size(), 3u);
  const size_t fresh = 6 - voters[0] - voters[1] - voters[2];
  nodes.fs(fresh).set_fault([](FsOp op, const std::string& path) {
    const bool fails = op == FsOp::kWrite && path.ends_with(".incoming");
    return fails ? Status(ErrorCode::kNoSpace, "the disk is full") : Status();
  });
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = nodes.id(voters[0])});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  wait_reason(nodes, all_up(nodes), drained.plan,
              "node " + std::to_string(nodes.id(fresh).value()) + " does not get the snapshot of group 1: ");
  EXPECT_NE(reason(nodes, 0, drained.plan).find("the disk is full. Free space"), std::string::npos);
  nodes.pass(Millis(10'000));
  EXPECT_EQ(warnings.size(), 1u);
  nodes.fs(fresh).set_fault(nullptr);
  ends(nodes, drained.plan);
}

// The node that is to get the replica is down: the controller knows that by itself.
TEST_F(ScenarioTrouble, a_new_member_that_is_down_is_named) {
  Nodes nodes(211, 4, with(1, 3, 2));
  balance(nodes, "off");
  const std::vector<size_t> voters = members(nodes, kOne);
  const size_t fresh = 6 - voters[0] - voters[1] - voters[2];
  const std::string name = "node " + std::to_string(nodes.id(fresh).value());
  const api::ClusterReply drained = nodes.change(voters[0], api::DrainNode{.node = nodes.id(voters[0])});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  nodes.crash(fresh);
  wait_reason(nodes, all_up(nodes), drained.plan, "waits: " + name + " does not answer");
  ASSERT_TRUE(nodes.start(fresh).ok());
  ends(nodes, drained.plan);
}

// The controller hears the new member, but the group's leader does not.
TEST_F(ScenarioTrouble, a_new_member_that_the_leader_cannot_reach_is_named) {
  Nodes nodes(212, 4, with(1, 3, 2));
  balance(nodes, "off");
  const std::vector<size_t> voters = members(nodes, kOne);
  const size_t fresh = 6 - voters[0] - voters[1] - voters[2];
  bool deaf = true;
  nodes.network().set_tap([&](Passing& passing) {
    GroupId group;
    const bool to_fresh = passing.to == nodes.address(fresh).to_string();
    return deaf && to_fresh && raft_message(passing, group) && group == kOne ? Fate::kDrop : Fate::kPass;
  });
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = nodes.id(voters[0])});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  wait_reason(nodes, all_up(nodes), drained.plan,
              "node " + std::to_string(nodes.id(fresh).value()) + " does not answer the leader of group 1");
  EXPECT_EQ(warnings.size(), 1u);
  deaf = false;
  ends(nodes, drained.plan);
}

// The new member has a slow disk, and clients write faster than it.
TEST_F(ScenarioTrouble, a_new_member_that_never_catches_up_is_named) {
  Nodes nodes(207, 4, with(1, 3, 2));
  balance(nodes, "off");
  const std::vector<size_t> voters = members(nodes, kOne);
  const size_t fresh = 6 - voters[0] - voters[1] - voters[2];
  Clients clients(nodes, 20);
  clients.run(Millis(500));
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = nodes.id(voters[0])});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  nodes.slow_log(fresh, 2'000);
  clients.until([&] {
    const node::ClusterStatePtr known = nodes.cluster_state(0);
    return known->plans.at(ctrl::PlanId(drained.plan)).steps[0].reason.find("does not catch up with group 1") !=
           std::string::npos;
  });
  nodes.slow_log(fresh, 1);
  clients.until([&] { return nodes.plan_state(0, drained.plan) == ctrl::PlanState::kDone; });
  clients.rest();
  ends(nodes, drained.plan);
}

// The new member takes so long for each snapshot that the others cannot keep the log for it.
TEST_F(ScenarioTrouble, a_new_member_whose_snapshots_come_too_late_is_named) {
  Nodes nodes(209, 4, [](size_t i, node::NodeOptions& options) {
    with(1, 3, 2)(i, options);
    options.wal_segment_bytes = 64 * 1024;
    options.wal_segments_max = 1;
    options.snapshot_chunk_bytes = 1'000;
  });
  balance(nodes, "off");
  const std::vector<size_t> voters = members(nodes, kOne);
  const size_t fresh = 6 - voters[0] - voters[1] - voters[2];
  for (int i = 0; i < 50; ++i) ASSERT_TRUE(nodes.put(voters[0], "k" + std::to_string(i), std::string(900, 'v')).ok());
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = nodes.id(voters[0])});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  nodes.slow_background(fresh, 100);  // one to four seconds for each job
  const auto reason_now = [&] { return nodes.cluster_state(0)->plans.at(ctrl::PlanId(drained.plan)).steps[0].reason; };
  const MonoTime end = nodes.world().now() + Millis(60'000);
  for (int i = 0; reason_now().find("the log after that is gone already") == std::string::npos; ++i) {
    ASSERT_LT(nodes.world().now(), end) << reason_now();
    ASSERT_TRUE(nodes.put(voters[0], "k" + std::to_string(i % 50), std::string(9'000, 'w')).ok());
  }
  nodes.slow_background(fresh, 1);
  ends(nodes, drained.plan);
}

// One of three voters is down. Without another one the rest would have no quorum, so that one has to stay.
TEST_F(ScenarioTrouble, a_removal_that_would_cost_the_quorum_says_so) {
  Nodes nodes(208, 4, with(1, 3, 2));
  balance(nodes, "off");
  const auto leads_as_wanted = [&] {
    const size_t leader = nodes.leader(kOne);
    return leader != SIZE_MAX && nodes.id(leader) == nodes.cluster_state(0)->config->group(kOne)->leader;
  };
  nodes.until(leads_as_wanted);
  const size_t leader = nodes.leader(kOne);
  std::vector<size_t> followers = members(nodes, kOne);
  std::erase(followers, leader);
  // The controller removes the follower with the highest number.
  const bool in_order = nodes.id(followers[0]) < nodes.id(followers[1]);
  const size_t down = followers[in_order ? 0 : 1], removed = followers[in_order ? 1 : 0];
  const NodeId leaves = nodes.id(removed);
  nodes.make_leader(leader, kControlGroup);
  nodes.crash(down);
  nodes.pass(Millis(1'500));  // until the leader knows it
  const api::ClusterReply fewer = nodes.change(leader, api::SetReplication{.keyspace = "default", .replication = 2});
  ASSERT_TRUE(fewer.status.ok()) << fewer.status.to_string();
  wait_reason(nodes, all_up(nodes), fewer.plan,
              "node " + std::to_string(leaves.value()) + " cannot leave group 1: the group would lose its quorum");
  EXPECT_EQ(warnings.size(), 1u);
  ASSERT_TRUE(nodes.start(down).ok());
  ends(nodes, fewer.plan);
}

// --- Nodes -----------------------------------------------------------------------------------------------------------

// `node list` shows a node that is away as silent, later as lost, on whichever node one asks.
TEST_F(ScenarioTrouble, a_node_that_is_away_is_shown_as_silent_then_lost) {
  Nodes nodes(209, 4, [](size_t i, node::NodeOptions& options) {
    with(1, 3, 2)(i, options);
    options.lost_after = Millis(4'000);
  });
  const NodeId away = nodes.id(3);
  // Whether it is silent, and whether it is lost.
  const auto shown = [&](size_t asked) {
    for (const api::NodeView& each : view(nodes, asked).nodes) {
      if (each.record.id == away) return std::pair(each.silent, each.lost);
    }
    return std::pair(false, true);
  };
  const auto wait_for = [&](std::pair<bool, bool> state) {
    for (const size_t asked : {0U, 1U, 2U}) {
      for (int attempt = 0; attempt < 100 && shown(asked) != state; ++attempt) nodes.pass(Millis(100));
      EXPECT_EQ(shown(asked), state) << "by n" << asked + 1;
    }
  };
  wait_for({false, false});
  nodes.crash(3);
  wait_for({true, false});
  wait_for({true, true});
  ASSERT_TRUE(nodes.start(3).ok());
  wait_for({false, false});
}

// A founder of a new group dies before the group begins. Whoever wants to drain it learns what to do, and that helps.
TEST_F(ScenarioTrouble, a_group_that_does_not_begin_is_named) {
  Nodes nodes(210, 4, with(1, 3, 2));
  balance(nodes, "off");
  const NodeId dead = nodes.id(3);
  const std::vector<NodeId> founders = {nodes.id(0), dead};
  nodes.make_leader(0, kControlGroup);
  nodes.crash(3);
  const api::ClusterReply added = nodes.change(0, api::AddGroup{.voters = founders});
  ASSERT_TRUE(added.status.ok()) << added.status.to_string();
  nodes.pass(Millis(5'000));
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = dead});
  EXPECT_EQ(drained.status.message(), "group 2 does not serve yet: wait until it does, or remove it");
  const api::ClusterReply removed = nodes.change(0, api::RemoveGroup{.group = added.group});
  ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
  const api::ClusterReply again = nodes.change(0, api::DrainNode{.node = dead});
  EXPECT_TRUE(again.status.ok()) << again.status.to_string();
}

}  // namespace
}  // namespace flux::sim
