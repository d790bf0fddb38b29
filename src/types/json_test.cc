// Goal: JSON is read as RFC 8259 says, and a path finds what RedisJSON finds.
#include "types/json.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace flux::types::json {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

std::vector<std::string_view> values_at(std::string_view path, std::string_view text) {
  return select(check(text).value(), Path::parse(path).value());
}

TEST(Json, takes_all_kinds_of_values) {
  for (const char* text : {"0", "-0.5e+10", " null ", "true", "[]", "{ }", R"({"a" : [1, {"b":"\u00e4\\"}]})"})
    EXPECT_TRUE(check(text).ok()) << text;
  EXPECT_EQ(compact(R"({ "a b" : [ 1 , "\" " ] })"), R"({"a b":[1,"\" "]})");
}

TEST(Json, names_the_place_of_an_error) {
  for (const char* text :
       {"", "01", "1.", "-", "+1", "[1,]", "{\"a\"}", "{a:1}", "\"\\x\"", "\"\\u12\"", "\"\n\"", "nul", "1 2"})
    EXPECT_FALSE(check(text).ok()) << text;
  EXPECT_THAT(check("[1, ?]").status().message(), HasSubstr("offset 4"));
  EXPECT_TRUE(check(std::string(kDepthMax, '[') + std::string(kDepthMax, ']')).ok());
  EXPECT_FALSE(check(std::string(kDepthMax + 1, '[') + std::string(kDepthMax + 1, ']')).ok());
  EXPECT_FALSE(check(std::string(1'000'000, '[')).ok());
}

TEST(Json, strings_lose_their_escapes) {
  EXPECT_EQ(text_of(R"("a\n\"\/\u0041\u00e4\u20ac\ud83d\ude00")"), "a\n\"/A\xC3\xA4\xE2\x82\xAC\xF0\x9F\x98\x80");
  EXPECT_EQ(text_of("1.50"), "1.50");
}

TEST(Json, paths_select_members_and_elements) {
  const std::string_view text = R"({"a": {"b": 1, "b": 2}, "x.y": [3, [4], {"c": 5}], "\u007a": 6})";
  EXPECT_THAT(values_at("$.a.b", text), ElementsAre("2"));
  EXPECT_THAT(values_at("a.b", text), ElementsAre("2"));
  EXPECT_THAT(values_at(R"($["x.y"][*])", text), ElementsAre("3", "[4]", R"({"c": 5})"));
  EXPECT_THAT(values_at("$['x.y'][-1].c", text), ElementsAre("5"));
  EXPECT_THAT(values_at("$.z", text), ElementsAre("6"));
  EXPECT_THAT(values_at(".", text), ElementsAre(text));
  for (const char* path : {"$.a[0]", "$['x.y'][3]", "$['x.y'][-4]", "$.z.z"})
    EXPECT_THAT(values_at(path, text), IsEmpty());
  for (const char* path : {"", "$..a", "$.", "$[", "$[1.5]", "$[?(@.a)]", "$a"})
    EXPECT_FALSE(Path::parse(path).ok()) << path;
}

}  // namespace
}  // namespace flux::types::json
