// Goal: a request that waits in a node says why, and a group that is busy and healthy only makes requests wait.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "lua/interpreter.h"
#include "scenario_shards.h"
#include "server/script_call.h"
#include "types/testing/words.h"

namespace flux::sim {
namespace {

using api::Wait;
using types::testing::parse_line;

void expect_wait(Nodes& nodes, size_t node, const Pending<api::WriteReply>& reply, Wait why) {
  ASSERT_TRUE(nodes.until([&] { return reply->has_value(); }));
  const api::Waited wait = (*reply)->stages.wait;
  EXPECT_EQ(to_string(wait.why), to_string(why));
  EXPECT_GT(wait.micros, 0U);
  EXPECT_GE(nodes.node(node).stats().waits[static_cast<size_t>(why)].micros, wait.micros);
}

std::string script_of(std::string_view text) {
  return write_fields(server::ScriptRequest{.sha = lua::sha1_hex(text), .text = text});
}

std::string key_in(Nodes& nodes, GroupId group) {
  for (int i = 0;; ++i) {
    std::string key = fmt::format("key{}", i);
    if (nodes.cluster_state(0)->routes->group_of({}, key) == group) return key;
  }
}

TEST(ScenarioWaits, a_write_that_meets_nothing_has_no_wait) {
  Nodes nodes(501, 3);
  EXPECT_EQ(nodes.write(nodes.wait_leader(), {api::Put{.key = "k"}}).stages.wait.why, Wait::kNone);
}

TEST(ScenarioWaits, for_a_leader) {
  Nodes nodes(502, 3);
  const size_t leader = nodes.wait_leader(), other = (leader + 1) % 3;
  nodes.isolate(other);
  nodes.until([&] { return nodes.replica(other).core().leader() == kNobody; });
  const auto reply = nodes.begin_write(other, {api::Put{.key = "k"}});
  nodes.pass(Millis(200));
  nodes.heal();
  expect_wait(nodes, other, reply, Wait::kLeader);
}

TEST(ScenarioWaits, for_earlier_entries_and_for_a_slow_script) {
  Nodes nodes(503, 3, [](size_t, node::NodeOptions& options) {
    options.script_steps_on_loop_max = 20;
    options.script_steps_max = 2000;
  });
  const size_t leader = nodes.wait_leader();
  const std::string quick = script_of("return redis.call('set', 'k', 1)"),
                    slow = script_of("for i = 1, 500000 do end return 1");
  const Index before = nodes.replica(leader).core().last_index();
  nodes.begin_write(leader, {api::Put{.key = "k"}});
  nodes.until([&] { return nodes.replica(leader).core().last_index() > before; });
  expect_wait(nodes, leader, nodes.begin_write(leader, {api::Script{.key = "k", .bytes = quick}}),
              Wait::kEarlierEntries);
  nodes.begin_write(leader, {api::declared("k"), api::Script{.key = "k", .bytes = slow}});
  expect_wait(nodes, leader, nodes.begin_write(leader, {api::Put{.key = "k"}}), Wait::kSlowScript);
}

// Sends writes to the leader, with a pause after each, until one of them tells of the wait.
void provoke(Nodes& nodes, Wait why, Micros pause, const std::function<Pending<api::WriteReply>(size_t)>& begin) {
  const size_t leader = nodes.wait_leader();
  std::vector<Pending<api::WriteReply>> replies;
  const auto has_waited = [why](const auto& each) { return each->has_value() && (*each)->stages.wait.why == why; };
  while (replies.size() < 300 && std::ranges::none_of(replies, has_waited)) {
    replies.push_back(begin(replies.size()));
    nodes.pass(pause);
  }
  ASSERT_TRUE(nodes.until([&] { return std::ranges::any_of(replies, has_waited); })) << to_string(why);
  expect_wait(nodes, leader, *std::ranges::find_if(replies, has_waited), why);
}

void provoke_by_puts(Nodes& nodes, Wait why, size_t value_bytes, Micros pause) {
  const size_t leader = nodes.wait_leader();
  const std::string value(value_bytes, 'v');
  provoke(nodes, why, pause, [&](size_t number) {
    return nodes.begin_write(leader, {api::Put{.key = std::to_string(number), .value = value}});
  });
}

void slow_all_logs(Nodes& nodes) {
  for (size_t i = 0; i < nodes.size(); ++i) nodes.slow_log(i, 50);
}

TEST(ScenarioWaits, for_a_quorum) {
  Nodes nodes(506, 3);
  slow_all_logs(nodes);
  provoke_by_puts(nodes, Wait::kQuorum, 300'000, Micros(10));
}

TEST(ScenarioWaits, for_the_engine) {
  Nodes nodes(507, 3, [](size_t, node::NodeOptions& options) {
    options.engine = node::EngineKind::kRocksDb;
    options.rocksdb_cache_bytes = 1_MiB;
  });
  provoke_by_puts(nodes, Wait::kEngine, 100'000, Micros(100));
}

TEST(ScenarioWaits, for_the_memory_of_earlier_copies) {
  Nodes nodes(508, 3, [](size_t, node::NodeOptions& options) { options.memory_bytes_max = 8_MiB; });
  const size_t leader = nodes.wait_leader();
  ASSERT_TRUE(nodes.put(leader, "source", std::string(300_KiB, 'v')).ok());
  slow_all_logs(nodes);
  provoke(nodes, Wait::kMemory, Micros(200), [&](size_t) {
    return nodes.begin_write(leader, {api::Copy{.source = "source", .destination = "copy", .replace = true}});
  });
}

// The data has two thirds of the limit, and all of it is overwritten while a slow disk takes a snapshot.
TEST(ScenarioWaits, for_a_snapshot_that_keeps_old_values_and_no_write_fails) {
  constexpr uint64_t kLimit = 3_MiB;
  Nodes nodes(511, 3, [](size_t, node::NodeOptions& options) { options.memory_bytes_max = kLimit; });
  const size_t leader = nodes.wait_leader();
  const std::string value(10_KiB, 'v');
  for (int i = 0; i < 200; ++i) ASSERT_TRUE(nodes.put(leader, std::to_string(i), value).ok());
  nodes.settle();
  uint64_t peak = 0, peak_of_leader = 0;
  nodes.watch([&] {
    for (size_t i = 0; i < nodes.size(); ++i) {
      node::ReplicaHost& host = static_cast<node::NodeImpl&>(nodes.node(i)).workers().at(0);
      node::Admission& admission = host.admission();
      admission.set_memory_used(nodes.replica(i).engine().memory_used() + admission.kept_for_saves()->bytes());
      peak = std::max(peak, admission.memory_used());
      if (i == leader) peak_of_leader = std::max(peak_of_leader, admission.memory_used());
    }
  });
  for (size_t i = 0; i < nodes.size(); ++i) {
    nodes.slow_background(i, i == leader ? 300 : 1'000);
    nodes.in_turn(i, [&] { nodes.node(i).save_snapshots(0, [](const Status&) {}); });
  }
  nodes.until([&] { return nodes.replica(leader).record().snapshots_taken > 0; });
  for (int i = 0; i < 200; ++i) ASSERT_EQ(nodes.put(leader, std::to_string(i), value).to_string(), "ok");
  nodes.settle();
  nodes.watch(nullptr);
  EXPECT_GT(peak_of_leader, kLimit);
  EXPECT_LT(peak_of_leader, kLimit + kLimit / 32) << "its entries wait before they commit, so its reads go on";
  EXPECT_LT(peak, kLimit + kLimit / 8);
}

TEST(ScenarioWaits, for_eviction) {
  Nodes nodes(509, 3, [](size_t, node::NodeOptions& options) { options.memory_bytes_max = 4_MiB; });
  ASSERT_TRUE(nodes.change(0, api::SetEviction{"default", api::EvictionPolicy::kAllKeysLru}).status.ok());
  slow_all_logs(nodes);
  provoke_by_puts(nodes, Wait::kEviction, 256_KiB, Millis(5));
}

TEST(ScenarioWaits, for_room_in_the_log) {
  Nodes nodes(510, 1, [](size_t, node::NodeOptions& options) {
    options.wal_prefill = true;
    options.wal_segment_bytes = 128_KiB;
    options.wal_spare_segments = 1;
  });
  nodes.fs(0).set_free_bytes(0);
  const std::string key(4'000, 'k');
  // Other writes are refused at once.
  provoke(nodes, Wait::kDisk, Micros(100), [&](size_t) { return nodes.begin_write(0, {api::Delete{.key = key}}); });
}

TEST(ScenarioWaits, for_a_route_and_in_a_lane) {
  Nodes nodes(504, 3, with(2, 3, 2));
  balance(nodes, "off");
  const std::string key = key_in(nodes, kOne);
  nodes.make_leader(0, kOne);
  nodes.make_leader(0, kTwo);
  for (const size_t other : {1U, 2U}) nodes.world().slow_link(nodes.host_id(0), nodes.host_id(other), Millis(30));
  begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  const api::Command put = api::Put{.key = key};
  std::vector<Pending<api::WriteReply>> replies;
  for (uint64_t i = 0; i < 400; ++i) {
    replies.push_back(nodes.begin_request(0, {.commands = {&put, 1}, .lane = i % 2}));
    nodes.pass(Millis(10));
  }
  nodes.until([&] { return replies.back()->has_value(); });
  for (const Wait why : {Wait::kRoute, Wait::kLane}) {
    const auto has_waited = [why](const auto& each) { return each->has_value() && (*each)->stages.wait.why == why; };
    const auto found = std::ranges::find_if(replies, has_waited);
    ASSERT_NE(found, replies.end()) << to_string(why);
    expect_wait(nodes, 0, *found, why);
  }
}

// Four nodes with two groups, so some have no replica of the busy one.
TEST(ScenarioWaits, an_entry_that_takes_longer_than_the_timeout_fails_no_request_at_any_node) {
  const testing::ExpectProbe reached("a leader tells the nodes of a long entry");
  Nodes nodes(505, 4, [](size_t i, node::NodeOptions& options) {
    with(2, 3, 2)(i, options);
    options.request_timeout = Millis(1'000);
  });
  balance(nodes, "off");
  const std::string busy = key_in(nodes, kOne), calm = key_in(nodes, kTwo), list = "{" + busy + "}list";
  types::testing::Line push = {"rpush", list};
  push.resize(5'000, "element");
  ASSERT_TRUE(nodes.write(0, {parse_line(push).operation()}).status.ok());
  const size_t leader = nodes.wait_leader(kOne);
  // The leader is the slowest, so the others have no paused entry of their own to go by.
  nodes.loop(leader).step_time = Micros(10);
  const types::testing::Line search = {"lrem", list, "0", "none"};
  const auto parsed = parse_line(search);
  const api::Command command = parsed.operation();
  const MonoTime began = nodes.world().now();
  std::vector<Pending<api::WriteReply>> writes;
  for (int i = 0; i < 200; ++i) writes.push_back(nodes.begin_write(leader, {command}));
  nodes.until([&] { return nodes.replica(leader, kOne).has_paused_entry(); });
  std::vector<Pending<Seen>> reads;
  const api::Command both[] = {api::Put{.key = busy}, api::Put{.key = calm}};
  for (size_t i = 0; i < nodes.size(); ++i) {
    writes.push_back(nodes.begin_write(i, {both[0]}));
    writes.push_back(nodes.begin_request(i, {.commands = both, .cross_group = api::CrossGroup::kAtomic}));
    reads.push_back(nodes.begin_get(i, busy));
  }
  const auto is_answered = [](const auto& each) { return each->has_value(); };
  nodes.until([&] { return std::ranges::all_of(writes, is_answered) && std::ranges::all_of(reads, is_answered); });
  EXPECT_GT(nodes.world().now() - began, Millis(3'000));
  for (const auto& write : writes) EXPECT_EQ((*write)->status.to_string(), "ok");
  for (const Wait why : {Wait::kLongEntry, Wait::kLock}) {
    EXPECT_TRUE(std::ranges::any_of(writes, [why](const auto& each) { return (*each)->stages.wait.why == why; }))
        << to_string(why);
  }
  for (const auto& read : reads) EXPECT_EQ((*read)->status.to_string(), "ok");

  // Afterwards, a group without a quorum fails its requests in the usual time.
  nodes.pass(Millis(2'000));
  nodes.isolate(leader);
  const auto lost = nodes.begin_write(leader, {both[0]});
  nodes.until([&] { return lost->has_value(); }, Millis(1'200));
}

}  // namespace
}  // namespace flux::sim
