// Goal: the modes of replication keep their promises while standbys come, go and take over by plan.
#include <gmock/gmock.h>

#include "api/copies.h"
#include "api/errors.h"
#include "base/testing/expect_probe.h"
#include "ledger.h"
#include "lua/interpreter.h"
#include "scenario_standbys.h"
#include "server/script_call.h"

namespace flux::sim {
namespace {

using ::testing::HasSubstr;
using enum ReplicationMode;

// Returns the names of the checks that fail.
std::string unready(Nodes& nodes, size_t i) {
  std::optional<std::vector<api::Check>> checks;
  nodes.in_turn(i, [&] { nodes.node(i).admin(0).readiness([&](auto all) { checks = std::move(all); }); });
  nodes.until([&] { return checks.has_value(); });
  std::string failed;
  for (const api::Check& check : checks.value_or(std::vector<api::Check>())) failed += check.ok ? "" : check.name;
  return failed;
}

TEST(Standbys, a_node_is_ready_only_when_all_its_voters_have_caught_up) {
  for (const GroupId behind : {kOne, kTwo}) {
    Sites sites(1, {.voters = 3, .standbys = 0, .groups = 2, .adjust = [](size_t, node::NodeOptions& options) {
                      options.snapshot_log_bytes = 4_KiB;
                    }});
    const std::string key = key_of(sites, behind);
    sites.crash(2);
    sites.pass(Millis(3'000));
    for (int i = 0; i < 100; ++i) ASSERT_TRUE(sites.put(0, key, std::string(1'000, 'v')).ok());
    sites.network().set_tap(drop_data_snapshots);
    ASSERT_TRUE(sites.start(2).ok());
    sites.pass(Millis(3'000));
    EXPECT_THAT(unready(sites, 2), ::testing::AnyOf(fmt::format("group_{}_caught_up", behind), "linearizable_read"));
    EXPECT_EQ(unready(sites, 0), "");
    sites.network().set_tap(nullptr);
    sites.settle(behind);
    EXPECT_EQ(unready(sites, 2), "");
  }
}

TEST(Standbys, P01_async_primary_and_controller_outlive_the_standby) {
  Sites sites(1, {.groups = 2});
  const NodeId standby = sites.id(1);
  Ledger ledger(sites, {0});
  sites.pass(Millis(200));
  sites.crash(1);
  sites.pass(Millis(3'000));
  ledger.rest();
  EXPECT_EQ(ledger.first_error(), "");
  EXPECT_LT(ledger.slowest(), Millis(50));
  sites.restart(0);
  ledger.expect_all(0);
  EXPECT_EQ(sites.change(0, api::RemoveNode{standby}).status.to_string(), "ok");
  sites.expect_voters({0});
  EXPECT_EQ(raft::to_string(sites.replica(0).core().membership()), "voters=1");
}

TEST(Standbys, P02_semi_hides_a_write_after_timeout_and_restart) {
  Sites sites(1, {.mode = kSemi});
  put_at(sites, 0, "k", "old");
  sites.split();
  EXPECT_EQ(sites.put(0, "k", "new").code(), ErrorCode::kOutcomeUnknown);
  for (const bool has_restarted : {false, true}) {
    SCOPED_TRACE(has_restarted);
    if (has_restarted) sites.restart(0), sites.pass(Millis(2'000));
    EXPECT_NE(sites.get(0, "k", api::Consistency::kStale).value, "new");
    EXPECT_THAT(api::resp_error(sites.get(0, "k").status), HasSubstr("NOREPLICAS"));
    EXPECT_THAT(api::resp_error(sites.get(0, "k", api::Consistency::kLease).status), HasSubstr("NOREPLICAS"));
    EXPECT_THAT(api::resp_error(sites.put(0, "refused", "v")), HasSubstr("NOREPLICAS"));
  }
  sites.reconnect();
  sites.wait_in_step();
  EXPECT_EQ(sites.get(1, "k").value, "new");
  EXPECT_EQ(sites.get(1, "refused").value, std::nullopt);
}

// Only the third voter has a snapshot that names the standby, and only that voter is a witness of the standby's clock.
TEST(Standbys, a_restarted_leader_of_a_large_cluster_finds_the_standby_that_it_needs) {
  const testing::ExpectProbe reached("a node of a large cluster looks for the controller's leader");
  Sites sites(1, {.voters = 3, .standbys = 0});
  sites.make_leader(2, kControlGroup);
  for (int i = 0; i < 23; ++i) sites.add(api::NodeRole::kReader);
  const size_t standby = sites.add(api::NodeRole::kStandby);
  sites.wait_in_step();
  ASSERT_EQ(sites.change(0, api::SetMode{.mode = kSemi}).status.to_string(), "ok");
  sites.wait_in_step();
  for (const size_t i : sites.first_site()) sites.crash(i);
  sites.restart(standby);
  ASSERT_TRUE(sites.start(0).ok() && sites.start(1).ok());
  sites.pass(Millis(5'000));
  EXPECT_EQ(sites.put(0, "k", "v").to_string(), "ok");
}

TEST(Standbys, P03_forced_async_after_a_restart_without_the_standby) {
  for (const Layout& layout : {Layout{.groups = 2, .mode = kSemi}, Layout{.voters = 3, .groups = 2, .mode = kFull},
                               Layout{.groups = 2, .fence_after_ms = 1'000}}) {
    SCOPED_TRACE(to_string(layout.mode));
    Sites sites(1, layout);
    put_at(sites, 0, "before", "v");
    const size_t standby = layout.voters;
    sites.crash(standby);
    for (const size_t i : sites.first_site()) sites.restart(i);
    sites.pass(Millis(3'000));
    EXPECT_THAT(api::resp_error(sites.change(0, api::SetMode{}).status), HasSubstr("NOREPLICAS"));
    ASSERT_EQ(sites.change(0, api::SetMode{.is_forced = true}).status.to_string(), "ok");
    sites.pass(Millis(500));
    for (const GroupId group : {kOne, kTwo}) put_at(sites, 0, key_of(sites, group), "v");
    EXPECT_EQ(sites.get(0, "before").value, "v");
    sites.restart(standby);
    sites.wait_in_step();
    EXPECT_EQ(sites.get(standby, key_of(sites, kTwo), api::Consistency::kStale).value, "v");
  }
}

TEST(Standbys, P04_new_standby_stalls_no_commit) {
  Sites sites(1, {.mode = kFull});
  Ledger ledger(sites, {0, 1});
  sites.network().set_tap(drop_data_snapshots);
  const size_t added = sites.add(api::NodeRole::kStandby);
  sites.pass(Millis(3'000));
  const auto counts = [&] { return sites.replica(0).core().membership().rule.standbys.contains(sites.id(added)); };
  EXPECT_TRUE(sites.replica(0).core().membership().is_learner(sites.id(added)));
  EXPECT_FALSE(counts());
  sites.network().set_tap(nullptr);
  sites.until(counts, Millis(120'000));
  sites.pass(Millis(200));
  ledger.rest();
  EXPECT_EQ(ledger.first_error(), "");
  EXPECT_LT(ledger.slowest(), Millis(300));
  ledger.expect_all(added);
}

TEST(Standbys, commits_do_not_begin_to_wait_for_a_standby_with_a_full_disk) {
  const testing::ExpectProbe reached("commits do not begin to wait for a standby with a full disk");
  Sites sites(1, {.adjust = [](size_t, node::NodeOptions& options) {
                options.wal_prefill = true;
                options.wal_segment_bytes = 128 * 1024;
              }});
  sites.fs(1).set_free_bytes(16 * 1024);
  sites.pass(Millis(2'000));
  ASSERT_EQ(sites.change(0, api::SetMode{.mode = kSemi}).status.to_string(), "ok");
  sites.pass(Millis(2'000));
  for (int i = 0; i < 200; ++i) ASSERT_EQ(sites.put(0, "k", std::string(2'000, 'v')).to_string(), "ok");
  const auto is_bound = [&] { return sites.replica(0).core().membership().is_bound(); };
  EXPECT_FALSE(is_bound());
  sites.fs(1).set_free_bytes(1 << 30);
  EXPECT_TRUE(sites.until(is_bound, Millis(30'000)));
}

TEST(Standbys, full_goes_on_without_a_dead_standby_only_by_force) {
  Sites sites(1, {.standbys = 2, .groups = 2, .mode = kFull});
  const NodeId dead = sites.id(2);
  sites.crash(2);
  sites.pass(Millis(2'000));
  EXPECT_THAT(api::resp_error(sites.put(0, "k", "v")), HasSubstr("NOREPLICAS"));
  ASSERT_EQ(sites.change(0, api::SetMode{.mode = kFull, .is_forced = true}).status.to_string(), "ok");
  sites.pass(Millis(1'000));
  for (const GroupId group : {kOne, kTwo}) put_at(sites, 0, key_of(sites, group), "v");
  const api::ClusterReply drained = sites.change(0, api::DrainNode{dead});
  ASSERT_EQ(drained.status.to_string(), "ok");
  sites.wait_plan_done(0, drained.plan);
  ASSERT_EQ(sites.change(0, api::RemoveNode{dead}).status.to_string(), "ok");
  sites.expect_voters({0});
  EXPECT_EQ(raft::to_string(sites.replica(0).core().membership()), "voters=1 learners=2 full=2");
}

TEST(Standbys, a_node_goes_through_all_roles_under_load) {
  Sites sites(1, {.voters = 3, .standbys = 2, .groups = 2, .mode = kSemi});
  Ledger ledger(sites, {0, 1, 2, 3, 4}, Millis(10));
  using enum api::NodeRole;
  for (const auto& [i, role] :
       {std::pair(3U, kVoter), {0U, kStandby}, {4U, kReader}, {4U, kVoter}, {1U, kReader}, {1U, kStandby}}) {
    SCOPED_TRACE(fmt::format("n{} becomes a {}", i + 1, to_string(role)));
    const api::ClusterReply reply = sites.change(2, api::SetRole{.node = sites.id(i), .role = role});
    ASSERT_EQ(reply.status.to_string(), "ok");
    if (reply.plan != 0) sites.wait_plan_done(2, reply.plan);
    sites.pass(Millis(1'000));
  }
  ledger.rest();
  EXPECT_EQ(ledger.first_error(), "");
  sites.expect_voters({2, 3, 4});
  ledger.expect_all(0);
}

TEST(Standbys, a_new_group_has_the_mode_before_it_gets_shards) {
  Sites sites(1, {.mode = kSemi});
  balance(sites, "shards");
  Ledger ledger(sites, {0, 1});
  sites.watch([&] {
    if (!sites.has_replica(0, kTwo) || sites.replica(0, kTwo).state_machine().shards().empty()) return;
    FLUX_CHECK(sites.replica(0, kTwo).core().membership().rule.waits());
  });
  ASSERT_EQ(sites.change(0, api::AddGroup{}).status.to_string(), "ok");
  sites.until([&] { return !shards_of(sites, 0, kTwo).empty(); });
  ledger.rest();
  sites.expect_voters({0});
  EXPECT_EQ(ledger.first_error(), "");
  ledger.expect_all(1);
}

// --- Switchovers -----------------------------------------------------------------------------------------------------

TEST(Switchover, no_request_fails_there_and_back) {
  uint64_t seed = 0;
  for (const uint32_t size : {1U, 3U}) {
    for (const Layout& mode :
         {Layout{}, Layout{.mode = kSemi}, Layout{.mode = kFull}, Layout{.fence_after_ms = 2'000}}) {
      SCOPED_TRACE(fmt::format("{} nodes on each site, {}/{}", size, to_string(mode.mode), mode.fence_after_ms));
      ++seed;
      Sites sites(seed, {.voters = size,
                         .standbys = size,
                         .groups = 2,
                         .mode = mode.mode,
                         .fence_after_ms = mode.fence_after_ms,
                         .round_trip = Millis(seed % 2 * 40)});
      Ledger ledger(sites, {0, size});
      for (const std::vector<size_t>& promoted : {sites.second_site(), sites.first_site()}) {
        const api::ClusterReply reply = sites.begin_switchover(0, promoted);
        ASSERT_EQ(reply.status.to_string(), "ok");
        sites.wait_plan_done(0, reply.plan);
        EXPECT_THAT(promoted, ::testing::Contains(sites.wait_leader(kControlGroup)));
        EXPECT_THAT(promoted, ::testing::Contains(sites.leader(kOne)));
      }
      ledger.rest();
      EXPECT_EQ(ledger.first_error(), "");
      EXPECT_LT(ledger.slowest(), Millis(1'000));
      sites.expect_voters(sites.first_site());
      ledger.expect_all(size);
    }
  }
}

TEST(Switchover, waits_for_a_standby_that_has_just_fallen_silent) {
  Sites sites(1, {.groups = 2});
  sites.isolate(1);
  const api::ClusterReply reply = sites.begin_switchover(0, {1});
  ASSERT_EQ(reply.status.to_string(), "ok");
  sites.pass(Millis(3'000));
  const api::Position position = put_at(sites, 0, "key", "value");
  EXPECT_NE(position.index, Index());
  sites.reconnect();
  sites.expect_voters({1});
}

TEST(Switchover, waits_for_a_standby_with_a_full_disk) {
  Sites sites(1, {.adjust = [](size_t, node::NodeOptions& options) {
                options.wal_prefill = true;
                options.wal_segment_bytes = 128 * 1024;
              }});
  sites.fs(1).set_free_bytes(16 * 1024);
  sites.pass(Millis(2'000));
  const api::ClusterReply reply = sites.begin_switchover(0, {1});
  ASSERT_EQ(reply.status.to_string(), "ok");
  sites.pass(Millis(3'000));
  EXPECT_EQ(sites.put(0, "key", "value").to_string(), "ok");
  const ctrl::Plan& plan = sites.cluster_state(0)->plans.at(ctrl::PlanId(reply.plan));
  EXPECT_THAT(plan.steps.front().reason, HasSubstr("node 2 lacks disk space"));
  sites.fs(1).set_free_bytes(1 << 30);
  sites.expect_voters({1});
}

// Changes with each step of a switchover: with the plan, and with the membership of any group on the first nodes of
// the two sites.
std::vector<uint64_t> progress_of(Sites& sites) {
  std::vector<uint64_t> progress;
  for (const size_t i : {size_t{0}, sites.second_site().front()}) {
    progress.push_back(sites.cluster_state(i)->at.value());
    for (const GroupId group : {kControlGroup, kOne, kTwo}) {
      progress.push_back(sites.replica(i, group).core().membership_index().value());
    }
  }
  return progress;
}

// Returns false if the plan ends before that step.
bool run_switchover_to(Sites& sites, size_t step) {
  const api::ClusterReply reply = sites.begin_switchover(0, sites.second_site());
  EXPECT_EQ(reply.status.to_string(), "ok");
  const auto is_done = [&] { return sites.plan_state(0, reply.plan) == ctrl::PlanState::kDone; };
  for (size_t passed = 0; passed < step && !is_done(); ++passed) {
    if (!sites.until([&, before = progress_of(sites)] { return progress_of(sites) != before; })) return false;
  }
  return !is_done();
}

TEST(Switchover, P13_switchover_is_killed_at_every_step) {
  for (size_t step = 0; !HasFailure(); ++step) {
    for (const size_t victims : {1U, 2U, 3U}) {
      SCOPED_TRACE(fmt::format("step {}, victims {}", step, victims));
      const uint32_t size = (step + victims) % 4 == 0 ? 3 : 1;
      Sites sites(step, {.voters = size, .standbys = size, .groups = 2, .mode = step % 2 == 0 ? kSemi : kAsync});
      Ledger ledger(sites, {0, size}, Millis(20));
      sites.pass(Millis(100));
      if (!run_switchover_to(sites, step)) {
        EXPECT_GE(step, 10U);
        return;
      }
      for (size_t i = 0; i < sites.size(); ++i) {
        if ((victims & (i < size ? 1 : 2)) != 0) sites.restart(i);
      }
      sites.pass(Millis(1'500));
      ledger.stop();
      sites.expect_voters(sites.second_site());
      ledger.expect_all(0);
    }
  }
}

TEST(Switchover, the_old_primary_is_lost_at_every_step) {
  for (size_t step = 0; !HasFailure(); ++step) {
    SCOPED_TRACE(step);
    Sites sites(step, {.groups = 2, .mode = kSemi});
    Ledger ledger(sites, {0}, Millis(10));
    sites.pass(Millis(100));
    if (!run_switchover_to(sites, step)) return;
    sites.lose_first_site();
    ASSERT_EQ(outcome(sites.fail_over({1})), "serves");
    sites.expect_voters({1});
    ledger.expect_all(1);
  }
}

TEST(Switchover, P23_distant_standby_is_promoted_under_full_load) {
  Sites sites(1, {.round_trip = Millis(150)});
  Ledger ledger(sites, {0}, Micros(200));
  sites.pass(Millis(500));
  const api::ClusterReply reply = sites.begin_switchover(0, {1});
  ASSERT_EQ(reply.status.to_string(), "ok");
  sites.wait_plan_done(0, reply.plan, Millis(5'000));
  ledger.rest();
  EXPECT_EQ(ledger.first_error(), "");
  EXPECT_LT(ledger.slowest(), 8 * Millis(160));
  sites.expect_voters({1});
  ledger.expect_all(1);
}

// --- What the standbys have ------------------------------------------------------------------------------------------

TEST(Standbys, P19_idle_group_or_skewed_clock_shows_no_lag) {
  Sites sites(1, {.adjust = [](size_t, node::NodeOptions& options) { options.idle_groups_min = 0; }});
  sites.set_wall_offset(1, -400);
  const auto copy = [&] { return sites.replication(0).groups.at(1).copies.at(0); };
  put_at(sites, 0, "k", "v");
  sites.pass(Millis(20'000));
  ASSERT_TRUE(sites.status(0).idle);
  EXPECT_EQ(copy().state, api::CopyState::kStreaming);
  EXPECT_EQ(copy().synced.micros + copy().synced.entries + copy().synced.bytes, 0U);
  EXPECT_EQ(copy().applied.micros + copy().applied.entries + copy().applied.bytes, 0U);
  sites.split();
  put_at(sites, 0, "k", std::string(1000, 'v'));
  sites.set_wall_offset(0, 400);
  sites.pass(Millis(3'000));
  EXPECT_EQ(copy().state, api::CopyState::kSilent);
  EXPECT_EQ(copy().synced.entries, 1U);
  EXPECT_NEAR(static_cast<double>(copy().synced.bytes), 1'000, 100);
  EXPECT_NEAR(copy().synced.seconds(), 3, 0.1);
}

api::CopiesFound wait_for_copies(Nodes& nodes, size_t through, std::vector<api::Position> positions, uint32_t copies) {
  std::optional<api::CopiesFound> found;
  SimLoop& loop = nodes.loop(through);
  nodes.in_turn(through, [&] {
    api::await_copies(
        nodes.node(through).kv(0),
        {.positions = std::move(positions), .copies = copies, .deadline = loop.now() + Millis(1'000)},
        [&loop] { return loop.now(); }, [&found](api::CopiesFound answer) { found = std::move(answer); });
  });
  nodes.until([&] { return found.has_value(); });
  return found.value();
}

TEST(Standbys, P20_wait_counts_every_group_of_the_connection) {
  Sites sites(1, {.voters = 3, .groups = 2});
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kOne, sites.id(3)); });
  const api::Position one = put_at(sites, 0, key_of(sites, kOne), "v");
  const api::Position two = put_at(sites, 0, key_of(sites, kTwo), "v");
  for (const size_t through : {0U, 1U, 2U}) {
    EXPECT_EQ(wait_for_copies(sites, through, {two}, 3).copies, 3U);
    const api::CopiesFound both = wait_for_copies(sites, through, {one, two}, 3);
    EXPECT_EQ(both.copies, 2U);
    EXPECT_FALSE(both.are_enough);
  }
  sites.network().set_tap(nullptr);
  EXPECT_TRUE(wait_for_copies(sites, 3, {one, two}, 3).are_enough);
}

TEST(Standbys, the_durability_of_a_request_delays_only_its_reply) {
  Sites sites(1, {.standbys = 2});
  const auto put = [&](std::string_view value, ReplicationMode durability) {
    const api::Command command = api::Put{.key = "k", .value = value};
    const auto reply = sites.begin_request(0, {.commands = {&command, 1}, .durability = durability});
    sites.until([&] { return reply->has_value(); });
    return reply->value().status.code();
  };
  EXPECT_EQ(put("1", kFull), ErrorCode::kOk);
  sites.isolate(2);
  EXPECT_EQ(put("2", kSemi), ErrorCode::kOk);
  EXPECT_EQ(sites.replica(1).core().persisted_index(), sites.replica(0).core().last_index());
  EXPECT_EQ(put("3", kFull), ErrorCode::kOutcomeUnknown);
  EXPECT_EQ(sites.get(0, "k").value, "3");
}

TEST(Standbys, a_script_that_only_reads_is_refused_without_a_busy_loop_while_the_standby_is_silent) {
  const testing::ExpectProbe reached("a script that only reads lacks the standbys");
  Sites sites(1, {.mode = kSemi});
  constexpr std::string_view kText = "return redis.call('get', 'k')";
  const std::string sha = lua::sha1_hex(kText);
  const std::string bytes = write_fields(server::ScriptRequest{.sha = sha, .text = kText});
  sites.split();
  const uint64_t events = sites.world().events();
  const api::WriteReply reply = sites.write(0, {api::declared("k"), api::Script{.key = "k", .bytes = bytes}});
  EXPECT_THAT(api::resp_error(reply.status), HasSubstr("NOREPLICAS"));
  EXPECT_LT(sites.world().events() - events, 2'000U);
}

TEST(Switchover, keeps_a_learner_that_it_has_chosen_although_that_was_to_leave) {
  const testing::ExpectProbe reached("a switchover keeps a learner that was to leave");
  for (Millis delay(0); !reached.is_reached() && delay < Millis(10'000); delay += Millis(100)) {
    Sites sites(1, {.voters = 3, .round_trip = Millis(200)});
    ASSERT_EQ(sites.change(0, api::SetStandbyCopies{1}).status.to_string(), "ok");
    ASSERT_EQ(sites.begin_switchover(0, {3}).status.to_string(), "ok");
    sites.pass(delay);
    if (sites.begin_switchover(3, {1}).status.ok()) sites.expect_voters({1});
  }
}

// The first switchover gets stuck, because its standby falls behind in the data group just when it is due.
TEST(Switchover, that_names_the_voter_and_the_only_standby_lets_another_standby_count_first) {
  const testing::ExpectProbe reached("a switchover would take the last standby");
  for (Millis delay(0); !reached.is_reached() && delay < Millis(3'000); delay += Millis(100)) {
    std::set<std::pair<GroupId, NodeId>> behind = {{kOne, NodeId(3)}};
    Sites sites(1, {.mode = kSemi, .round_trip = Millis(200)});
    sites.network().set_tap([&](Passing& passing) {
      const auto drops = [&](const auto& each) { return keep_out(passing, each.first, each.second) == Fate::kDrop; };
      return std::ranges::any_of(behind, drops) ? Fate::kDrop : Fate::kPass;
    });
    ASSERT_EQ(sites.id(sites.add(api::NodeRole::kStandby)), NodeId(3));
    sites.pass(Millis(3'000));
    ASSERT_EQ(sites.begin_switchover(0, {1}).status.to_string(), "ok");
    sites.pass(delay);
    behind.insert({{kOne, NodeId(2)}, {kControlGroup, NodeId(2)}, {kControlGroup, NodeId(3)}});
    sites.pass(Millis(5'000));
    behind = {{kOne, NodeId(2)}, {kOne, NodeId(3)}};
    sites.pass(Millis(5'000));
    if (!sites.replica(0).leads() || sites.replica(0).core().membership().is_changing()) continue;
    if (!sites.begin_switchover(0, {0, 1}).status.ok()) continue;
    behind = {{kOne, NodeId(3)}};
    sites.pass(Millis(5'000));
    behind.clear();
    sites.expect_voters({0, 1});
  }
}

}  // namespace
}  // namespace flux::sim
