// Goal: after the loss of a quorum, `fluxctl recover` keeps a prefix of each log, or keeps the cluster closed.
#include <gmock/gmock.h>

#include "backup/agent.h"
#include "backup/restore.h"
#include "backup/testing/memory_store.h"
#include "base/testing/expect_probe.h"
#include "client/feed_reader.h"
#include "raft/message_codec.h"
#include "scenario_recovery.h"
#include "scenario_shards.h"
#include "tool_connection.h"

namespace flux::sim {
namespace {

using backup::RecoveryReport;
using ::testing::HasSubstr;

constexpr size_t kKeys = 40;

Result<RecoveryReport> recover(Nodes& nodes, const std::vector<size_t>& keep, std::set<GroupId> drop = {},
                               size_t changes_left = SIZE_MAX) {
  return run_recovery(nodes, keep, {.endpoints = {}, .keep = {}, .drop = std::move(drop)}, changes_left);
}

void write_keys(Nodes& nodes) {
  for (size_t i = 0; i < kKeys; ++i) ASSERT_TRUE(nodes.put(somebody(nodes), fmt::format("k{}", i), "v").ok());
  nodes.pass(Millis(500));
}

size_t count_keys(Nodes& nodes, size_t through) {
  size_t count = 0;
  for (size_t i = 0; i < kKeys; ++i) {
    const Seen seen = nodes.get(through, fmt::format("k{}", i));
    EXPECT_TRUE(seen.status.ok()) << seen.status.to_string();
    count += seen.value == "v" ? 1U : 0U;
  }
  return count;
}

void lose(Nodes& nodes, const std::vector<size_t>& lost) {
  for (const size_t i : lost) nodes.crash(i);
}

void restart(Nodes& nodes, size_t i) {
  nodes.crash(i);
  ASSERT_TRUE(nodes.start(i).ok());
}

// The groups end with these voters and no other member, and have all keys.
void expect_whole(Nodes& nodes, const std::vector<size_t>& voters) {
  raft::NodeSet wanted;
  for (const size_t i : voters) wanted.insert(nodes.id(i));
  nodes.until([&] {
    const size_t leader = nodes.leader(kControlGroup);
    return leader != SIZE_MAX && nodes.replica(leader, kControlGroup).core().membership().voters == wanted;
  });
  wait_quiet(nodes);
  for (const auto& [id, group] : nodes.cluster_state(voters[0])->config->groups) {
    if (!group.alive()) continue;
    EXPECT_EQ(group.voters.size(), voters.size()) << "group " << id.value();
    EXPECT_TRUE(nodes.replica(voters[0], id).core().membership().members() == wanted) << "group " << id.value();
  }
  for (const size_t i : voters) EXPECT_EQ(count_keys(nodes, i), kKeys);
  EXPECT_TRUE(nodes.put(voters[0], "new", "v").ok());
}

TEST(Recovery, B22_recover_is_killed_at_every_step) {
  for (size_t changes = 1, killed = 1; killed > 0; ++changes) {
    killed = 0;
    for (const size_t restarted : {0U, 1U, 2U}) {
      SCOPED_TRACE(fmt::format("killed after {} changes, {} restarts", changes, restarted));
      Nodes nodes(changes * 3 + restarted, 5, with(2, 5, 4));
      write_keys(nodes);
      lose(nodes, {0, 1, 2});
      const Result<RecoveryReport> first = recover(nodes, {3, 4}, {}, changes);
      killed += first.ok() ? 0U : 1U;
      for (size_t i = 0; i < restarted; ++i) restart(nodes, 3 + i);
      ASSERT_EQ(outcome(recover(nodes, {3, 4})), "serves");
      expect_whole(nodes, {3, 4});
      const api::Upkeep upkeep = *nodes.cluster_state(3)->upkeep;
      ASSERT_EQ(upkeep.timelines.size(), 1U);
      EXPECT_EQ(upkeep.timelines[0].forks.size(), 3U);
    }
  }
}

TEST(Recovery, a_write_of_several_groups_that_waits_at_its_start_stays_whole) {
  const testing::ExpectProbe reached("a waiting write of several groups meets a recovery");
  Nodes nodes(1, 3, with(2, 3, 4));
  write_keys(nodes);
  lose(nodes, {0, 1});
  restart(nodes, 2);
  std::vector<api::Command> commands;
  for (const char* const key : {"a", "b", "c", "d"}) commands.push_back(api::Put{.key = key, .value = "v"});
  const auto reply = nodes.begin_request(2, {.commands = commands, .all_or_nothing = true});
  ASSERT_EQ(outcome(recover(nodes, {2})), "serves");
  ASSERT_TRUE(nodes.until([&] { return reply->has_value(); }));
  const Status& status = (*reply)->status;
  EXPECT_TRUE(status.ok() || status.code() == ErrorCode::kUnavailable) << status.to_string();
}

TEST(Recovery, B23_lost_majority_returns) {
  Nodes nodes(1, 3);
  write_keys(nodes);
  lose(nodes, {0, 1});
  ASSERT_EQ(outcome(recover(nodes, {2})), "serves");
  ASSERT_TRUE(nodes.put(2, "side", "new").ok());
  nodes.isolate(2);
  for (const size_t i : {0U, 1U}) ASSERT_TRUE(nodes.start(i).ok());
  nodes.pass(Millis(5'000));
  // The two are a quorum of the old timeline, and drive its terms above those of the survivor.
  for (int round = 0; round < 6; ++round) restart(nodes, 0), restart(nodes, 1), nodes.pass(Millis(3'000));
  ASSERT_TRUE(nodes.put(0, "side", "old").ok());
  nodes.heal();
  restart(nodes, 2);
  nodes.pass(Millis(5'000));
  EXPECT_EQ(nodes.get(2, "side").value, "new");
  EXPECT_THAT(nodes.put(0, "side", "older").message(), HasSubstr("later timeline"));
  EXPECT_EQ(raft::to_string(nodes.replica(2).core().membership()), "voters=3");
  EXPECT_THAT(outcome(recover(nodes, {0, 1, 2})), HasSubstr("for good"));
}

// Figure 8 of the Raft paper. n2 has applied a write and has no later entry. n5 has an entry of a higher term there.
TEST(Recovery, B24_higher_term_lacks_an_applied_entry) {
  Nodes nodes(1, 5, with(1, 5, 1));
  nodes.make_leader(0);
  write_keys(nodes);
  const Index at = nodes.replica(0).core().last_index() + 1;
  std::set<uint64_t> connected{1, 2};
  bool carries_entries = true;
  nodes.network().set_tap([&](Passing& passing) {
    GroupId group;
    std::optional<raft::Message> message = raft_message(passing, group);
    if (!message || group != kDataGroup) return is(passing, node::PeerMessage::kTransfer) ? Fate::kDrop : Fate::kPass;
    if (!connected.contains(message->from.value()) || !connected.contains(message->to.value())) return Fate::kDrop;
    if (auto* append = std::get_if<raft::Append>(&message->body)) {
      if (!carries_entries) return Fate::kDrop;
      if (message->to == NodeId(2)) std::erase_if(append->entries, [&](const Entry& each) { return each.index > at; });
      passing.body.clear();
      Encoder(passing.body).id(group);
      raft::encode(*message, passing.body);
    }
    // Only n5, and later n1, may be elected.
    const bool may_run = message->from == NodeId(carries_entries ? 1 : 5);
    return std::holds_alternative<raft::Vote>(message->body) && !may_run ? Fate::kDrop : Fate::kPass;
  });
  nodes.begin_write(0, {api::Put{.key = "applied", .value = "yes"}});
  ASSERT_TRUE(nodes.until([&] { return nodes.replica(1).core().persisted_index() == at; }));
  connected = {3, 4, 5}, carries_entries = false;
  ASSERT_TRUE(
      nodes.until([&] { return nodes.replica(4).core().persisted_index() == at && !nodes.replica(0).leads(); }));
  connected = {1, 2, 3, 4}, carries_entries = true;
  ASSERT_TRUE(nodes.until([&] { return nodes.applied(1) == at; }));
  ASSERT_GT(nodes.replica(4).core().last_id().term, nodes.replica(1).core().last_id().term);
  lose(nodes, {0, 2, 3});
  nodes.network().set_tap(nullptr);

  const Result<RecoveryReport> report = recover(nodes, {1, 4});
  ASSERT_EQ(outcome(report), "serves");
  EXPECT_EQ(report->groups.at(kDataGroup).fork.node, NodeId(2));
  expect_whole(nodes, {1, 4});
  EXPECT_EQ(nodes.get(4, "applied").value, "yes");
  EXPECT_EQ(nodes.hash(1), nodes.hash(4));
}

TEST(Recovery, B25_recover_in_a_joint_change) {
  for (const std::vector<size_t>& keep : {std::vector<size_t>{3}, {0, 3}, {2, 3}}) {
    Nodes nodes(1, 3);
    balance(nodes, "off");
    write_keys(nodes);
    const size_t joined = nodes.join(0);
    nodes.begin_change(0, api::ReplaceNode{.node = nodes.id(2), .by = nodes.id(joined)});
    ASSERT_TRUE(
        nodes.until([&] { return nodes.has_replica(joined) && nodes.replica(joined).core().membership().joint(); }));
    for (size_t i = 0; i < 3; ++i) {
      if (i != keep[0]) nodes.crash(i);
    }
    ASSERT_EQ(outcome(recover(nodes, keep)), "serves");
    expect_whole(nodes, keep);
  }
}

// A torn cluster is saved, and its backup has every key or names what it lacks.
void expect_best_effort(Nodes& nodes) {
  const auto store = std::make_shared<backup::testing::MemoryStore>();
  ASSERT_TRUE(backup::Repository::create(*store, api::RepositoryId(1), {}).ok());
  const auto repository = backup::Repository::open(store, {}, std::launch::deferred).value();
  const auto connect = [](Nodes& to) {
    return ToolConnection<Nodes>(
        to.world(), to, [&to] { return to.size(); },
        [&to](Micros time, const std::function<bool()>& done) { to.until(done, time); }, Rng(1));
  };
  auto from = connect(nodes);
  for (const auto agent = backup::Agent::start(from, *repository, {}).value(); !agent->is_done();) {
    const Result<Micros> pause = agent->step();
    ASSERT_EQ(pause.status().to_string(), "ok");
    from.sleep(*pause);
  }
  Nodes fresh(1, 1);
  auto to = connect(fresh);
  const backup::Target target(to);
  EXPECT_THAT(backup::plan_restore(*repository, target, {}, {}).status().message(), HasSubstr("--best-effort"));
  const backup::RestorePlan plan = backup::plan_restore(*repository, target, {.best_effort = true}, {}).value();
  const backup::Restored done = backup::restore(*repository, target, plan).value();
  EXPECT_EQ(count_keys(fresh, 0), done.stored);
  EXPECT_EQ(done.notes.size(), done.stored < kKeys ? 1U : 0U);
}

// At each stage of a move, the survivor stops hearing one group, or the others are lost at once. Returns the outcome;
// empty if the move has no such stage.
std::string recover_in_a_move(size_t stage, GroupId lagging) {
  Nodes nodes(stage, 3, with(2, 3, 4));
  balance(nodes, "off");
  write_keys(nodes);
  const ShardId shard = shards_of(nodes, 0, kOne).front();
  const uint64_t plan = begin_move(nodes, shard, kTwo);
  const auto seen = [&] {
    return std::tuple(owner_of(nodes, 2, shard), state_at(nodes, 2, kOne, shard), state_at(nodes, 2, kTwo, shard));
  };
  for (size_t passed = 0; passed < stage; ++passed) {
    if (is_quiet(nodes) && nodes.plan_state(0, plan) == ctrl::PlanState::kDone) return "";
    nodes.until([&, before = seen()] { return seen() != before || is_quiet(nodes); });
  }
  if (lagging != kNoGroup) {
    nodes.network().set_tap([&](Passing& passing) { return keep_out(passing, lagging, NodeId(3)); });
    nodes.pass(Millis(5'000));
  }
  lose(nodes, {0, 1});
  nodes.network().set_tap(nullptr);
  const Result<RecoveryReport> report = recover(nodes, {2});
  if (report.ok()) return expect_whole(nodes, {2}), "serves";
  EXPECT_THAT(outcome(report), HasSubstr("restore --best-effort"));
  restart(nodes, 2);
  nodes.pass(Millis(5'000));
  EXPECT_THAT(nodes.get(2, "k0").status.to_string(), HasSubstr("a recovery has begun"));
  expect_best_effort(nodes);
  return "torn";
}

TEST(Recovery, B25_recover_in_a_hand_over) {
  std::map<std::string, size_t> outcomes;
  for (size_t stage = 0; !outcomes.contains(""); ++stage) {
    for (const GroupId lagging : {kNoGroup, kControlGroup, kOne, kTwo}) {
      SCOPED_TRACE(fmt::format("stage {}, group {} lags", stage, lagging));
      ++outcomes[recover_in_a_move(stage, lagging)];
    }
  }
  EXPECT_GE(outcomes["serves"], 8U);
  EXPECT_GE(outcomes["torn"], 8U);
}

TEST(Recovery, is_refused_while_it_is_not_needed_or_not_safe) {
  Nodes nodes(1, 3);
  EXPECT_THAT(outcome(recover(nodes, {2})), HasSubstr("'n3' hears 'n1'"));
  lose(nodes, {0});
  EXPECT_THAT(outcome(recover(nodes, {0, 2})), HasSubstr("no node called 'n1' answers"));
  EXPECT_THAT(outcome(recover(nodes, {1, 2})), HasSubstr("fluxctl node replace"));
  nodes.isolate(2);
  EXPECT_THAT(outcome(recover(nodes, {1, 2})), HasSubstr("does not reach"));
  EXPECT_THAT(outcome(recover(nodes, {2}, {kDataGroup})), HasSubstr("cannot be dropped"));
  for (const size_t i : {1U, 2U}) EXPECT_FALSE(nodes.fs(i).exists("/data/recovery").value());
}

TEST(Recovery, is_refused_while_a_survivor_has_a_halted_replica) {
  Nodes nodes(1, 3);
  lose(nodes, {0});
  nodes.in_turn(2, [&] { nodes.replica(2).halt({ErrorCode::kNoSpace, "the disk is full"}); });
  EXPECT_THAT(outcome(recover(nodes, {1, 2})), HasSubstr("group 1 on 'n3' has halted"));
}

TEST(Recovery, the_newest_log_is_kept_and_later_writes_are_lost) {
  Nodes nodes(1, 5, with(1, 5, 1));
  nodes.make_leader(0);
  write_keys(nodes);
  nodes.isolate(3);
  ASSERT_TRUE(nodes.put(0, "kept", "v").ok());
  nodes.pass(Millis(100));
  nodes.isolate(4);
  ASSERT_TRUE(nodes.put(0, "lost", "v").ok());
  lose(nodes, {0, 1, 2});
  nodes.heal();
  ASSERT_EQ(outcome(recover(nodes, {3, 4})), "serves");
  expect_whole(nodes, {3, 4});
  EXPECT_EQ(nodes.get(3, "kept").value, "v");
  EXPECT_EQ(nodes.get(3, "lost").value, std::nullopt);
}

// Otherwise two survivors could have different entries with the same index and term.
TEST(Recovery, the_forced_entry_has_a_term_that_no_survivor_has_seen) {
  Nodes nodes(1, 5, with(1, 5, 1));
  nodes.make_leader(0);
  write_keys(nodes);
  // n4 and n5 have the same log, but only n5 has seen the later elections, of which no entry has reached it.
  nodes.network().set_tap([&](Passing& passing) {
    GroupId group;
    const std::optional<raft::Message> message = raft_message(passing, group);
    if (message && message->to == nodes.id(4) && std::holds_alternative<raft::Append>(message->body) &&
        group == kDataGroup) {
      return Fate::kDrop;
    }
    return keep_out(passing, kDataGroup, nodes.id(3));
  });
  for (const size_t leader : {1U, 2U, 0U}) nodes.make_leader(leader);
  nodes.pass(Millis(100));
  lose(nodes, {0, 1, 2});
  const Term seen = nodes.replica(4).core().term();
  ASSERT_GT(seen, nodes.replica(3).core().term() + 1);
  bool is_forced = false;
  nodes.network().set_tap([&](Passing& passing) {
    is_forced = is_forced || nodes.replica(3).core().membership().voters.size() == 1;
    return is_forced ? Fate::kPass : keep_out(passing, kDataGroup, nodes.id(3));
  });
  const Result<RecoveryReport> report = recover(nodes, {3, 4});
  ASSERT_EQ(outcome(report), "serves");
  const api::Fork fork = report->groups.at(kDataGroup).fork;
  ASSERT_EQ(fork.node, nodes.id(3));
  EXPECT_GT(nodes.replica(3).core().term_at(fork.last.index + 1).value(), seen);
  nodes.network().set_tap(nullptr);
  expect_whole(nodes, {3, 4});
}

TEST(Recovery, a_group_without_a_survivor_must_be_dropped) {
  for (const uint32_t groups : {1U, 3U}) {
    Nodes nodes(1, 3, with(groups, 1, 6));
    balance(nodes, "off");
    write_keys(nodes);
    const size_t lost = nodes.leader(kOne);
    std::vector<size_t> keep{0, 1, 2};
    std::erase(keep, lost);
    nodes.crash(lost);
    EXPECT_THAT(outcome(recover(nodes, keep)), HasSubstr("add --drop-group 1"));
    EXPECT_FALSE(nodes.fs(keep[0]).exists("/data/recovery").value());
    const Result<backup::RecoveryReport> report = recover(nodes, keep, {kOne});
    ASSERT_EQ(outcome(report), "serves");
    EXPECT_EQ(report->groups.size(), groups + 1) << "the empty heir of the shards has kept nothing";
    const size_t left = count_keys(nodes, keep[0]);
    EXPECT_TRUE(groups == 1 ? left == 0 : left > 0 && left < kKeys) << left;
    write_keys(nodes);
    wait_quiet(nodes);
    EXPECT_EQ(count_keys(nodes, keep[1]), kKeys);
  }
}

TEST(Recovery, groups_with_a_quorum_lose_nothing_but_their_lost_members) {
  Nodes nodes(1, 5, with(5, 3, 10));
  write_keys(nodes);
  lose(nodes, {0, 2});
  const Result<RecoveryReport> report = recover(nodes, {1, 3, 4});
  ASSERT_EQ(outcome(report), "serves");
  EXPECT_EQ(report->groups.at(kControlGroup).kind, backup::GroupFate::Kind::kHasQuorum);
  expect_whole(nodes, {1, 3, 4});
}

// The survivor restarts without a quorum, so its applied state does not show that the first recovery has ended.
TEST(Recovery, a_second_loss_gets_another_fence) {
  Nodes nodes(1, 3);
  write_keys(nodes);
  lose(nodes, {0, 1});
  const api::TimelineId first = recover(nodes, {2}).value().timeline;
  const size_t fourth = nodes.join(2), fifth = nodes.join(2);
  nodes.pass(Millis(1'000));
  ASSERT_TRUE(nodes.change(2, api::SetReplication{.keyspace = "default", .replication = 3}).status.ok());
  expect_whole(nodes, {2, fourth, fifth});
  lose(nodes, {fourth, fifth});
  restart(nodes, 2);
  const Result<RecoveryReport> second = recover(nodes, {2});
  ASSERT_EQ(outcome(second), "serves");
  EXPECT_GT(second->timeline, first);
  expect_whole(nodes, {2});
  EXPECT_EQ(nodes.cluster_state(2)->upkeep->recoveries, 2U);
}

TEST(Recovery, another_survivor_is_lost_meanwhile) {
  for (size_t changes = 1; changes <= 9; ++changes) {
    SCOPED_TRACE(changes);
    Nodes nodes(changes, 5, with(2, 5, 4));
    write_keys(nodes);
    lose(nodes, {0, 1, 2});
    ASSERT_FALSE(recover(nodes, {3, 4}, {}, changes).ok());
    nodes.pass(Millis(100));
    lose(nodes, {3});
    ASSERT_EQ(outcome(recover(nodes, {4})), "serves");
    expect_whole(nodes, {4});
  }
}

TEST(Recovery, a_survivor_whose_removal_was_under_way_is_left_out) {
  Nodes nodes(1, 3);
  write_keys(nodes);
  const size_t added = nodes.join(0);
  wait_quiet(nodes);
  nodes.make_leader(0, kControlGroup);
  lose(nodes, {1, 2});
  nodes.begin_change(0, api::RemoveNode{nodes.id(added)});
  nodes.pass(Millis(3'000));
  ASSERT_THAT(outcome(recover(nodes, {0, added})), HasSubstr("'n4' was removed from the cluster. Stop it"));
  lose(nodes, {added});
  ASSERT_EQ(outcome(recover(nodes, {0})), "serves");
  expect_whole(nodes, {0});
}

TEST(Recovery, a_survivor_whose_admission_is_lost_is_left_out) {
  Nodes nodes(1, 3);
  write_keys(nodes);
  nodes.make_leader(0, kControlGroup);
  nodes.crash(2);
  const size_t added = nodes.add_host("n4", {.host = "10.0.0.4", .port = 7380});
  ASSERT_TRUE(nodes.change(0, api::AddNode{.name = "n4", .peer_address = "10.0.0.4:7380"}).status.ok());
  nodes.pass(Millis(100));
  const node::JoinTicket ticket = nodes.ticket_for(0, "n4");
  lose(nodes, {0, 1});
  ASSERT_TRUE(nodes.start(2).ok() && nodes.start(added, &ticket).ok());
  nodes.pass(Millis(3'000));
  const std::string refusal = outcome(recover(nodes, {2, added}));
  ASSERT_THAT(refusal, HasSubstr("in which it had joined. Stop it"));
  EXPECT_THAT(refusal, HasSubstr("'n4' was removed"));
  lose(nodes, {added});
  ASSERT_EQ(outcome(recover(nodes, {2})), "serves");
  expect_whole(nodes, {2});
}

TEST(Recovery, works_before_an_upgrade_is_finalized) {
  bool is_old = true;
  Nodes nodes(1, 3, [&](size_t, node::NodeOptions& options) {
    if (is_old) options.newest_version = kVersion1;
  });
  write_keys(nodes);
  lose(nodes, {0, 1});
  is_old = false;
  restart(nodes, 2);
  ASSERT_EQ(outcome(recover(nodes, {2})), "serves");
  expect_whole(nodes, {2});
  EXPECT_EQ(nodes.replica(2).state_machine().cluster_version(), kVersion2);
}

TEST(Recovery, a_reader_of_the_feed_is_told_of_a_gap_if_all_keys_were_in_a_dropped_group) {
  const testing::ExpectProbe reached("a shard begins empty after its feed");
  Nodes nodes(1, 3, with(1, 1, 6));
  balance(nodes, "off");
  const api::SetFeed feed{.keyspace = std::string(api::kDefaultKeyspaceName), .limits = api::FeedLimits()};
  ASSERT_TRUE(nodes.change(0, feed).status.ok());
  write_keys(nodes);
  const size_t lost = nodes.leader(kOne);
  const Version place = nodes.replica(lost).state_machine().last_version();
  std::vector<size_t> keep{0, 1, 2};
  std::erase(keep, lost);
  nodes.crash(lost);
  ASSERT_EQ(outcome(recover(nodes, keep, {kOne})), "serves");
  node::Node& node = nodes.node(keep[0]);
  client::FeedReader reader(nodes.loop(keep[0]), node.kv(0), [&] { return node.admin(0).groups_of({}); },
                            {.keyspace = {}, .after = place});
  std::optional<bool> has_gap;
  nodes.in_turn(keep[0], [&] { reader.next([&](const api::FeedBatch& batch) { has_gap = batch.has_gap; }); });
  ASSERT_TRUE(nodes.until([&] { return has_gap.has_value(); }));
  EXPECT_TRUE(*has_gap);
}

}  // namespace
}  // namespace flux::sim
