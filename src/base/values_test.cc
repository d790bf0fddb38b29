// Goal: a value means the same however people spell it, and a file however their editor saves it. An ambiguous text is
// refused.
#include "base/values.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/text_file.h"

namespace flux {
namespace {

TEST(TypedValues, lists_are_trimmed) {
  EXPECT_THAT(split_list(" a , b,\n\tc\r\n"), ::testing::ElementsAre("a", "b", "c"));
  EXPECT_THAT(split_list("a,"), ::testing::ElementsAre("a", ""));
  EXPECT_TRUE(split_list(" \n").empty());
}

TEST(TypedValues, percent_escapes) {
  bool is_bad = false;
  EXPECT_EQ(percent_decoded("a%20b+%2541%2f", &is_bad), "a b+%41/");
  EXPECT_FALSE(is_bad);
  for (const char* text : {"%", "a%4", "%4g", "100% sure"}) {
    is_bad = false;
    EXPECT_EQ(percent_decoded(text, &is_bad), text);
    EXPECT_TRUE(is_bad) << text;
  }
}

TEST(TypedValues, switches) {
  for (const char* yes : {"yes", "True", "ON", " y", "1"}) EXPECT_EQ(parse_switch(yes), true) << yes;
  for (const char* no : {"No", "FALSE", "off\r", "n", "0"}) EXPECT_EQ(parse_switch(no), false) << no;
  for (const char* bad : {"", "2", "maybe"}) EXPECT_FALSE(parse_switch(bad)) << bad;
}

TEST(TypedValues, whole_numbers) {
  for (const char* text : {"1500000", " +1500000 ", "1_500_000", "1.5e+06", "15E5", "01500000"}) {
    EXPECT_EQ(parse_whole_number(text), 1'500'000U) << text;
  }
  for (const char* bad : {"", "-1", "1.000", "1,000", "1 000", "1.55e1", "1e", "1e99", "_1", "0x1", "1k", "inf"}) {
    EXPECT_FALSE(parse_whole_number(bad)) << bad;
  }
}

TEST(TypedValues, sizes) {
  for (const char* text : {"1GiB", "1gb", "1Gi", "1 GB", "1024mib", "1073741824", "1073741824 B", "1.073741824e+09"}) {
    EXPECT_EQ(parse_size(text), 1_GiB) << text;
  }
  EXPECT_EQ(parse_size("1.5GiB"), 1536_MiB);
  EXPECT_EQ(parse_size("2G"), 2'000'000'000U);
  EXPECT_EQ(parse_size("2G", UnitLetter::kBinary), 2_GiB);
  for (const char* bad : {"", "GiB", "-1kb", "1,5GiB", "1.5", "1.2.3kb", "1gbit", "0.0001kb", "8388608TiB"}) {
    EXPECT_FALSE(parse_size(bad)) << bad;
  }
}

TEST(TypedValues, durations) {
  for (const char* text : {"90m", "1.5h", "1h30m", "1H 30M", "1 hour 30 min", "5400s", "5400000ms"}) {
    EXPECT_EQ(parse_duration(text), Millis(5'400'000)) << text;
  }
  EXPECT_EQ(parse_duration("0"), Micros(0));
  EXPECT_EQ(parse_duration("2d"), Millis(172'800'000));
  for (const char* bad : {"", "5", "s", "-5s", "1h30", "1,5s", "1month", "0.1us", "9223372036854775807us1us"}) {
    EXPECT_FALSE(parse_duration(bad)) << bad;
  }
}

TEST(TypedValues, a_capital_m_is_a_minute_only_where_it_cannot_be_a_month) {
  for (const char* ambiguous : {"1M", " 6 M ", "1.5M", "1e1M", "1M15d", "1M 12h", "2M2M"}) {
    EXPECT_FALSE(parse_duration(ambiguous)) << ambiguous;
  }
  for (const char* text : {"1m", "1MIN", "1 Minute", "0H1M", "0d 1M", "0M60S", "60000MS"}) {
    EXPECT_EQ(parse_duration(text), Millis(60'000)) << text;
  }
}

TEST(TypedValues, dates) {
  constexpr WallMillis kNoon(1'769'860'800'000);
  for (const char* text : {"2026-01-31T12:00:00Z", "2026-01-31 12:00:00z", "2026-01-31 12:00 UTC",
                           "2026-01-31T14:00:00+02:00", "2026-01-31 14:00:00 +0200", "2026-01-31 14:00:00+02",
                           "2026-01-31T14:00:00 02:00", "2026-01-31T06:30:00.000-05:30"}) {
    EXPECT_EQ(parse_date_time(text).value(), kNoon) << text;
  }
  EXPECT_EQ(parse_date_time("2026-01-31T12:00:00,123999Z").value(), kNoon + 123);
  EXPECT_THAT(parse_date_time("2026-01-31 12:00:00").status().message(), ::testing::HasSubstr("no time zone"));
  for (const char* bad : {"", "2026-02-30T12:00:00Z", "2026-01-31T24:00:00Z", "01/02/2026 12:00Z", "2026-01-31",
                          "1969-12-31T12:00:00Z", "2026-01-31T12:00:00+2", "2026-01-31 12:00 CET"}) {
    EXPECT_FALSE(parse_date_time(bad).ok()) << bad;
  }
}

TEST(TextFile, is_the_same_however_it_was_saved) {
  using namespace std::string_view_literals;
  for (const std::string_view bytes : {"a\nb"sv, "a\r\nb"sv, "a\rb"sv, "\xEF\xBB\xBF\x61\n\xEF\xBB\xBF\x62"sv,
                                       "\xFF\xFE\x61\0\r\0\n\0\x62\0"sv, "\xFE\xFF\0a\0\n\0b"sv, "a\0\n\0b\0"sv}) {
    EXPECT_EQ(decode_text_file(bytes), "a\nb");
    EXPECT_EQ(first_line_of_file(bytes), "a");
  }
  EXPECT_EQ(decode_text_file("\xFF\xFE\xE9\0\xAC\x20\x3D\xD8\x11\xDD"sv), "\u00E9\u20AC\U0001F511");
  EXPECT_EQ(decode_text_file("\xFF\xFE\x7F\0\x80\0\xFF\x07\0\x08\xFF\xFF\0\xD8\0\xDC"sv),
            "\x7F\xC2\x80\xDF\xBF\xE0\xA0\x80\xEF\xBF\xBF\xF0\x90\x80\x80");
  EXPECT_EQ(first_line_of_file(" caf\xE9 \n"), " caf\xE9 ") << "spaces and other encodings may be part of a password";
}

}  // namespace
}  // namespace flux
