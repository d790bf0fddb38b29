// Goal: a node whose own disk is full or slow does not hold up others, and groups do not fill each other's disks.
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "base/testing/seeds.h"
#include "scenario_shards.h"

namespace flux::sim {
namespace {

void small_log(size_t, node::NodeOptions& options) {
  options.wal_prefill = true;  // otherwise a write into a segment may fail, which ends the process
  options.wal_segment_bytes = 128 * 1024;
  options.wal_spare_segments = 1;
  options.wal_segments_max = 4;
}

// Leaves no space on the node's disk, and writes until its log needs some.
void fill_disk(Nodes& nodes, size_t i) {
  nodes.fs(i).set_free_bytes(0);
  while (!nodes.node(i).stats().log_full) {
    nodes.begin_write(i, {api::Put{.key = "filler", .value = std::string(2'000, 'f')}});
    nodes.pass(Millis(5));
  }
}

// Writes through one node until the data group has another leader. Returns how long that took.
Micros until_led_by_another(Nodes& nodes, size_t leader, size_t through) {
  const MonoTime began = nodes.world().now();
  while (nodes.leader() == leader && !::testing::Test::HasFailure()) {
    const auto write = nodes.begin_write(through, {api::Put{.key = "filler", .value = "1"}});
    nodes.until([&] { return write->has_value() || nodes.leader() != leader; });
    nodes.pass(Millis(10));
  }
  return nodes.world().now() - began;
}

// Every node answers reads and writes within a second.
void expect_service(Nodes& nodes) {
  for (size_t through = 0; through < nodes.size(); ++through) {
    const MonoTime began = nodes.world().now();
    const std::string value = std::to_string(through);
    EXPECT_TRUE(nodes.put(through, "k", value).ok()) << through;
    EXPECT_EQ(nodes.get((through + 1) % nodes.size(), "k").value, value);
    EXPECT_LT(nodes.world().now() - began, Millis(1'000)) << through;
  }
}

// The other two nodes can commit without the leader's disk. Leadership does not return before the disk is well.
TEST(Scenario, a_leader_whose_disk_is_full_gives_way) {
  Nodes nodes(70, 3, [](size_t i, node::NodeOptions& options) {
    small_log(i, options);
    options.snapshot_log_bytes = 200'000;
  });
  const size_t full = nodes.wait_leader();
  const size_t other = (full + 1) % 3;
  nodes.settle();
  fill_disk(nodes, full);
  EXPECT_LT(until_led_by_another(nodes, full, other), Millis(3'000));
  expect_service(nodes);
  const Term term = nodes.replica(other).core().term();
  nodes.pass(Millis(30'000));
  EXPECT_NE(nodes.leader(), full);
  EXPECT_EQ(nodes.replica(other).core().term(), term) << "leadership goes back and forth";
  expect_service(nodes);
  nodes.fs(full).set_free_bytes(std::nullopt);
  nodes.settle();
  // From now on its log is kept short as before.
  for (int i = 0; i < 1'100; ++i) {
    ASSERT_TRUE(nodes.put(other, "k", std::string(2'000, 'v')).ok());
    if (i == 1'000) nodes.pass(Millis(1'000));
  }
  EXPECT_LE(nodes.node(full).stats().wal.segments_live, 8u);
}

// Each of its followers is level with it, but one or all of them would decline to lead.
TEST(Scenario, a_drained_leader_serves_until_a_node_with_space_takes_over) {
  for (const bool are_all_short : {false, true}) {
    SCOPED_TRACE(are_all_short);
    Nodes nodes(78, 3, small_log);
    balance(nodes, "off");
    nodes.make_leader(2);
    const size_t added = nodes.join(2);
    const std::vector<size_t> short_ones = are_all_short ? std::vector<size_t>{0, 1} : std::vector<size_t>{0};
    for (const size_t i : short_ones) nodes.fs(i).set_free_bytes(20'000);
    for (const size_t i : short_ones) nodes.until([&] { return nodes.node(i).stats().log_full; });
    const api::ClusterReply drained = nodes.change(2, api::DrainNode{.node = nodes.id(2)});
    ASSERT_TRUE(drained.status.ok()) << drained.status.to_string();
    for (int i = 0; i < 100; ++i, nodes.pass(Millis(100)))
      ASSERT_EQ(nodes.write(added, {api::Delete{.key = "k"}}).status.to_string(), "ok") << i;
    EXPECT_EQ(nodes.leader() == 2, are_all_short);
    for (const size_t i : short_ones) nodes.fs(i).set_free_bytes(std::nullopt);
    nodes.wait_plan_done(added, drained.plan);
  }
}

// The next leader takes its time to save its vote.
TEST(Scenario, writes_wait_while_a_full_leader_hands_over) {
  Nodes nodes(77, 3, small_log);
  const size_t full = nodes.wait_leader();
  nodes.settle();
  for (size_t i = 0; i < nodes.size(); ++i) {
    if (i != full) nodes.slow_log(i, 100);
  }
  nodes.fs(full).set_free_bytes(0);
  for (int i = 0; nodes.leader() == full && i < 1'000; ++i) {
    const Status status = nodes.put(full, "k", std::string(2'000, 'v'));
    ASSERT_TRUE(status.ok()) << i << ": " << status.to_string();
  }
  EXPECT_NE(nodes.leader(), full);
}

TEST(Scenario, a_leader_whose_disk_stalls_gives_way) {
  Nodes nodes(71, 3, small_log);
  const size_t slow = nodes.wait_leader();
  const size_t other = (slow + 1) % 3;
  nodes.settle();
  nodes.slow_log(slow, 1'000'000);
  EXPECT_LT(until_led_by_another(nodes, slow, other), Millis(3'000));
  EXPECT_TRUE(nodes.put(other, "k", "v").ok());
}

TEST(Scenario, a_stop_fails_if_the_log_cannot_be_synced) {
  Nodes nodes(71, 1, small_log);
  ASSERT_TRUE(nodes.put(0, "k", "v").ok());
  nodes.settle();
  nodes.fs(0).fail_once(env::testing::FsOp::kSync, 1, ErrorCode::kIo, "/wal");
  EXPECT_EQ(nodes.node(0).close().code(), ErrorCode::kIo);
  nodes.crash(0);
  ASSERT_TRUE(nodes.start(0).ok());
  EXPECT_EQ(nodes.get(0, "k").value, "v");
}

// The replica confirms the read with the leader, but its own log does not get as far. Another node answers.
TEST(Scenario, reads_do_not_wait_for_a_disk_that_stalls) {
  Nodes nodes(72, 3, small_log);
  const size_t leader = nodes.wait_leader();
  const size_t slow = (leader + 1) % 3;
  nodes.settle();
  nodes.slow_log(slow, 1'000'000);
  ASSERT_TRUE(nodes.put(leader, "k", "v").ok());
  const MonoTime began = nodes.world().now();
  EXPECT_EQ(nodes.get(slow, "k").value, "v");
  EXPECT_LT(nodes.world().now() - began, Millis(2'000));
  expect_service(nodes);
}

TEST(Scenario, a_vote_outlives_a_power_cut) {
  Nodes nodes(1, 3);
  const size_t leader = nodes.wait_leader();
  nodes.settle();
  const HardState before = nodes.replica(leader).core().hard_state();
  ASSERT_EQ(before.vote, nodes.id(leader));
  for (size_t i = 0; i < nodes.size(); ++i) nodes.crash(i);
  ASSERT_TRUE(nodes.start(leader).ok());
  nodes.until([&] { return nodes.has_replica(leader); });
  EXPECT_EQ(nodes.replica(leader).core().hard_state().term, before.term);
  EXPECT_EQ(nodes.replica(leader).core().hard_state().vote, before.vote);
}

// With no other node to ask, the read ends with its deadline.
TEST(Scenario, a_read_ends_in_time_although_the_log_does_not_move) {
  Nodes nodes(76, 3, small_log);
  const size_t leader = nodes.wait_leader();
  const size_t slow = (leader + 1) % 3;
  nodes.settle();
  nodes.slow_log(slow, 1'000'000);
  ASSERT_TRUE(nodes.put(leader, "k", "v").ok());
  const auto read = nodes.begin_get(slow, "k");
  nodes.pass(Millis(100));
  nodes.isolate(slow);
  nodes.until([&] { return read->has_value(); }, Millis(6'000));
  ASSERT_TRUE(read->has_value());
  EXPECT_EQ((*read)->status.code(), ErrorCode::kUnavailable) << (*read)->status.to_string();
}

// The expiry must be in the log before the leader may act on it.
TEST(Scenario, a_read_of_an_expired_key_says_that_the_disk_is_full) {
  Nodes nodes(73, 1, small_log);
  ASSERT_TRUE(nodes.put(0, "k", "v", {.kind = api::Expiry::Kind::kIn, .millis = 20'000}).ok());
  fill_disk(nodes, 0);
  // Another program takes all that the node frees, until deletions have used up the log.
  nodes.watch([&] { nodes.fs(0).set_free_bytes(0); });
  for (int i = 0; i < 100 && nodes.write(0, {api::Delete{.key = "none"}}).status.ok(); ++i) nodes.pass(Millis(100));
  EXPECT_EQ(nodes.get(0, "k").value, "v");
  nodes.pass(Millis(20'000));
  const MonoTime began = nodes.world().now();
  EXPECT_EQ(nodes.get(0, "k").status.code(), ErrorCode::kNoSpace);
  EXPECT_LT(nodes.world().now() - began, Millis(500));
}

// Each deletion takes a page of the log, so together they need many times the free space.
TEST(Scenario, deletions_go_on_when_all_disks_are_full_and_then_writes_do) {
  for (uint64_t seed = 1; seed <= flux::testing::seeds(4); ++seed) {
    SCOPED_TRACE(seed);
    Nodes nodes(seed, 3, [](size_t i, node::NodeOptions& options) {
      with(2, 3, 2)(i, options);
      small_log(i, options);
    });
    nodes.wait_leader(kTwo);
    for (size_t i = 0; i < 3; ++i) nodes.fs(i).set_free_bytes(1'000'000 + nodes.world().rng().below(30'000));
    const auto put = [&](size_t number) {
      nodes.pass(Millis(10));
      const Status status = nodes.put(number % 3, std::to_string(number), std::string(1'000, 'v'));
      EXPECT_TRUE(status.ok() || status.code() == ErrorCode::kNoSpace) << status.to_string();
      return status.ok();
    };
    size_t keys = 0;
    for (size_t refusals = 0; refusals < 200 && keys < 2'000;) put(keys) ? ++keys : ++refusals;
    ASSERT_GT(keys, 300U);
    ASSERT_LT(keys, 2'000U);
    for (size_t i = 0; i < 3; ++i) nodes.kill(i);
    for (size_t i = 0; i < 3; ++i) ASSERT_TRUE(nodes.start(i).ok());
    for (size_t number = 0; number < keys; ++number, nodes.pass(Millis(10))) {
      const std::string key = std::to_string(number);
      ASSERT_EQ(nodes.get(number % 3, key).value, std::string(1'000, 'v')) << number;
      ASSERT_EQ(nodes.write(number % 3, {api::Delete{.key = key}}).status.to_string(), "ok") << number;
    }
    nodes.pass(Millis(3'000));
    for (size_t number = 0; number < 200; ++number) ASSERT_TRUE(put(number)) << number;
  }
}

// The others keep their long log, so nothing but the full disk calls for a snapshot.
TEST(Scenario, a_follower_that_a_full_disk_has_left_behind_returns_after_deletions) {
  for (uint64_t seed = 1; seed <= flux::testing::seeds(2); ++seed) {
    SCOPED_TRACE(seed);
    Nodes nodes(seed, 3, [](size_t i, node::NodeOptions& options) {
      small_log(i, options);
      options.wal_segment_bytes = 8_MiB;
      options.wal_segments_max = 100;
    });
    const size_t first = nodes.wait_leader(), small = (first + 1) % 3, third = (first + 2) % 3;
    nodes.fs(small).set_free_bytes(28'000'000 + nodes.world().rng().below(2'000'000));
    for (int i = 0; i < 150; ++i, nodes.pass(Millis(10))) {
      ASSERT_TRUE(nodes.put(first, std::to_string(i), std::string(400'000, 'v')).ok()) << i;
    }
    nodes.pass(Millis(5'000));
    ASSERT_TRUE(nodes.node(small).stats().log_full);
    ASSERT_TRUE(nodes.write(first, {api::DeleteAll{}}).status.ok());
    ASSERT_TRUE(nodes.put(first, "kept", "value").ok());
    if (seed % 2 == 0) {
      nodes.kill(first);
      ASSERT_TRUE(nodes.start(first).ok());
    }
    nodes.pass(Millis(20'000));
    ASSERT_FALSE(nodes.node(small).stats().log_full);
    nodes.kill(third);
    nodes.pass(Millis(3'000));
    EXPECT_TRUE(nodes.put(small, "after", "value").ok());
    EXPECT_EQ(nodes.get(small, "kept").value, "value");
  }
}

TEST(Scenario, a_small_disk_keeps_its_reserve_while_the_third_node_is_down) {
  Nodes nodes(5, 3, small_log);
  const size_t leader = nodes.wait_leader();
  nodes.fs((leader + 1) % 3).set_free_bytes(1'000'000);
  nodes.kill((leader + 2) % 3);
  Status status;
  for (int i = 0; i < 2'000 && status.ok(); ++i, nodes.pass(Millis(10))) {
    status = nodes.put(leader, std::to_string(i), std::string(1'000, 'v'));
  }
  EXPECT_EQ(status.code(), ErrorCode::kNoSpace) << status.to_string();
  EXPECT_TRUE(nodes.write(leader, {api::DeleteAll{}}).status.ok());
  nodes.pass(Millis(3'000));
  EXPECT_TRUE(nodes.put(leader, "after", "value").ok());
}

TEST(Scenario, a_node_keeps_its_reserve_from_the_moment_of_its_start) {
  Nodes nodes(5, 1, small_log);
  nodes.fs(0).set_capacity(800'000);
  const auto put = [&](int key) { return nodes.put(0, std::to_string(key), std::string(1'000, 'v')); };
  for (int key = 0; key < 1'000; ++key, nodes.pass(Millis(20))) std::ignore = put(key);
  ASSERT_EQ(put(-1).code(), ErrorCode::kNoSpace);
  nodes.kill(0);
  ASSERT_TRUE(nodes.start(0).ok());
  EXPECT_EQ(put(-1).code(), ErrorCode::kNoSpace);
  EXPECT_TRUE(nodes.write(0, {api::DeleteAll{}}).status.ok());
}

// A group keeps some entries behind its snapshot for followers that are late. If it is idle, nothing replaces them, and
// the log cannot reuse their segments.
TEST(Scenario, an_idle_group_does_not_pin_the_log) {
  Nodes nodes(74, 3, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 2)(i, options);
    small_log(i, options);
    options.snapshot_log_bytes = 100'000;
  });
  balance(nodes, "off");
  const size_t leader = nodes.wait_leader(kOne);
  const std::string value(2'000, 'v');
  // The answers show which keys belong to which group.
  std::string of_one, of_two;
  for (int i = 0; of_one.empty() || of_two.empty(); ++i) {
    const std::string key = "k" + std::to_string(i);
    const api::WriteReply reply = nodes.write(leader, {api::Put{.key = key, .value = value}});
    (reply.position.group == kOne ? of_one : of_two) = key;
  }
  for (int i = 0; i < 130; ++i) ASSERT_TRUE(nodes.put(leader, of_one, value).ok());
  uint64_t most = 0;
  for (int i = 0; i < 1'000; ++i) {
    ASSERT_TRUE(nodes.put(leader, of_two, value).ok());
    most = std::max(most, nodes.node(leader).stats().wal.segments_live);
  }
  EXPECT_LE(most, 8u);
}

// The disk is full long before the log is as long as it may be. The first segment has the few entries of the
// controller.
TEST(Scenario, a_small_disk_does_not_fill_up_with_old_segments) {
  Nodes nodes(78, 3, [](size_t i, node::NodeOptions& options) {
    small_log(i, options);
    options.wal_segments_max = 100;
    options.snapshot_log_bytes = 200'000;
  });
  const size_t leader = nodes.wait_leader();
  for (size_t i = 0; i < 3; ++i) nodes.fs(i).set_free_bytes(1'500'000);
  for (int i = 0; i < 3'000; ++i) {
    const Status status = nodes.put(leader, "k" + std::to_string(i % 10), std::string(2'000, 'v'));
    ASSERT_TRUE(status.ok()) << i << ": " << status.to_string();
    nodes.pass(Millis(2));
  }
}

// Nobody waits for a sync, but the log must not keep all its segments for want of one.
TEST(Scenario, without_syncs_old_segments_are_still_freed) {
  Nodes nodes(79, 1, [](size_t i, node::NodeOptions& options) {
    small_log(i, options);
    options.snapshot_log_bytes = 100'000;
    options.fsync = node::FsyncMode::kNo;
  });
  nodes.wait_leader();
  uint64_t most = 0;
  for (int i = 0; i < 2'000; ++i) {
    ASSERT_TRUE(nodes.put(0, "k", std::string(2'000, 'v')).ok());
    most = std::max(most, nodes.node(0).stats().wal.segments_live);
  }
  EXPECT_LE(most, 10u);
}

// A group that has lost its quorum can neither commit nor compact its last entries. Its nodes have other groups, too.
TEST(Scenario, a_group_without_a_quorum_does_not_pin_the_log) {
  Nodes nodes(78, 3, [](size_t i, node::NodeOptions& options) {
    with(2, 2, 2)(i, options);
    small_log(i, options);
    options.snapshot_log_bytes = 100'000;
  });
  balance(nodes, "off");
  // One node has both groups, and each of the others has one.
  size_t both = 0;
  while (!nodes.has_replica(both, kOne) || !nodes.has_replica(both, kTwo)) ++both;
  const size_t only_one = nodes.has_replica((both + 1) % 3, kOne) ? (both + 1) % 3 : (both + 2) % 3;
  ASSERT_FALSE(nodes.has_replica(only_one, kTwo));
  nodes.make_leader(both, kOne);
  std::string of_one, of_two;
  for (int i = 0; of_one.empty() || of_two.empty(); ++i) {
    const std::string key = "k" + std::to_string(i);
    const api::WriteReply reply = nodes.write(both, {api::Put{.key = key, .value = "1"}});
    (reply.position.group == kOne ? of_one : of_two) = key;
  }
  nodes.crash(only_one);
  const auto in_doubt = nodes.begin_write(both, {api::Put{.key = of_one, .value = "2"}});
  const std::string value(2'000, 'v');
  uint64_t most = 0;
  for (int i = 0; i < 2'000; ++i) {
    ASSERT_TRUE(nodes.put(both, of_two, value).ok());
    most = std::max(most, nodes.node(both).stats().wal.segments_live);
  }
  EXPECT_LE(most, 14u) << "segments, for " << 2'000 * value.size() / (128 * 1024) << " that were written";
  EXPECT_GT(nodes.node(both).stats().wal.entries_moved, 0u);
  // Everything is still there after a power cut, and the group goes on with its quorum.
  nodes.crash(both);
  ASSERT_TRUE(nodes.start(both).ok());
  ASSERT_TRUE(nodes.start(only_one).ok());
  nodes.wait_leader(kOne);
  const std::string seen = nodes.get(both, of_one).value.value_or("nothing");
  EXPECT_TRUE(seen == "1" || seen == "2") << seen;
  EXPECT_EQ(nodes.get(both, of_two).value, value);
  nodes.settle();
}

// Clients write faster than a snapshot travels. The log keeps what the follower needs after it.
TEST(Scenario, a_late_follower_needs_one_snapshot) {
  Nodes nodes(75, 3, [](size_t, node::NodeOptions& options) {
    options.snapshot_log_bytes = 20'000;
    options.snapshot_chunk_bytes = 50;
  });
  const size_t leader = nodes.wait_leader();
  const size_t late = (leader + 1) % 3;
  nodes.crash(late);
  nodes.pass(Millis(3'000));  // until the leader does not count on the follower any more
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(nodes.put(leader, "k" + std::to_string(i), std::string(900, 'v')).ok());
  }
  ASSERT_TRUE(nodes.start(late).ok());
  const auto caught_up = [&] { return nodes.applied(late) + 20 >= nodes.applied(leader); };
  int writes = 0;
  for (; !caught_up(); ++writes) {
    ASSERT_LT(writes, 5'000) << "the follower never catches up";
    ASSERT_TRUE(nodes.put(leader, "k" + std::to_string(writes % 100), std::string(900, 'w')).ok());
  }
  EXPECT_GT(writes, 50) << "the log was not shortened meanwhile";
  EXPECT_LE(nodes.replica(leader).core().counters().snapshots_requested, 2u);
}

TEST(Scenario, a_snapshot_is_installed_and_kept_although_its_flush_lacks_space) {
  Nodes nodes(76, 3, [](size_t, node::NodeOptions& options) {
    options.engine = node::EngineKind::kRocksDb;
    options.snapshot_log_bytes = 20'000;
  });
  const size_t leader = nodes.wait_leader();
  const size_t late = (leader + 1) % 3;
  nodes.crash(late);
  nodes.pass(Millis(3'000));
  for (int i = 0; i < 100; ++i, nodes.pass(Millis(10))) {
    ASSERT_TRUE(nodes.put(leader, "k" + std::to_string(i), std::string(900, 'v')).ok());
  }
  ASSERT_TRUE(nodes.start(late).ok());
  ASSERT_TRUE(nodes.until([&] { return nodes.replica(late).install().has_value(); }));
  nodes.fs(late).fail_once(env::testing::FsOp::kWrite, 1, ErrorCode::kNoSpace, "/rocksdb");
  nodes.settle();
  ASSERT_TRUE(nodes.replica(late).running()) << nodes.fatal(late).to_string();
  std::string applied;
  ASSERT_FALSE(nodes.replica(late).engine().get_durable(engine::Family::kMeta, kv::kAppliedKey, applied).value());
  nodes.pass(Millis(100));
  nodes.isolate(late);
  nodes.crash(late);
  ASSERT_TRUE(nodes.start(late).ok());
  EXPECT_EQ(nodes.replica(late).engine().count(), 100u);
}

// With --fsync everysec the log is synced about once a second while there are writes. A power cut costs no more than
// the last second.
TEST(Scenario, everysec_syncs_once_a_second_and_loses_no_more) {
  Nodes nodes(52, 1, [](size_t, node::NodeOptions& options) { options.fsync = node::FsyncMode::kEverySecond; });
  nodes.wait_leader();
  nodes.pass(Millis(2'000));
  const uint64_t before = nodes.fs(0).counts().syncs;
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(nodes.put(0, "k", std::to_string(i)).ok());
    nodes.pass(Millis(50));
  }
  const uint64_t syncs = nodes.fs(0).counts().syncs - before;
  EXPECT_GE(syncs, 4u);
  EXPECT_LE(syncs, 7u);
  ASSERT_TRUE(nodes.put(0, "older", "1").ok());
  nodes.pass(Millis(1'500));
  ASSERT_TRUE(nodes.put(0, "newest", "1").ok());
  nodes.crash(0);
  ASSERT_TRUE(nodes.start(0).ok());
  nodes.wait_leader();
  EXPECT_EQ(nodes.get(0, "k").value, "99");
  EXPECT_EQ(nodes.get(0, "older").value, "1");
}

TEST(Scenario, a_snapshot_is_refused_while_its_tables_would_not_fit) {
  const testing::ExpectProbe reached("the tables of a snapshot would not fit");
  Nodes nodes(77, 3, [](size_t, node::NodeOptions& options) {
    options.engine = node::EngineKind::kRocksDb;
    options.snapshot_log_bytes = 20'000;
  });
  const size_t leader = nodes.wait_leader();
  const size_t late = (leader + 1) % 3;
  nodes.crash(late);
  nodes.pass(Millis(3'000));
  for (int i = 0; i < 100; ++i, nodes.pass(Millis(10))) {
    ASSERT_TRUE(nodes.put(leader, "k" + std::to_string(i), std::string(50'000, 'v')).ok());
  }
  uint64_t offered = 0;
  nodes.network().set_tap([&](Passing& passing) {
    if (offered == 0 && is(passing, node::PeerMessage::kSnapshotOpen)) {
      offered = read_fields<node::SnapshotOpen>(passing.body, "")->bytes;
      nodes.fs(late).set_free_bytes(offered * 3 / 2);
    }
    return Fate::kPass;
  });
  ASSERT_TRUE(nodes.start(late).ok());
  nodes.pass(Millis(3'000));
  ASSERT_EQ(nodes.fatal(late).to_string(), "ok");
  ASSERT_EQ(nodes.status(late).halted, "");
  EXPECT_GT(nodes.fs(late).free_bytes("/data").value(), offered) << "the snapshot has filled the disk";
  nodes.network().set_tap(nullptr);
  nodes.fs(late).set_free_bytes(std::nullopt);
  nodes.settle();
  EXPECT_EQ(nodes.replica(late).engine().count(), 100U);
}

// Three nodes with RocksDB. The last one has missed a hundred writes, and is down.
class MissedWrites : public Nodes {
 public:
  static constexpr size_t kLate = 2;

  MissedWrites() : Nodes(79, 3, adjust) {
    balance(*this, "off");
    make_leader(0);
    crash(kLate);
    pass(Millis(3'000));
    for (int i = 0; i < 100; ++i, pass(Millis(10)))
      EXPECT_TRUE(put(0, "k" + std::to_string(i), std::string(5'000, 'v')).ok());
  }

  // Gives the node the time to make room on a short disk, and cuts its power. Returns how many snapshots it has kept.
  size_t snapshots_after_short_disk(size_t i) {
    isolate(i);
    fs(i).set_free_bytes(20'000);
    until([&] { return node(i).stats().log_full; });
    pass(Millis(2'000));
    crash(i);
    fs(i).set_free_bytes(std::nullopt);
    const size_t kept = snapshots(i).size();
    EXPECT_EQ(start(i).to_string(), "ok");
    EXPECT_EQ(status(i).halted, "");
    EXPECT_GE(replica(i).engine().count(), 90U);
    return kept;
  }

 private:
  static void adjust(size_t, node::NodeOptions& options) {
    options.engine = node::EngineKind::kRocksDb;
    options.snapshot_log_bytes = 20'000;
  }
};

TEST(Scenario, a_short_disk_keeps_no_snapshot_beside_the_same_tables) {
  MissedWrites nodes;
  ASSERT_TRUE(nodes.start(MissedWrites::kLate).ok());
  nodes.settle();
  for (const size_t i : {MissedWrites::kLate, size_t{0}}) {
    ASSERT_FALSE(nodes.snapshots(i).empty()) << i;
    EXPECT_EQ(nodes.snapshots_after_short_disk(i), 0U) << i;
  }
}

TEST(Scenario, a_short_disk_keeps_the_snapshot_that_the_tables_lack) {
  MissedWrites nodes;
  ASSERT_TRUE(nodes.start(MissedWrites::kLate).ok());
  nodes.until([&] { return nodes.replica(MissedWrites::kLate).install().has_value(); });
  nodes.fs(MissedWrites::kLate).fail_once(env::testing::FsOp::kWrite, 1, ErrorCode::kNoSpace, "/rocksdb");
  nodes.settle();
  EXPECT_EQ(nodes.snapshots_after_short_disk(MissedWrites::kLate), 1U);
}

TEST(Scenario, a_short_disk_keeps_a_snapshot_that_is_newer_than_the_tables) {
  constexpr size_t kLate = MissedWrites::kLate;
  MissedWrites nodes;
  ASSERT_TRUE(nodes.start(kLate).ok());
  nodes.settle();
  nodes.pass(Millis(1'000));
  nodes.crash(kLate);
  nodes.pass(Millis(3'000));
  for (int i = 100; i < 200; ++i, nodes.pass(Millis(10)))
    ASSERT_TRUE(nodes.put(0, "k" + std::to_string(i), std::string(5'000, 'v')).ok());
  ASSERT_TRUE(nodes.start(kLate).ok());
  nodes.until([&] { return nodes.replica(kLate).install().has_value(); });
  nodes.fs(kLate).fail_once(env::testing::FsOp::kWrite, 1, ErrorCode::kNoSpace, "/rocksdb");
  nodes.settle();
  std::string applied;
  ASSERT_TRUE(nodes.replica(kLate).engine().get_durable(engine::Family::kMeta, kv::kAppliedKey, applied).value());
  EXPECT_EQ(nodes.snapshots_after_short_disk(kLate), 1U);
  EXPECT_GE(nodes.replica(kLate).engine().count(), 190U);
}

TEST(Scenario, a_short_disk_keeps_the_only_snapshot_that_names_the_members) {
  MissedWrites nodes;
  const size_t joined = nodes.join(0);
  const api::ReplaceNode replace{.node = NodeId(MissedWrites::kLate + 1), .by = nodes.id(joined)};
  // The leader sends the snapshot that it has, which is older than the change of the members.
  std::optional<Status> saved;
  nodes.in_turn(0, [&] {
    static_cast<node::NodeImpl&>(nodes.node(0))
        .workers()
        .at(0)
        .snapshots()
        .take(nodes.replica(0), [&](const Result<node::SavedSnapshot>& file) { saved = file.status(); });
  });
  nodes.until([&] { return saved.has_value(); });
  ASSERT_TRUE(nodes.change(0, replace).status.ok());
  nodes.until([&] { return nodes.has_replica(joined) && nodes.replica(joined).core().applied_index() > Index(0); });
  EXPECT_EQ(nodes.snapshots_after_short_disk(joined), 1U);
}

// As tables they may need far less room. A flush covers only the layers that are sealed.
TEST(Scenario, layers_are_saved_before_they_make_the_disk_short) {
  Nodes nodes(80, 1, [](size_t, node::NodeOptions& options) { options.engine = node::EngineKind::kRocksDb; });
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(nodes.put(0, std::to_string(i), std::string(5'000, 'v')).ok());
  const auto is_saved = [&] {
    nodes.pass(Millis(1'000));
    nodes.in_turn(0, [&] { EXPECT_TRUE(nodes.replica(0).engine().flush().ok()); });
    std::string applied;
    return nodes.replica(0).engine().get_durable(engine::Family::kMeta, kv::kAppliedKey, applied).value() &&
           kv::decode_applied(applied)->id.index == nodes.applied(0);
  };
  nodes.watch([&] { ASSERT_FALSE(nodes.node(0).stats().log_full); });
  EXPECT_FALSE(is_saved());
  nodes.fs(0).set_capacity(4'600_KiB);
  EXPECT_TRUE(is_saved());
}

TEST(Scenario, a_node_starts_although_an_incomplete_snapshot_has_filled_its_disk) {
  const testing::ExpectProbe reached("a crash left a snapshot half done");
  Nodes nodes(78, 1, small_log);
  ASSERT_TRUE(nodes.put(0, "k", "v").ok());
  nodes.crash(0);
  env::testing::FakeFs& fs = nodes.fs(0);
  ASSERT_TRUE(env::write_file_atomically(fs, Nodes::snapshot_dir(), "large.incoming", std::string(1_MiB, 's')).ok());
  fs.set_capacity(1_GiB);
  fs.set_capacity(1_GiB - fs.free_bytes("/data").value() - 512_KiB);  // the start frees a little by itself
  ASSERT_EQ(nodes.start(0).to_string(), "ok");
  EXPECT_EQ(nodes.get(0, "k").value, "v");
}

}  // namespace
}  // namespace flux::sim
