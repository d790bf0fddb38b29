// Goal: replies keep their order, and no input does harm.
// tests/cluster/test_redis.py compares the commands with a real Redis.
#include <gtest/gtest.h>

#include "api/read_codec.h"
#include "base/glob.h"
#include "base/rng.h"
#include "base/testing/expect_probe.h"
#include "env/testing/fake_net.h"
#include "server/resp/door.h"
#include "server/resp/scripts/script_cache.h"
#include "server/resp/session.h"
#include "server/testing/session_test.h"

namespace flux::server::resp {
namespace {

TEST(Glob, as_redis_matches) {
  EXPECT_TRUE(glob_match("h?llo", "hello"));
  EXPECT_TRUE(glob_match("h*llo", "heeeello"));
  EXPECT_TRUE(glob_match("h[ae]llo", "hallo"));
  EXPECT_FALSE(glob_match("h[^e]llo", "hello"));
  EXPECT_TRUE(glob_match("h[a-c]llo", "hbllo"));
  EXPECT_TRUE(glob_match("h\\*llo", "h*llo"));
  EXPECT_FALSE(glob_match("h\\*llo", "hello"));
  EXPECT_TRUE(glob_match("*", ""));
  EXPECT_FALSE(glob_match("", "a"));
  EXPECT_TRUE(glob_match("**a**", "bab"));
}

TEST(Glob, a_nasty_pattern_ends_soon) {
  std::string pattern;
  for (int i = 0; i < 500; ++i) pattern += "*a";
  EXPECT_FALSE(glob_match(pattern + "b", std::string(60'000, 'a')));
}

TEST(Glob, what_all_matches_begin_with) {
  const std::pair<std::string, std::string> prefixes[] = {{"user:*", "user:"}, {"a?b", "a"},      {"[ab]c", ""},
                                                          {"whole", "whole"},  {"a\\*b*", "a*b"}, {"", ""},
                                                          {"a\\", "a\\"}};
  for (const auto& [pattern, prefix] : prefixes) {
    EXPECT_EQ(glob_prefix(pattern), prefix) << pattern;
    EXPECT_TRUE(glob_match(pattern, prefix) || pattern.size() > prefix.size()) << pattern;
  }
}

// --- Sessions ---

TEST_F(SessionTest, replies_keep_the_order_of_requests) {
  feed("SET a 1\r\nSET b 2\r\nPING\r\nSET c 3\r\n");
  ASSERT_EQ(kv.writes.size(), 3u);
  kv.answer_write(1);
  kv.answer_write(2, false);
  EXPECT_EQ(taken(), "");
  kv.answer_write(0);
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n+PONG\r\n$-1\r\n");
}

TEST_F(SessionTest, getrange_of_cluster_version_1_counts_both_ends_from_either_side) {
  ASSERT_EQ(admin.version, kVersion1);
  for (const auto& [ends, wanted] : std::map<std::string, std::string>{{"0 -3", "abcd"},
                                                                       {"-4 -2", "cde"},
                                                                       {"-3 4", "de"},
                                                                       {"1 9999999999", "bcdef"},
                                                                       {"-9999999998 -9999999999", ""}}) {
    feed("GETRANGE k " + ends + "\r\n");
    kv.answer_read(kv.reads.size() - 1, "abcdef");
    EXPECT_EQ(taken(), fmt::format("${}\r\n{}\r\n", wanted.size(), wanted)) << ends;
  }
}

TEST_F(SessionTest, a_read_of_too_many_keys_is_refused) {
  std::string request = "*1048578\r\n$4\r\nMGET\r\n";
  for (int i = 0; i < 1'048'577; ++i) request += "$1\r\nk\r\n";
  feed(request);
  EXPECT_EQ(kv.reads.size(), 0u);
  EXPECT_EQ(taken(), "-ERR 1048577 keys in one read are over the limit of 1048576\r\n");
}

TEST_F(SessionTest, without_rounds_a_read_waits_for_writes_and_writes_wait_for_it) {
  for (const char* read :
       {"GET a", "TTL b", "MGET a b", "DBSIZE", "RANDOMKEY", "KEYS *", "SCAN 0", "CLUSTER COUNTKEYSINSLOT 1"}) {
    const size_t writes = kv.writes.size();
    const size_t reads = kv.reads.size();
    feed("SET a 1\r\n" + std::string(read) + "\r\nFLUSHALL\r\n");
    EXPECT_EQ(kv.writes.size(), writes + 1) << read;
    EXPECT_EQ(kv.reads.size(), reads) << read;
    kv.answer_write(writes);
    resume();
    EXPECT_EQ(kv.reads.size(), reads + 1) << read;
    EXPECT_EQ(kv.writes.size(), writes + 1) << read << " would see FLUSHALL";
    std::exchange(kv.reads.back(), nullptr)({.status = Status(ErrorCode::kUnavailable, "no leader")});
    resume();
    ASSERT_EQ(kv.writes.size(), writes + 2) << read;
    kv.answer_write(writes + 1);
    EXPECT_EQ(taken(), "+OK\r\n-CLUSTERDOWN no leader\r\n+OK\r\n") << read;
  }
}

TEST_F(SessionTest, a_read_waits_for_writes_of_many_keys) {
  for (const char* write : {"FLUSHALL", "MSET a 1 b 2", "DEL a b", "RENAME a b"}) {
    const size_t reads = kv.reads.size();
    feed(std::string(write) + "\r\nGET b\r\n");
    EXPECT_EQ(kv.reads.size(), reads) << write;
    kv.answer_write(kv.writes.size() - 1);
    resume();
    ASSERT_EQ(kv.reads.size(), reads + 1) << write;
    kv.answer_read(reads, "x");
  }
}

// The client has sent many small requests for large values, and has not read the first replies yet.
TEST_F(SessionTest, reads_whose_replies_find_no_room_are_sent_again) {
  feed("GET a\r\nMGET b c\r\nGET d\r\nPING\r\n");
  ASSERT_EQ(kv.reads.size(), 3u);
  kv.answer_read(0, "a");
  stream.unsent = 20'000'000;
  kv.answer_read(1, "b");
  EXPECT_EQ(kv.reads.size(), 3u);
  stream.unsent = 0;
  kv.answer_read(2, "d");  // there is room again, but an earlier read has yet to run
  EXPECT_EQ(taken(), "$1\r\na\r\n");
  ASSERT_EQ(kv.reads.size(), 5u) << "both are sent again, in their order";
  EXPECT_EQ(kv.last_keys, (std::vector<std::string>{"d"}));
  kv.answer_read(4, "d");
  kv.answer_read(3, "b");
  EXPECT_EQ(taken(), "*1\r\n$1\r\nb\r\n$1\r\nd\r\n+PONG\r\n");
}

TEST_F(SessionTest, a_read_that_is_sent_again_stays_in_its_database) {
  admin.keyspaces["1"] = {.id = KeyspaceId(7)};
  feed("GET a\r\nSELECT 1\r\nGET b\r\n");
  ASSERT_EQ(kv.reads.size(), 2u);
  EXPECT_EQ(kv.last_keyspace.id, KeyspaceId(7));
  stream.unsent = 20'000'000;
  kv.answer_read(0, "a");
  stream.unsent = 0;
  session->on_drained(dummy);
  ASSERT_EQ(kv.reads.size(), 3u);
  EXPECT_EQ(kv.last_keyspace, api::KeyspaceRef());
}

// The client has closed its sending side, or has said QUIT, and reads slowly.
TEST_F(SessionTest, a_closing_connection_gets_its_postponed_replies) {
  feed("GET a\r\nGET b\r\nQUIT\r\n");
  stream.unsent = 20'000'000;
  kv.answer_read(0, "a");
  kv.answer_read(1, "b");
  EXPECT_FALSE(stream.closing);
  stream.unsent = 0;
  session->on_drained(dummy);
  ASSERT_EQ(kv.reads.size(), 4u);
  kv.answer_read(2, "a");
  kv.answer_read(3, "b");
  EXPECT_EQ(taken(), "$1\r\na\r\n$1\r\nb\r\n+OK\r\n");
  EXPECT_TRUE(stream.closing);
}

// Both reads want the same key. The first one is sent again, so the older answer to the second one is dropped.
TEST_F(SessionTest, a_read_that_is_sent_again_is_not_followed_by_an_older_answer) {
  feed("GET a\r\nGET a\r\n");
  stream.unsent = 20'000'000;
  kv.answer_read(0, "1");
  stream.unsent = 0;
  session->on_drained(dummy);
  ASSERT_EQ(kv.reads.size(), 3u);
  kv.answer_read(1, "1");
  kv.answer_read(2, "2");
  ASSERT_EQ(kv.reads.size(), 4u);
  kv.answer_read(3, "2");
  EXPECT_EQ(taken(), "$1\r\n2\r\n$1\r\n2\r\n");
}

// Whatever comes first, answers or room for them: every reply arrives, in order, and little is kept.
TEST_F(SessionTest, large_replies_arrive_however_slowly_the_client_reads) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    Rng rng(seed);
    const size_t first = kv.reads.size();
    const size_t requests = 200;
    const std::string value(300'000, 'v');
    for (size_t i = 0; i < requests; ++i) feed("GET k\r\n");
    size_t arrived = 0;
    for (size_t next = first; arrived < requests * (value.size() + 11);) {
      ASSERT_TRUE(next < kv.reads.size() || !stream.out.empty()) << "seed " << seed << ": no reply is on its way";
      for (uint64_t n = rng.below(40); n > 0 && next < kv.reads.size(); --n) {
        kv.answer_read(next++, value);
        stream.unsent = stream.out.size();
        ASSERT_LT(stream.unsent, 40'000'000u);
      }
      if (rng.chance(0.5)) continue;
      const bool was_high = stream.out.size() > (4u << 20);
      arrived += taken().size();
      stream.unsent = 0;
      if (was_high) session->on_drained(dummy);
    }
    EXPECT_EQ(arrived, requests * (value.size() + 11));
  }
}

// Replies that wait for an earlier one take memory, too.
TEST_F(SessionTest, replies_that_wait_for_an_earlier_one_are_limited) {
  std::string requests = "GET first\r\n";
  for (int i = 0; i < 40; ++i) requests += "GET k\r\n";
  feed(requests);
  const std::string value(1'000'000, 'v');
  for (size_t i = 1; i <= 40; ++i) kv.answer_read(i, value);
  kv.answer_read(0, "1");
  // The later ones were sent again, some at a time.
  for (size_t i = 41; i < kv.reads.size(); ++i) kv.answer_read(i, value);
  const std::string replies = taken();
  EXPECT_EQ(replies.size(), 7 + 40 * (value.size() + 12));
  EXPECT_GT(kv.reads.size(), 60u) << "at most 17 MB were kept";
}

// D19: an error is answered exactly once, in the place of its request.
TEST_F(SessionTest, D19_one_reply_per_request) {
  feed("SET a 1\r\nNOPE x\r\nGET\r\nSET a 1 EX 0\r\nECHO hi\r\n");
  EXPECT_EQ(taken(), "");
  std::exchange(kv.writes.at(0), nullptr)({.status = Status(ErrorCode::kOutcomeUnknown, "gone")});
  resume();
  EXPECT_EQ(
      taken(),
      "-UNKNOWN gone\r\n-ERR unknown command 'NOPE', with args beginning with: 'x' \r\n"
      "-ERR wrong number of arguments for 'get' command\r\n-ERR invalid expire time in 'set' command\r\n$2\r\nhi\r\n");
}

TEST_F(SessionTest, garbage_is_answered_and_closed_after_what_came_before) {
  feed("SET a 1\r\n*1\r\n!\r\n");
  EXPECT_FALSE(stream.closing);
  kv.answer_write(0);
  EXPECT_EQ(taken(), "+OK\r\n-ERR Protocol error: expected '$', got '!'\r\n");
  EXPECT_TRUE(stream.closing);
}

// A web page may make a browser send this to a node on its own host.
TEST_F(SessionTest, an_http_request_ends_the_connection_before_its_body) {
  const size_t commands = stats.commands.value();
  feed("POST / HTTP/1.1\r\nHost: localhost:6379\r\n\r\nSET a 1\r\n");
  EXPECT_TRUE(stream.closing);
  EXPECT_EQ(taken(), "");
  EXPECT_EQ(kv.writes.size(), 0u);
  EXPECT_EQ(stats.commands.value(), commands + 1);
  EXPECT_EQ(stats.protocol_errors.value(), 1u);
}

TEST_F(SessionTest, the_host_line_of_any_http_request_ends_the_connection) {
  feed("SET a 1\r\nPUT / HTTP/1.1\r\nhOsT: localhost\r\n\r\nSET b 1\r\n");
  EXPECT_EQ(kv.writes.size(), 1u);
  EXPECT_FALSE(stream.closing) << "earlier requests are still answered";
  kv.answer_write(0);
  EXPECT_TRUE(stream.closing);
  EXPECT_TRUE(taken().starts_with("+OK\r\n-ERR unknown command 'PUT'"));
}

TEST_F(SessionTest, a_client_that_ends_its_input_gets_its_replies) {
  feed("SET a 1\r\nGET b\r\nhalf a requ");
  EXPECT_TRUE(stream.handler->on_input_end(dummy));
  EXPECT_FALSE(stream.closing);
  kv.answer_write(0);
  EXPECT_FALSE(stream.closing);
  loop.run();
  kv.answer_read(0, "x");
  EXPECT_TRUE(stream.closing);
  EXPECT_EQ(taken(), "+OK\r\n$1\r\nx\r\n");
}

TEST_F(SessionTest, a_node_that_stops_answers_what_has_begun) {
  feed("INCR a\r\n");
  session->finish_and_close();
  feed("INCR a\r\n");
  EXPECT_EQ(kv.writes.size(), 1u);
  EXPECT_FALSE(stream.closing);
  kv.answer_write(0);
  EXPECT_TRUE(stream.closing);
  EXPECT_EQ(taken(), ":0\r\n");
}

TEST_F(SessionTest, an_idle_client_that_ends_its_input_is_closed) {
  EXPECT_TRUE(stream.handler->on_input_end(dummy));
  EXPECT_TRUE(stream.closing);
}

// --- Databases ---

TEST_F(SessionTest, a_numbered_database_is_created_when_it_is_selected) {
  feed("SELECT 1\r\nSET a 1\r\n");
  ASSERT_EQ(admin.changes.size(), 1u);
  EXPECT_EQ(std::get<api::CreateKeyspace>(admin.changes[0].request).name, "1");
  EXPECT_EQ(kv.writes.size(), 0u) << "SET must not reach database 0";
  loop.run();
  resume();
  ASSERT_EQ(kv.writes.size(), 1u);
  kv.answer_write(0);
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n");
  EXPECT_FALSE(session->keyspace().is_default());
  feed("SELECT 16\r\nSELECT -1\r\nSELECT 0\r\nSELECT 1\r\n");
  EXPECT_EQ(taken(), "-ERR DB index is out of range\r\n-ERR DB index is out of range\r\n+OK\r\n+OK\r\n");
  EXPECT_EQ(admin.changes.size(), 1u);
}

TEST_F(SessionTest, after_a_failed_select_nothing_reaches_the_database_before) {
  admin.outcome = Status(ErrorCode::kPrecondition, "not now");
  feed("SELECT 2\r\nSET a 1\r\nGET a\r\nPING\r\n");
  loop.run();
  resume();
  const std::string refused = "-ERR no database is selected, because SELECT 2 failed: select one\r\n";
  EXPECT_EQ(taken(), "-ERR database 2 could not be created, and no database is selected now: not now\r\n" + refused +
                         refused + "+PONG\r\n");
  EXPECT_EQ(kv.writes.size() + kv.reads.size(), 0u);
  feed("SELECT 0\r\nSET a 1\r\n");
  EXPECT_EQ(kv.writes.size(), 1u);
}

// --- Descriptions, as Redis 7.0 gives them ---

TEST_F(SessionTest, commands_are_listed_by_pattern_and_category) {
  feed("COMMAND LIST FILTERBY PATTERN GETR*\r\ncommand list filterby module json\r\n");
  EXPECT_EQ(taken(), "*1\r\n$8\r\ngetrange\r\n*0\r\n");
  feed("COMMAND LIST FILTERBY ACLCAT nope\r\nCOMMAND LIST FILTERBY x y\r\nCOMMAND LIST x\r\n");
  EXPECT_EQ(taken(), "*0\r\n-ERR syntax error\r\n-ERR syntax error\r\n");
  feed("COMMAND LIST FILTERBY ACLCAT string\r\n");
  const std::string strings = taken();
  EXPECT_NE(strings.find("\r\nincrbyfloat\r\n"), std::string::npos);
  EXPECT_EQ(strings.find("\r\ndel\r\n"), std::string::npos);
}

TEST_F(SessionTest, settings_are_named_as_the_client_spells_them) {
  settings.push_back(
      {.name = "maxmemory",
       .get = [] { return "5"; },
       .prepare =
           [](std::string_view) { return Result<std::function<void()>>(std::function<void()>([] { FAIL(); })); }});
  feed("CONFIG GET MaxMemory maxmemory max*\r\nCONFIG GET max*\r\n");
  EXPECT_EQ(taken(), "*2\r\n$9\r\nMaxMemory\r\n$1\r\n5\r\n*2\r\n$9\r\nmaxmemory\r\n$1\r\n5\r\n");
  feed("CONFIG SET maxmemory 1 MAXMEMORY 2\r\n");
  EXPECT_EQ(taken(), "-ERR CONFIG SET failed (possibly related to argument 'maxmemory') - duplicate parameter\r\n");
}

TEST_F(SessionTest, functions_can_be_deleted_although_there_are_none) {
  feed("FUNCTION FLUSH\r\nfunction flush async\r\nFUNCTION FLUSH x\r\nFUNCTION LIST\r\n");
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n-ERR FUNCTION FLUSH only supports SYNC|ASYNC option\r\n*0\r\n");
}

TEST_F(SessionTest, client_info_has_the_fields_of_redis) {
  feed("CLIENT INFO\r\n");
  EXPECT_EQ(
      taken(),
      "$250\r\nid=1 addr=p laddr=l fd=0 name= age=0 idle=0 flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=0 "
      "qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=client|info "
      "user=default redir=-1 resp=2 lib-name= lib-ver=\n\r\n");
}

TEST_F(SessionTest, a_client_that_is_gone_harms_nobody) {
  feed("SET a 1\r\nSET b 1\r\n");
  env::StreamHandler* const handler = std::exchange(stream.handler, nullptr);
  session.reset();
  handler->on_closed(dummy, Status());
  kv.answer_write(1);
  kv.answer_write(0);
  EXPECT_EQ(taken(), "");
}

TEST_F(SessionTest, the_requests_of_a_client_that_is_gone_run_to_their_end) {
  const flux::testing::ExpectProbe reached("a client leaves before its last requests have run");
  feed("INCR a\r\nDBSIZE\r\nPUBLISH c 1\r\nINCR b\r\n");
  std::exchange(stream.handler, nullptr)->on_closed(dummy, Status(ErrorCode::kUnavailable, "reset"));
  kv.answer_write(0);
  loop.run();
  kv.answer_read(0, "");
  loop.run();
  ASSERT_EQ(kv.writes.size(), 2U);
  EXPECT_FALSE(session->closed());
  std::exchange(kv.writes.back(), nullptr)({.status = Status(ErrorCode::kUnavailable, "no leader")});
  loop.run();
  EXPECT_TRUE(session->closed());
  EXPECT_EQ(taken(), "");
}

TEST_F(SessionTest, a_client_that_is_gone_leaves_no_session_with_half_a_request) {
  feed("INCR a\r\nDBSIZE\r\n*3\r\n$3\r\nSET\r\n");
  kv.answer_write(0);
  loop.run();
  kv.answer_read(0, "");
  loop.run();
  std::exchange(stream.handler, nullptr)->on_closed(dummy, Status(ErrorCode::kUnavailable, "reset"));
  loop.run();
  EXPECT_TRUE(session->closed());
}

TEST_F(SessionTest, a_flood_is_held_back) {
  std::string flood;
  for (int i = 0; i < 10'000; ++i) flood += "SET a 1\r\n";
  feed(flood);
  EXPECT_TRUE(stream.paused);
  EXPECT_LT(kv.writes.size(), 5000u);
  size_t answered = 0;
  while (answered < 10'000 && answered < kv.writes.size()) {
    kv.answer_write(answered++);
    resume();
  }
  EXPECT_EQ(answered, 10'000u);
}

// A group takes only so many bytes at once. The values of one client must not fill it.
TEST_F(SessionTest, large_writes_of_a_pipeline_wait_for_each_other) {
  const std::string value(1_MiB, 'v');
  for (int i = 0; i < 30; ++i) feed(fmt::format("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{}\r\n", value.size(), value));
  size_t answered = 0;
  while (answered < kv.writes.size()) {
    EXPECT_LE(kv.writes.size() - answered, 8u);
    kv.answer_write(answered++);
    resume();
  }
  EXPECT_EQ(answered, 30u);
}

// A client sends the whole transaction before it reads the answer to MULTI.
TEST_F(SessionTest, nothing_of_a_refused_transaction_takes_effect) {
  feed("MULTI\r\nINCR a\r\nNOSUCH\r\nMULTI\r\nEXEC\r\nINCR a\r\n");
  EXPECT_EQ(kv.writes.size(), 1u) << "only the last one";
  const std::string out = taken();
  EXPECT_TRUE(out.starts_with("+OK\r\n+QUEUED\r\n-ERR unknown command 'NOSUCH'")) << out;
  EXPECT_NE(out.find("-ERR MULTI calls can not be nested\r\n-EXECABORT "), std::string::npos) << out;
  kv.answer_write(0), taken();
  feed("MULTI\r\nINCR a\r\nDISCARD\r\nEXEC\r\nMULTI\r\nRESET\r\nDISCARD\r\n");
  EXPECT_EQ(kv.writes.size(), 1u);
  EXPECT_EQ(taken(),
            "+OK\r\n+QUEUED\r\n+OK\r\n-ERR EXEC without MULTI\r\n+OK\r\n+RESET\r\n-ERR DISCARD without MULTI\r\n");
}

TEST_F(SessionTest, resp3_after_hello) {
  feed("HELLO 3\r\nGET a\r\n");
  EXPECT_TRUE(taken().starts_with("%7\r\n$6\r\nserver\r\n"));
  std::exchange(kv.reads.at(0), nullptr)({.status = {}, .items = std::vector<api::Item>(1)});
  EXPECT_EQ(taken(), "_\r\n");
  feed("HELLO 2\r\n");
  taken();
  // HELLO does not change the replies to earlier requests.
  feed("GET a\r\nHELLO 3\r\n");
  std::exchange(kv.reads.at(1), nullptr)({.status = {}, .items = std::vector<api::Item>(1)});
  EXPECT_TRUE(taken().starts_with("$-1\r\n%7\r\n"));
  feed("HELLO 4\r\n");
  EXPECT_EQ(taken(), "-NOPROTO unsupported protocol version\r\n");
}

TEST(Door, refused_clients_take_no_place) {
  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  HeldService kv;
  testing::FakeAdmin admin{loop};
  const auto door = Door::open(network, {{.loop = &loop, .kv = &kv, .admin = &admin}}, {.connections_max = 2}).value();
  const auto ping = [&](const std::shared_ptr<env::testing::FakeWire>& wire) {
    wire->give("PING\r\n");
    return wire->take();
  };
  const auto one = network.dial();
  const auto two = network.dial();
  for (int i = 0; i < 5; ++i) {
    const auto refused = network.dial();
    EXPECT_EQ(ping(refused), "-ERR max number of clients reached\r\n");
    EXPECT_TRUE(refused->closed());
  }
  EXPECT_EQ(ping(two), "+PONG\r\n");
  one->hang_up();
  EXPECT_EQ(ping(network.dial()), "+PONG\r\n");
}

TEST_F(SessionTest, exec_writes_nothing_after_a_failed_watch) {
  feed("WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\n");
  std::exchange(kv.reads.at(0), nullptr)({.status = {ErrorCode::kTimeout, "no quorum"}});
  EXPECT_TRUE(taken().starts_with('-'));
  resume();
  EXPECT_EQ(taken(), "+OK\r\n+QUEUED\r\n*-1\r\n");
  EXPECT_TRUE(kv.writes.empty());
}

TEST_F(SessionTest, reads_are_linearizable_while_keys_are_watched) {
  const auto consistency_of = [&](std::string_view requests) {
    feed(requests);
    kv.answer_read(kv.reads.size() - 1, "x");
    return kv.last_consistency;
  };
  EXPECT_EQ(consistency_of("CLIENT CONSISTENCY stale\r\nWATCH a\r\n"), api::Consistency::kLinearizable);
  EXPECT_EQ(consistency_of("GET a\r\n"), api::Consistency::kLinearizable);
  EXPECT_EQ(consistency_of("UNWATCH\r\nGET a\r\n"), api::Consistency::kStale);
}

TEST(ScriptCache, only_loads_under_way_count_against_their_limit) {
  ScriptCache cache;
  HeldService catalog;
  const ScriptPtr script = cache.remember("sha", std::string(1000, ' '));
  std::vector<ErrorCode> codes;
  const auto load = [&] {
    cache.store(&catalog, script, 2000, [&](const Status& end) { codes.push_back(end.code()); });
  };
  const auto answer_as_stored = [&](size_t i) {
    const api::Item items[] = {{.found = true, .value = script->text}, {}, {}};  // the script, a sum and a mark
    std::exchange(catalog.reads.at(i), nullptr)({.status = {}, .items = items});
  };
  load();
  load();
  answer_as_stored(0);
  load();
  ASSERT_EQ(catalog.reads.size(), 2u);
  answer_as_stored(1);
  EXPECT_EQ(codes, (std::vector{ErrorCode::kOverloaded, ErrorCode::kOk, ErrorCode::kOk}));
}

}  // namespace
}  // namespace flux::server::resp
