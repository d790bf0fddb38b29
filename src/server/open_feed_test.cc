// Goal: a time includes the changes of its own millisecond: as the first ones after it, and as the last ones until it.
#include "server/open_feed.h"

#include <gtest/gtest.h>

#include "base/hlc.h"

namespace flux::server {
namespace {

constexpr WallMillis kTime(1'769'860'800'123);  // 2026-01-31T12:00:00.123Z

TEST(OpenFeed, a_time_includes_its_millisecond) {
  const std::string text = "2026-01-31T12:00:00.123456Z";
  const Version before = parse_place(text, Edge::kBefore).value();
  const Version after = parse_place(text, Edge::kAfter).value();
  EXPECT_LT(before, version_at(kTime));
  EXPECT_EQ(before + 1, version_at(kTime));
  EXPECT_EQ(after + 1, version_at(WallMillis(kTime.value() + 1)));
}

TEST(OpenFeed, a_version_is_itself) {
  EXPECT_EQ(parse_place("115", Edge::kBefore).value(), Version(115));
  EXPECT_EQ(parse_place("115", Edge::kAfter).value(), Version(115));
}

TEST(OpenFeed, other_texts_are_refused) {
  for (const char* text : {"", "-1", "yesterday", "2026-01-31", "1969-01-01T00:00:00Z"}) {
    EXPECT_EQ(parse_place(text, Edge::kBefore).status().code(), ErrorCode::kInvalidArgument) << text;
  }
}

}  // namespace
}  // namespace flux::server
