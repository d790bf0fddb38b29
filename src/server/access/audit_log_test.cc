// Goal: repeated acts take few lines of the audit stream, and none goes uncounted.
#include <gtest/gtest.h>
#include "server/access/audit_line.h"

namespace flux::server::access {
namespace {

TEST(AuditLog, like_acts_have_a_first_line_and_one_with_the_number_of_the_others) {
  AuditLog log;
  for (uint64_t port = 0; port < 100; ++port)
    AuditLine(&log, WallMillis(port), {"ann", "host:" + std::to_string(port), ""}, "KEYS", "", Repeats::kCounted)
        .end({});
  log.close_minutes(WallMillis(59'000));
  EXPECT_EQ(log.newest().size(), 1U);
  log.close_minutes(WallMillis(61'000));
  ASSERT_EQ(log.newest().size(), 2U);
  EXPECT_EQ(log.newest()[0].count, 99U);
}

TEST(AuditLog, strangers_with_many_names_cannot_flood_it) {
  uint64_t lines = 0, acts = 0;
  AuditLog log([&](const api::AuditEvent& event) { ++lines, acts += event.count; });
  for (int i = 0; i < 50'000; ++i)
    AuditLine(&log, WallMillis(1), {std::to_string(i), "host:1", ""}, "login", "", Repeats::kCountedRefusals)
        .end_as("denied");
  log.close_minutes(WallMillis(61'000));
  EXPECT_LT(lines, 2'000U);
  EXPECT_EQ(acts, 50'000U);
}

TEST(AuditLog, an_act_without_an_answer_has_an_unknown_outcome) {
  AuditLog log;
  {
    const AuditLine dropped(&log, WallMillis(1), {}, "FLUSHALL");
  }
  EXPECT_EQ(log.newest().at(0).outcome, "unknown: no answer");
}

}  // namespace

}  // namespace flux::server::access
