// Goal: requests that travel as one have the answers and the order that they would have alone.
#include <gmock/gmock.h>

#include "server/testing/session_test.h"

namespace flux::server::resp {
namespace {

class Runs : public SessionTest {
 protected:
  using Requests = std::vector<std::vector<std::string>>;
  Runs() { kv.knows_groups = true, admin.version = kVersion2; }

  // An empty value stands for a missing key.
  void answer(size_t i, const std::vector<std::string>& values) {
    std::vector<api::Item> items;
    for (const std::string& value : values) items.push_back({.found = !value.empty(), .value = value});
    const api::Position position{.group = *kv.group_for_run({}, kv.all_keys.at(i).front())};
    std::exchange(kv.reads.at(i), nullptr)({.status = {}, .items = items, .position = position});
  }
  void fail(size_t i, ErrorCode code, std::span<const api::Position> parts = {}) {
    std::exchange(kv.reads.at(i), nullptr)({.status = Status(code, "why"), .parts = parts});
  }
};

TEST_F(Runs, each_group_gets_one_request_and_each_read_its_own_reply) {
  feed("GET a1\r\nGET b1\r\nEXISTS a2\r\nGET\r\nGET a3\r\nGET b2\r\n");
  ASSERT_EQ(kv.all_keys, (Requests{{"a1", "a2", "a3"}, {"b1", "b2"}}));
  answer(1, {"x", ""});
  EXPECT_EQ(taken(), "");
  answer(0, {"y", "four", "z"});
  EXPECT_EQ(taken(),
            "$1\r\ny\r\n$1\r\nx\r\n:1\r\n-ERR wrong number of arguments for 'get' command\r\n$1\r\nz\r\n$-1\r\n");
}

TEST_F(Runs, another_kind_of_request_ends_a_run) {
  admin.keyspaces["1"] = {.id = KeyspaceId(7)};
  feed("GET a1\r\nGET a2\r\nEXISTS a1 a2\r\nGET a3\r\nMGET a1 a2\r\nGET a4\r\nSELECT 1\r\nGET a5\r\nGET a6\r\n");
  EXPECT_EQ(kv.all_keys, (Requests{{"a1", "a2"}, {"a1", "a2"}, {"a3"}, {"a1", "a2"}, {"a4"}, {"a5", "a6"}}));
  EXPECT_EQ(kv.last_keyspace.id, KeyspaceId(7));
}

TEST_F(Runs, a_write_waits_for_a_run_and_half_a_request_holds_none_back) {
  feed("GET a1\r\nGET a2\r\nGET a");
  ASSERT_EQ(kv.all_keys, (Requests{{"a1", "a2"}}));
  feed("3\r\nGET a4\r\nSET a1 v\r\n");
  answer(0, {"1", "2"});
  resume();
  EXPECT_EQ(kv.writes.size(), 0U);
  answer(1, {"3", "4"});
  resume();
  EXPECT_EQ(kv.writes.size(), 1U);
}

TEST_F(Runs, a_long_pipeline_has_several_runs) {
  std::string requests;
  for (size_t i = 0; i < 2 * ReadRun::kReadsMax + 3; ++i) requests += "GET a\r\n";
  feed(requests);
  using ::testing::SizeIs;
  EXPECT_THAT(kv.all_keys, ::testing::ElementsAre(SizeIs(ReadRun::kReadsMax), SizeIs(ReadRun::kReadsMax), SizeIs(3)));
}

TEST_F(Runs, the_error_of_one_key_does_not_reach_the_others) {
  const api::Position moved[2];
  for (const bool has_moved : {false, true}) {
    const size_t run = kv.reads.size();
    feed("GET a1\r\nGET a2\r\n");
    has_moved ? fail(run, ErrorCode::kUnavailable, moved) : fail(run, ErrorCode::kWrongType);
    ASSERT_EQ(kv.reads.size(), run + 3);
    fail(run + 1, ErrorCode::kWrongType);
    answer(run + 2, {"x"});
    EXPECT_EQ(taken(), "-WRONGTYPE why\r\n$1\r\nx\r\n");
  }
}

TEST_F(Runs, the_error_of_a_group_is_not_awaited_twice) {
  feed("GET a1\r\nGET a2\r\nGET b1\r\n");
  fail(0, ErrorCode::kUnavailable);
  answer(1, {"x"});
  EXPECT_EQ(kv.reads.size(), 2U);
  EXPECT_THAT(taken(), ::testing::MatchesRegex("(-[A-Z]+ why\r\n){2}[$]1\r\nx\r\n"));
}

TEST_F(Runs, a_run_behind_a_repeated_read_is_repeated) {
  feed("GET a\r\n");
  feed("GET a\r\nGET a\r\n");
  stream.unsent = 20'000'000;
  answer(0, {"1"});
  stream.unsent = 0;
  session->on_drained(dummy);
  answer(1, {"1", "1"});
  for (size_t i = 2; i < kv.reads.size(); ++i) answer(i, {"2"});
  EXPECT_EQ(taken(), "$1\r\n2\r\n$1\r\n2\r\n$1\r\n2\r\n");
}

TEST_F(Runs, a_read_that_passes_a_run_of_its_group_is_repeated_after_it) {
  feed("GET a1\r\nGET a2\r\n");
  feed("GET a2\r\n");
  feed("GET a2\r\nGET a3\r\n");
  answer(2, {"1", "1"});
  answer(1, {"1"});
  EXPECT_EQ(kv.reads.size(), 3U);
  answer(0, {"", "2"});
  ASSERT_EQ(kv.reads.size(), 6U);
  for (size_t i = 3; i < 6; ++i) answer(i, {"2"});
  EXPECT_EQ(taken(), "$-1\r\n$1\r\n2\r\n$1\r\n2\r\n$1\r\n2\r\n$1\r\n2\r\n");
}

TEST_F(Runs, a_read_that_passes_a_long_read_of_its_group_is_repeated_after_it) {
  feed("SINTERCARD 2 a1 a2\r\nGET a1\r\nGET b1\r\n");
  ASSERT_EQ(kv.all_keys, (Requests{{"a1", "a2"}, {"a1"}, {"b1"}}));
  answer(2, {"other"});
  answer(1, {"old"});
  EXPECT_EQ(kv.reads.size(), 3U);
  fail(0, ErrorCode::kWrongType);
  ASSERT_EQ(kv.all_keys.size(), 4U);
  answer(3, {"new"});
  EXPECT_THAT(taken(), ::testing::EndsWith("$3\r\nnew\r\n$5\r\nother\r\n"));
}

TEST_F(Runs, a_run_of_a_session_names_its_positions) {
  feed("CLIENT CONSISTENCY session\r\nSET a 1\r\n");
  kv.answer_write_at(0, "1:9:3:0");
  feed("GET a\r\n");
  const std::string alone = std::exchange(kv.last_after, {});
  ASSERT_NE(alone, "");
  feed("GET a1\r\nGET a2\r\n");
  EXPECT_EQ(kv.last_keys.size(), 2U);
  EXPECT_EQ(kv.last_after, alone);
}

TEST_F(Runs, a_client_may_leave_before_the_answer) {
  feed("GET a1\r\nGET a2\r\n");
  std::exchange(stream.handler, nullptr)->on_closed(dummy, Status());
  fail(0, ErrorCode::kWrongType);
  EXPECT_EQ(kv.reads.size(), 1U);
  EXPECT_EQ(session->describe().pending, 0U);
}

TEST_F(Runs, any_read_of_one_key_joins_and_those_that_the_answer_lacks_are_sent_again) {
  feed("GET a1\r\nEXISTS a2\r\nHEXISTS a3 f\r\nTTL a4\r\n");
  ASSERT_EQ(kv.all_keys, (Requests{{"a1", "a2", "a3", "a4"}}));
  using api::Aspect;
  EXPECT_EQ(kv.last_queries,
            (decltype(kv.last_queries){
                {Aspect::kString, ""}, {Aspect::kNothing, ""}, {Aspect::kHashValueSize, "f"}, {Aspect::kNothing, ""}}));
  answer(0, {"x", "y"});
  ASSERT_EQ(kv.all_keys, (Requests{{"a1", "a2", "a3", "a4"}, {"a3"}, {"a4"}}));
  answer(1, {""});
  answer(2, {"z"});
  EXPECT_EQ(taken(), "$1\r\nx\r\n:1\r\n:0\r\n:-1\r\n");
}

TEST_F(Runs, a_cluster_of_version_1_gets_only_runs_of_strings) {
  admin.version = kVersion1;
  feed("GET a1\r\nGET a2\r\nHLEN a3\r\nHLEN a4\r\n");
  EXPECT_EQ(kv.all_keys, (Requests{{"a1", "a2"}, {"a3"}, {"a4"}}));
}

TEST_F(Runs, only_small_writes_of_a_pipeline_may_wait_and_never_beyond_its_input) {
  feed("SET a 1\r\n");
  EXPECT_EQ(std::exchange(kv.write_calls, {}), "w");
  feed("SET a 1\r\nSET b " + std::string(5'000, 'v') + "\r\nSET c 1\r\n");
  EXPECT_EQ(std::exchange(kv.write_calls, {}), "jwjs");
  feed("SET a 1\r\nDBSIZE\r\nSET c 1\r\n");
  EXPECT_EQ(kv.write_calls, "js");
}

}  // namespace
}  // namespace flux::server::resp
