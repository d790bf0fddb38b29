// Goal: a path finds what it finds in RedisJSON, within its budget, and no bytes break the parsers.
#include "types/json_path.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/rng.h"
#include "types/testing/json_trial.h"

namespace flux::types::json {
namespace {

constexpr std::string_view kShop =
    R"({"most": 5, "a b": {"it's": 1, "\u00e4": 2}, "row": [0, 1, 2, 3, 4], "pets": [)"
    R"({"name": "Rex", "age": 3, "toys": ["ball", "rope"]}, {"name": "mia", "age": 7.0, "like": "^m"},)"
    R"({"name": "Bo", "age": null, "toys": ["ball", "rope"], "tame": true}]})";

// The matches with spaces between them, or the error.
std::string matches_of(std::string_view path, std::string_view text = kShop, uint64_t steps = 1'000'000) {
  const Result<JsonPath> parsed = JsonPath::parse(path);
  if (!parsed.ok()) return parsed.status().message();
  Budget budget(steps);
  Document document(text, budget);
  std::string all;
  for (const Node* const match : find(document, parsed->steps)) all.append(all.empty() ? "" : " ").append(match->text);
  return budget.ok() ? all : budget.failure().message();
}

constexpr std::pair<std::string_view, std::string_view> kPathCases[] = {
    {"$.most", "5"},
    {"row[-1]", "4"},
    {".row.[0]", "0"},
    {"$.a b.*", "1 2"},
    {R"($["a b"]['it\'s', "ä"])", "1 2"},
    {"$.row[3, 0,3]", "3 0 3"},
    {"$.row[5,-6,99999999999999999999]", ""},
    {"$.row[1:3]", "1 2"},
    {"$.row[-2:]", "3 4"},
    {"$.row[:-3]", "0 1"},
    {"$.row[-9::2]", "0 2 4"},
    {"$.row[1::9223372036854775807]", "1"},
    {"$.row[3:1]", ""},
    {"$[0]", ""},
    {"$..age", "3 7.0 null"},
    {"..toys[1]", R"("rope" "rope")"},
    {"$.pets..[0]..name", R"("Rex")"},
    {"$.row[?(@ > 1 && @ <= 3)]", "2 3"},
    {"$.row[?@==0 || @>2 && @<4]", "0 3"},
    {"$.row[?((@==0 || @>2) && 1<@)]", "3 4"},
    {"$.pets[?(@.age==7)].age", "7.0"},
    {"$.pets[?(@.age<$.most)].age", "3"},
    {"$.pets[?(@.age==null)].name", R"("Bo")"},
    {"$.pets[?(@.tame!=true)].age", "3 7.0"},
    {"$.pets[?(@.like)].age", "7.0"},
    {"$.pets[?(@.name>='Rex')].age", "3 7.0"},
    {"$.pets[?(@.name>1)]", ""},
    {R"($.pets[?(@.toys[*]=="rope")].age)", "3 null"},
    {"$.pets[?(@.toys==$.pets[0].toys)].age", "3 null"},
    {"$.pets[?(@.toys[?(@=~'^b')])].age", "3 null"},
    {R"($.pets[?(@.name =~ "(?i)^\w{2}X")].age)", "3"},
    {"$.pets[?(@.name=~@.like)].age", "7.0"},
    {"$['a b'][?(@>1)]", "2"},
};

TEST(JsonPath, finds_names_places_slices_and_what_filters_pass) {
  for (const auto& [path, expected] : kPathCases) EXPECT_EQ(matches_of(path), expected) << path;
  EXPECT_EQ(matches_of("$..a", R"({"b":{"a":1},"a":{"a":2}})"), R"({"a":2} 1 2)");
  EXPECT_EQ(matches_of("$.*", R"({"a":1,"b":2,"\u0061":3})"), "3 2");
  EXPECT_EQ(matches_of("$a", R"({"$a":1})"), "1");
}

TEST(JsonPath, names_the_place_of_an_error) {
  for (const char* path : {"", "$.", "$..", "$[", "$[]", "$[1,]", "$[1,'a']", "$['a", "$[::0]", "$[0]a", "$[?()]",
                           "$[?(@.a=1)]", "$[?(@==[1])]", "$[?(@ &&)]"})
    EXPECT_THAT(matches_of(path), ::testing::HasSubstr("malformed at offset")) << path;
  EXPECT_THAT(matches_of("$[?" + std::string(10'000, '(')), ::testing::HasSubstr("nested"));
  EXPECT_THAT(matches_of(std::string(kPathBytesMax + 1, 'a')), ::testing::HasSubstr("65536 bytes"));
  EXPECT_THAT(matches_of("$..[?(@=~'(')]"), ::testing::HasSubstr("regular expression"));
  EXPECT_EQ(matches_of("$[?(@=~@)]", R"(["(", "a"])"), R"("a")");
}

TEST(JsonPath, sixteen_filters_may_be_nested_with_or_without_parentheses) {
  const auto nested = [](size_t levels, std::string_view open, std::string_view close) {
    std::string path = "$";
    for (size_t i = 0; i < levels; ++i) path.append("[?").append(open).append("@");
    for (size_t i = 0; i < levels; ++i) path.append(close).append("]");
    return path;
  };
  for (const auto& [open, close] : {std::pair("", ""), std::pair("(", ")"), std::pair(" ( ", " ) ")}) {
    EXPECT_TRUE(JsonPath::parse(nested(16, open, close)).ok()) << open;
    EXPECT_FALSE(JsonPath::parse(nested(17, open, close)).ok()) << open;
  }
  EXPECT_FALSE(JsonPath::parse(nested(9, "((", "))")).ok());
  EXPECT_TRUE(JsonPath::parse(nested(8, "(", ")"), kVersion3).ok());
  EXPECT_FALSE(JsonPath::parse(nested(9, "(", ")"), kVersion3).ok());
}

TEST(JsonPath, work_that_grows_exponentially_ends_with_the_budget) {
  const std::string deep = std::string(100, '[') + std::string(100, ']');
  std::string descents = "$", filters = "$";
  for (int i = 0; i < 7; ++i) descents += "..*", filters = "$..[?" + filters + "]";
  for (const std::string& path : {descents, filters})
    EXPECT_THAT(matches_of(path, deep, 100'000), ::testing::HasSubstr("too many steps"));
}

TEST(JsonPath, damaged_paths_and_documents_are_refused_or_work) {
  constexpr std::string_view kBytes = "$@.*[](){}?:,'\"\\=<>!~&|-+019ae \n\x80\xF0";
  Rng rng(1);
  int matched = 0;
  for (int round = 0; round < 5'000; ++round) {
    std::string input(kPathCases[rng.below(std::size(kPathCases))].first);
    const size_t path_bytes = input.size();
    input.append("\n").append(kShop);
    for (uint64_t left = 1 + rng.below(2); left > 0; --left) {
      const size_t at = rng.below(rng.chance(0.7) ? path_bytes : input.size());
      input.replace(at, rng.below(2), rng.below(3), kBytes[rng.below(kBytes.size())]);
    }
    matched += testing::try_path_and_document(input) ? 1 : 0;
  }
  EXPECT_GT(matched, 500);
}

}  // namespace
}  // namespace flux::types::json
