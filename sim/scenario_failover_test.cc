// Goal: each verdict of `fluxctl promote --force` is true for what the clients saw.
#include <gmock/gmock.h>

#include "api/errors.h"
#include "api/slot.h"
#include "base/testing/expect_probe.h"
#include "ledger.h"
#include "scenario_standbys.h"
#include "server/read_level.h"

namespace flux::sim {
namespace {

using api::Verdict;
using backup::RecoveryReport;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using enum ReplicationMode;

Verdict verdict_of(const RecoveryReport& report) { return report.groups.at(kDataGroup).fork.verdict; }

TEST(Failover, P05_semi_with_one_of_two_standbys_needs_accept_loss) {
  for (const ReplicationMode mode : {kSemi, kFull}) {
    SCOPED_TRACE(to_string(mode));
    Sites sites(1, {.standbys = 2, .mode = mode});
    Ledger ledger(sites, {0});
    sites.pass(Millis(200));
    sites.isolate(2);
    sites.pass(Millis(200));
    if (mode == kSemi) {
      EXPECT_THAT(outcome(sites.fail_over({2})), HasSubstr("--accept-loss"));
      EXPECT_FALSE(sites.fs(2).exists("/data/recovery").value());
    }
    const Result<RecoveryReport> report = sites.fail_over({2}, mode == kSemi ? Loss::kAccepted : Loss::kRefused);
    ASSERT_EQ(outcome(report), "serves");
    EXPECT_EQ(verdict_of(*report), mode == kSemi ? Verdict::kUnfenced : Verdict::kNoLoss);
    EXPECT_EQ(ledger.judge(*report, 2).empty(), mode == kFull);
    EXPECT_EQ(report->mode, kAsync);
  }
}

TEST(Failover, the_other_standby_brings_its_longer_log_and_stays_a_standby) {
  Sites sites(1, {.standbys = 2, .groups = 2, .mode = kSemi});
  const size_t reader = sites.add(api::NodeRole::kReader);
  sites.wait_in_step();
  Ledger ledger(sites, {0});
  sites.isolate(1);
  sites.isolate(reader);
  sites.pass(Millis(300));
  sites.lose_first_site();
  sites.reconnect();
  sites.watch([&] { FLUX_CHECK(sites.replica(2).core().membership().rule.waits()); });
  const Result<RecoveryReport> report = sites.fail_over({1});
  ASSERT_EQ(outcome(report), "serves");
  EXPECT_THAT(ledger.judge(*report, reader), IsEmpty());
  sites.expect_voters({1});
  EXPECT_EQ(raft::to_string(sites.replica(1).core().membership()), "voters=2 learners=3,4 semi=3");
}

// The other standby has deleted its replica, as it does when it leaves the group in the lost part of the log.
TEST(Failover, a_standby_that_has_deleted_its_replica_is_not_waited_for) {
  Sites sites(1, {.standbys = 2, .mode = kSemi});
  put_at(sites, 0, "k", "v");
  sites.wait_in_step();
  sites.lose_first_site();
  sites.in_turn(2, [&] {
    ASSERT_TRUE(static_cast<node::NodeImpl&>(sites.node(2)).workers().at(0).remove_replica(kDataGroup).ok());
  });
  ASSERT_EQ(outcome(sites.fail_over({1}, Loss::kAccepted)), "serves");
  EXPECT_EQ(sites.get(1, "k").value, "v");
}

TEST(Failover, spreads_the_leaders_over_the_promoted_nodes) {
  Sites sites(1, {.standbys = 3, .groups = 3, .mode = kSemi});
  sites.lose_first_site();
  ASSERT_EQ(outcome(sites.fail_over({1, 2, 3})), "serves");
  sites.expect_voters({1, 2, 3});
  std::set<NodeId> leaders;
  for (const auto& [id, group] : sites.cluster_state(1)->config->groups) leaders.insert(group.leader);
  EXPECT_EQ(leaders.size(), 3U);
}

// The standby n2 is cut off after it has got `seen` memberships of the data group, and is promoted alone.
Verdict miss_a_change(Sites& sites, size_t seen, const std::function<void()>& change) {
  Ledger ledger(sites, {0}, Millis(10));
  Index last = sites.replica(1).core().membership_index();
  bool is_cut = false;
  sites.watch([&] {
    if (std::exchange(last, sites.replica(1).core().membership_index()) != last && seen > 0) --seen;
    if (seen == 0 && !std::exchange(is_cut, true)) sites.isolate(1);
  });
  change();
  sites.pass(Millis(2'000));
  sites.watch(nullptr);
  sites.isolate(1);
  const Result<RecoveryReport> report = sites.fail_over({1}, Loss::kAccepted);
  EXPECT_EQ(outcome(report), "serves");
  if (!report.ok()) return {};
  ledger.judge(*report, 1);
  return verdict_of(*report);
}

TEST(Failover, P06_standby_missed_a_change_of_mode_or_members) {
  for (size_t seen = 0; seen <= 3; ++seen) {
    SCOPED_TRACE(seen);
    for (const Layout& layout : {Layout{.mode = kSemi}, Layout{.standbys = 2, .mode = kFull}}) {
      Sites sites(seen, layout);
      EXPECT_EQ(miss_a_change(sites, seen, [&] { sites.begin_change(0, api::SetMode{}); }),
                seen == 0 ? Verdict::kNoLoss : Verdict::kUnfenced);
    }
    Sites fenced(seen, {.fence_after_ms = 3'000});
    EXPECT_EQ(miss_a_change(fenced, seen, [&] { fenced.begin_change(0, api::SetMode{}); }),
              seen == 0 ? Verdict::kFenced : Verdict::kUnfenced);
    Sites stricter(seen, {.standbys = 2});
    const Verdict verdict =
        miss_a_change(stricter, seen, [&] { stricter.begin_change(0, api::SetMode{.mode = kFull}); });
    EXPECT_EQ(verdict, seen < 2 ? Verdict::kUnfenced : Verdict::kNoLoss);
    // The first membership makes the new node a learner, and the second lets it count.
    Sites growing(seen, {.mode = kSemi});
    EXPECT_EQ(miss_a_change(growing, seen + 1, [&] { growing.add(api::NodeRole::kStandby); }),
              seen == 0 ? Verdict::kNoLoss : Verdict::kUnfenced);
  }
}

TEST(Failover, P07_paused_old_primary_serves_no_linearizable_read) {
  for (const Layout& layout : {Layout{.mode = kSemi}, Layout{.fence_after_ms = 4'000}}) {
    SCOPED_TRACE(to_string(layout.mode));
    Sites sites(1, layout);
    put_at(sites, 0, "k", "old");
    ASSERT_EQ(sites.get(0, "k", api::Consistency::kLease).value, "old");
    sites.pass(Millis(100));
    const MonoTime resumes = sites.world().now() + Millis(10'000);
    sites.loop(0).stand_still_after_look(resumes);
    sites.world().pause(sites.host_id(0), resumes);
    sites.split();
    ASSERT_EQ(outcome(sites.fail_over({1}, Loss::kAccepted)), "serves");
    put_at(sites, 1, "k", "new");
    ASSERT_LT(sites.world().now(), resumes);
    const auto by_lease = sites.begin_get(0, "k", api::Consistency::kLease);
    EXPECT_FALSE(sites.get(0, "k").status.ok());
    sites.until([&] { return by_lease->has_value(); });
    EXPECT_FALSE(by_lease->value().status.ok());
    EXPECT_FALSE(sites.put(0, "k", "stale").ok());
  }
}

TEST(Failover, an_old_primary_that_meets_a_survivor_refuses_all_for_good) {
  Sites sites(1, {.voters = 3});
  sites.split();
  ASSERT_EQ(outcome(sites.fail_over({3}, Loss::kAccepted)), "serves");
  put_at(sites, 0, "k", "old");
  put_at(sites, 3, "k", "new");
  sites.restart(3);
  sites.reconnect();
  sites.pass(Millis(5'000));
  sites.crash(3);
  sites.restart(0);
  for (const size_t i : sites.first_site()) {
    EXPECT_THAT(sites.get(i, "k", api::Consistency::kStale).status.message(), HasSubstr("later timeline"));
    EXPECT_THAT(sites.put(i, "k", "older").message(), HasSubstr("later timeline"));
  }
  sites.restart(3);
  sites.pass(Millis(1'000));
  EXPECT_EQ(sites.get(3, "k").value, "new");
}

TEST(Failover, P08_fence_counts_from_sending_and_survives_restart) {
  Sites sites(1, {.fence_after_ms = 4'000});
  Ledger ledger(sites, {0}, Millis(10));
  sites.world().slow_link(sites.host_id(1), sites.host_id(0), Millis(400));
  sites.pass(Millis(2'000));
  ASSERT_EQ(ledger.first_error(), "");
  const MonoTime cut_at = sites.world().now();
  sites.world().cut(sites.host_id(0), sites.host_id(1));
  sites.pass(Millis(5'000));
  EXPECT_GT(ledger.last_success(), cut_at + Millis(3'500));
  EXPECT_THAT(api::resp_error(sites.put(0, "k", "v")), HasSubstr("NOREPLICAS"));
  sites.restart(0);
  sites.pass(Millis(2'000));
  EXPECT_LT(ledger.last_success(), cut_at + Millis(4'010));
}

TEST(Failover, waits_out_the_fence) {
  Sites sites(1, {.voters = 3, .groups = 2, .fence_after_ms = 4'000});
  sites.loop(sites.leader()).set_drift(-1'000);
  Ledger ledger(sites, sites.first_site(), Millis(10));
  sites.split();
  EXPECT_THAT(outcome(sites.fail_over({3})), HasSubstr("--accept-loss"));
  const Result<RecoveryReport> report = sites.fail_over({3}, Loss::kAccepted);
  ASSERT_EQ(outcome(report), "serves");
  EXPECT_EQ(verdict_of(*report), Verdict::kFenced);
  EXPECT_GT(ledger.judge(*report, 3).size(), 100U);
}

TEST(Failover, P09_promotion_applies_the_whole_synced_log) {
  for (const bool restarts : {false, true}) {
    Sites sites(1, {.mode = kSemi, .round_trip = Millis(40)});
    const api::Position written = put_at(sites, 0, "k", "v");
    sites.split();
    sites.lose_first_site();
    ASSERT_LT(sites.replica(1).core().commit_index(), written.index);
    if (restarts) sites.restart(1);
    const Result<RecoveryReport> report = sites.fail_over({1});
    ASSERT_EQ(outcome(report), "serves");
    EXPECT_EQ(sites.get(1, "k", api::Consistency::kStale).value, "v");
    EXPECT_EQ(read(sites, 1, "k", {.after = {written}}), "v");
  }
}

TEST(Failover, P10_promotion_during_the_first_snapshot_is_refused) {
  Sites sites(1, {.standbys = 0});
  put_at(sites, 0, "k", "v");
  sites.network().set_tap(drop_data_snapshots);
  sites.add(api::NodeRole::kStandby);
  sites.pass(Millis(2'000));
  EXPECT_THAT(sites.begin_switchover(0, {1}).status.message(), HasSubstr("first sync"));
  EXPECT_EQ(sites.get(1, "k", api::Consistency::kStale).value, "v");
  sites.lose_first_site();
  EXPECT_THAT(outcome(sites.fail_over({1}, Loss::kAccepted)), HasSubstr("first sync"));
  EXPECT_FALSE(sites.fs(1).exists("/data/recovery").value());
  sites.network().set_tap(nullptr);
  sites.restart(0);
  sites.wait_in_step();
  EXPECT_EQ(sites.get(1, "k").value, "v");
}

TEST(Failover, P11_two_standbys_promoted_apart_never_merge) {
  Sites sites(1, {.standbys = 2, .mode = kFull});
  sites.lose_first_site();
  sites.isolate(2);
  for (const size_t i : {1U, 2U}) {
    ASSERT_EQ(outcome(sites.fail_over({i})), "serves");
    put_at(sites, i, "side", std::to_string(i));
  }
  sites.reconnect();
  for (const size_t i : {1U, 2U, 1U}) sites.restart(i), sites.pass(Millis(3'000));
  for (const size_t i : {1U, 2U}) {
    EXPECT_EQ(sites.get(i, "side").value, std::to_string(i));
    EXPECT_EQ(raft::to_string(sites.replica(i).core().membership()), fmt::format("voters={}", i + 1));
  }
  EXPECT_THAT(outcome(sites.fail_over({1, 2}, Loss::kAccepted)), HasSubstr("for good"));
}

TEST(Failover, P12_kept_and_lost_cover_every_acknowledged_write) {
  Sites sites(1, {.groups = 3, .round_trip = Millis(150)});
  Ledger ledger(sites, {0});
  sites.pass(Millis(500));
  sites.split();
  const Result<RecoveryReport> report = sites.fail_over({1}, Loss::kAccepted);
  ASSERT_EQ(outcome(report), "serves");
  const std::vector<std::string> lost = ledger.judge(*report, 1);
  ASSERT_THAT(lost, ::testing::SizeIs(::testing::AllOf(::testing::Gt(10), ::testing::Lt(ledger.acknowledged() - 10))));
  std::string after_forks;
  for (const auto& [id, fate] : report->groups) {
    node::Replica& old = sites.replica(0, id);
    for (Index at = fate.fork.last.index + 1; at <= old.core().commit_index(); at = at + 1) {
      after_forks += old.log().read_entries(at, at, SIZE_MAX).value().front().data.view();
    }
  }
  for (const std::string& key : lost) EXPECT_THAT(after_forks, HasSubstr(key));
}

TEST(Failover, is_killed_at_every_step) {
  for (size_t changes = 1; !HasFailure(); ++changes) {
    SCOPED_TRACE(changes);
    Sites sites(changes, {.standbys = 2, .groups = 2, .mode = kSemi});
    Ledger ledger(sites, {0}, Millis(20));
    sites.pass(Millis(200));
    sites.split();
    if (sites.fail_over({2}, Loss::kRefused, changes).ok()) return;
    sites.restart(1 + changes % 2);
    const Result<RecoveryReport> report = sites.fail_over({2});
    ASSERT_EQ(outcome(report), "serves");
    EXPECT_THAT(ledger.judge(*report, 2), IsEmpty());
    sites.lose_first_site();
    sites.expect_voters({2});
    EXPECT_EQ(raft::to_string(sites.replica(2).core().membership()), "voters=3 learners=2 semi=2");
  }
}

TEST(Failover, the_old_machine_comes_back_as_a_standby_and_takes_over) {
  Sites sites(1, {.groups = 2, .mode = kSemi});
  put_at(sites, 0, "k", "v");
  sites.lose_first_site();
  ASSERT_EQ(outcome(sites.fail_over({1})), "serves");
  const api::AddNode again{.name = "n1", .peer_address = sites.address(0).to_string(), .role = api::NodeRole::kStandby};
  ASSERT_EQ(sites.change(1, again).status.to_string(), "ok");
  const size_t back = sites.add_host("n1", sites.address(0));
  const node::JoinTicket ticket = sites.ticket_for(1, "n1");
  ASSERT_EQ(sites.start(back, &ticket).to_string(), "ok");
  sites.wait_in_step();
  ASSERT_EQ(sites.begin_switchover(1, {back}).status.to_string(), "ok");
  sites.expect_voters({back});
  EXPECT_EQ(sites.get(back, "k").value, "v");
}

// At a stage of a move, the standby stops hearing one group. Returns false if the move has no such stage.
bool fail_over_in_a_move(ReplicationMode mode, size_t stage, GroupId lagging) {
  Sites sites(stage, {.groups = 2, .mode = mode});
  Ledger old_keys(sites, {0}, Millis(1));
  sites.pass(Millis(60));
  old_keys.rest();
  sites.wait_in_step();
  Ledger new_keys(sites, {0}, Millis(3), "new");
  const ShardId shard = shards_of(sites, 0, kOne).front();
  const uint64_t plan = begin_move(sites, shard, kTwo);
  const auto seen = [&] {
    return std::tuple(owner_of(sites, 0, shard), state_at(sites, 0, kOne, shard), state_at(sites, 0, kTwo, shard),
                      sites.plan_state(0, plan));
  };
  for (size_t passed = 0; passed < stage; ++passed) {
    if (sites.plan_state(0, plan) == ctrl::PlanState::kDone) return false;
    sites.until([&, before = seen()] { return seen() != before; });
  }
  if (lagging != kNoGroup) {
    sites.network().set_tap([&](Passing& passing) { return keep_out(passing, lagging, NodeId(2)); });
    sites.pass(Millis(1'500));
  }
  sites.lose_first_site();
  sites.network().set_tap(nullptr);
  const Result<RecoveryReport> report = sites.fail_over({1}, Loss::kAccepted);
  EXPECT_EQ(outcome(report), "serves");
  if (!report.ok()) return true;
  sites.expect_voters({1});
  old_keys.expect_all(1);
  if (mode != kAsync) new_keys.expect_all(1);
  return true;
}

TEST(Failover, P14_failover_during_a_move_loses_no_old_key) {
  for (const ReplicationMode mode : {kSemi, kAsync}) {
    for (const GroupId lagging : {kNoGroup, kControlGroup, kOne, kTwo}) {
      for (size_t stage = 0;; ++stage) {
        SCOPED_TRACE(fmt::format("{}, stage {}, group {} lags", to_string(mode), stage, lagging));
        if (!fail_over_in_a_move(mode, stage, lagging)) break;
      }
    }
  }
}

enum class Missed : uint8_t { kKeyspace, kSplitOfShard, kKeyspaceOfShard };

// The standby stops hearing one group, which then gets a change of shards, and begins a move. Returns false if the move
// waits for the standby before this stage.
bool fail_over_behind_a_move(GroupId lagging, Missed missed, size_t stage) {
  Sites sites(stage, {.groups = 2});
  Ledger old_keys(sites, {0}, Millis(1));
  sites.pass(Millis(60));
  old_keys.rest();
  sites.wait_in_step();
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, lagging, NodeId(2)); });
  const auto config = [&] { return sites.cluster_state(0)->config; };
  ShardId shard = shards_of(sites, 0, kOne).front();
  EXPECT_EQ(sites.change(0, api::CreateKeyspace{.name = "new", .split_at = {}}).status.to_string(), "ok");
  sites.pass(Millis(3'000));
  if (missed == Missed::kSplitOfShard) {
    const std::string cut = api::slot_start(static_cast<uint16_t>(api::slot_of(key_of(sites, kOne)).value()));
    const api::SplitShard split{.shard = keyspace(sites, 0).lookup(cut).id, .at = cut};
    EXPECT_EQ(sites.change(0, split).status.to_string(), "ok");
    shard = split.shard;
    sites.pass(Millis(3'000));
  }
  if (missed == Missed::kKeyspaceOfShard)
    shard = std::ranges::find(config()->keyspace("new")->shards, kOne, &ctrl::Shard::group)->id;
  begin_move(sites, shard, kTwo);
  const auto seen = [&] {
    return std::tuple(config()->place(shard).shard->group, state_at(sites, 0, kOne, shard),
                      state_at(sites, 0, kTwo, shard));
  };
  bool has_stage = true;
  for (size_t passed = 0; passed < stage && has_stage; ++passed) {
    const auto before = seen();
    const MonoTime end = sites.world().now() + Millis(2'000);
    sites.until([&] { return seen() != before || sites.world().now() >= end; });
    has_stage = seen() != before;
  }
  sites.lose_first_site();
  sites.network().set_tap(nullptr);
  const Result<RecoveryReport> report = sites.fail_over({1}, Loss::kAccepted);
  EXPECT_EQ(outcome(report), "serves");
  if (!report.ok()) return has_stage;
  sites.expect_voters({1});
  old_keys.expect_all(1);
  EXPECT_EQ(state_at(sites, 1, sites.cluster_state(1)->config->place(shard).shard->group, shard),
            kv::ShardState::kServing);
  return has_stage;
}

TEST(Failover, a_group_that_has_lost_a_change_of_shards_completes_a_move) {
  const testing::ExpectProbe reached("a group makes up for lost configurations before a hand-over");
  for (const GroupId lagging : {kOne, kTwo}) {
    for (const Missed missed : {Missed::kKeyspace, Missed::kSplitOfShard, Missed::kKeyspaceOfShard}) {
      for (size_t stage = 0;; ++stage) {
        SCOPED_TRACE(fmt::format("group {} lags, case {}, stage {}", lagging, static_cast<int>(missed), stage));
        if (!fail_over_behind_a_move(lagging, missed, stage)) break;
      }
    }
  }
}

TEST(Failover, a_group_with_a_staged_shard_makes_up_for_a_lost_keyspace) {
  Sites sites(1, {.groups = 2});
  Ledger old_keys(sites, {0}, Millis(1));
  sites.pass(Millis(60));
  old_keys.rest();
  sites.wait_in_step();
  const ShardId shard = shards_of(sites, 0, kOne).front();
  const uint64_t plan = begin_move(sites, shard, kTwo);
  sites.until([&] { return state_at(sites, 0, kTwo, shard) == kv::ShardState::kStaged; });
  ASSERT_TRUE(sites.change(0, api::ControlPlan{.plan = plan, .verb = "pause"}).status.ok());
  sites.pass(Millis(500));
  ASSERT_EQ(state_at(sites, 1, kTwo, shard), kv::ShardState::kStaged);
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kTwo, NodeId(2)); });
  ASSERT_EQ(sites.change(0, api::CreateKeyspace{.name = "new", .split_at = {}}).status.to_string(), "ok");
  sites.pass(Millis(3'000));
  sites.lose_first_site();
  sites.network().set_tap(nullptr);
  ASSERT_EQ(outcome(sites.fail_over({1}, Loss::kAccepted)), "serves");
  sites.pass(Millis(1'000));
  const api::MoveShard again{.shard = shard, .to = kTwo};
  ASSERT_EQ(sites.change(1, again).status.to_string(), "ok") << "the recovery has cancelled the first plan";
  sites.until([&] { return state_at(sites, 1, kTwo, shard) == kv::ShardState::kServing; });
  old_keys.expect_all(1);
}

// The standby has all entries of the groups with data, and lacks the newest ones of the controller.
TEST(Failover, a_controller_that_has_lost_a_keyspace_or_a_split_overtakes_the_groups) {
  const testing::ExpectProbe reached("a recovery finds groups that are ahead of the controller");
  for (const Missed missed : {Missed::kKeyspace, Missed::kSplitOfShard}) {
    Sites sites(1, {.groups = 2});
    Ledger old_keys(sites, {0}, Millis(1));
    sites.pass(Millis(60));
    old_keys.rest();
    sites.wait_in_step();
    sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kControlGroup, NodeId(2)); });
    const api::CreateKeyspace create{.name = "new", .split_at = {}};
    const auto ref_at = [&](size_t node) { return sites.cluster_state(node)->config->keyspace("new")->ref(); };
    const auto put_new = [&](size_t node, std::string_view key) {
      const api::Command put = api::Put{.key = key};
      const auto reply = sites.begin_request(node, {.commands = {&put, 1}, .keyspace = ref_at(node)});
      sites.until([&] { return reply->has_value(); });
      EXPECT_EQ((*reply)->status.to_string(), "ok");
    };
    ASSERT_EQ(sites.change(0, create).status.to_string(), "ok");
    for (const char* key : {"a", "b", "c", "d"}) put_new(0, key);
    sites.pass(Millis(3'000));
    if (missed == Missed::kSplitOfShard) {
      const std::string cut = api::slot_start(static_cast<uint16_t>(api::slot_of(key_of(sites, kOne)).value()));
      ASSERT_TRUE(sites.change(0, api::SplitShard{.shard = keyspace(sites, 0).lookup(cut).id, .at = cut}).status.ok());
      sites.pass(Millis(3'000));
    }
    sites.lose_first_site();
    sites.network().set_tap(nullptr);
    const Result<backup::RecoveryReport> report = sites.fail_over({1}, Loss::kAccepted);
    ASSERT_EQ(outcome(report), "serves");
    EXPECT_TRUE(report->has_lost_keyspaces);
    old_keys.expect_all(1);
    ASSERT_EQ(sites.cluster_state(1)->config->keyspace("new"), nullptr);

    // A keyspace of the same number finds none of the lost keys.
    sites.pass(Millis(3'000));
    ASSERT_EQ(sites.change(1, create).status.to_string(), "ok");
    put_new(1, "e");
    uint64_t keys = 0;
    for (const GroupId group : {kOne, kTwo})
      keys += sites.replica(1, group).state_machine().count_served(ref_at(1)).value();
    EXPECT_EQ(keys, 1U);
    old_keys.expect_all(1);
  }
}

TEST(Failover, a_controller_that_has_lost_the_end_of_a_keyspace_leaves_the_cluster_closed) {
  Sites sites(1, {.groups = 2});
  ASSERT_TRUE(sites.change(0, api::CreateKeyspace{.name = "old", .split_at = {}}).status.ok());
  sites.pass(Millis(3'000));
  sites.wait_in_step();
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kControlGroup, NodeId(2)); });
  ASSERT_TRUE(sites.change(0, api::DropKeyspace{.name = "old"}).status.ok());
  sites.pass(Millis(3'000));
  sites.lose_first_site();
  sites.network().set_tap(nullptr);
  EXPECT_EQ(sites.fail_over({1}, Loss::kAccepted).status().code(), ErrorCode::kDataLoss);
}

// The primary does not sync its log, and loses writes with its power. Its new entries have the same indexes.
TEST(Failover, P15_unsynced_primary_restarts_behind_its_standby) {
  for (const ReplicationMode mode : {kAsync, kSemi}) {
    SCOPED_TRACE(to_string(mode));
    Sites sites(1, {.mode = mode, .adjust = [](size_t i, node::NodeOptions& options) {
                      if (i == 0) options.fsync = node::FsyncMode::kEverySecond;
                    }});
    sites.pass(Millis(3'000));
    Ledger before(sites, {0});
    sites.pass(Millis(200));
    before.rest();
    sites.wait_in_step();
    sites.restart(0);
    ASSERT_LT(sites.replica(0).core().last_index(), sites.applied(1));
    Ledger after(sites, {0}, Millis(5), "after");
    sites.pass(Millis(3'000));
    EXPECT_LE(after.acknowledged(), mode == kSemi ? 0U : 10U);
    EXPECT_THAT(sites.replica(0).halt_reason().message(), HasSubstr("promote --force"));
    sites.lose_first_site();
    ASSERT_EQ(outcome(sites.fail_over({1}, Loss::kAccepted)), "serves");
    before.expect_all(1);
  }
}

TEST(Failover, P16_lost_position_fails_when_its_index_is_reused) {
  Sites sites(1, {});
  const api::Position kept = put_at(sites, 0, "k", "kept");
  sites.wait_in_step();
  sites.split();
  const api::Position lost = put_at(sites, 0, "k", "lost");
  ASSERT_EQ(outcome(sites.fail_over({1}, Loss::kAccepted)), "serves");
  const api::Position later = put_at(sites, 1, "k", "later");
  ASSERT_GE(later.index, lost.index);
  EXPECT_THAT(read(sites, 1, "k", {.after = {lost}}), HasSubstr("was lost in a failover"));
  EXPECT_EQ(read(sites, 1, "k", {.after = {kept}}), "later");
  EXPECT_EQ(read(sites, 1, "k", {.after = {later}}), "later");
  EXPECT_THAT(read(sites, 0, "k", {.after = {later}}), HasSubstr("later timeline"));
  const auto without_timeline = [](const api::Position& full) {
    return api::Position{full.group, full.index, full.version};
  };
  EXPECT_THAT(read(sites, 1, "k", {.after = {without_timeline(lost)}}), HasSubstr("was lost in a failover"));
  for (const api::Position& each : {kept, later})
    EXPECT_EQ(read(sites, 1, "k", {.after = {without_timeline(each)}}), "later");
}

// The tokens of HTTP and gRPC have no version, so the position itself must name its timeline.
TEST(Failover, a_leader_that_has_just_started_names_the_timeline) {
  Sites sites(1, {.voters = 3, .standbys = 0});
  sites.make_leader(1);
  sites.make_leader(2, kControlGroup);
  const api::Position usual = put_at(sites, 1, "k", "first");
  sites.kill(2);
  sites.network().set_tap([](Passing& passing) {
    GroupId group;
    return raft_message(passing, group) && group == kControlGroup ? Fate::kDrop : Fate::kPass;
  });
  sites.restart(0);
  sites.pass(Millis(500));
  sites.make_leader(0);
  const api::Position early = put_at(sites, 1, "k", "second");
  ASSERT_EQ(sites.cluster_state(0)->config->num, ConfigNum());
  ASSERT_TRUE(sites.replica(0).leads());
  EXPECT_NE(early.config, ConfigNum());
  EXPECT_EQ(early.config, usual.config);
  sites.network().set_tap(nullptr);
}

// The standby has only heard the first leader, whose last entries the second one has replaced.
TEST(Failover, a_position_in_the_tail_of_a_deposed_leader_is_lost) {
  Sites sites(1, {.voters = 3});
  sites.make_leader(0);
  const api::Position kept = put_at(sites, 0, "k", "kept");
  sites.wait_in_step();
  for (const size_t deposed : {0U, 3U}) {
    for (const size_t other : {1U, 2U}) {
      sites.world().cut(sites.host_id(deposed), sites.host_id(other));
      sites.world().cut(sites.host_id(other), sites.host_id(deposed));
    }
  }
  for (int i = 0; i < 10; ++i, sites.pass(Millis(10))) sites.begin_write(0, {api::Put{.key = "k", .value = "tail"}});
  sites.until([&] { return sites.replica(1).leads() || sites.replica(2).leads(); });
  const api::Position lost = put_at(sites, 1, "k", "lost");
  sites.lose_first_site();
  const Result<RecoveryReport> report = sites.fail_over({3}, Loss::kAccepted);
  ASSERT_EQ(outcome(report), "serves");
  ASSERT_LE(lost.index, report->groups.at(kDataGroup).fork.last.index);
  EXPECT_THAT(read(sites, 3, "k", {.after = {lost}}), HasSubstr("was lost in a failover"));
  EXPECT_EQ(read(sites, 3, "k", {.after = {kept}}), "tail");

  // No door but a connection's own passes the version on, so the term must be enough.
  const auto through_text = [](const api::Position& position) {
    return server::ReadLevel::parse("session=" + server::to_long_text({&position, 1}))->after;
  };
  EXPECT_THAT(read(sites, 3, "k", {.after = through_text(lost)}), HasSubstr("was lost in a failover"));
  EXPECT_EQ(read(sites, 3, "k", {.after = through_text(kept)}), "tail");
  api::Position of_version_2 = lost;
  of_version_2.term = {};
  EXPECT_THAT(read(sites, 3, "k", {.after = {of_version_2}}), HasSubstr("was lost in a failover"));
}

// The write would be committed before the node knows the new timeline, and its position would pass for lost.
TEST(Failover, a_write_that_waits_for_a_leader_is_refused) {
  const testing::ExpectProbe reached("a waiting write meets a recovery");
  Sites sites(1, {.voters = 3});
  put_at(sites, 0, "k", "kept");
  sites.wait_in_step();
  sites.lose_first_site();
  sites.pass(Millis(20'000));
  const auto waiting = sites.begin_write(3, {api::Put{.key = "k", .value = "waited"}});
  ASSERT_EQ(outcome(sites.fail_over({3}, Loss::kAccepted)), "serves");
  sites.until([&] { return waiting->has_value(); });
  EXPECT_THAT((*waiting)->status.message(), HasSubstr("a recovery has begun"));
  EXPECT_EQ(sites.get(3, "k").value, "kept");
}

TEST(Failover, a_read_that_waits_for_a_leader_is_not_answered_from_the_shorter_log) {
  const testing::ExpectProbe reached("a waiting read meets a recovery");
  Sites sites(1, {.voters = 3});
  put_at(sites, 0, "k", "kept");
  sites.wait_in_step();
  sites.split();
  put_at(sites, 0, "k", "lost");
  sites.lose_first_site();
  sites.pass(Millis(20'000));
  const auto waiting = sites.begin_get(3, "k");
  ASSERT_EQ(outcome(sites.fail_over({3}, Loss::kAccepted)), "serves");
  ASSERT_TRUE(sites.until([&] { return waiting->has_value(); }));
  EXPECT_THAT((*waiting)->status.message(), HasSubstr("a recovery has begun"));
}

}  // namespace
}  // namespace flux::sim
