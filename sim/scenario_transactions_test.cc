// Goal: a transaction over groups is whole, runs once and ends, whatever happens between its steps.
#include <gtest/gtest.h>

#include "base/crc32c.h"
#include "base/testing/expect_probe.h"
#include "kv/txn_step.h"
#include "lua/interpreter.h"
#include "scenario_shards.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

constexpr GroupId kThree{3};

// Node 0 leads group 1, node 1 group 2, and node 2 group 3.
class Transactions : public ::testing::Test {
 protected:
  explicit Transactions(const Nodes::Adjust& adjust = [](size_t, node::NodeOptions&) {})
      : nodes(11, 3, [adjust](size_t i, node::NodeOptions& options) {
          with(3, 3, 6)(i, options);
          options.script_steps_on_loop_max = 20;
          options.script_steps_max = 1'000'000;
          adjust(i, options);
        }) {
    balance(nodes, "off");
    a = key_in(kOne, "a"), b = key_in(kTwo, "b"), c = key_in(kThree, "c");
    for (const GroupId group : {kOne, kTwo, kThree}) nodes.make_leader(group.value() - 1, group);
    nodes.network().set_tap([this](Passing& passing) { return fate_of(passing); });
  }
  void TearDown() override { nodes.network().set_tap(nullptr); }

  std::string key_in(GroupId group, std::string key) {
    while (nodes.cluster_state(somebody(nodes))->routes->group_of(key) != group) key += '.';
    return key;
  }
  Fate fate_of(Passing& passing) {
    GroupId group;
    if (const std::optional<raft::Message> message = raft_message(passing, group)) {
      const bool is_held = only_elects == group && std::holds_alternative<raft::Append>(message->body);
      return is_held || stalled.contains(group) ? Fate::kDrop : Fate::kPass;
    }
    if (!is(passing, node::PeerMessage::kWrite)) return Fate::kPass;
    Decoder decoder(passing.body);
    decoder.id<GroupId>();
    decoder.id<Term>();
    const std::string_view request = decoder.raw(decoder.remaining());
    const bool is_dropped = api::is_txn_step(request) && drops && drops(kv::step_of(request).value());
    return is_dropped ? Fate::kDrop : Fate::kPass;
  }
  template <typename Kind>
  void drop() {
    drops = [](const kv::Step& step) { return std::holds_alternative<Kind>(step); };
  }

  Pending<api::WriteReply> add(size_t through, const std::vector<std::string_view>& keys, uint64_t lane = 0) {
    std::vector<api::Command> commands;
    for (const std::string_view key : keys) commands.emplace_back(api::Increment{.key = key, .delta = 1});
    return nodes.begin_request(through, {.commands = commands, .lane = lane});
  }
  Pending<api::WriteReply> eval(size_t through, std::string_view text, std::string_view declared) {
    const std::string bytes = write_fields(server::ScriptRequest{.sha = lua::sha1_hex(text), .text = text});
    return nodes.begin_write(through, {api::declared(declared), api::Script{.key = declared, .bytes = bytes}});
  }
  Pending<api::WriteReply> submit(size_t node, GroupId group, const kv::Step& step) {
    const auto pending = std::make_shared<std::optional<api::WriteReply>>();
    nodes.in_turn(node, [&] {
      nodes.replica(node, group)
          .writes()
          .submit({.request = kv::encode_step(step).value(),
                   .waiter = {.done = [pending](const api::WriteReply& reply) { *pending = reply; },
                              .deadline = MonoTime::infinite()}},
                  true);
    });
    return pending;
  }
  Status outcome(const Pending<api::WriteReply>& pending) {
    nodes.until([&] { return pending->has_value(); });
    return pending->has_value() ? (*pending)->status : Status(ErrorCode::kCancelled, "no answer");
  }
  std::string value(std::string_view key) { return nodes.get(somebody(nodes), key).value.value_or("none"); }

  kv::StateMachine& machine(GroupId group) { return nodes.replica(nodes.wait_leader(group), group).state_machine(); }
  bool has_lock(GroupId group) {
    const size_t leader = nodes.leader(group);
    return leader == SIZE_MAX || !nodes.replica(leader, group).state_machine().locks().empty();
  }
  // The group that coordinates requests for a and b, and the other one with its key.
  struct Roles {
    GroupId coordinator;
    GroupId other;
    std::string other_key;
  };
  Roles roles() {
    EXPECT_TRUE(outcome(add(0, {a, b})).ok());
    const bool is_first = nodes.status(0, kOne).transactions.counts.committed > 0;
    expect_nothing_left();
    return is_first ? Roles{kOne, kTwo, b} : Roles{kTwo, kOne, a};
  }
  void expect_nothing_left(Micros after = Millis(1'000)) {
    nodes.pass(after);
    for (const GroupId group : {kOne, kTwo, kThree}) {
      EXPECT_TRUE(machine(group).locks().empty() && machine(group).transactions().decisions().empty()) << group.value();
    }
  }

  Nodes nodes;
  std::string a, b, c;
  std::set<GroupId> stalled;
  std::optional<GroupId> only_elects;
  std::function<bool(const kv::Step&)> drops;
};

TEST_F(Transactions, have_one_version_and_a_position_in_each_group) {
  for (size_t through = 0; through < 3; ++through) {
    const auto pending = add(through, {a, b, c});
    ASSERT_TRUE(outcome(pending).ok());
    EXPECT_EQ((*pending)->parts.size(), 3);
    EXPECT_EQ((*pending)->position.config, ConfigNum());
    for (const std::string& key : {a, b, c}) {
      const api::Command unchanged = api::unchanged(key, (*pending)->position.version);
      EXPECT_TRUE(nodes.write(0, {unchanged}).results.at(0).applied);
    }
  }
  EXPECT_EQ(value(a) + value(b) + value(c), "333");
  expect_nothing_left();
}

TEST_F(Transactions, T07_get_between_decide_and_finish_at_every_level) {
  const Roles role = roles();
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  std::vector<Pending<Seen>> reads;
  for (size_t through = 0; through < 3; ++through) {
    EXPECT_EQ(nodes.get(through, role.other_key, api::Consistency::kStale).value, "1");
    for (const auto level : {api::Consistency::kLinearizable, api::Consistency::kLease, api::Consistency::kBounded}) {
      reads.push_back(nodes.begin_get(through, role.other_key, level));
    }
  }
  nodes.pass(Millis(500));
  for (const Pending<Seen>& read : reads) EXPECT_FALSE(read->has_value());
  drops = nullptr;
  nodes.make_leader(2, role.coordinator);
  for (const Pending<Seen>& read : reads) {
    ASSERT_TRUE(nodes.until([&] { return read->has_value(); }));
    EXPECT_EQ((*read)->value, "2");
  }
}

TEST_F(Transactions, T05_a_decision_stays_until_its_last_finish_and_outlives_its_leader) {
  const Roles role = roles();
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  nodes.pass(Millis(7'000));
  EXPECT_EQ(machine(role.coordinator).transactions().decisions().size(), 1);
  EXPECT_TRUE(has_lock(role.other));
  EXPECT_EQ(outcome(add(2, {role.other_key})).code(), ErrorCode::kTimeout);
  nodes.crash(role.coordinator.value() - 1);
  drops = nullptr;
  expect_nothing_left(Millis(8'000));
  EXPECT_EQ(value(a) + value(b), "22");
}

TEST_F(Transactions, a_coordinator_that_crashes_at_any_moment_leaves_one_commit_and_no_lock) {
  const Roles role = roles();
  const size_t leader = role.coordinator.value() - 1;
  int count = 1;
  for (Micros after(0); after < Millis(20); after += Micros(900)) {
    nodes.make_leader(leader, role.coordinator);
    const auto pending = add(2, {a, b});
    nodes.pass(after);
    nodes.crash(leader);
    ASSERT_TRUE(outcome(pending).ok()) << after.count();
    ++count;
    ASSERT_EQ(value(a) + " " + value(b), fmt::format("{0} {0}", count)) << after.count();
    ASSERT_TRUE(nodes.start(leader).ok());
    expect_nothing_left();
  }
}

// A tenth of this timeout is longer than the wait for the outcome of a write whose leader is lost.
class PatientTransactions : public Transactions {
 protected:
  PatientTransactions()
      : Transactions([](size_t, node::NodeOptions& options) { options.request_timeout = Millis(30'000); }) {}
};

TEST_F(PatientTransactions, that_were_lost_with_their_coordinator_have_time_for_another_attempt) {
  const size_t coordinator = nodes.leader(roles().coordinator);
  drop<kv::Run>();
  const auto first = add((coordinator + 1) % 3, {a, b}), second = add((coordinator + 2) % 3, {a, b});
  nodes.pass(Millis(10));
  drops = nullptr;
  nodes.kill(coordinator);
  for (const auto& pending : {first, second}) EXPECT_EQ(outcome(pending).to_string(), Status().to_string());
  EXPECT_EQ(value(a) + value(b), "33");
}

class PreparedTransactions : public Transactions {
 protected:
  PreparedTransactions() : Transactions([](size_t, node::NodeOptions& options) { options.prepare_bytes = 1; }) {}
};

TEST_F(PreparedTransactions, are_not_decided_before_every_group_has_its_effects) {
  const Roles role = roles();
  drop<kv::Prepare>();
  const auto pending = add(2, {a, b});
  nodes.pass(Millis(500));
  EXPECT_TRUE(machine(role.coordinator).transactions().decisions().empty() && !pending->has_value());
  EXPECT_EQ(outcome(pending).code(), ErrorCode::kTimeout);
  drops = nullptr;
  expect_nothing_left();
  EXPECT_EQ(value(a) + value(b), "11");
}

TEST_F(PreparedTransactions, name_their_last_prepare_to_clients_that_wait_for_copies) {
  const Roles role = roles();
  drop<kv::Finish>();
  const auto pending = add(2, {a, b, key_in(role.other, "second")});
  ASSERT_TRUE(outcome(pending).ok());
  const auto part = std::ranges::find((*pending)->parts, role.other, &api::Position::group);
  ASSERT_NE(part, (*pending)->parts.end());
  EXPECT_EQ(part->index, machine(role.other).applied().index);
}

TEST_F(PreparedTransactions, are_whole_whenever_either_leader_crashes) {
  const Roles role = roles();
  const std::string second = key_in(role.other, "second");
  int count = 0;
  for (Micros after(0); after < Millis(40); after += Micros(1'300)) {
    const GroupId group = count % 2 == 0 ? role.coordinator : role.other;
    const size_t leader = group.value() - 1;
    nodes.make_leader(leader, group);
    const auto pending = add(2, {a, b, second});
    nodes.pass(after);
    nodes.crash(leader);
    ASSERT_TRUE(outcome(pending).ok()) << after.count();
    ++count;
    ASSERT_EQ(value(a) + " " + value(b) + " " + value(second), fmt::format("{0} {0} {1}", count + 1, count));
    ASSERT_TRUE(nodes.start(leader).ok());
    expect_nothing_left();
  }
}

TEST_F(PreparedTransactions, are_whole_if_a_deposed_leader_has_proposed_their_decision) {
  const Roles role = roles();
  const size_t leader = role.coordinator.value() - 1;
  // The Decide reaches the followers, and the leader does not learn that.
  nodes.network().set_tap([&](Passing& passing) {
    GroupId group;
    const bool is_answer =
        raft_message(passing, group) && group == role.coordinator && passing.from != nodes.host_id(leader);
    return is_answer && nodes.status(leader, group).transactions.counts.committed > 1 ? Fate::kDrop : Fate::kPass;
  });
  const auto pending = add(2, {a, b});
  ASSERT_TRUE(nodes.until([&] { return nodes.leader(role.coordinator) != leader; }));
  nodes.pass(Millis(100));
  nodes.network().set_tap(nullptr);
  ASSERT_TRUE(outcome(pending).ok());
  EXPECT_EQ(value(a) + value(b), "22");
  expect_nothing_left();
}

TEST_F(Transactions, a_coordinator_that_has_just_started_waits_until_it_knows_the_keyspaces) {
  nodes.make_leader(2, kControlGroup);
  nodes.kill(2);
  stalled = {kControlGroup};
  nodes.kill(0);
  ASSERT_TRUE(nodes.start(0).ok());
  nodes.pass(Millis(500));
  for (const GroupId group : {kOne, kTwo}) nodes.make_leader(0, group);
  ASSERT_EQ(nodes.cluster_state(0)->config->num, ConfigNum());
  const Pending<api::WriteReply> pending = add(1, {a, b});
  nodes.pass(Millis(1'000));
  EXPECT_FALSE(pending->has_value()) << (*pending)->status.to_string();
  stalled.clear();
  EXPECT_EQ(outcome(pending).to_string(), "ok");
  EXPECT_EQ(value(a) + value(b), "11");
}

TEST_F(Transactions, T02_push_before_the_leader_has_applied_its_term) {
  const Roles role = roles();
  const size_t leader = role.coordinator.value() - 1;
  drop<kv::Finish>();
  const auto pending = add(leader, {a, b});
  ASSERT_TRUE(outcome(pending).ok());
  // The others have the Decide, but do not learn that it is committed.
  stalled = {role.coordinator};
  nodes.crash(leader);
  nodes.pass(Millis(50));
  only_elects = role.coordinator;
  stalled.clear();
  drops = nullptr;
  nodes.pass(Millis(6'000));
  EXPECT_TRUE(has_lock(role.other));
  only_elects.reset();
  expect_nothing_left(Millis(8'000));
  EXPECT_EQ(value(a) + value(b), "22");
}

TEST_F(Transactions, T09_retry_waits_behind_its_aborted_attempt) {
  const Roles role = roles();
  const size_t leader = role.coordinator.value() - 1;
  std::string late = c;
  for (int i = 0; crc32c(late) < std::min(crc32c(a), crc32c(b)); ++i) late = key_in(kThree, fmt::format("c{}", i));
  stalled = {kThree};
  const auto pending = add(leader, {a, b, late});
  ASSERT_TRUE(nodes.until([&] { return has_lock(role.other); }));
  // The abort does not reach the other group, so the retry meets the lock of its own first attempt.
  drops = [is_first = true](const kv::Step& step) mutable {
    const auto* const finish = std::get_if<kv::Finish>(&step);
    return finish != nullptr && finish->lock_version == Version() && std::exchange(is_first, false);
  };
  const kv::Push wound{.id = machine(role.other).locks().all().begin()->first, .wounds = true};
  submit(leader, role.coordinator, wound);
  nodes.pass(Millis(50));
  stalled.clear();
  ASSERT_EQ(outcome(pending).to_string(), "ok");
  EXPECT_EQ(nodes.status(leader, role.coordinator).transactions.counts.wounds, 1);
  expect_nothing_left(Millis(6'000));
  EXPECT_EQ(value(a) + value(b) + value(late), "221");
}

TEST_F(Transactions, T17_read_of_two_keys_may_not_pass_a_newer_lock) {
  const Roles role = roles();
  const std::string second_key = key_in(role.other, "second");
  std::string far = c;
  for (int i = 0; crc32c(far) > crc32c(second_key); ++i) far = key_in(kThree, fmt::format("c{}", i));
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  std::optional<bool> sees_second;
  nodes.in_turn(2, [&] {
    const std::string_view keys[] = {role.other_key, second_key};
    nodes.node(2).kv(0).read({.what = api::GetRequest{.keys = keys}}, [&](const api::ReadReply& reply) {
      ASSERT_EQ(reply.status.to_string(), "ok");
      EXPECT_EQ(reply.items[0].value, "2");
      sees_second = reply.items[1].found;
    });
  });
  nodes.pass(Millis(50));
  // If this one commits before the first key is free, that key may depend on it.
  const auto second = add(2, {far, second_key});
  nodes.pass(Millis(100));
  const bool has_committed = second->has_value();
  drops = [](const kv::Step& step) {
    const auto* const finish = std::get_if<kv::Finish>(&step);
    return finish != nullptr && finish->id.group == kThree;
  };
  nodes.make_leader(2, role.coordinator);
  nodes.pass(Millis(300));
  drops = nullptr;
  nodes.make_leader(0, kThree);
  ASSERT_TRUE(nodes.until([&] { return sees_second.has_value(); }));
  EXPECT_TRUE(*sees_second || !has_committed);
  EXPECT_TRUE(outcome(second).ok());
}

TEST_F(Transactions, a_scan_does_not_pass_a_newer_lock_of_a_key_that_is_due) {
  const Roles role = roles();
  std::string saved = key_in(role.other, "saved"), far = c;
  for (int i = 0; crc32c(far) > crc32c(saved); ++i) far = key_in(kThree, fmt::format("c{}", i));
  ASSERT_TRUE(nodes.put(2, saved, "1", {.kind = api::Expiry::Kind::kIn, .millis = 400}).ok());
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  std::optional<bool> sees_saved;
  const std::string start = api::encoded_key({}, std::min(saved, role.other_key, [](const auto& x, const auto& y) {
                                               return api::encoded_key({}, x) < api::encoded_key({}, y);
                                             }));
  nodes.in_turn(2, [&] {
    nodes.node(2).kv(0).read({.what = api::ScanRequest{.start = start}}, [&](const api::ReadReply& reply) {
      sees_saved = std::ranges::count(reply.items, saved, &api::Item::key) == 1;
    });
  });
  nodes.pass(Millis(50));
  ASSERT_TRUE(outcome(nodes.begin_write(2, {api::Put{.key = far}, api::SetExpiry{.key = saved}})).ok());
  nodes.pass(Millis(400));
  ASSERT_FALSE(sees_saved.has_value());
  drops = [](const kv::Step& step) {
    const auto* const finish = std::get_if<kv::Finish>(&step);
    return finish != nullptr && finish->id.group == kThree;
  };
  nodes.make_leader(2, role.coordinator);
  nodes.pass(Millis(300));
  drops = nullptr;
  nodes.make_leader(0, kThree);
  ASSERT_TRUE(nodes.until([&] { return sees_saved.has_value(); }));
  EXPECT_TRUE(*sees_saved);
}

class TransactionsOnSmallDisks : public Transactions {
 protected:
  TransactionsOnSmallDisks()
      : Transactions([](size_t, node::NodeOptions& options) {
          options.wal_prefill = true;
          options.wal_segment_bytes = 128_KiB;
          options.wal_spare_segments = 1;
          options.wal_segments_max = 4;
          options.snapshot_log_bytes = 100'000;
        }) {}

  // Commits a transaction whose Finish is dropped, and then writes until only the reserve is left.
  void fill_behind_a_lock() {
    const std::string filler = key_in(kThree, "filler"), large(2'000, 'f');
    drop<kv::Finish>();
    ASSERT_TRUE(outcome(add(2, {a, b})).ok());
    for (size_t i = 0; i < 3; ++i) nodes.fs(i).set_free_bytes(0);
    const auto is_full = [&](size_t i) { return nodes.node(i).stats().log_full ? 1 : 0; };
    for (int writes = 0; is_full(0) + is_full(1) + is_full(2) < 2; ++writes) {
      ASSERT_LT(writes, 2'000);
      nodes.begin_write(2, {api::Put{.key = filler, .value = large}});
      nodes.pass(Millis(5));
    }
  }
};

TEST_F(TransactionsOnSmallDisks, a_finish_may_use_the_reserve) {
  const Roles role = roles();
  ASSERT_NO_FATAL_FAILURE(fill_behind_a_lock());
  ASSERT_TRUE(has_lock(role.other));
  drops = nullptr;
  nodes.pass(Millis(8'000));
  EXPECT_FALSE(has_lock(role.other));
  EXPECT_EQ(value(a) + value(b), "22");
}

TEST_F(TransactionsOnSmallDisks, T25_finish_meets_a_full_disk) {
  const Roles role = roles();
  ASSERT_NO_FATAL_FAILURE(fill_behind_a_lock());
  // Deletions use up the reserve, to the last bytes. Each leader has its own rest.
  for (const size_t bytes : {2'000U, 1U}) {
    const std::string key = key_in(role.other, std::string(bytes, 'd'));
    for (int writes = 0, refusals = 0; refusals < 5; ++writes) {
      ASSERT_LT(writes, 2'000);
      refusals = nodes.write(2, {api::Delete{.key = key}}).status.ok() ? 0 : refusals + 1;
    }
  }
  drops = nullptr;
  nodes.pass(Millis(8'000));
  EXPECT_TRUE(has_lock(role.other));
  EXPECT_FALSE(nodes.get(2, role.other_key).status.ok());
  for (size_t i = 0; i < 3; ++i) nodes.fs(i).set_free_bytes(std::nullopt);
  expect_nothing_left(Millis(15'000));
  EXPECT_EQ(value(a) + value(b), "22");
}

TEST_F(Transactions, writes_that_wait_for_a_lock_leave_room_for_its_finish) {
  const Roles role = roles();
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  const size_t other = role.other.value() - 1;
  const std::string large(4_MiB, 'v');
  Pending<api::WriteReply> last;
  for (size_t bytes = 0; bytes <= api::kGroupQueuedBytesMax; bytes += large.size())
    last = nodes.begin_write(other, {api::Put{.key = role.other_key, .value = large}});
  ASSERT_EQ(outcome(last).code(), ErrorCode::kOverloaded);
  const kv::Push question{.id = {.group = role.other, .born = nodes.replica(other, role.other).born}};
  EXPECT_EQ(outcome(submit(other, role.other, question)).to_string(), "ok");
}

TEST_F(Transactions, a_request_does_not_pass_a_slow_batch_of_its_connection) {
  const std::string other_a = key_in(kOne, "other");
  stalled = {kThree};
  std::string near = a;
  for (int i = 0; crc32c(near) > crc32c(c); ++i) near = key_in(kOne, fmt::format("a{}", i));
  const auto slow = add(0, {near, c}, 7);
  nodes.pass(Millis(150));
  const auto behind = add(0, {other_a, b}, 7);
  nodes.pass(Millis(150));
  EXPECT_FALSE(behind->has_value());
  stalled.clear();
  ASSERT_TRUE(outcome(slow).ok() && outcome(behind).ok());
  EXPECT_LT((*slow)->position.version, (*behind)->position.version);
}

TEST_F(Transactions, a_script_that_may_use_any_key_keeps_its_place_in_a_pipeline) {
  const std::string text = fmt::format("redis.call('append', '{}', 's')", b);
  const std::string bytes = write_fields(server::ScriptRequest{.sha = lua::sha1_hex(text), .text = text});
  const api::Command write = api::Append{.key = b, .value = "w"};
  const api::Command script[] = {api::declared(a), api::Script{.key = a, .bytes = bytes}};
  stalled = {kTwo};
  nodes.begin_request(2, {.commands = {&write, 1}, .lane = 7});
  nodes.begin_request(2, {.commands = script, .branches = {.compares = 1}, .lane = 7});
  const auto last = nodes.begin_request(2, {.commands = {&write, 1}, .lane = 7});
  nodes.pass(Millis(50));
  stalled.clear();
  ASSERT_TRUE(outcome(last).ok());
  EXPECT_EQ(value(b), "wsw");
}

TEST_F(Transactions, scripts_that_follow_links_lose_no_write_that_comes_between_a_peek_and_its_lock) {
  const testing::ExpectProbe ahead("a batch runs ahead of its Locks");
  const testing::ExpectProbe changed("a key has changed between its peek and its Lock");
  std::vector<std::string> counters;
  for (uint64_t i = 0; i < 6; ++i) {
    counters.push_back(key_in(GroupId(i % 3 + 1), fmt::format("counter{}", i)));
    ASSERT_TRUE(nodes.write(0, {api::Put{.key = fmt::format("link{}", i), .value = counters.back()}}).status.ok());
  }
  Rng rng(7);
  std::vector<int> expected(counters.size());
  nodes.send_all(900, 6, [&](size_t number) {
    const size_t chosen = rng.below(counters.size());
    ++expected[chosen];
    const std::string text = fmt::format("redis.call('incr', redis.call('get', 'link{}'))", chosen);
    const std::string bytes = write_fields(server::ScriptRequest{.sha = lua::sha1_hex(text), .text = text});
    const std::vector<api::Command> script = {api::declared(a), api::declared(b), api::declared(c),
                                              api::Script{.key = a, .bytes = bytes}};
    const auto pending = number % 8 == 0
                             ? nodes.begin_request(number % 3, {.commands = script, .branches = {.compares = 3}})
                             : add(number % 3, {counters[chosen]});
    return [pending] {
      EXPECT_TRUE(!pending->has_value() || (*pending)->status.ok()) << (*pending)->status.to_string();
      return pending->has_value();
    };
  });
  for (size_t i = 0; i < counters.size(); ++i) EXPECT_EQ(value(counters[i]), std::to_string(expected[i]));
  expect_nothing_left();
}

TEST_F(Transactions, a_batch_with_other_keys_does_not_wait_for_the_one_before) {
  const testing::ExpectProbe reached("batches with different keys overlap");
  std::string first = a, second = key_in(kOne, "second");
  for (int i = 0; crc32c(first) > crc32c(c); ++i) first = key_in(kOne, fmt::format("a{}", i));
  for (int i = 0; crc32c(second) > crc32c(b); ++i) second = key_in(kOne, fmt::format("second{}", i));
  stalled = {kThree};
  const auto waiting = add(0, {first, c});
  nodes.pass(Millis(10));
  const auto other = add(0, {second, b});
  nodes.pass(Millis(50));
  EXPECT_TRUE(other->has_value() && !waiting->has_value());
  stalled.clear();
  EXPECT_TRUE(outcome(waiting).ok() && outcome(other).ok());
}

TEST_F(Transactions, a_script_that_needs_each_result_finds_its_keys_in_few_runs) {
  const testing::ExpectProbe reached("a void run guesses a result");
  for (int i = 1; i <= 200; ++i)
    ASSERT_TRUE(nodes.write(0, {api::Put{.key = fmt::format("item:{}", i), .value = "2"}}).status.ok());
  const Index before = machine(kTwo).applied().index;
  const std::string script = fmt::format(
      "local sum = 0 for i = 1, 200 do sum = sum + redis.call('get', 'item:' .. i) end redis.call('set', '{}', sum)",
      b);
  ASSERT_TRUE(outcome(eval(0, script, a)).ok());
  EXPECT_EQ(value(b), "400");
  EXPECT_LT(machine(kTwo).applied().index - before, 20);
}

TEST_F(Transactions, T03_a_leader_is_pushed_for_a_newer_term) {
  const auto is_aborted = [&](Term term) {
    const kv::BatchId id{.group = kOne, .born = nodes.replica(0, kOne).born, .term = term, .number = 99};
    const auto answer = submit(0, kOne, kv::Push{.id = id});
    return outcome(answer).ok() && (*answer)->results.at(0).applied;
  };
  const Term term = nodes.status(0, kOne).term;
  EXPECT_TRUE(is_aborted(term));
  EXPECT_FALSE(is_aborted(term + 1));
}

TEST_F(Transactions, T04_wound_after_decide_is_proposed) {
  const Roles role = roles();
  const size_t leader = role.coordinator.value() - 1;
  const auto pending = add(2, {a, b});
  ASSERT_TRUE(nodes.until([&] { return nodes.status(leader, role.coordinator).transactions.counts.batches == 2; }));
  stalled = {role.coordinator};
  // A Lock of age 0 is older than all.
  const kv::Lock oldest{.id = {.group = kThree, .born = nodes.replica(2, kThree).born, .term = Term(1)},
                        .keys = {{api::encoded_key({}, role.other_key)}}};
  submit(role.other.value() - 1, role.other, oldest);
  nodes.pass(Millis(120));
  stalled.clear();
  ASSERT_TRUE(outcome(pending).ok());
  expect_nothing_left();
  EXPECT_EQ(value(a) + value(b), "22");
}

TEST_F(Transactions, T08_T11_nobody_deadlocks_or_starves_with_skewed_clocks) {
  nodes.set_wall_offset(1, 1'500);
  nodes.set_wall_offset(2, -30'000);
  std::vector<std::string> keys;
  for (int i = 0; i < 6; ++i) keys.push_back(key_in(GroupId(static_cast<uint64_t>(i % 3 + 1)), fmt::format("k{}", i)));
  Rng rng(5);
  std::map<std::string, int> expected;
  nodes.send_all(1'500, 24, [&](size_t number) {
    const std::string &one = keys[rng.below(keys.size())], &two = keys[rng.below(keys.size())];
    ++expected[one], ++expected[two];
    const std::string script = fmt::format("redis.call('incr', '{}') redis.call('incr', '{}')", one, two);
    const auto pending = number % 4 == 0 ? eval(number % 3, script, one) : add(number % 3, {one, two});
    return [pending] {
      EXPECT_TRUE(!pending->has_value() || (*pending)->status.ok()) << (*pending)->status.to_string();
      return pending->has_value();
    };
  });
  for (const auto& [key, count] : expected) EXPECT_EQ(value(key), std::to_string(count));
  expect_nothing_left();
}

TEST_F(Transactions, T10_retries_do_not_starve_a_hand_over) {
  const uint64_t first = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kThree);
  std::vector<std::string> keys;
  for (int i = 0; i < 12; ++i) keys.push_back(fmt::format("k{}", i));
  std::deque<Pending<api::WriteReply>> open;
  int count = 0;
  for (; nodes.plan_state(0, first) != ctrl::PlanState::kDone || !open.empty(); open.pop_front()) {
    ASSERT_LT(count, 20'000);
    for (; open.size() < 8 && nodes.plan_state(0, first) != ctrl::PlanState::kDone; ++count) {
      open.push_back(add(static_cast<size_t>(count % 3), {keys.begin(), keys.end()}));
    }
    ASSERT_TRUE(outcome(open.front()).ok());
  }
  for (const std::string& key : keys) EXPECT_EQ(value(key), std::to_string(count));
}

TEST_F(Transactions, a_group_without_a_quorum_delays_only_its_own_requests) {
  const Roles role = roles();
  // A key of the third group that leaves the coordinator the same.
  std::string dead = c;
  for (int i = 0; crc32c(dead) < std::min(crc32c(a), crc32c(b)); ++i) dead = key_in(kThree, fmt::format("c{}", i));
  const std::string near = role.coordinator == kOne ? a : b;
  stalled = {kThree};
  const std::string spare = [&] {
    for (int i = 0;; ++i) {
      std::string key = key_in(role.coordinator, fmt::format("s{}", i));
      if (crc32c(key) < crc32c(dead)) return key;
    }
  }();
  const auto first = add(0, {a, b}), delayed = add(0, {spare, dead}), healthy = add(0, {a, b});
  nodes.pass(Millis(600));
  EXPECT_TRUE(first->has_value() && healthy->has_value() && (*healthy)->status.ok());
  EXPECT_FALSE(delayed->has_value());
  EXPECT_EQ(outcome(delayed).code(), ErrorCode::kTimeout);
  stalled.clear();
  expect_nothing_left(Millis(3'000));
  EXPECT_EQ(value(spare) + value(dead) + value(near), "nonenone3");
}

TEST_F(Transactions, T22_killed_script_leaves_the_others_intact) {
  const std::string endless = fmt::format("redis.call('incr', '{}') while true do end", b);
  const auto before = add(0, {a, b}), script = eval(0, endless, a), after = add(0, {a, c});
  ASSERT_TRUE(outcome(before).ok());
  for (int i = 0; i < 100 && !script->has_value(); ++i) nodes.write(0, {api::KillScript{}});
  EXPECT_EQ(outcome(script).code(), ErrorCode::kPrecondition);
  ASSERT_TRUE(outcome(after).ok());
  EXPECT_EQ(value(a) + value(b) + value(c), "211");
  expect_nothing_left();
}

TEST_F(Transactions, T23_pipeline_behind_a_locked_key) {
  const Roles role = roles();
  const std::string free_key = key_in(role.other, "free");
  drop<kv::Finish>();
  ASSERT_TRUE(outcome(add(2, {a, b})).ok());
  const auto locked = add(2, {role.other_key}, 7), behind = add(2, {free_key}, 7);
  ASSERT_TRUE(outcome(add(2, {free_key}, 8)).ok());
  nodes.pass(Millis(300));
  EXPECT_FALSE(locked->has_value() || behind->has_value());
  drops = nullptr;
  nodes.make_leader(2, role.coordinator);
  ASSERT_EQ(outcome(locked).to_string(), "ok");
  ASSERT_EQ(outcome(behind).to_string(), "ok");
  EXPECT_LT((*locked)->position.version, (*behind)->position.version);
}

TEST_F(Transactions, a_pipeline_keeps_its_order_and_shares_batches) {
  std::vector<Pending<api::WriteReply>> all;
  for (int i = 0; i < 200; ++i) all.push_back(i % 3 == 0 ? add(2, {a}, 7) : add(2, {a, i % 3 == 1 ? b : c}, 7));
  for (size_t i = 0; i < all.size(); ++i) {
    ASSERT_TRUE(outcome(all[i]).ok());
    EXPECT_EQ((*all[i])->results.front().integer, i + 1);
  }
  uint64_t batches = 0;
  for (const GroupId group : {kOne, kTwo, kThree})
    batches += nodes.status(group.value() - 1, group).transactions.counts.batches;
  EXPECT_LT(batches, 20);
}

TEST_F(Transactions, T24_flush_during_a_move) {
  std::vector<std::string> keys;
  for (int i = 0; i < 24; ++i) keys.push_back(fmt::format("k{}", i));
  const uint64_t plan = begin_move(nodes, shards_of(nodes, 0, kOne).front(), kTwo);
  for (int round = 0; nodes.plan_state(0, plan) != ctrl::PlanState::kDone; ++round) {
    ASSERT_LT(round, 2'000);
    const auto written = add(0, {keys.begin(), keys.end()});
    const auto flushed = nodes.begin_write(1, {api::DeleteAll{}});
    ASSERT_TRUE(outcome(written).ok() && outcome(flushed).ok());
    const auto again = add(2, {keys.begin(), keys.end()});
    ASSERT_TRUE(outcome(again).ok());
    for (const api::CommandResult& result : (*again)->results) ASSERT_EQ(result.integer, (*again)->results[0].integer);
  }
}

}  // namespace
}  // namespace flux::sim
