// Goal: WAIT, sessions and the durability of a connection cover all its earlier writes, and no others.
#include "server/testing/session_test.h"

namespace flux::server::resp {
namespace {

TEST_F(SessionTest, wait_asks_each_written_group_after_the_earlier_writes) {
  feed("SET a 1\r\nMSET b 1 c 1\r\nWAIT 2 0\r\nPING\r\n");
  kv.answer_write_at(1, "1:9:3:0,2:4:3:0");
  loop.run();
  EXPECT_TRUE(kv.reads.empty());
  kv.answer_write_at(0, "1:8:3:0");
  loop.run();
  ASSERT_EQ(kv.reads.size(), 2U);
  kv.answer_copies(1, 3, true);
  kv.answer_copies(0, 1, false);
  EXPECT_EQ(kv.last_after, "1:9:3:0") << "without a timeout it asks again";
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n");
  kv.answer_copies(2, 2, true);
  loop.run();
  resume();
  EXPECT_EQ(taken(), ":2\r\n+PONG\r\n");
}

TEST_F(SessionTest, wait_tells_once_of_a_lost_write) {
  feed("SET a 1\r\n");
  kv.answer_write_at(0, "1:8:3:0");
  feed("WAIT 1 10\r\n");
  kv.answer_copies(0, 0, false, {ErrorCode::kLost, "gone"});
  feed("SET a 1\r\n");
  kv.answer_write_at(1, "1:5:4:1");
  feed("WAIT 1 10\r\n");
  ASSERT_EQ(kv.reads.size(), 2U);
  kv.answer_copies(1, 0, false, {ErrorCode::kUnavailable, "no leader"});
  EXPECT_EQ(taken(), "+OK\r\n-LOST gone\r\n+OK\r\n:0\r\n");
}

TEST_F(SessionTest, a_session_keeps_the_positions_of_both_timelines) {
  feed("CLIENT CONSISTENCY session=7:1\r\nSET a 1\r\nSET a 2\r\nCLIENT POSITION\r\n");
  kv.answer_write_at(0, "1:8:3:0");
  kv.answer_write_at(1, "1:5:4:1");
  loop.run();
  resume();
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n+OK\r\n$19\r\n1:8:3:0,1:5:4:1,7:1\r\n");
  feed("GET a\r\n");
  EXPECT_EQ(kv.last_after, "1:8:3:0,1:5:4:1,7:1");
  kv.answer_read(0, "x");
  feed("CLIENT CONSISTENCY session\r\nGET a\r\n");
  EXPECT_EQ(kv.last_after, "");
  kv.answer_read(1, "x");
  for (const char* bad : {"1", "1:2:3", "1:2:3:4:5", "1:2:3:", ":2", "1:2,,3:4"}) {
    EXPECT_FALSE(ReadLevel::parse(std::string("session=") + bad).ok()) << bad;
  }
}

TEST_F(SessionTest, a_repeated_read_keeps_the_promise_of_its_session) {
  for (const bool is_replaced : {false, true}) {
    const size_t first = kv.reads.size();
    feed("CLIENT CONSISTENCY session=1:8:3:0\r\nGET a\r\n");
    if (is_replaced) feed("CLIENT CONSISTENCY session\r\n");
    stream.unsent = 20'000'000;
    kv.answer_read(first, "x");
    stream.unsent = 0;
    session->on_drained(dummy);
    ASSERT_EQ(kv.reads.size(), first + 2);
    EXPECT_EQ(kv.last_consistency, is_replaced ? api::Consistency::kLinearizable : api::Consistency::kSession);
    EXPECT_EQ(kv.last_after, is_replaced ? "" : "1:8:3:0");
    kv.answer_read(first + 1, "x");
  }
}

TEST_F(SessionTest, a_session_tells_once_of_a_lost_write) {
  feed("CLIENT CONSISTENCY session=1:8:3:0,1:5:4:1\r\nGET a\r\n");
  kv.answer_copies(0, 0, false, {ErrorCode::kLost, "gone"});
  feed("GET a\r\n");
  EXPECT_EQ(kv.last_after, "1:5:4:1");
  kv.answer_read(1, "x");
}

TEST_F(SessionTest, wait_outlasts_an_outage_and_a_group) {
  admin.groups = {GroupId(7)};
  feed("SET a 1\r\nSET a 2\r\n");
  kv.answer_write_at(0, "2:900:3:0");
  kv.answer_write_at(1, "2:5:9:0");
  feed("WAIT 5 0\r\n");
  EXPECT_EQ(kv.last_after, "2:5:9:0") << "a new group has the id of the old one";
  loop.time = loop.time + Millis(5'000);
  kv.answer_copies(0, 0, false, {ErrorCode::kUnavailable, "no leader"});
  ASSERT_EQ(kv.reads.size(), 2U);
  kv.answer_copies(1, 0, false, {ErrorCode::kNotFound, "the group is gone"});
  EXPECT_EQ(kv.last_after, "7:0");
  kv.answer_copies(2, 6, true);
  EXPECT_EQ(taken(), "+OK\r\n+OK\r\n:6\r\n");
}

TEST_F(SessionTest, the_term_of_a_position_makes_no_timeline) {
  feed("CLIENT CONSISTENCY session\r\nSET a 1\r\nSET a 2\r\n");
  kv.answer_write_at(0, "2:8:3:196609");
  kv.answer_write_at(1, "2:10:3:262145");
  feed("GET a\r\n");
  EXPECT_EQ(kv.last_after, "2:10:3:262145");
  const api::Position position = ReadLevel::parse("session=" + kv.last_after)->after.at(0);
  EXPECT_EQ(std::pair(position.timeline, position.term), std::pair(uint64_t{1}, Term(4)));
  kv.answer_read(0, "2");
}

TEST_F(SessionTest, the_durability_holds_for_transactions_until_reset) {
  feed("CLIENT DURABILITY full\r\nMULTI\r\nSET a 1\r\nEXEC\r\n");
  EXPECT_EQ(kv.last_durability, ReplicationMode::kFull);
  std::exchange(kv.writes.at(0), nullptr)({.status = {ErrorCode::kOutcomeUnknown, "late"}});
  feed("RESET\r\nSET a 1\r\n");
  EXPECT_EQ(kv.last_durability, ReplicationMode::kAsync);
  kv.answer_write(1);
}

}  // namespace
}  // namespace flux::server::resp
