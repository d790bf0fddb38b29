// Goal: a door without change feeds refuses reads of the past. tests/cluster/test_as_of.py checks the answers.
#include "server/read_as_of.h"

#include <gtest/gtest.h>

namespace flux::server {
namespace {

TEST(ReadAsOf, is_refused_without_feeds) {
  Status status;
  read_as_of({.loop = nullptr, .kv = nullptr}, api::KeyspaceRef(), "key", "1",
             [&status](const Result<std::optional<PastValue>>& past) { status = past.status(); });
  EXPECT_EQ(status.code(), ErrorCode::kUnsupported);
}

}  // namespace
}  // namespace flux::server
