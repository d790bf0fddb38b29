// Goal: a query means what it means in RediSearch, and a bad one is refused with its position.
#include "index/query.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/rng.h"
#include "index/terms.h"

namespace flux::index {
namespace {

using ::testing::HasSubstr;

const api::IndexDefinition kPeople{.schema = {{"city", "city"},
                                              {"age", "age", api::FieldKind::kNumeric},
                                              {.name = "a.b", .path = "c", .is_case_sensitive = true}}};

Row person(std::string_view city, double age) {
  return {.terms = {{tag_term(kPeople, 0, city)}, {number_term(1, age)}}};
}

bool finds(std::string_view query, const Row& row) {
  const Result<Condition> condition = parse_query(kPeople, query, {{"c", "a|b}"}, {"n", "30"}, {"open", "(30"}});
  EXPECT_TRUE(condition.ok() && condition->is_well_formed()) << query << ": " << condition.status().to_string();
  return condition.ok() && condition->holds_for(row, WallMillis(1));
}

std::string error_of(std::string_view query) { return parse_query(kPeople, query, {}).status().message(); }

TEST(Query, finds_tags_and_numbers) {
  const Row row = person("New York", 30);
  for (const char* query :
       {"*", "@city:{new york}", "@city:{ Oslo | NEW\\ YORK }", "@city : {\"New York\"}", "@city:{new*}",
        "@age:[30 30]", "@age:[30]", "@age:[(29.5,+inf]", "@age:[-inf $n]", "@age:[-$n (3.1e1]", "-@age:[0 1]", "--*",
        "@age:[1 2] @age:[1 2] | *", "( (@age:[30 30]) (-(@city:{x})) )"})
    EXPECT_TRUE(finds(query, row)) << query;
  for (const char* query :
       {"-*", "@city:{new}", "@city:{new\\*}", "@age:[(30 40]", "@age:[0 (30]", "@age:[40 20]", "@age:[$open inf]",
        "@age:[1 2] (@age:[1 2] | *)", "-@age:[1 2] @age:[1 2]", "@a\\.b:{new york}"})
    EXPECT_FALSE(finds(query, row)) << query;
}

TEST(Query, compares) {
  const Row row = person("New York", 30);
  for (const char* query :
       {"@age>=30", "@age <= $n", "(@age>29.5) @age<inf", "@age==30|@age==1", "@age!=-$n", "(@age == $n)", "@age>-inf",
        "@city==\"new york\"", "@city!=oslo", "(@city != $c)", "@a\\.b!=x"})
    EXPECT_TRUE(finds(query, row)) << query;
  for (const char* query : {"@age>30", "@age<30", "@age!=30", "@age==31", "@age>inf", "@city==new", "-@age>=1"})
    EXPECT_FALSE(finds(query, row)) << query;
  EXPECT_FALSE(finds("@age<1 | @age>=1", {.terms = {{tag_term(kPeople, 0, "a")}, {tag_term(kPeople, 2, "a")}}}));
  EXPECT_THAT(error_of("@city>1"), HasSubstr("no order"));
  EXPECT_THAT(error_of("@age>=x"), HasSubstr("offset 6: expected a number"));
  EXPECT_THAT(error_of("@age>(1"), HasSubstr("without '('"));
  EXPECT_THAT(error_of("ismissing(@age)"), HasSubstr("INDEXMISSING"));
}

TEST(Query, a_parameter_is_only_text) {
  EXPECT_TRUE(finds("@city:{$c}", person("a|b}", 1)));
  EXPECT_FALSE(finds("@city:{$c}", person("a", 1)));
}

TEST(Query, a_term_whose_deadline_has_passed_does_not_count) {
  EXPECT_FALSE(finds("@age:[1]", {.terms = {{number_term(1, 1), WallMillis(1)}}}));
  EXPECT_TRUE(finds("@age:[1]", {.terms = {{number_term(1, 1), WallMillis(2)}}}));
}

TEST(Query, an_error_has_its_offset) {
  EXPECT_THAT(error_of("@city:{a} @town:{b}"), HasSubstr("offset 11: the index has no field 'town'"));
  EXPECT_THAT(error_of("@age:[1 x]"), HasSubstr("offset 8: expected a number"));
  EXPECT_THAT(error_of("@age:{1}"), HasSubstr("NUMERIC"));
  EXPECT_THAT(error_of("hello"), HasSubstr("TEXT"));
  EXPECT_THAT(error_of("*=>[KNN 3 @v $v]"), HasSubstr("VECTOR"));
  EXPECT_THAT(error_of(std::string(100'000, '(')), HasSubstr("offset 129: a query may be nested"));
  EXPECT_THAT(error_of(std::string(100'000, '*')), HasSubstr("conditions and operators"));
  for (const char* query :
       {"", "(*", "*)", "* |", "@city:{}", "@city:{a", "@city:{a*b}", "@age:[nan 1]", "@age:[1 2 3]", "@city:{$x}"})
    EXPECT_THAT(error_of(query), HasSubstr("Syntax error at offset")) << query;
}

TEST(Query, the_narrowest_condition_is_the_cover) {
  const Ranges rare = parse_query(kPeople, "@age:[1]", {})->nodes[0].ranges;
  const auto cover_of = [&](std::string_view query) {
    return parse_query(kPeople, query, {})->narrowest_cover([&](const Ranges& ranges, uint64_t enough) {
      return ranges == rare ? 1'000 : enough;
    });
  };
  EXPECT_EQ(cover_of("@city:{a} -@city:{b} @age:[1] @age:[2 9]"), rare);
  EXPECT_EQ(cover_of("@age:[1] | @city:{a}")->size(), 2U);
  EXPECT_EQ(cover_of("@age:[1] | -@city:{a}"), std::nullopt);
}

TEST(Terms, have_the_order_of_their_values) {
  const double ascending[] = {-HUGE_VAL, -1e300, -1, -1e-300, 0, 5e-324, 1, 1.5, 1e300, HUGE_VAL};
  for (size_t i = 1; i < std::size(ascending); ++i)
    EXPECT_LT(number_term(1, ascending[i - 1]), number_term(1, ascending[i]));
  EXPECT_EQ(number_term(1, -0.0), number_term(1, 0));
  EXPECT_LT(tag_term(kPeople, 0, "a") + "\xFF", tag_term(kPeople, 0, std::string("a\0", 2)));
  EXPECT_NE(tag_term(kPeople, 0, std::string(999, 'a')), tag_term(kPeople, 0, std::string(998, 'a') + "b"));
  EXPECT_LE(tag_term(kPeople, 0, std::string(kTagBytesMax, '\0')).size(), kTermBytesMax);
  EXPECT_EQ(fold_case("ÅSE ŁÓDŹ Ÿ ΆΣΟΣ ЁЖ × ß"), "åse łódź ÿ άσοσ ёж × ß");
  EXPECT_EQ(fold_case("VIỆT ƠƯ İ ӘӨ ẞ Ἀ Ⱥ 漢 \xE1\xBA"), "việt ơư i әө ß ἀ ⱥ 漢 \xE1\xBA");
  EXPECT_NE(tag_term(kPeople, 2, "a"), tag_term(kPeople, 2, "A"));
}

TEST(Ranges, agree_with_sets) {
  Rng rng(1);
  const auto letter = [&] { return std::string(1, static_cast<char>('a' + rng.below(9))); };
  const auto has = [](const std::vector<api::KeyRange>& ranges, const std::string& key) {
    return std::ranges::any_of(ranges, [&](const api::KeyRange& each) { return each.start <= key && key < each.end; });
  };
  for (int round = 0; round < 2'000; ++round) {
    const std::vector<api::KeyRange> a{{letter(), letter()}, {letter(), letter()}},
        b{{letter(), letter()}, {letter(), letter()}};
    const Ranges left = subtract(unite(a), unite(b)), both = intersect(unite(a), unite(b));
    const std::string key = letter();
    ASSERT_EQ(left, unite(left));
    ASSERT_EQ(contains(left, key), has(a, key) && !has(b, key));
    ASSERT_EQ(contains(both, key), has(a, key) && has(b, key));
  }
}

}  // namespace
}  // namespace flux::index
