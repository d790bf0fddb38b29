// Goal: a command that answers later cannot leave its client waiting, and each wait is counted under its name.
#include <gmock/gmock.h>

#include "server/testing/session_test.h"

namespace flux::server::resp {
namespace {

class PendingReplies : public SessionTest {
 protected:
  // Leaves the session with a current request.
  PendingReplies() { feed("PING\r\n"), taken(); }
};

TEST_F(PendingReplies, each_reason_holds_later_requests_back_and_is_counted_with_its_time) {
  for (size_t reason = 1; reason < api::kFirstWaitOfNode; ++reason) {
    SCOPED_TRACE(api::kWaitNames[reason]);
    PendingReply pending = session->defer(static_cast<Wait>(reason));
    feed("ECHO a\r\n");
    EXPECT_TRUE(stream.paused);
    loop.time = loop.time + Micros(5);
    pending.finish(Status());
    resume();
    EXPECT_EQ(taken(), "+OK\r\n$1\r\na\r\n");
    UsageTotals totals;
    stats.usage.add_to(totals);
    EXPECT_EQ(totals.waits[reason].count, 1U);
    EXPECT_EQ(totals.waits[reason].micros, 5U);
  }
}

TEST_F(PendingReplies, a_reply_that_is_dropped_becomes_an_error_and_the_connection_goes_on) {
  {
    const PendingReply dropped = session->defer(Wait::kFeed);
    feed("PING\r\n");
  }
  resume();
  EXPECT_EQ(taken(), "-UNKNOWN the command has ended without a reply\r\n+PONG\r\n");
}

TEST_F(PendingReplies, requests_wait_for_the_last_pause) {
  Pause first(*session, Wait::kUsers), second(*session, Wait::kIndex);
  feed("PING\r\n");
  second.end(), second.end();
  resume();
  EXPECT_EQ(taken(), "");
  first.end();
  resume();
  EXPECT_EQ(taken(), "+PONG\r\n");
}

}  // namespace
}  // namespace flux::server::resp
