// Goal: a reader gets one change for each key of a request, which leads to the key's final state and names all causes.
#include "client/feed_join.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace flux::client {
namespace {

using api::Change;
using api::ChangeCause;
using api::ChangeKind;
using ::testing::ElementsAre;

Change written(std::string_view key, std::string_view value, uint64_t previous, uint64_t version = 9) {
  return {.version = Version(version), .previous = Version(previous), .key = key, .value = value};
}
Change cleared(std::string_view start, std::string_view end) {
  return {.kind = ChangeKind::kClear,
          .cause = ChangeCause::kDeleteRange,
          .version = Version(9),
          .key = start,
          .value = end};
}
Change edited(ChangeCause cause, std::string_view edits) {
  return {.cause = cause, .version = Version(9), .key = "h", .type = api::ValueType::kHash, .edits = edits};
}

// "set a=2 <5 [expired set]": the event, the key, its value or edits, the previous version, and the steps.
std::vector<std::string> joined(std::vector<Change> changes) {
  std::deque<std::string> texts;
  join_repeated(changes, texts);
  std::vector<std::string> lines;
  for (const Change& change : changes) {
    std::vector<std::string_view> steps;
    for (const Change& step : api::steps_of(change)) steps.push_back(api::event_of(step));
    lines.push_back(change.kind == ChangeKind::kClear
                        ? "clear"
                        : fmt::format("{} {}={}{} <{} [{}]", api::event_of(change), change.key, change.value,
                                      change.edits, change.previous.value(), fmt::join(steps, " ")));
  }
  return lines;
}

TEST(FeedJoin, joins_only_within_a_request) {
  EXPECT_THAT(joined({written("a", "1", 0, 8), written("a", "2", 8), written("b", "1", 0), written("a", "3", 9),
                      written("a", "4", 9, 10)}),
              ElementsAre("set a=1 <0 [set]", "set a=3 <8 [set set]", "set b=1 <0 [set]", "set a=4 <9 [set]"));
}

TEST(FeedJoin, keeps_the_expiry_of_a_lock_that_is_taken_at_once) {
  const Change expired{.kind = ChangeKind::kExpire,
                       .cause = ChangeCause::kExpiry,
                       .version = Version(9),
                       .previous = Version(5),
                       .key = "a"};
  EXPECT_THAT(joined({expired, written("a", "2", 0)}), ElementsAre("set a=2 <5 [expired set]"));
  const auto apart = [&](uint64_t after) {
    std::vector<Change> changes = {written("b", "1", 0), expired, written("a", "2", 0)};
    set_expiries_apart(changes, Version(after));
    return joined(changes);
  };
  EXPECT_THAT(apart(7), ElementsAre("expired a= <5 [expired]", "set b=1 <0 [set]", "set a=2 <0 [set]"));
  EXPECT_THAT(apart(8), ElementsAre("set b=1 <0 [set]", "set a=2 <5 [expired set]"));
}

TEST(FeedJoin, keeps_the_causes_and_edits_of_a_hash) {
  EXPECT_THAT(joined({edited(ChangeCause::kHashPut, "x"), edited(ChangeCause::kSetExpiry, ""),
                      edited(ChangeCause::kHashDelete, "y")}),
              ElementsAre("hdel h=xy <0 [hset persist hdel]"));
}

TEST(FeedJoin, a_key_that_is_written_and_then_cleared_is_deleted) {
  EXPECT_THAT(joined({written("a", "1", 5), written("c", "1", 0), cleared("", "c")}),
              ElementsAre("del a= <5 [set]", "set c=1 <0 [set]", "clear"));
}

TEST(FeedJoin, a_key_that_is_written_again_follows_the_clear) {
  EXPECT_THAT(joined({written("a", "1", 5), cleared("", ""), written("a", "2", 0), written("a", "3", 9)}),
              ElementsAre("clear", "set a=3 <0 [set set set]"));
}

}  // namespace
}  // namespace flux::client
