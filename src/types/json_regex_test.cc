// Goal: a regular expression finds what others find, in time that is linear in the text.
#include "types/json_regex.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <regex.h>

#include "base/rng.h"

namespace flux::types::json {
namespace {

bool finds(std::string_view pattern, std::string_view text) {
  Budget budget(1'000'000);
  const bool is_in = Regex::compile(pattern, budget).value().is_in(text, budget);
  EXPECT_TRUE(budget.ok()) << pattern;
  return is_in;
}

TEST(JsonRegex, knows_classes_places_and_flags) {
  const std::string_view cases[][3] = {// A pattern, a text with a match, and one without.
                                       {"^\\d{2,3}$", "123", "1234"},
                                       {"(?i)^stra[ß]E$", "STRAße", "STRASSE"},
                                       {"(?i:a)b", "Ab", "AB"},
                                       {"(?i)a(?-i)b|c", "Ab", "C"},
                                       {"(?i)[^a-c]", "d", "B"},
                                       {"^.$", "€", "\n"},
                                       {"(?s)a.b", "a\nb", "ab"},
                                       {"(?m)^b$", "a\nb\nc", "ab\nc"},
                                       {"\\bon\\b", "go on.", "gone"},
                                       {"\\Bon\\B", "gone", "on"},
                                       {"\\A[\\w-]+\\s\\S\\z", "a-_ .", "a  "},
                                       {"[]x][[:upper:]\\D]", "]!", "x1"},
                                       {"\\x41\\x{20AC}\\.\\t", "A€.\t", "A€x\t"},
                                       {"(?P<n>a)(?<m>b)+?c", "abbc", "ac"}};
  for (const auto& [pattern, with, without] : cases) {
    EXPECT_TRUE(finds(pattern, with)) << pattern;
    EXPECT_FALSE(finds(pattern, without)) << pattern;
  }
}

TEST(JsonRegex, refuses_what_is_malformed_unknown_or_large) {
  for (const std::string& pattern : std::vector<std::string>{
           "(", ")", "[a", "[b-a]", "*", "a{2,1}", "a{", "\\", "\\1", "\\p{L}", "(?=a)", "(?<!a)", "\\x4", "[a&&b]",
           "(a{200}){200}", "a{99999999999999999999}", std::string(kPatternBytesMax + 1, 'a'),
           std::string(100, '(') + std::string(100, ')')}) {
    Budget budget(1'000'000);
    EXPECT_THAT(Regex::compile(pattern, budget).status().message(), ::testing::HasSubstr("at offset")) << pattern;
  }
}

TEST(JsonRegex, does_not_backtrack) {
  for (const char* pattern : {"^(a+)+b", "(a|aa)*b", "(a*)*(a*)*b", "(()*)*b"})
    EXPECT_FALSE(finds(pattern, std::string(10'000, 'a')));
  Budget budget(1'000);
  EXPECT_FALSE(Regex::compile("b", budget)->is_in(std::string(10'000, 'a') + "b", budget));
  EXPECT_EQ(budget.failure().code(), ErrorCode::kTooLarge);
}

std::string draw_pattern(Rng& rng, int depth) {
  constexpr const char* kAtoms[] = {"a", "b", "c", ".", "[ab]", "[^a]"};
  constexpr const char* kTimes[] = {"", "", "", "*", "+", "?", "{2}", "{0,2}", "{2,}"};
  std::string pattern;
  for (uint64_t left = 1 + rng.below(3); left > 0; --left) {
    pattern += depth > 0 && rng.chance(0.3) ? "(" + draw_pattern(rng, depth - 1) + ")" : kAtoms[rng.below(6)];
    pattern += kTimes[rng.below(9)];
    if (left > 1 && rng.chance(0.3)) pattern += '|';
  }
  return pattern;
}

TEST(JsonRegex, agrees_with_posix) {
  Rng rng(1);
  for (int round = 0; round < 500; ++round) {
    const std::string pattern = "^(" + draw_pattern(rng, 2) + ")$";
    regex_t posix;
    ASSERT_EQ(regcomp(&posix, pattern.c_str(), REG_EXTENDED | REG_NOSUB), 0) << pattern;
    for (std::string text; text.size() < 7; text += static_cast<char>('a' + rng.below(3)))
      EXPECT_EQ(finds(pattern, text), regexec(&posix, text.c_str(), 0, nullptr, 0) == 0) << pattern << " " << text;
    regfree(&posix);
  }
}

}  // namespace
}  // namespace flux::types::json
