// Goal: groups and nodes are added and removed under load, clients see no error, and no data of a removed group comes
// back.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>

#include "api/slot.h"
#include "base/testing/expect_probe.h"
#include "cluster.h"
#include "invariants.h"
#include "scenario_shards.h"
#include "scenario_standbys.h"

namespace flux::sim {
namespace {

using kv::ShardState;
using node::PeerMessage;

// --- Adding and removing groups --------------------------------------------------------------------------------------

// Twenty changes of the groups in a minute, under load, without an error.
TEST(ScenarioShards, M20_join_leave_storm) {
  Nodes nodes(108, 3, with(1, 3, 8));
  Clients clients(nodes);
  std::vector<GroupId> guests;
  uint64_t changes = 0;
  const MonoTime end = nodes.world().now() + Millis(60'000);
  while (nodes.world().now() < end) {
    const size_t through = nodes.world().rng().below(3);
    if (guests.size() < 3 && nodes.world().rng().below(2) == 0) {
      const api::ClusterReply added = nodes.change(through, api::AddGroup{});
      ASSERT_TRUE(added.status.ok()) << added.status.to_string();
      guests.push_back(added.group);
      ++changes;
    } else if (!guests.empty()) {
      // Refused while shards are moving to the group.
      const api::ClusterReply removed = nodes.change(through, api::RemoveGroup{.group = guests.front()});
      if (removed.status.ok()) {
        guests.erase(guests.begin());
        ++changes;
      }
    }
    clients.run(Millis(2'000));
  }
  EXPECT_GE(changes, 20u);
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  EXPECT_GT(clients.answered(), 5'000u);
  clients.check();
}

// Two administrators change everything at once through different nodes, without knowing of each other. They move, split
// and merge shards of eight groups, add and remove groups, and cancel plans. Refused changes never happen, clients see
// no error, and at the end everything is where the configuration says.
TEST(ScenarioShards, two_admins_change_many_groups_at_once) {
  Nodes nodes(131, 5, with(8, 3, 32));
  balance(nodes, "off");
  Clients clients(nodes);
  Rng& rng = nodes.world().rng();
  const auto some_request = [&](size_t through) -> api::ClusterRequest {
    const node::ClusterStatePtr cluster_state = nodes.cluster_state(through);
    const std::vector<ctrl::Shard>& all = cluster_state->config->keyspace(api::kDefaultKeyspaceName)->shards;
    const size_t at = rng.below(all.size());
    const GroupId group(rng.between(1, cluster_state->config->groups.size()));
    switch (rng.below(12)) {
      case 0:
        return api::AddGroup{.replicas = 3};
      case 1:
        return api::RemoveGroup{.group = group};
      case 2: {
        const std::string cut = api::slot_start(static_cast<uint16_t>(rng.between(1, api::kSlotCount - 1)));
        return api::SplitShard{.shard = cluster_state->config->keyspace(api::kDefaultKeyspaceName)->lookup(cut).id,
                               .at = cut};
      }
      case 3:
        return api::MergeShards{.left = all[at].id, .right = all[(at + 1) % all.size()].id};
      case 4:
        return api::Rebalance{};
      case 5:
        return api::ControlPlan{.plan = rng.between(1, 1 + cluster_state->plans.size()), .verb = "cancel"};
      default:
        return api::MoveShard{.shard = all[at].id, .to = group};
    }
  };
  struct Admin {
    size_t through;
    Pending<api::ClusterReply> asked;
    std::map<ErrorCode, int> answers;
  };
  Admin admins[] = {{.through = 0, .asked = {}, .answers = {}}, {.through = 3, .asked = {}, .answers = {}}};
  const MonoTime end = nodes.world().now() + Millis(30'000);
  while (nodes.world().now() < end) {
    for (Admin& admin : admins) {
      if (admin.asked != nullptr && !admin.asked->has_value()) continue;
      if (admin.asked != nullptr) ++admin.answers[(*admin.asked)->status.code()];
      admin.asked = nodes.begin_change(admin.through, some_request(admin.through));
    }
    clients.run(Millis(static_cast<int64_t>(rng.between(1, 200))));
  }
  clients.until([&] { return admins[0].asked->has_value() && admins[1].asked->has_value(); });
  for (const Admin& admin : admins) {
    EXPECT_GE(admin.answers.at(ErrorCode::kOk), 25);
    EXPECT_GE(admin.answers.at(ErrorCode::kPrecondition), 10) << "they are in each other's way";
    EXPECT_FALSE(admin.answers.contains(ErrorCode::kOutcomeUnknown));
  }
  const node::ClusterStatePtr cluster_state = nodes.cluster_state(0);
  for (const auto& [id, plan] : cluster_state->plans) {
    if (plan.active()) nodes.change(0, api::ControlPlan{.plan = id.value(), .verb = "cancel"});
  }
  clients.run(Millis(10'000));
  wait_quiet(nodes, Millis(60'000));
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  EXPECT_GT(clients.answered(), 3'000u);
  clients.check();
}

// The last group cannot be removed, and the error says so. After another group was added, it can, and its shards move
// there.
TEST(ScenarioShards, M21_leave_last_group) {
  Nodes nodes(109, 3, with(1, 3, 4));
  Clients clients(nodes);
  clients.run(Millis(500));
  EXPECT_EQ(nodes.change(0, api::RemoveGroup{.group = kOne}).status.code(), ErrorCode::kPrecondition);
  const api::ClusterReply added = nodes.change(0, api::AddGroup{});
  ASSERT_EQ(added.group, kTwo);
  clients.until([&] { return is_quiet(nodes); });
  const api::ClusterReply removed = nodes.change(1, api::RemoveGroup{.group = kOne});
  ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
  clients.until([&] { return nodes.plan_state(0, removed.plan) == ctrl::PlanState::kDone; });
  EXPECT_EQ(nodes.change(0, api::RemoveGroup{.group = kTwo}).status.code(), ErrorCode::kPrecondition);
  clients.check();
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  // The replicas of a removed group stay for 200 ms, as a quorum for its last requests.
  nodes.pass(Millis(250));
  for (size_t i = 0; i < 3; ++i) EXPECT_FALSE(nodes.has_replica(i, kOne)) << i;
}

// Extends the controller's log until no running node holds entries after `last`.
void outrun_controller(Nodes& nodes, size_t through, Index last) {
  const auto holds = [&] {
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (nodes.up(i) && nodes.replica(i, kControlGroup).core().base_id().index <= last) return true;
    }
    return false;
  };
  // A command that the controller refuses is in its log, too.
  const api::AddNode too_long{.name = std::string(900, 'n'), .peer_address = "10.0.0.99:7380"};
  for (int i = 0; holds(); ++i) {
    ASSERT_EQ(nodes.change(through, too_long).status.code(), ErrorCode::kTooLarge);
    ASSERT_LT(i, 2000) << "the log does not get shorter";
  }
}

// Whether the node still has a replica of the group, or a snapshot on its disk.
bool has_left_something(Nodes& nodes, size_t i, GroupId group) {
  auto& impl = static_cast<node::NodeImpl&>(nodes.node(i));
  const auto names = nodes.fs(i).list(Nodes::snapshot_dir(group));
  return impl.workers().owner(group).find(group) != nullptr || (names.ok() && !names->empty());
}

// A group is removed, its replicas are deleted, and its id is used again. The result is a different group, both for
// nodes that saw the removal and for a node that was down.
TEST(ScenarioShards, M22_rejoin_same_gid) {
  for (const bool one_sleeps : {false, true}) {
    SCOPED_TRACE(one_sleeps);
    Nodes nodes(110, 4, [](size_t, node::NodeOptions& options) {
      options.groups = 2;
      options.replication = 3;
      options.shards = 4;
      options.snapshot_log_bytes = 20'000;
    });
    balance(nodes, "off");
    Clients clients(nodes, 6, 300);
    clients.run(Millis(2'000));
    std::vector<NodeId> members;
    size_t sleeper = SIZE_MAX;
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (!nodes.has_replica(i, kTwo)) continue;
      members.push_back(nodes.id(i));
      if (i != nodes.leader(kTwo) && i != nodes.leader(kOne)) sleeper = i;
    }
    ASSERT_NE(sleeper, SIZE_MAX);
    const ShardId shard = shards_of(nodes, 0, kTwo).front();
    const Index slept_at = nodes.replica(sleeper, kControlGroup).core().last_index();
    if (one_sleeps) nodes.crash(sleeper);
    nodes.wait_leader(kControlGroup);
    const size_t asked = somebody(nodes);
    const api::ClusterReply removed = nodes.change(asked, api::RemoveGroup{.group = kTwo});
    ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
    clients.until([&] { return nodes.plan_state(somebody(nodes), removed.plan) == ctrl::PlanState::kDone; });
    clients.run(Millis(500));
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (!nodes.up(i)) continue;
      EXPECT_FALSE(has_left_something(nodes, i, kTwo)) << i;
    }
    clients.check();
    const api::ClusterReply again = nodes.change(asked, api::AddGroup{.id = kTwo, .voters = members});
    ASSERT_TRUE(again.status.ok()) << again.status.to_string();
    clients.until([&] { return nodes.cluster_state(asked)->config->group(kTwo)->state == ctrl::GroupState::kServing; });
    if (one_sleeps) {
      // The node learns of the removal and the new group at the same time.
      outrun_controller(nodes, asked, slept_at);
      ASSERT_TRUE(nodes.start(sleeper).ok());
      nodes.until([&] { return nodes.cluster_state(sleeper)->config->num == nodes.cluster_state(asked)->config->num; });
    }
    const size_t fresh = nodes.leader(kTwo);
    ASSERT_NE(fresh, SIZE_MAX);
    nodes.until([&] {
      const NodeId leads = nodes.id(fresh);
      return nodes.has_replica(sleeper, kTwo) && nodes.replica(sleeper, kTwo).core().leader() == leads &&
             nodes.converged(kTwo);
    });
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (!nodes.has_replica(i, kTwo)) continue;
      EXPECT_EQ(nodes.replica(i, kTwo).engine().count(), 0u) << "something came back at n" << i + 1;
      EXPECT_TRUE(nodes.replica(i, kTwo).state_machine().shards().empty());
    }
    const uint64_t plan = begin_move(nodes, shard, kTwo);
    clients.until([&] { return nodes.plan_state(asked, plan) == ctrl::PlanState::kDone; });
    clients.check();
  }
}

// The power of a member is cut at every operation of its disk while a group is removed there and a new one with the
// same id is created. The next start must find a replica of one of them, and never a new replica with old data.
void cut_between_two_lives(uint64_t operations, bool& over) {
  Nodes nodes(118, 3, [](size_t, node::NodeOptions& options) {
    options.groups = 2;
    options.replication = 3;
    options.shards = 2;
    options.snapshot_log_bytes = 6'000;
  });
  balance(nodes, "off");
  const size_t control = nodes.wait_leader(kControlGroup);
  const size_t victim = (control + 1) % 3, asked = (control + 2) % 3;
  for (int i = 0; i < 30; ++i) ASSERT_TRUE(nodes.put(asked, "k" + std::to_string(i), std::string(300, 'x')).ok());
  nodes.pass(Millis(200));  // until snapshots are written
  const api::ClusterReply removed = nodes.change(control, api::RemoveGroup{.group = kTwo});
  ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
  nodes.until([&] { return !nodes.cluster_state(victim)->config->group(kTwo)->alive(); });
  nodes.fs(victim).stop_after(operations);
  const auto again = nodes.begin_change(control, api::AddGroup{.id = kTwo, .replicas = 3});
  nodes.until([&] { return again->has_value(); });
  ASSERT_TRUE((*again)->status.ok()) << (*again)->status.to_string();
  for (int i = 0; i < 300 && !nodes.fs(victim).stopped(); ++i) nodes.pass(Millis(10));
  over = !nodes.fs(victim).stopped();
  nodes.crash(victim, env::testing::CrashPolicy::random(operations));
  nodes.until([&] { return nodes.leader(kTwo) != SIZE_MAX && nodes.leader(kTwo) != victim; });
  const Status started = nodes.start(victim);
  ASSERT_TRUE(started.ok()) << "after " << operations << " operations: " << started.to_string();
  nodes.until([&] {
    return nodes.has_replica(victim, kTwo) && nodes.replica(victim, kTwo).core().leader() != kNobody &&
           nodes.converged(kTwo);
  });
  ASSERT_TRUE(nodes.replica(victim, kTwo).halt_reason().ok()) << operations;
  ASSERT_EQ(nodes.replica(victim, kTwo).engine().count(), 0u) << "after " << operations << " operations";
  for (size_t i = 0; i < 3; ++i) ASSERT_EQ(nodes.hash(i, kTwo), nodes.hash(victim, kTwo)) << operations;
}

TEST(ScenarioShards, M22_a_power_cut_between_two_lives) {
  bool over = false;
  uint64_t operations = 1;
  for (; !over && !HasFailure(); ++operations) {
    ASSERT_LT(operations, 600u);
    cut_between_two_lives(operations, over);
  }
  EXPECT_GT(operations, 15u);
}

// Everything that the log held of a group is damaged, as if the group had never been there. But the node knows that its
// replica has made promises, so it does not start an empty replica.
TEST(ScenarioShards, S04_a_group_that_the_log_has_lost_does_not_vote) {
  Nodes nodes(126, 3, with(1, 3, 2));
  balance(nodes, "off");
  const size_t asked = nodes.wait_leader(kControlGroup);
  const size_t rotten = (asked + 1) % 3, good = (asked + 2) % 3;
  const auto log_files = [&] {
    std::map<std::string, std::string> files;
    const std::vector<std::string> names = nodes.fs(rotten).list("/data/wal").value();
    for (const std::string& name : names) {
      files["/data/wal/" + name] = nodes.fs(rotten).contents("/data/wal/" + name);
    }
    return files;
  };
  const auto before = log_files();
  ASSERT_TRUE(nodes.change(asked, api::AddGroup{.replicas = 3}).status.ok());
  nodes.until([&] {
    const ctrl::Group* group = nodes.cluster_state(asked)->config->group(kTwo);
    return group != nullptr && group->state == ctrl::GroupState::kServing && nodes.converged(kTwo);
  });
  // Later batches prove that the damaged part was complete. Otherwise it might be a write that was never finished.
  const auto written = log_files();
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(nodes.put(asked, "k" + std::to_string(i), "v").ok());
  nodes.crash(rotten, env::testing::CrashPolicy::keep_all());
  for (const auto& [path, bytes] : written) {
    const auto old = before.find(path);
    for (size_t at = 0; at < bytes.size(); at += 4096) {
      const std::string page = bytes.substr(at, 4096);
      const bool is_new = old == before.end() || at >= old->second.size() || page != old->second.substr(at, 4096);
      const bool is_written = page.find_first_not_of('\0') != std::string::npos;
      if (is_new && is_written) nodes.fs(rotten).flip_bit(path, 8 * (at + 100));
    }
  }
  ASSERT_TRUE(nodes.start(rotten).ok());
  nodes.pass(Millis(3'000));
  EXPECT_EQ(nodes.replica(rotten, kTwo).halt_reason().code(), ErrorCode::kDataLoss);
  EXPECT_NE(nodes.replica(rotten, kTwo).halt_reason().message().find("must not vote"), std::string::npos);
  // The vote of the damaged node is needed here, and must not come.
  nodes.crash(good);
  nodes.pass(Millis(3'000));
  EXPECT_EQ(nodes.leader(kTwo), SIZE_MAX);
}

// --- Adding and removing nodes ---------------------------------------------------------------------------------------

// A node is lost permanently. Another node replaces it in all groups; then the lost one can be removed.
TEST(ScenarioShards, a_read_of_no_keys_is_answered) {
  Nodes nodes(114, 1, with(2, 1, 4));
  std::optional<Status> answer;
  nodes.in_turn(0, [&] {
    nodes.node(0).kv(0).read({.what = api::GetRequest{}, .cross_group = api::CrossGroup::kSplit},
                             [&](const api::ReadReply& reply) { answer = reply.status; });
  });
  ASSERT_TRUE(nodes.until([&] { return answer.has_value(); }));
  EXPECT_EQ(answer->to_string(), "ok");
}

TEST(ScenarioShards, a_dead_node_is_replaced) {
  Nodes nodes(115, 3, with(2, 3, 4));
  Clients clients(nodes);
  clients.run(Millis(1'000));
  const NodeId dead = nodes.id(2);
  nodes.crash(2);
  const size_t fresh = nodes.join(0);
  const api::ClusterReply replaced = nodes.change(0, api::ReplaceNode{.node = dead, .by = nodes.id(fresh)});
  ASSERT_TRUE(replaced.status.ok()) << replaced.status.to_string();
  // One change adds the new voter and removes the dead one. So no group ever needs three of four voters of which one is
  // dead.
  size_t voters_most = 0;
  clients.until([&] {
    for (const GroupId id : {kOne, kTwo}) {
      if (!nodes.has_replica(0, id)) continue;
      voters_most = std::max(voters_most, nodes.replica(0, id).core().membership().voters.size());
    }
    return nodes.plan_state(0, replaced.plan) == ctrl::PlanState::kDone;
  });
  EXPECT_EQ(voters_most, 3u);
  clients.until([&] {
    const ctrl::Node* node = nodes.cluster_state(0)->config->node(dead);
    return node->state == ctrl::NodeState::kRemoved &&
           !nodes.replica(0, kControlGroup).core().membership().contains(dead);
  });
  clients.check();
  // After one more of the old nodes has died, the others must be a quorum in every group.
  const uint64_t errors = clients.errors();
  nodes.crash(1);
  clients.until([&] { return nodes.leader(kOne) != SIZE_MAX && nodes.leader(kTwo) != SIZE_MAX; });
  clients.run(Millis(2'000));
  EXPECT_LE(clients.errors(), errors + 6) << "only what was under way: " << clients.first_error();
  EXPECT_FALSE(nodes.start(2).ok() && nodes.replica(2, kControlGroup).leads());
  nodes.crash(2);
  clients.check();
}

// A node that does not answer is known to be silent, also to the next leader of the controller. It gets nothing new,
// but keeps what it has, and is a normal node again when it is back.
TEST(ScenarioShards, who_is_silent_gets_nothing_new) {
  Nodes nodes(125, 5, with(1, 3, 2));
  const size_t away = nodes.leader(kControlGroup) == 4 ? 3 : 4;
  const NodeId id = nodes.id(away);
  const auto is_silent = [&](size_t asked) { return nodes.cluster_state(asked)->silent.contains(id); };
  nodes.crash(away);
  nodes.until([&] { return is_silent(0); });
  const api::ClusterReply added = nodes.change(0, api::AddGroup{.replicas = 3});
  ASSERT_TRUE(added.status.ok()) << added.status.to_string();
  EXPECT_FALSE(nodes.cluster_state(0)->config->group(added.group)->voters.contains(id));
  EXPECT_EQ(nodes.change(0, api::AddGroup{.replicas = 5}).status.code(), ErrorCode::kPrecondition);
  // The next leader of the controller knows it at once.
  const size_t before = nodes.leader(kControlGroup);
  nodes.crash(before);
  const size_t asked = before == 0 ? 1 : 0;
  bool forgotten = false;
  nodes.watch([&] { forgotten = forgotten || !is_silent(asked); });
  nodes.until([&] { return nodes.leader(kControlGroup) != SIZE_MAX && nodes.leader(kControlGroup) != before; });
  nodes.pass(Millis(2'000));
  nodes.watch(nullptr);
  EXPECT_FALSE(forgotten);
  ASSERT_TRUE(nodes.start(before).ok());
  ASSERT_TRUE(nodes.start(away).ok());
  nodes.until([&] { return nodes.cluster_state(asked)->silent.empty(); });
  EXPECT_TRUE(nodes.change(asked, api::AddGroup{.replicas = 5}).status.ok());
}

// All replicas of a node move to other nodes while it serves. Then the node is removed, and clients see no error.
TEST(ScenarioShards, a_node_is_drained_and_removed) {
  Nodes nodes(116, 4, with(2, 3, 4));
  Clients clients(nodes);
  clients.run(Millis(1'000));
  const NodeId leaves = nodes.id(3);
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = leaves});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  clients.until([&] { return nodes.plan_state(0, drained.plan) == ctrl::PlanState::kDone; });
  clients.run(Millis(1'000));
  for (const GroupId id : {kOne, kTwo}) EXPECT_FALSE(nodes.has_replica(3, id)) << id.value();
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  clients.rest();
  nodes.crash(3);
  const api::ClusterReply removed = nodes.change(0, api::RemoveNode{.node = leaves});
  ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
  clients.until([&] { return !nodes.replica(0, kControlGroup).core().membership().contains(leaves); });
  clients.check();
}

// The newest plan that operators can see.
const ctrl::Plan& newest_plan(const node::ClusterStatePtr& cluster_state) {
  return cluster_state->plans.rbegin()->second;
}

// While a group is copied to a new node, its leader reports how much the node has.
TEST(ScenarioShards, a_drain_shows_how_much_it_has_copied) {
  const auto adjust = [](size_t node, node::NodeOptions& options) {
    with(1, 3, 2)(node, options);
    options.snapshot_chunk_bytes = 500;
  };
  Nodes nodes(144, 4, adjust);
  balance(nodes, "off");
  Clients clients(nodes);
  clients.run(Millis(3'000));
  clients.rest();
  // All chunks from the fifth on are lost.
  bool held = true;
  nodes.network().set_tap([&](Passing& passing) {
    if (!held || !is(passing, PeerMessage::kSnapshotChunk)) return Fate::kPass;
    return read_fields<node::SnapshotChunk>(passing.body, "a snapshot chunk")->offset >= 4U * 500 ? Fate::kReset
                                                                                                  : Fate::kPass;
  });
  const NodeId leaves = *nodes.cluster_state(0)->config->group(kOne)->voters.begin();
  const api::ClusterReply drained = nodes.change(0, api::DrainNode{.node = leaves});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  nodes.until([&] { return newest_plan(nodes.cluster_state(0)).steps[0].bytes_done == 4U * 500; });
  const node::ClusterStatePtr cluster_state = nodes.cluster_state(0);
  const ctrl::Step& step = newest_plan(cluster_state).steps[0];
  EXPECT_EQ(step.phase, ctrl::StepPhase::kCopying);
  const uint64_t total = step.bytes_total;
  EXPECT_GT(total, 4U * 500);
  held = false;
  nodes.until([&] { return nodes.plan_state(0, drained.plan) == ctrl::PlanState::kDone; });
  const node::ClusterStatePtr after = nodes.cluster_state(0);
  EXPECT_GE(newest_plan(after).steps[0].bytes_total, total);
  EXPECT_EQ(newest_plan(after).steps[0].bytes_done, newest_plan(after).steps[0].bytes_total);
}

// The node that was to get the replicas of a drained node dies permanently in the middle of the copy: another node gets
// them.
TEST(ScenarioShards, a_drain_goes_on_when_its_destination_is_lost) {
  const auto adjust = [](size_t node, node::NodeOptions& options) {
    with(1, 3, 2)(node, options);
    options.lost_after = Millis(3'000);
  };
  Nodes nodes(145, 5, adjust);
  balance(nodes, "off");
  Clients clients(nodes);
  clients.run(Millis(1'000));
  bool dies = true;
  nodes.network().set_tap(
      [&](Passing& passing) { return dies && is(passing, PeerMessage::kSnapshotChunk) ? Fate::kDrop : Fate::kPass; });
  const size_t leader = nodes.leader(kOne);
  const api::ClusterReply drained = nodes.change(leader, api::DrainNode{.node = nodes.id(leader)});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  clients.until([&] { return newest_plan(nodes.cluster_state(leader)).steps[0].phase == ctrl::StepPhase::kCopying; });
  const NodeId lost = std::get<ctrl::ChangeReplica>(newest_plan(nodes.cluster_state(leader)).steps[0].task).add;
  size_t victim = 0;
  while (nodes.id(victim) != lost) ++victim;
  nodes.crash(victim);
  dies = false;
  clients.until([&] { return nodes.plan_state(leader, drained.plan) == ctrl::PlanState::kDone; });
  const node::ClusterStatePtr cluster_state = nodes.cluster_state(leader);
  const ctrl::Group& group = *cluster_state->config->group(kOne);
  EXPECT_FALSE(group.has(nodes.id(leader)));
  EXPECT_FALSE(group.has(lost));
  EXPECT_EQ(group.voters.size(), 3U);
  EXPECT_EQ(newest_plan(cluster_state).steps.size(), 2U);
  EXPECT_EQ(newest_plan(cluster_state).steps[0].phase, ctrl::StepPhase::kUndone);
  ASSERT_TRUE(nodes.start(victim).ok());
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  clients.check();
}

// --- Automatic balancing of replicas ---------------------------------------------------------------------------------

std::map<NodeId, size_t> replicas_of_nodes(Nodes& nodes) {
  std::map<NodeId, size_t> counts;
  const node::ClusterStatePtr cluster_state = nodes.cluster_state(somebody(nodes));
  for (const auto& [id, group] : cluster_state->config->groups) {
    for (const NodeId each : group.voters) ++counts[each];
  }
  return counts;
}

// A node that joins gets its share of replicas and leaders without any command, and clients see no error.
TEST(ScenarioShards, a_new_node_gets_its_share_by_itself) {
  Nodes nodes(141, 3, with(4, 3, 8));
  Clients clients(nodes);
  clients.run(Millis(1'000));
  const size_t fresh = nodes.join(0);
  const auto leads = [&](size_t i) {
    size_t count = 0;
    const node::ClusterStatePtr cluster_state = nodes.cluster_state(0);
    for (const auto& [id, group] : cluster_state->config->groups) count += nodes.leader(id) == i ? 1U : 0U;
    return count;
  };
  clients.until([&] {
    const auto counts = replicas_of_nodes(nodes);
    const auto has_share = [&](size_t i) { return counts.at(nodes.id(i)) == 3 && leads(i) == 1; };
    return counts.contains(nodes.id(fresh)) && has_share(0) && has_share(1) && has_share(2) && has_share(fresh);
  });
  EXPECT_EQ(nodes.cluster_state(0)->plans.rbegin()->second.steps.size(), 3U) << "no more moves than there must";
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  clients.check();
}

// A cluster with twice the cores needs twice the groups. If the number of groups was not set, it adds them by itself.
TEST(ScenarioShards, twice_the_nodes_get_twice_the_groups) {
  Nodes nodes(143, 3, [](size_t, node::NodeOptions& options) {
    options.replication = 3;
    options.cores = 2;
    options.spreads_keys = true;
  });
  Clients clients(nodes);
  clients.run(Millis(1'000));
  const auto alive = [&] {
    const node::ClusterStatePtr cluster_state = nodes.cluster_state(0);
    return std::count_if(cluster_state->config->groups.begin(), cluster_state->config->groups.end(),
                         [](const auto& each) { return each.second.state == ctrl::GroupState::kServing; });
  };
  EXPECT_EQ(alive(), 2);
  for (int i = 0; i < 3; ++i) nodes.join(0);
  clients.until([&] {
    const auto counts = replicas_of_nodes(nodes);
    return alive() == 4 && counts.size() == 6 && is_quiet(nodes) &&
           std::all_of(counts.begin(), counts.end(), [](const auto& each) { return each.second == 2; });
  });
  for (uint64_t id = 1; id <= 4; ++id) EXPECT_EQ(shards_of(nodes, 0, GroupId(id)).size(), 8U) << "group " << id;
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  clients.check();
}

// A node that stays away for too long is lost: its replicas move to other nodes, so that the next failure can be
// tolerated. When it comes back, it is like a new node.
TEST(ScenarioShards, replicas_of_a_node_that_stays_away_go_to_others) {
  const auto adjust = [](size_t node, node::NodeOptions& options) {
    with(4, 3, 8)(node, options);
    options.lost_after = Millis(4'000);
  };
  Nodes nodes(142, 5, adjust);
  Clients clients(nodes);
  clients.run(Millis(1'000));
  std::vector<NodeId> ids;
  for (size_t i = 0; i < nodes.size(); ++i) ids.push_back(nodes.id(i));
  const auto holds_nothing = [&](size_t i) { return !replicas_of_nodes(nodes).contains(ids[i]); };
  nodes.crash(4);
  clients.until([&] { return nodes.cluster_state(0)->silent.contains(ids[4]); });
  clients.run(Millis(3'000));
  EXPECT_TRUE(nodes.cluster_state(0)->lost.empty()) << "it may be back in a moment";
  EXPECT_FALSE(holds_nothing(4));
  clients.until([&] { return holds_nothing(4); });
  nodes.crash(3);
  clients.until([&] { return holds_nothing(3); });
  wait_quiet(nodes);
  const uint64_t errors = clients.errors();
  nodes.crash(2);
  clients.until([&] {
    const node::ClusterStatePtr cluster_state = nodes.cluster_state(0);
    return std::all_of(cluster_state->config->groups.begin(), cluster_state->config->groups.end(),
                       [&](const auto& each) { return nodes.leader(each.first) != SIZE_MAX; });
  });
  clients.run(Millis(2'000));
  EXPECT_LE(clients.errors(), errors + 6) << "only what was under way: " << clients.first_error();
  for (const size_t i : {2U, 3U, 4U}) ASSERT_TRUE(nodes.start(i).ok());
  clients.until([&] {
    const auto counts = replicas_of_nodes(nodes);
    return counts.size() == 5 && std::all_of(counts.begin(), counts.end(),
                                             [](const auto& each) { return each.second == 2 || each.second == 3; });
  });
  EXPECT_TRUE(nodes.cluster_state(0)->lost.empty());
  clients.check();
}

// The new member list is in the leader's log, but another leader might still replace that entry.
TEST(ScenarioShards, members_are_reported_once_they_are_committed) {
  Nodes nodes(120, 3, with(1, 3, 2));
  balance(nodes, "off");
  const size_t leader = nodes.wait_leader(kOne);
  nodes.make_leader((leader + 1) % 3, kControlGroup);
  const NodeId removed = nodes.id((leader + 2) % 3);
  nodes.settle(kOne);
  // The group commits nothing. The controller's group goes on.
  nodes.network().set_tap([](Passing& passing) {
    GroupId group;
    const std::optional<raft::Message> message = raft_message(passing, group);
    return message && group == kOne ? drop_append_results(passing) : Fate::kPass;
  });
  const auto reported = [&] { return !nodes.cluster_state(leader)->config->group(kOne)->voters.contains(removed); };
  nodes.in_turn(leader, [&] {
    nodes.replica(leader, kOne)
        .writes()
        .change_config({.steps = {{.kind = raft::ConfigStepKind::kRemove, .node = removed}}, .context = {}},
                       [](const Status&) {});
  });
  nodes.until([&] { return !nodes.replica(leader, kOne).core().membership().is_voter(removed); });
  nodes.pass(Millis(3'000));
  ASSERT_TRUE(nodes.replica(leader, kOne).leads());
  EXPECT_FALSE(reported());
  nodes.network().set_tap(nullptr);
  nodes.until(reported);
}

// The configuration shows what leaders have reported. Here a member was removed, which was reported, and added again,
// which was not. By the configuration it may delete its replica, but by the log the group needs it.
TEST(ScenarioShards, a_member_stays_although_the_configuration_does_not_know) {
  Nodes nodes(118, 3, with(1, 3, 2));
  balance(nodes, "off");
  const size_t leader = nodes.wait_leader(kOne);
  const size_t returns = (leader + 1) % 3;
  const size_t third = (leader + 2) % 3;
  nodes.make_leader(third, kControlGroup);
  bool unheard = true;  // the returning node gets no entries of the controller's log
  bool untold = false;  // the controller gets no reports of the leader
  nodes.network().set_tap([&](Passing& passing) {
    if (is(passing, PeerMessage::kRaft)) {
      const bool controls = Decoder(passing.body).id<GroupId>() == kControlGroup;
      return unheard && controls && passing.to == nodes.address(returns).to_string() ? Fate::kDrop : Fate::kPass;
    }
    const bool reports = passing.from == nodes.host_id(leader) && passing.to == nodes.address(third).to_string();
    return untold && reports && is(passing, PeerMessage::kWrite) ? Fate::kReset : Fate::kPass;
  });
  const auto change = [&](raft::ConfigStepKind kind) {
    std::optional<Status> done;
    nodes.in_turn(leader, [&] {
      nodes.replica(leader, kOne)
          .writes()
          .change_config({.steps = {{.kind = kind, .node = nodes.id(returns)}}, .context = {}},
                         [&](const Status& status) { done = status; });
    });
    nodes.until([&] { return done.has_value(); });
    EXPECT_TRUE(done.value_or(Status()).ok()) << done->to_string();
  };
  const auto known = [&](size_t i) {
    return nodes.cluster_state(i)->config->group(kOne)->voters.contains(nodes.id(returns));
  };
  change(raft::ConfigStepKind::kRemove);
  nodes.until([&] { return !known(third); });
  untold = true;
  change(raft::ConfigStepKind::kAddVoter);
  nodes.until([&] { return nodes.replica(leader, kOne).core().membership().is_voter(nodes.id(returns)); });
  ASSERT_TRUE(nodes.put(leader, "a", "1").ok());
  unheard = false;
  nodes.until([&] { return !known(returns); });
  nodes.pass(Millis(3'000));
  ASSERT_FALSE(known(returns));
  ASSERT_TRUE(nodes.has_replica(returns, kOne));
  // The group has a quorum only with this member.
  nodes.crash(third);
  EXPECT_TRUE(nodes.put(leader, "b", "2").ok());
  nodes.crash(leader);
  ASSERT_TRUE(nodes.start(third).ok());
  nodes.wait_leader(kOne);
  EXPECT_EQ(nodes.get(returns, "a").value, "1");
  EXPECT_EQ(nodes.get(returns, "b").value, "2");
}

// A cluster grows from three nodes and one group to six nodes and two groups, and shrinks back, with clients at every
// node: no error.
TEST(ScenarioShards, a_cluster_grows_and_shrinks_without_an_error) {
  Nodes nodes(117, 3, with(1, 3, 16));
  Clients clients(nodes);
  clients.run(Millis(1'000));
  for (int i = 0; i < 3; ++i) {
    nodes.join(0);
    clients.run(Millis(500));
  }
  const api::ClusterReply added = nodes.change(3, api::AddGroup{});
  ASSERT_TRUE(added.status.ok()) << added.status.to_string();
  clients.until([&] { return is_quiet(nodes) && shards_of(nodes, 0, kTwo).size() == 8; });
  for (size_t i = 3; i < 6; ++i) EXPECT_TRUE(nodes.has_replica(i, kTwo)) << "the group is where there is room: " << i;
  clients.check();
  const api::ClusterReply left = nodes.change(1, api::RemoveGroup{.group = kTwo});
  ASSERT_TRUE(left.status.ok()) << left.status.to_string();
  clients.until([&] { return nodes.plan_state(0, left.plan) == ctrl::PlanState::kDone; });
  EXPECT_EQ(shards_of(nodes, 0, kOne).size(), 16u);
  clients.check();
  EXPECT_EQ(clients.errors(), 0u) << clients.first_error();
  for (size_t i = 3; i < 6; ++i) {
    const NodeId id = nodes.id(i);
    nodes.crash(i);
    const api::ClusterReply removed = nodes.change(0, api::RemoveNode{.node = id});
    ASSERT_TRUE(removed.status.ok()) << removed.status.to_string();
    clients.until([&] { return !nodes.replica(0, kControlGroup).core().membership().contains(id); });
  }
  clients.check();
}

// A group has an even number of voters, and one of them is down. Another one is drained: the group never loses its
// quorum, and clients see no error.
TEST(ScenarioShards, a_drain_of_four_voters_with_one_down_keeps_the_quorum) {
  Nodes nodes(153, 6, with(1, 4, 4));
  wait_quiet(nodes);
  const std::set<NodeId> voters = nodes.cluster_state(0)->config->group(kOne)->voters;
  ASSERT_EQ(voters.size(), 4u);
  std::vector<size_t> members;
  for (size_t i = 0; i < nodes.size(); ++i) {
    if (voters.contains(nodes.id(i))) members.push_back(i);
  }
  const NodeId leaves = nodes.id(members[3]);
  const size_t asked = members[1];
  nodes.crash(members[0]);
  const api::ClusterReply drained = nodes.change(asked, api::DrainNode{.node = leaves});
  ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
  int number = 0;
  nodes.until(
      [&] {
        const api::WriteReply reply = nodes.write(asked, {api::Put{.key = "k", .value = std::to_string(++number)}});
        EXPECT_TRUE(reply.status.ok()) << reply.status.to_string();
        return nodes.plan_state(asked, drained.plan) == ctrl::PlanState::kDone;
      },
      Millis(60'000));
  const std::set<NodeId> after = nodes.cluster_state(asked)->config->group(kOne)->voters;
  EXPECT_FALSE(after.contains(leaves));
  EXPECT_EQ(after.size(), 4u);
  EXPECT_EQ(nodes.get(asked, "k").value, std::to_string(number));
}

TEST(ScenarioShards, a_shard_moves_between_two_workers_of_the_only_node) {
  const testing::ExpectProbe reached("a shard is pulled from another worker");
  World world(1);
  Invariants invariants(
      {}, [](const std::string& problem) { ADD_FAILURE() << problem; },
      [](NodeId, const Status& why) { ADD_FAILURE() << why.to_string(); }, [&](NodeId) { return world.now(); });
  Knobs knobs{.size = 1};
  knobs.workers = knobs.node.groups = knobs.node.shards = 2;
  knobs.node.wal_segment_bytes = 1_MiB;
  Cluster cluster(world, knobs, invariants);
  world.run(world.now() + Millis(30'000), [&] { return cluster.founded(); });
  uint64_t plan = 0;
  world.at(world.now(), cluster.loop(0), [&] {
    cluster.node(0).admin(0).change_cluster({.request = api::RemoveGroup{kTwo}, .expected = {}},
                                            [&](const api::ClusterReply& reply) { plan = reply.plan; });
  });
  world.run(world.now() + Millis(30'000));
  EXPECT_EQ(cluster.problem(), "");
  EXPECT_EQ(cluster.cluster_state(0)->plans.at(ctrl::PlanId(plan)).state, ctrl::PlanState::kDone);
}

// A replica without a state sends reads to other nodes. Any replica answers those, but only the leader lets it leave.
TEST(ScenarioShards, reads_do_not_draw_a_nodes_requests_to_leave_to_a_follower) {
  const testing::ExpectProbe reached("a request to leave reaches a follower");
  Nodes nodes(2, 4, with(1, 3, 2));
  balance(nodes, "off");
  const size_t leader = nodes.cluster_state(0)->config->group(kOne)->leader.value() - 1;
  nodes.make_leader(leader);
  size_t spare = 0, follower = 0;
  while (nodes.has_replica(spare)) ++spare;
  while (follower == leader || follower == spare) ++follower;
  bool shuns_leader = true;
  nodes.network().set_tap([&](Passing& passing) {
    const bool is_for_leader = passing.to == nodes.address(leader).to_string();
    if (is_for_leader && is(passing, node::PeerMessage::kRoutedRead)) return Fate::kDrop;
    if (is_for_leader && is(passing, node::PeerMessage::kLeave) && shuns_leader) return Fate::kReset;
    return drop_data_snapshots(passing);
  });
  const api::ClusterReply drain = nodes.change(0, api::DrainNode{nodes.id(follower)});
  ASSERT_TRUE(nodes.until([&] { return nodes.has_replica(spare); }));
  ASSERT_TRUE(nodes.change(0, api::ControlPlan{.plan = drain.plan, .verb = "cancel"}).status.ok());
  const auto read_for = [&](Millis time) {
    for (; time > Millis(0); time -= Millis(1), nodes.pass(Millis(1))) nodes.begin_get(spare, "k");
  };
  read_for(Millis(5'000));
  ASSERT_TRUE(nodes.has_replica(spare));
  shuns_leader = false;
  read_for(Millis(3'000));
  EXPECT_FALSE(nodes.has_replica(spare));
  nodes.network().set_tap(nullptr);
}

}  // namespace
}  // namespace flux::sim
