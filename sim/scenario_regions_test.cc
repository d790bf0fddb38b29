// Goal: weak reads are local and keep their promises, no zone can stop a group, and long links cost only their delay.
#include <gmock/gmock.h>

#include "ledger.h"
#include "scenario_standbys.h"
#include "types/testing/words.h"

namespace flux::sim {
namespace {

using ::testing::HasSubstr;

constexpr Micros kFar = Millis(150);

// --- Reads -----------------------------------------------------------------------------------------------------------

Micros time_of(Nodes& nodes, const std::function<void()>& work) {
  const MonoTime began = nodes.world().now();
  work();
  return nodes.world().now() - began;
}

TEST(Regions, P17_session_follows_a_moved_shard) {
  // Each bit keeps one of the groups 0, 1 and 2 from the reader.
  for (uint64_t lagging = 0; lagging < 8; ++lagging) {
    SCOPED_TRACE(lagging);
    Sites sites(lagging, {.standbys = 0, .groups = 2});
    const size_t reader = sites.add(api::NodeRole::kReader);
    const std::string key = key_of(sites, kOne);
    put_at(sites, 0, key, "old");
    sites.wait_in_step();
    sites.network().set_tap([&](Passing& passing) {
      GroupId group;
      return raft_message(passing, group) && (lagging >> group.value() & 1) != 0 ? Fate::kDrop : Fate::kPass;
    });
    for (const ShardId shard : shards_of(sites, 0, kOne)) sites.wait_plan_done(0, begin_move(sites, shard, kTwo));
    const api::Position written = put_at(sites, 0, key, "new");
    ASSERT_EQ(written.group, kTwo);
    const std::string seen = read(sites, reader, key, {.after = {written}});
    EXPECT_TRUE(seen == "new" || (lagging != 0 && seen.starts_with("unavailable"))) << seen;
    sites.network().set_tap(nullptr);
    EXPECT_EQ(read(sites, reader, key, {.after = {written}}), "new");
  }
}

// The reader's map is right again, while its replica has missed both moves and still has the old value.
TEST(Regions, session_follows_a_shard_that_has_moved_away_and_back) {
  Sites sites(1, {.standbys = 0, .groups = 2});
  const size_t reader = sites.add(api::NodeRole::kReader);
  const std::string key = key_of(sites, kOne);
  put_at(sites, 0, key, "old");
  sites.wait_in_step();
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kOne, sites.id(reader)); });
  const std::vector<ShardId> shards = shards_of(sites, 0, kOne);
  for (const ShardId shard : shards) sites.wait_plan_done(0, begin_move(sites, shard, kTwo));
  const api::Position written = put_at(sites, 0, key, "new");
  ASSERT_EQ(written.group, kTwo);
  for (const ShardId shard : shards) sites.wait_plan_done(0, begin_move(sites, shard, kOne));
  sites.pass(Millis(500));
  EXPECT_NE(read(sites, reader, key, {.after = {written}}), "old");
  sites.network().set_tap(nullptr);
  EXPECT_EQ(read(sites, reader, key, {.after = {written}}), "new");
}

TEST(Regions, session_reads_stay_local_after_writes_to_several_groups) {
  Sites sites(1, {.standbys = 0, .groups = 2, .round_trip = kFar});
  const size_t reader = sites.add(api::NodeRole::kReader);
  sites.wait_in_step();
  Read session;
  for (const GroupId group : {kOne, kTwo, kOne, kTwo}) {
    const std::string key = key_of(sites, group), value = std::to_string(session.after.size());
    session.after.push_back(put_at(sites, reader, key, value));
    EXPECT_LT(time_of(sites, [&] { EXPECT_EQ(read(sites, reader, key, session), value); }), kFar / 4);
  }
}

TEST(Regions, P18_cut_off_reader_refuses_bounded_reads) {
  Sites sites(1, {.standbys = 0, .round_trip = kFar});
  const size_t reader = sites.add(api::NodeRole::kReader);
  put_at(sites, 0, "k", "old");
  sites.wait_in_step();
  const Read bounded{.consistency = api::Consistency::kBounded, .age_max = Millis(1'000)};
  ASSERT_EQ(read(sites, reader, "k", bounded), "old");
  for (int i = 0; i < 100; ++i, sites.pass(Millis(50))) {
    ASSERT_LT(time_of(sites, [&] { EXPECT_EQ(read(sites, reader, "k", bounded), "old"); }), kFar / 4);
  }
  sites.split();
  put_at(sites, 0, "k", "new");
  const MonoTime outdated_at = sites.world().now() + bounded.age_max;
  while (read(sites, reader, "k", bounded) == "old") {
    ASSERT_LT(sites.world().now(), outdated_at);
    sites.pass(Millis(10));
  }
  EXPECT_THAT(read(sites, reader, "k", bounded), HasSubstr("unavailable"));
  EXPECT_EQ(sites.get(reader, "k", api::Consistency::kStale).value, "old");
  sites.reconnect();
  EXPECT_EQ(read(sites, reader, "k", bounded), "new");
}

// The leader's answer is older than such a bound when it arrives.
TEST(Regions, the_age_of_a_bounded_read_counts_from_the_question) {
  Sites sites(1, {.standbys = 0, .round_trip = kFar});
  const size_t reader = sites.add(api::NodeRole::kReader);
  put_at(sites, 0, "k", "v");
  sites.wait_in_step();
  const Read bounded{.consistency = api::Consistency::kBounded, .age_max = Millis(50)};
  for (int i = 0; i < 3; ++i) {
    EXPECT_GT(time_of(sites, [&] { EXPECT_EQ(read(sites, reader, "k", bounded), "v"); }), kFar / 2);
  }
}

TEST(Regions, a_bounded_read_waits_for_the_entries_that_the_leader_has_named) {
  Sites sites(1, {.standbys = 0});
  const size_t reader = sites.add(api::NodeRole::kReader);
  put_at(sites, 0, "k", "old");
  sites.wait_in_step();
  sites.network().set_tap([](Passing& passing) {
    GroupId group;
    const std::optional<raft::Message> message = raft_message(passing, group);
    return message && group == kOne && std::holds_alternative<raft::Append>(message->body) ? Fate::kDrop : Fate::kPass;
  });
  put_at(sites, 0, "k", "new");
  const Read bounded{.consistency = api::Consistency::kBounded, .age_max = Millis(200)};
  sites.pass(2 * bounded.age_max);
  const Pending<Seen> asking = sites.begin_get(reader, "k");
  sites.pass(Millis(50));
  EXPECT_NE(read(sites, reader, "k", bounded), "old");
  sites.network().set_tap(nullptr);
  EXPECT_EQ(read(sites, reader, "k", bounded), "new");
}

// --- Zones -----------------------------------------------------------------------------------------------------------

// Each letter is the zone of a node.
Nodes::Adjust in_zones(const std::string& zones, uint32_t groups) {
  return [=](size_t i, node::NodeOptions& options) {
    with(groups, 3, groups)(i, options);
    options.site = {.region = "east", .zone = zones.substr(i, 1)};
  };
}

void come_to_rest(Nodes& nodes) {
  for (int round = 0; round < 2; ++round) nodes.pass(Millis(2'000)), wait_quiet(nodes);
}

TEST(Regions, P21_any_zone_may_fail_also_for_group_0) {
  const std::string zones = "aaaaabbc";
  for (const size_t founders : {3U, 8U}) {
    Nodes nodes(1, founders, in_zones(zones, 3));
    while (nodes.size() < zones.size()) nodes.join(0);
    come_to_rest(nodes);
    for (const char lost : {'a', 'b', 'c'}) {
      SCOPED_TRACE(fmt::format("{} founders, zone {} fails", founders, lost));
      for (size_t i = 0; i < zones.size(); ++i) {
        if (zones[i] == lost) nodes.crash(i);
      }
      const size_t through = somebody(nodes);
      for (const uint64_t group : {1U, 2U, 3U}) put_at(nodes, through, key_of(nodes, GroupId(group)), "v");
      EXPECT_EQ(nodes.change(through, api::CreateKeyspace{.name = std::string(1, lost)}).status.to_string(), "ok");
      for (size_t i = 0; i < zones.size(); ++i) {
        ASSERT_TRUE(nodes.up(i) || nodes.start(i).ok());
      }
      come_to_rest(nodes);
    }
  }
}

TEST(Regions, P22_unequal_zones_do_not_make_the_balancer_cycle) {
  for (const std::string zones : {"aaaab", "aaabbc"}) {
    SCOPED_TRACE(zones);
    Nodes nodes(1, zones.size(), in_zones(zones, 4));
    come_to_rest(nodes);
    const Index before = nodes.applied(0, kControlGroup);
    nodes.pass(Millis(8'000));
    EXPECT_EQ(nodes.applied(0, kControlGroup), before);
    for (const auto& [id, group] : nodes.cluster_state(0)->config->groups) {
      std::set<char> used;
      for (const NodeId voter : group.voters) used.insert(zones[voter.value() - 1]);
      EXPECT_EQ(used, std::set(zones.begin(), zones.end())) << "group " << id.value();
    }
  }
}

// --- Long links ------------------------------------------------------------------------------------------------------

// Each node is a region of its own. Returns once the nodes have measured their links.
void move_apart(Nodes& nodes) {
  for (size_t from = 0; from < nodes.size(); ++from) {
    for (size_t to = 0; to < nodes.size(); ++to)
      nodes.world().slow_link(nodes.host_id(from), nodes.host_id(to), kFar / 2);
  }
  nodes.pass(Millis(6'000));
}

Nodes::Adjust in_regions(uint32_t groups) {
  return [=](size_t i, node::NodeOptions& options) {
    with(groups, 3, groups)(i, options);
    options.site.region = fmt::format("r{}", i + 1);
  };
}

TEST(LongLinks, an_election_takes_one_term) {
  Nodes nodes(1, 3, in_regions(1));
  balance(nodes, "off");
  move_apart(nodes);
  uint64_t terms = 0;
  constexpr uint64_t kElections = 16;
  for (uint64_t round = 0; round < kElections; ++round) {
    SCOPED_TRACE(round);
    const size_t old = nodes.wait_leader();
    const Term before = nodes.replica(old).core().term();
    round % 2 == 0 ? nodes.kill(old) : nodes.isolate(old);
    const auto has_successor = [&] { return nodes.leader() != SIZE_MAX && nodes.leader() != old; };
    EXPECT_LT(time_of(nodes, [&] { nodes.until(has_successor); }), 8 * (kFar + Millis(10)));
    terms += nodes.replica(nodes.leader()).core().term() - before;
    ASSERT_TRUE(nodes.up(old) || nodes.start(old).ok());
    nodes.heal();
    move_apart(nodes);
  }
  EXPECT_LE(terms, kElections + 2);
}

TEST(LongLinks, leaders_go_to_the_first_preferred_region_that_answers) {
  Nodes nodes(1, 3, in_regions(2));
  move_apart(nodes);
  const auto wait_for_lead_of = [&](size_t i) {
    nodes.until([&] { return nodes.leader(kControlGroup) == i && nodes.leader(kOne) == i && nodes.leader(kTwo) == i; });
  };
  ASSERT_EQ(nodes.change(0, api::PreferLeaders{{"r3", "r2"}}).status.to_string(), "ok");
  wait_for_lead_of(2);
  nodes.pass(Millis(1'000));
  nodes.kill(2);
  EXPECT_LT(time_of(nodes, [&] { wait_for_lead_of(1); }), 8 * kFar);
  ASSERT_TRUE(nodes.start(2).ok());
  wait_for_lead_of(2);
}

// With chunks of 64 KiB, one for each round trip, the copy alone would take ten seconds.
TEST(LongLinks, a_move_takes_few_round_trips) {
  Nodes nodes(1, 3, [](size_t i, node::NodeOptions& options) {
    in_regions(2)(i, options);
    options.wal_segment_bytes = 16_MiB;
  });
  balance(nodes, "off");
  const std::string tag = key_of(nodes, kOne), value(32_KiB, 'v');
  for (int i = 0; i < 128; ++i) ASSERT_EQ(put_at(nodes, 0, fmt::format("{{{}}}{}", tag, i), value).group, kOne);
  move_apart(nodes);
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  EXPECT_LT(time_of(nodes, [&] { nodes.wait_plan_done(0, plan); }), 30 * kFar);
  EXPECT_EQ(nodes.get(0, fmt::format("{{{}}}127", tag)).value, value);
}

// Such links ask for chunks of megabytes.
TEST(LongLinks, no_chunk_of_a_move_is_larger_than_the_log_takes) {
  Nodes nodes(1, 3, [](size_t i, node::NodeOptions& options) {
    in_regions(2)(i, options);
    options.wal_segment_bytes = 512_KiB;
  });
  balance(nodes, "off");
  const std::string tag = key_of(nodes, kOne), value(32_KiB, 'v');
  for (int i = 0; i < 32; ++i) ASSERT_EQ(put_at(nodes, 0, fmt::format("{{{}}}{}", tag, i), value).group, kOne);
  move_apart(nodes);
  nodes.wait_plan_done(0, begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo));
  EXPECT_EQ(nodes.get(0, fmt::format("{{{}}}31", tag)).value, value);
}

TEST(LongLinks, a_standby_resumes_from_the_log_after_a_break) {
  Sites sites(1, {.round_trip = kFar,
                  .adjust = [](size_t, node::NodeOptions& options) { options.snapshot_log_bytes = 4_KiB; }});
  Ledger ledger(sites, {0});
  sites.split();
  sites.pass(Millis(5'000));
  ledger.rest();
  ASSERT_GT(sites.replica(0).log().last_snapshot().index, sites.applied(1));
  sites.network().set_tap(drop_data_snapshots);
  sites.reconnect();
  sites.wait_in_step();
  EXPECT_EQ(sites.hash(0), sites.hash(1));
}

TEST(LongLinks, a_standby_gets_a_snapshot_if_the_log_would_take_long_to_apply) {
  Sites sites(1, {.round_trip = kFar});
  types::testing::Line members = {"sadd", "a"};
  for (int i = 0; i < 10'000; ++i) members.push_back(std::to_string(i));
  ASSERT_TRUE(sites.write(0, {types::testing::parse_line(members).operation()}).status.ok());
  sites.wait_in_step();
  sites.split();
  sites.pass(Millis(5'000));
  sites.loop(0).step_time = Micros(20);
  const auto copy_for = [&](Micros time) {
    for (const MonoTime until = sites.world().now() + time; sites.world().now() < until;)
      ASSERT_TRUE(sites.write(0, {types::testing::parse_line({"sunionstore", "{a}b", "a"}).operation()}).status.ok());
    sites.pass(Millis(500));
  };
  copy_for(Millis(4'000));
  EXPECT_LE(sites.replica(0).core().base_id().index, sites.applied(1));
  copy_for(Millis(12'000));
  EXPECT_GT(sites.replica(0).core().base_id().index, sites.applied(1));
  sites.reconnect();
  sites.wait_in_step();
  EXPECT_EQ(sites.hash(0), sites.hash(1));
}

}  // namespace
}  // namespace flux::sim
