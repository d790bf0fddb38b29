// Goal: expressions compute what they say, and the steps of an aggregation work in their order and within their memory.
#include "search/pipeline.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace flux::search {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

std::string result_of(std::string_view text) {
  const Result<Expression> expression = Expression::parse(text);
  return expression.ok() ? text_of(expression->evaluate({{"n", 3.0}, {"info", "Oslo"}, {"digits", "10"}, {"a.b", 1.0}}))
                         : expression.status().message();
}

TEST(Expression, computes) {
  const std::pair<const char*, const char*> cases[] = {
      {"1 + 2 * 3 - 4", "3"},
      {"8 / 4 / 2", "1"},
      {"2 ^ 3 ^ 2", "512"},
      {"-2 ^ 2", "-4"},
      {"2 * -n", "-6"},
      {"(2 - @n)/2", "-0.5"},
      {"7 % 4 + 1e-1", "3.1"},
      {"1 / 0", "inf"},
      {"0 / 0", "nan"},
      {"@digits > 9", "1"},
      {"@digits > '9'", "0"},
      {"info == 'Oslo' && n < 4 || 0", "1"},
      {"1 || 1 && 0", "1"},
      {"!(n >= 3)", "0"},
      {"!exists(@none) && exists(@a\\.b)", "1"},
      {"@none + 1", ""},
      {"@none == 0", "0"},
      {"@none != 'a'", "1"},
      {"upper(\"a\\\"b\")", "A\"B"},
      {"startswith(@info, 'Os') + strlen(info) + floor(sqrt(5))", "7"}};
  for (const auto& [text, result] : cases) EXPECT_EQ(result_of(text), result) << text;
}

TEST(Expression, names_the_place_of_an_error) {
  EXPECT_THAT(result_of("1 + "), HasSubstr("offset 4"));
  EXPECT_THAT(result_of("split(@info)"), HasSubstr("'split' is not supported"));
  for (const char sign : {'(', '-', '!'}) EXPECT_THAT(result_of(std::string(9'999, sign)), HasSubstr("nested"));
  for (const char* text : {"", "1 2", "'a", "(1", "abs(1, 2)", "@", "n = 1"})
    EXPECT_THAT(result_of(text), HasSubstr("Syntax error")) << text;
}

// The rows have the numbers 0 to 999, and a city unless the number ends with 9.
Result<std::vector<std::string>> rows_after(const std::vector<Step>& steps, size_t bytes_max = 1_MiB) {
  FLUX_TRY(const std::unique_ptr<Pipeline> pipeline, Pipeline::make(steps, bytes_max));
  for (int i = 0; i < 1'000 && pipeline->wants_more(); ++i) {
    Row row{{"n", static_cast<double>(i)}};
    if (i % 10 != 9) row.push_back({"city", i % 2 == 0 ? "Oslo" : "Bergen"});
    FLUX_RETURN_IF_ERROR(pipeline->add(std::move(row)));
  }
  FLUX_RETURN_IF_ERROR(pipeline->finish());
  std::vector<std::string> rows;
  while (pipeline->ready_count() > 0) {
    rows.emplace_back();
    for (const Cell& cell : pipeline->take()) rows.back() += text_of(cell.value) + ";";
  }
  EXPECT_EQ(pipeline->bytes(), 0U);
  return rows;
}

TEST(Pipeline, groups_and_reduces) {
  using enum Reducer::Kind;
  const GroupBy by_city{{"city"},
                        {{kCount, "", "c"},
                         {kCountDistinct, "digit", "d"},
                         {kSum, "n", "s"},
                         {kMin, "n", "l"},
                         {kMax, "n", "m"},
                         {kAverage, "n", "a"},
                         {kMin, "city", "x"}}};
  EXPECT_THAT(
      rows_after({Apply{"n % 10", "digit"}, by_city, SortBy{{{"city", true}}}}).value(),
      ElementsAre("Oslo;500;5;249500;0;998;499;;", "Bergen;400;4;199600;1;997;499;;", ";100;1;50400;9;999;504;;"));
  EXPECT_THAT(rows_after({by_city, Filter{"c > 100"}, GroupBy{{}, {{kSum, "c", "all"}}}}).value(), ElementsAre("900;"));
  EXPECT_THAT(rows_after({by_city, Filter{"n > 1"}}).status().message(), HasSubstr("the rows have no 'n'"));
}

TEST(Pipeline, sorts_and_limits_in_the_order_of_its_steps) {
  const SortBy order{{{"city"}, {"n", true}}};
  EXPECT_THAT(rows_after({order, Limit{1, 2}}).value(), ElementsAre("995;Bergen;", "993;Bergen;"));
  EXPECT_THAT(rows_after({Limit{8, 3}, order}).value(), ElementsAre("10;Oslo;", "8;Oslo;", "9;"));
  EXPECT_THAT(rows_after({SortBy{{{"city", true}}, 2}}).value(), ElementsAre("0;Oslo;", "2;Oslo;"));
}

TEST(Pipeline, keeps_to_its_memory) {
  EXPECT_TRUE(rows_after({SortBy{{{"n", true}}}, Limit{0, 5}}, 10'000).ok());
  EXPECT_EQ(rows_after({SortBy{{{"n"}}}, Filter{"0"}}, 10'000).status().code(), ErrorCode::kTooLarge);
  EXPECT_EQ(rows_after({GroupBy{{"n"}, {}}, Filter{"0"}}, 10'000).status().code(), ErrorCode::kTooLarge);
}

TEST(Pipeline, knows_its_inputs_and_when_it_has_enough) {
  const std::vector<Step> steps{Apply{"a + b", "b"}, Apply{"1", "c"}, Filter{"c || d"}, Limit{0, 1}};
  const std::unique_ptr<Pipeline> pipeline = Pipeline::make(steps, 1_MiB).value();
  EXPECT_THAT(pipeline->inputs(), ElementsAre("a", "b", "d"));
  EXPECT_TRUE(pipeline->wants_more() && pipeline->add({}).ok());
  EXPECT_FALSE(pipeline->wants_more());
}

}  // namespace
}  // namespace flux::search
