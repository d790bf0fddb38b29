// Goal: a script is atomic and runs once, whatever happens between its run, its proposal and its commit.
#include <gtest/gtest.h>

#include "lua/interpreter.h"
#include "scenario_shards.h"
#include "server/resp/scripts/script_cache.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

class Scripts : public ::testing::Test {
 protected:
  static constexpr std::string_view kDouble = "local v = redis.call('get', 'k') return redis.call('incrby', 'k', v)";
  static constexpr std::string_view kSlowDouble =
      "local v = redis.call('get', 'k') for i = 1, 50000 do end redis.call('set', 'k', 2 * v) return 2 * v";

  Scripts() { EXPECT_TRUE(nodes.write(leader, {api::Put{.key = "k", .value = "1"}}).status.ok()); }

  Pending<api::WriteReply> eval(size_t through, std::string_view text, std::string_view declared = "k") {
    const std::string sha = lua::sha1_hex(text);
    const std::string bytes = write_fields(server::ScriptRequest{.sha = sha, .text = text});
    return nodes.begin_write(through, {api::Compare{.key = declared, .condition = api::Condition::kAlways},
                                       api::Script{.key = declared, .bytes = bytes}});
  }
  // The text is shared, as a door sends it.
  Pending<api::WriteReply> eval_shared(size_t through, std::string_view text) {
    const server::resp::ScriptText script(lua::sha1_hex(text), text);
    const std::string bytes = write_fields(server::ScriptCall{});
    return nodes.begin_write(through,
                             {api::declared("k"), api::Script{.key = "k", .bytes = bytes, .head = &script.head}});
  }
  // Returns during the script's first run on the thread.
  Pending<api::WriteReply> begin_slow(std::string_view expression, std::string_view declared) {
    const auto slow = eval(leader, fmt::format("for i = 1, 50000 do end return {}", expression), declared);
    nodes.pass(Millis(3));
    return slow;
  }
  Pending<api::WriteReply> add(int64_t delta, api::SessionRef session = {}) {
    return nodes.begin_write(leader, {api::Increment{.key = "k", .delta = delta}}, session);
  }
  // The first line of a script's reply, or its error.
  std::string reply_of(const Pending<api::WriteReply>& pending) {
    if (!nodes.until([&] { return pending->has_value(); })) return "no answer";
    if (!(*pending)->status.ok()) return (*pending)->status.message();
    const std::string_view resp = read_fields<server::resp::ScriptReply>((*pending)->results.back().value, "")->resp;
    return std::string(resp.substr(0, resp.find('\r')));
  }
  std::string value_of(std::string_view key) {
    nodes.pass(Millis(1000));
    return nodes.get(follower, key).value.value_or("nothing");
  }

  Nodes nodes{7, 3, [](size_t, node::NodeOptions& options) {
                options.script_steps_on_loop_max = 20;
                options.script_steps_max = 200;
              }};
  const size_t leader = nodes.wait_leader();
  const size_t follower = (leader + 1) % 3;
};

TEST_F(Scripts, share_an_entry_with_the_writes_between_them) {
  const auto first = eval(leader, kDouble);
  add(1);
  const auto looks = eval(leader, "return redis.call('get', 'k') + 0");
  const auto second = eval(leader, kDouble);
  const auto third = eval(leader, kDouble);
  EXPECT_EQ(reply_of(first) + reply_of(looks) + reply_of(second) + reply_of(third), ":2:3:6:12");
  EXPECT_EQ((*second)->position.index, (*third)->position.index);
  EXPECT_EQ(value_of("k"), "12");
}

// If the leader expected the repeated write to run, the guard alone would hold: the next write has the expected
// version.
TEST_F(Scripts, see_that_a_session_skips_a_write_before_them) {
  ASSERT_TRUE(nodes.write(leader, {api::OpenSession{.client = 5}}).status.ok());
  ASSERT_TRUE(nodes.write(leader, {api::Increment{.key = "k", .delta = 10}}, {5, 1}).status.ok());
  eval(leader, "return 1");
  eval(leader, "return 1");  // keeps the next requests in one entry
  add(10, {5, 1});
  add(1);
  EXPECT_EQ(reply_of(eval(leader, kDouble)), ":24");
  EXPECT_EQ(value_of("k"), "24");
}

TEST_F(Scripts, a_slow_one_holds_up_only_its_keys) {
  const auto slow = eval(leader, kSlowDouble);
  const auto behind = add(1);
  ASSERT_TRUE(nodes.write(leader, {api::Put{.key = "other"}}).status.ok());
  EXPECT_FALSE(slow->has_value() || behind->has_value());
  EXPECT_EQ(reply_of(slow), ":2");
  EXPECT_EQ(value_of("k"), "3");
}

TEST_F(Scripts, a_slow_one_sees_the_writes_before_it) {
  add(1);
  EXPECT_EQ(reply_of(eval(leader, "for i = 1, 50000 do end return redis.call('get', 'k') + 0")), ":2");
}

TEST_F(Scripts, a_slow_one_runs_again_if_an_undeclared_key_changes) {
  const auto slow = eval(leader, kSlowDouble, "other");
  int64_t value = 1;
  while (!slow->has_value()) {
    const int64_t sum = nodes.write(leader, {api::Increment{.key = "k", .delta = 1}}).results.at(0).integer;
    if (sum == value + 1) value = sum;
  }
  EXPECT_GT(value, 1);
  EXPECT_EQ(reply_of(slow), fmt::format(":{}", 2 * value));
}

TEST_F(Scripts, a_write_that_returns_the_old_value_has_a_guard) {
  const auto slow = begin_slow("redis.call('getset', 'k', 5) + 0", "other");
  add(1);
  EXPECT_EQ(reply_of(slow), ":2");
}

TEST_F(Scripts, an_absent_key_has_a_guard) {
  const auto slow = begin_slow("redis.call('setnx', 'lock', 'script')", "other");
  nodes.begin_write(leader, {api::Put{.key = "lock", .value = "client"}});
  EXPECT_EQ(reply_of(slow), ":0");
}

// The key is absent again by the log's clock. But the effects run by the script's clock, and would find the key.
TEST_F(Scripts, a_slow_one_runs_again_if_a_key_is_created_and_expires) {
  for (const std::string_view key : {"a", "b", "c", "d", "e"}) {
    const auto slow = begin_slow(fmt::format("redis.call('incr', '{}')", key), "other");
    const api::Put brief{.key = key, .value = "7", .expiry = in(1), .condition = api::Condition::kIfAbsent};
    for (; !slow->has_value(); nodes.pass(Millis(5))) nodes.begin_write(leader, {brief});
    EXPECT_EQ(reply_of(slow), ":1") << key;
    EXPECT_EQ(value_of(key), "1") << key;
  }
}

TEST_F(Scripts, do_not_list_expired_keys) {
  nodes.begin_write(leader, {api::Put{.key = "brief", .expiry = in(1)}});
  nodes.pass(Millis(2));
  EXPECT_EQ(reply_of(eval(leader, "return redis.call('dbsize')")), ":1");
}

TEST_F(Scripts, a_write_behind_a_slow_one_latches_its_other_keys) {
  const api::Command copy = api::Copy{.source = "k", .destination = "other", .replace = true};
  const api::KeyRange all = api::keyspace_range({});
  for (const api::Command& waiting : {copy, api::Command(api::DeleteRange{.start = all.start, .end = all.end})}) {
    const auto slow = begin_slow("redis.call('incrby', 'k', 0)", "k");
    nodes.begin_write(leader, {waiting});
    nodes.begin_write(leader, {api::Put{.key = "other", .value = "last"}});
    EXPECT_EQ(reply_of(slow), ":1") << waiting.index();
    EXPECT_EQ(value_of("other"), "last") << waiting.index();
  }
}

TEST_F(Scripts, a_slow_one_that_counts_keys_misses_no_new_one) {
  const auto slow =
      eval(leader, "local n = redis.call('dbsize') for i = 1, 50000 do end return redis.call('incrby', 'k', n)");
  ASSERT_TRUE(nodes.write(leader, {api::Put{.key = "new"}}).status.ok());
  ASSERT_FALSE(slow->has_value());
  EXPECT_EQ(reply_of(slow), ":3");
}

TEST_F(Scripts, a_latch_holds_up_a_script_that_flushes) {
  const auto slow = eval(leader, kSlowDouble);
  const auto flush = eval(leader, "redis.call('flushdb') return 1", "other");
  EXPECT_EQ(reply_of(slow) + reply_of(flush), ":2:1");
  EXPECT_EQ(value_of("k"), "nothing");
}

TEST_F(Scripts, a_latch_holds_up_a_script_that_has_not_declared_the_key) {
  eval(leader, kSlowDouble);
  EXPECT_EQ(reply_of(eval(leader, kDouble, "other")), ":4");
}

TEST_F(Scripts, a_slow_one_has_one_clock) {
  const auto slow = eval(leader,
                         "redis.call('set', 'k', 5, 'px', 1) for i = 1, 50000 do end "
                         "redis.call('pexpireat', 'k', redis.call('pexpiretime', 'k')) return redis.call('incr', 'k')");
  EXPECT_EQ(reply_of(slow), ":6");
  EXPECT_EQ(value_of("k"), "nothing");
}

TEST_F(Scripts, an_endless_one_writes_nothing) {
  const auto endless = eval(follower, "redis.call('set', 'k', 9) while true do end");
  EXPECT_NE(reply_of(endless).find("did not end in time"), std::string::npos);
  EXPECT_EQ(value_of("k"), "1");
}

TEST_F(Scripts, latches_end_with_the_leadership) {
  const auto slow = eval(leader, kSlowDouble);
  add(1);
  nodes.pass(Millis(3));
  nodes.make_leader(follower);
  EXPECT_EQ(reply_of(slow), ":2");
  EXPECT_EQ(value_of("k"), "3");
}

TEST_F(Scripts, the_log_has_the_reply_if_the_leader_is_lost) {
  const Index before = nodes.replica(leader).core().last_index();
  const auto once = eval(follower, kDouble);
  nodes.until([&] { return nodes.replica(leader).core().last_index() > before; });
  nodes.until([&] {
    return nodes.replica(follower).core().last_index() > before &&
           nodes.replica((leader + 2) % 3).core().last_index() > before;
  });
  nodes.crash(leader);
  EXPECT_EQ(reply_of(once), ":2");
  EXPECT_EQ(value_of("k"), "2");
}

TEST_F(Scripts, those_of_a_deposed_leader_run_again_on_the_newest_state) {
  nodes.isolate(leader);
  const auto writes = eval(leader, kDouble);
  nodes.until([&] { return nodes.leader() != leader && nodes.leader() != SIZE_MAX; });
  ASSERT_TRUE(nodes.write(follower, {api::Put{.key = "k", .value = "7"}}).status.ok());
  nodes.heal();
  EXPECT_EQ(reply_of(writes), ":14");
}

TEST_F(Scripts, one_that_only_reads_needs_a_quorum_but_no_entry) {
  constexpr std::string_view kLook = "return redis.call('get', 'k') + 0";
  const Index before = nodes.replica(leader).core().last_index();
  EXPECT_EQ(reply_of(eval(follower, kLook)), ":1");
  EXPECT_EQ(nodes.replica(leader).core().last_index(), before);
  nodes.isolate(leader);
  const auto looks = eval(leader, kLook);
  nodes.until([&] { return nodes.leader() != leader && nodes.leader() != SIZE_MAX; });
  ASSERT_TRUE(nodes.write(follower, {api::Put{.key = "k", .value = "7"}}).status.ok());
  nodes.heal();
  EXPECT_EQ(reply_of(looks), ":7");
}

TEST_F(Scripts, one_that_only_reads_sees_no_later_write_after_its_leader_is_lost) {
  const Index before = nodes.replica(leader).core().last_index();
  const auto looks = eval(follower, "return redis.call('get', 'k') + 0");
  nodes.begin_write(follower, {api::Increment{.key = "k", .delta = 1}});
  nodes.until([&] { return nodes.replica(follower).core().last_index() > before; });
  nodes.pass(Micros(1));
  nodes.crash(leader);
  EXPECT_EQ(reply_of(looks), ":1");
  EXPECT_EQ(value_of("k"), "2");
}

TEST_F(Scripts, no_write_is_proposed_while_one_that_only_reads_may_have_to_run_again) {
  nodes.isolate(leader);
  const Index before = nodes.replica(leader).core().last_index();
  const auto looks = eval(leader, "return redis.call('get', 'k') + 0");
  nodes.pass(Millis(10));
  add(1);
  nodes.pass(Millis(10));
  EXPECT_EQ(nodes.replica(leader).core().last_index(), before);
  nodes.until([&] { return nodes.leader() != leader && nodes.leader() != SIZE_MAX; });
  nodes.heal();
  EXPECT_EQ(reply_of(looks), ":1");
  EXPECT_EQ(value_of("k"), "2");
}

TEST_F(Scripts, with_a_shared_text_run_on_the_loop_on_the_thread_and_through_a_follower) {
  EXPECT_EQ(reply_of(eval_shared(leader, kDouble)), ":2");
  EXPECT_EQ(reply_of(eval_shared(leader, kSlowDouble)), ":4");
  EXPECT_EQ(reply_of(eval_shared(follower, kDouble)), ":8");
}

TEST_F(Scripts, take_their_shared_text_to_the_next_leader) {
  const auto slow = eval_shared(leader, kSlowDouble);
  nodes.pass(Millis(1));
  nodes.make_leader(follower);
  EXPECT_EQ(reply_of(slow), ":2");
  EXPECT_EQ((*slow)->stages.asked, MonoTime()) << "another node has run it";
}

// The scripts wait behind each other at the former owner, whose node has no replica of the new one.
TEST(ScriptsOfAMovedShard, take_their_shared_text_to_a_group_of_another_node) {
  Nodes nodes(8, 2, [](size_t i, node::NodeOptions& options) {
    with(2, 1, 2)(i, options);
    options.request_timeout = Millis(30'000);
    options.script_steps_on_loop_max = 20;
    options.script_steps_max = 200;
  });
  balance(nodes, "off");
  const GroupId from = nodes.cluster_state(0)->routes->group_of("k");
  const GroupId to = from == kOne ? kTwo : kOne;
  const size_t former = nodes.wait_leader(from);
  ASSERT_FALSE(nodes.has_replica(former, to));
  constexpr std::string_view kText = "for i = 1, 50000 do end return redis.call('incr', 'k')";
  const server::resp::ScriptText script(lua::sha1_hex(kText), kText);
  const std::string bytes = write_fields(server::ScriptCall{});
  std::vector<Pending<api::WriteReply>> calls(50);
  for (Pending<api::WriteReply>& call : calls) {
    call =
        nodes.begin_write(former, {api::declared("k"), api::Script{.key = "k", .bytes = bytes, .head = &script.head}});
  }
  begin_move(nodes, shards_of(nodes, 0, from).front(), to);
  for (const Pending<api::WriteReply>& call : calls) {
    ASSERT_TRUE(nodes.until([&] { return call->has_value(); }));
    ASSERT_TRUE((*call)->status.ok()) << (*call)->status.to_string();
  }
  EXPECT_EQ((*calls.back())->position.group, to);
  EXPECT_EQ(nodes.get(former, "k").value, "50");
}

}  // namespace
}  // namespace flux::sim
