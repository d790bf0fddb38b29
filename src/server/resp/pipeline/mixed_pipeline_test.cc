// Goal: the commands of a mixed run keep their order, whatever becomes of the run.
#include <gmock/gmock.h>

#include "api/errors.h"
#include "server/testing/session_test.h"

namespace flux::server::resp {
namespace {

class MixedRuns : public SessionTest {
 protected:
  using Sent = std::vector<std::pair<size_t, size_t>>;
  MixedRuns() { kv.knows_groups = true, admin.version = kVersion3; }

  // A letter for each result: '+' is a write, '-' a read that was left out, and any other one the value of a read.
  void answer(size_t i, std::string_view results) {
    api::WriteReply reply;
    for (const char& letter : results) {
      reply.results.push_back(letter == '+'   ? api::CommandResult{.applied = true}
                              : letter == '-' ? api::CommandResult{.code = ErrorCode::kOverloaded}
                                              : api::look_result({.found = true, .value = {&letter, 1}}, {}));
    }
    std::exchange(kv.writes.at(i), nullptr)(std::move(reply));
    loop.run();
  }
  void fail(size_t i, ErrorCode code) {
    std::exchange(kv.writes.at(i), nullptr)({.status = Status(code, "why")});
    loop.run();
  }
};

TEST_F(MixedRuns, each_group_gets_one_and_the_next_round_waits_for_all) {
  feed("PERSIST a\r\nGET a2\r\nGET b\r\nMGET a a3\r\nSET a 1\r\nGET a\r\n");
  feed("SET b 1\r\nGET b\r\n");
  ASSERT_EQ(kv.mixed_runs, (Sent{{6, 4}, {1, 0}}));
  answer(1, "q");
  EXPECT_EQ(kv.writes.size(), 2U);
  answer(0, "+prs+t");
  EXPECT_EQ(taken(), ":1\r\n$1\r\np\r\n$1\r\nq\r\n*2\r\n$1\r\nr\r\n$1\r\ns\r\n+OK\r\n$1\r\nt\r\n");
  EXPECT_EQ(kv.mixed_runs.back(), (Sent::value_type{2, 0}));
}

TEST_F(MixedRuns, a_read_that_was_left_out_is_repeated_before_later_writes) {
  feed("PERSIST a\r\nGET a\r\n");
  feed("SET a 1\r\n");
  answer(0, "+-");
  EXPECT_EQ(kv.writes.size(), 1U);
  kv.answer_read(0, "x");
  loop.run();
  answer(1, "+");
  EXPECT_EQ(taken(), ":1\r\n$1\r\nx\r\n+OK\r\n");
}

TEST_F(MixedRuns, a_key_stays_in_one_run_when_its_shard_moves) {
  feed("PERSIST a\r\nGET a\r\n");
  feed("SET a 1\r\nGET a\r\n");
  kv.group_offset = -1;
  feed("SET a 2\r\n");
  answer(0, "+x");
  EXPECT_EQ(kv.mixed_runs, (Sent{{2, 0}, {3, 2}}));
}

TEST_F(MixedRuns, a_group_that_is_away_fails_the_writes_of_later_rounds_too) {
  feed("PERSIST a\r\nGET a\r\nSET a 1\r\nSET a 2\r\nSET a 3\r\nSET b 1\r\n");
  answer(1, "+");
  fail(0, ErrorCode::kTooLarge);
  fail(2, ErrorCode::kUnavailable);
  kv.answer_read(0, "x");
  loop.run();
  EXPECT_EQ(kv.writes.size(), 3U);
  EXPECT_THAT(taken(), ::testing::EndsWith("why\r\n+OK\r\n"));
}

TEST_F(MixedRuns, too_much_work_is_sent_again_in_halves) {
  feed("PERSIST a\r\nGET a\r\nPERSIST a\r\nGET a\r\nPERSIST a\r\nGET a\r\n");
  fail(0, ErrorCode::kTooLarge);
  answer(1, "+x+");
  EXPECT_EQ(kv.mixed_runs, (Sent{{6, 4}, {3, 2}, {3, 1}}));
}

TEST_F(MixedRuns, at_a_full_node_each_command_gets_its_own_verdict) {
  feed("APPEND a 1\r\nTTL a\r\nDEL a\r\n");
  fail(0, ErrorCode::kOutOfMemory);
  fail(1, ErrorCode::kOutOfMemory);
  EXPECT_EQ(kv.writes.size(), 2U);
  kv.answer_read(0, "");
  loop.run();
  answer(2, "+");
  EXPECT_THAT(taken(), ::testing::MatchesRegex("-OOM [a-z]*\r\n:-1\r\n:1\r\n"));
}

TEST_F(MixedRuns, after_an_unknown_outcome_no_write_and_no_overwritten_read_is_repeated) {
  feed("PERSIST a\r\nGET a\r\nGET a2\r\nSET a 1\r\n");
  fail(0, ErrorCode::kOutcomeUnknown);
  EXPECT_EQ(kv.writes.size(), 1U);
  ASSERT_EQ(kv.all_keys, (std::vector<std::vector<std::string>>{{"a2"}}));
  kv.answer_read(0, "x");
  EXPECT_THAT(taken(), ::testing::MatchesRegex("-UNKNOWN .*the read has no answer.*\nx\r\n-UNKNOWN .*"));
}

TEST_F(MixedRuns, the_next_round_waits_until_the_client_reads) {
  feed("PERSIST a\r\nGET a\r\nSET a 1\r\n");
  feed("GET a\r\nSET a 2\r\n");
  stream.unsent = kUnsentBytesMax + 1;
  answer(0, "+x+");
  EXPECT_EQ(kv.writes.size(), 1U);
  stream.unsent = 0;
  stream.handler->on_drained(dummy);
  loop.run();
  EXPECT_EQ(kv.mixed_runs, (Sent{{3, 2}, {2, 1}}));
}

TEST_F(MixedRuns, other_requests_wait_for_a_run_but_not_for_mere_writes) {
  feed("PERSIST a\r\nPERSIST a\r\nMSET a 1 a2 2\r\n");
  EXPECT_EQ(kv.mixed_runs, Sent());
  for (size_t i = 0; i < 3; ++i) answer(i, "+");
  admin.keyspaces["1"] = {.id = KeyspaceId(7)};
  feed("PERSIST a\r\nGET a\r\nSELECT 1\r\n");
  answer(3, "+-");
  EXPECT_EQ(kv.last_keyspace, api::KeyspaceRef());
  kv.answer_read(0, "x");
  resume();
  EXPECT_EQ(session->keyspace().id, KeyspaceId(7));
}

TEST_F(MixedRuns, a_slow_group_delays_earlier_replies_only_until_a_timer) {
  loop.keeps_timer = true;
  for (size_t round = 0; round < 2; ++round) {
    loop.newest_timer = nullptr;
    feed("PERSIST a\r\nGET a\r\nPERSIST b\r\nGET b\r\n");
    answer(2 * round, "+x");
    if (round == 0) answer(1, "+y");  // in time
  }
  EXPECT_LT(stream.flushed, stream.out.size());
  if (loop.newest_timer) loop.newest_timer();
  EXPECT_EQ(stream.flushed, stream.out.size());
}

class Chains : public MixedRuns {
 protected:
  Chains() { admin.version = kVersion4; }

  void refuse_as_out_of_turn(size_t i) {
    std::exchange(kv.writes.at(i), nullptr)({.status = api::out_of_turn()});
    loop.run();
  }
};

TEST_F(Chains, each_group_gets_one_and_a_read_before_a_write_of_its_key_is_firm) {
  feed("PERSIST a\r\nGET a\r\nGET b\r\nMSET a 1 a2 2\r\nGET a\r\n");
  EXPECT_EQ(kv.links, "012.-");
  EXPECT_EQ(kv.mixed_runs, (Sent{{2, 2}, {1, 0}, {1, 0}}));
  answer(0, "+x"), answer(1, "++"), answer(2, "y"), answer(3, "z");
  EXPECT_EQ(taken(), ":1\r\n$1\r\nx\r\n$1\r\nz\r\n+OK\r\n$1\r\ny\r\n");
}

TEST_F(Chains, the_links_behind_a_refused_one_come_again_behind_it) {
  feed("PERSIST a\r\nGET a\r\nMSET a 1 a2 2\r\nGET a\r\n");
  fail(0, ErrorCode::kOutOfMemory);
  refuse_as_out_of_turn(1);
  EXPECT_EQ(kv.writes.size(), 3U);
  refuse_as_out_of_turn(2);
  answer(3, "+");
  EXPECT_EQ(kv.links, "012.-") << "MSET waits for the read of its key";
  kv.answer_read(0, "x");
  loop.run();
  EXPECT_EQ(kv.links, "012.-01.");
  answer(4, "++"), answer(5, "1");
  EXPECT_EQ(taken(), ":1\r\n$1\r\nx\r\n+OK\r\n$1\r\n1\r\n");
}

TEST_F(Chains, a_link_that_a_later_one_has_passed_is_not_sent_again) {
  feed("PERSIST a\r\nGET a\r\nMSET a 1 a2 2\r\n");
  fail(0, ErrorCode::kPrecondition);
  answer(1, "++");
  EXPECT_EQ(kv.writes.size(), 2U);
  EXPECT_THAT(taken(), ::testing::MatchesRegex("-ERR why.*the read has no answer.*OK\r\n"));
}

TEST_F(Chains, a_group_without_chains_gets_each_request_by_itself) {
  feed("PERSIST a\r\nMSET a 1 a2 2\r\nGET a\r\n");
  for (size_t i = 0; i < 3; ++i) refuse_as_out_of_turn(i);
  EXPECT_EQ(kv.links, "012.-01.");
  refuse_as_out_of_turn(4), refuse_as_out_of_turn(5);
  answer(3, "+"), answer(6, "++");
  kv.answer_read(0, "1");
  EXPECT_EQ(taken(), ":1\r\n+OK\r\n$1\r\n1\r\n");
}

TEST_F(Chains, a_message_waits_for_the_requests_before_it_and_holds_none_back) {
  feed("SET a 1\r\nPUBLISH c 1\r\nSET a 2\r\nMULTI\r\nSET a 3\r\nPUBLISH c 2\r\nEXEC\r\nSUBSCRIBE c\r\n");
  ASSERT_EQ(kv.writes.size(), 3U);
  EXPECT_FALSE(session->is_subscriber());
  answer(0, "+");
  EXPECT_THAT(taken(), ::testing::StartsWith("+OK\r\n:0\r\n"));
}

TEST_F(Chains, a_job_follows_its_data_in_another_group) {
  feed("SET a1 x\r\nLPUSH queue 1\r\nSET a2 x\r\nLPUSH queue 2\r\n");
  EXPECT_EQ(kv.writes.size(), 1U);
  answer(0, "+");
  EXPECT_EQ(kv.mixed_runs, (Sent{{3, 0}}));
  EXPECT_EQ(kv.last_level, api::CrossGroup::kOrdered);
}

TEST_F(Chains, a_job_follows_its_data_at_a_gateway_that_knows_one_group) {
  kv.one_group = GroupId(1);
  feed("SET a1 x\r\nLPUSH queue 1\r\n");
  EXPECT_EQ(kv.writes.size(), 1U);
}

TEST_F(Chains, a_job_leaves_with_its_data_at_a_node_that_knows_one_group) {
  kv.one_group = GroupId(1), kv.level = api::CrossGroup::kAtomic;
  feed("SET a1 x\r\nLPUSH queue 1\r\n");
  EXPECT_EQ(kv.writes.size(), 2U);
}

TEST_F(Chains, jobs_without_other_writes_go_to_their_groups_at_once) {
  feed("LPUSH a 1\r\nLPUSH b 1\r\nSET c 1\r\nSET d 1\r\n");
  EXPECT_EQ(kv.links, "----");
}

}  // namespace
}  // namespace flux::server::resp
