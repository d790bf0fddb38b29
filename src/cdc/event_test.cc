// Goal: a line of a stream is understood, or refused with a reason.
#include "cdc/event.h"

#include <gtest/gtest.h>

#include "cdc/testing/lines.h"

namespace flux::cdc {
namespace {

TEST(StreamLine, ReadsAChange) {
  const Result<Event> event = parse_event(set_line("k", "v", 17, 16));
  ASSERT_TRUE(event.ok()) << event.status().message();
  EXPECT_EQ(event->op, "set");
  EXPECT_EQ(event->key, "k");
  EXPECT_EQ(event->value, "v");
  EXPECT_EQ(event->version, Version(17));
  EXPECT_EQ(event->previous, Version(16));
  EXPECT_EQ(event->key_hash, std::string("k") + std::string(15, '\0'));
  EXPECT_FALSE(parse_event(del_line("k", 18, 17))->value.has_value());
}

TEST(StreamLine, ReadsBytesThatAreNoText) {
  const std::string line =
      R"({"id":")" + id_for_test("k", 1) + R"(","op":"set","key_base64":"AP8=","value_base64":"","version":"1"})";
  const Result<Event> event = parse_event(line);
  ASSERT_TRUE(event.ok()) << event.status().message();
  EXPECT_EQ(event->key, std::string("\0\xff", 2));
  EXPECT_EQ(event->value, "");
}

TEST(StreamLine, RefusesWhatIsNone) {
  for (const std::string_view line : {"", "7", "{", "{}", R"({"op":7})", R"({"op":"set","key":"k"})",
                                      R"({"op":"set","id":"17-abc"})", R"({"op":"del","id":"17-zz"})"}) {
    EXPECT_EQ(parse_event(line).status().code(), ErrorCode::kCorruption) << line;
  }
  // A damaged line is shown, but not all of a long one.
  EXPECT_LT(parse_event(std::string(100'000, 'x')).status().message().size(), 200);
}

TEST(StreamLine, ShowsForeignBytesAsText) {
  EXPECT_TRUE(parse_event("a\n\x1b[2J\xff").status().message().ends_with(R"('a\x0a\x1b[2J\xff')"));
}

TEST(StreamLine, LosesItsValuesButNotItsId) {
  std::string line = set_line("k", "value", 17);
  line.insert(line.find(R"("version")"), R"("old":"before",)");
  EXPECT_EQ(parse_event(without_old_value(line))->value, "value");
  EXPECT_EQ(without_old_value(line).find("before"), std::string::npos);
  EXPECT_TRUE(without_values(line).starts_with(line.substr(0, line.find(R"("cause")"))));
  EXPECT_NE(without_values(line).find(R"("value_size":5)"), std::string::npos);
  EXPECT_EQ(parse_event(without_values(line))->value, std::nullopt);
}

TEST(StreamLine, KnowsMarksWithoutParsing) {
  EXPECT_EQ(place_in(resolved_line(17)), "17");
  EXPECT_EQ(place_in(mark_line("begin", "", "", "")), "");
  EXPECT_EQ(place_in(mark_line("progress", "5.6.AAE", "a \"name\"", "")), "5.6.AAE");
  EXPECT_EQ(parse_event(mark_line("progress", "5.6.AAE", "a \"name\"", ""))->keyspace, "a \"name\"");
  EXPECT_EQ(place_in(set_line("k", R"({\"op\":\"resolved\",\"place\":\"9\"})", 1)), std::nullopt);
}

TEST(StreamPlace, IsAVersionOrAmongTheKeys) {
  EXPECT_EQ(version_of("17"), Version(17));
  EXPECT_EQ(version_of("17.18.AAE"), Version(17));
  EXPECT_EQ(version_of(""), Version());
  EXPECT_EQ(version_of("nonsense"), Version());
  EXPECT_TRUE(is_among_keys("17.18.AAE"));
  EXPECT_FALSE(is_among_keys("17"));
  EXPECT_EQ(with_all_keys("17"), "17.17.");
  EXPECT_EQ(with_all_keys("17.18.AAE"), "17.17.");
  EXPECT_EQ(with_all_keys(""), "");
}

}  // namespace
}  // namespace flux::cdc
