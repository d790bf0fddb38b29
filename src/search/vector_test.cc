// Goal: without a graph a search for vectors is exact, whatever the data. With one it finds nearly all, with any filter
// and after any changes, and its links survive a restart.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <hwy/targets.h>

#include <cmath>
#include <ranges>

#include "base/rng.h"
#include "search/testing/groups.h"

namespace flux::search::testing {
namespace {

using api::DistanceMetric;
using index::Vector;
using ::testing::HasSubstr;

constexpr DistanceMetric kMetrics[] = {DistanceMetric::kL2, DistanceMetric::kInnerProduct, DistanceMetric::kCosine};

api::IndexDefinition index_of(api::VectorOptions options) {
  options.type = api::ElementType::kFloat64;
  return {.schema = {{.name = "v", .path = "v", .kind = api::FieldKind::kVector, .vector = options},
                     {.name = "n", .path = "n", .kind = api::FieldKind::kNumeric}}};
}

void put_vector(Groups& groups, uint64_t key, Vector vector, double number) {
  groups.put(std::to_string(key), Document{.fields = {numbers(std::move(vector)), numbers({number})}});
}

// The distances and keys of the documents whose number is below a bound, the nearest first.
using Truth = std::vector<std::pair<double, std::string>>;
Truth truth_of(const Groups& groups, const Vector& origin, double below = HUGE_VAL) {
  Truth all;
  for (const auto& [key, document] : groups.documents) {
    if (document.fields[0].is_missing || document.fields[1].numbers[0] >= below) continue;
    all.emplace_back(index::distance(groups.definition.schema[0].vector.metric, origin, document.fields[0].numbers),
                     key);
  }
  std::ranges::sort(all);
  return all;
}

Truth hits_of(const Found& found) {
  Truth hits;
  for (const Hit& hit : found.hits) hits.emplace_back(hit.distances.at(0).value(), api::decoded_key(hit.encoded_key));
  return hits;
}

Truth first_of(Truth truth, size_t count) { return truth.resize(std::min(truth.size(), count)), truth; }

TEST(Vectors, distances_are_those_of_their_names) {
  const Vector one{3, 4, 0, 0, 0}, other{0, 8, 0, 0, 6}, zeros(5), huge{3e200, 4e200, 0, 0, 0};
  EXPECT_EQ(index::distance(DistanceMetric::kL2, one, other), 61);
  EXPECT_EQ(index::distance(DistanceMetric::kInnerProduct, one, other), -31);
  EXPECT_DOUBLE_EQ(index::distance(DistanceMetric::kCosine, one, other), 0.36);
  EXPECT_NEAR(index::distance(DistanceMetric::kCosine, huge, other), 0.36, 1e-12);
  EXPECT_EQ(index::distance(DistanceMetric::kCosine, zeros, zeros), 1);
}

// Each kind of data makes codes poor in another way.
Vector draw_odd_vector(Rng& rng, size_t dimensions, uint64_t kind) {
  const double scales[] = {1, 1e-25, 1e9, rng.chance(0.05) ? 1e200 : 1, rng.chance(0.3) ? 0.0 : 1, 1, 1, 1};
  const double offset = kind == 5 ? 1e6 : kind == 6 ? 300.0 * static_cast<double>(rng.below(3)) : 0;
  Vector vector(dimensions);
  for (double& element : vector) element = offset + scales[kind] * (rng.unit() - 0.5);
  for (size_t i = 0; kind == 7 && i < dimensions; ++i) vector[i] = i < 4 ? static_cast<double>(rng.below(3)) : 1;
  return vector;
}

void expect_exact_answers(Groups& groups, Rng& rng, const Vector& origin) {
  const uint64_t count = rng.between(1, 12), below = rng.between(1, 10);
  const index::Parameters parameters{{"v", bytes_of<double>(origin)}, {"k", std::to_string(count)}};
  const Truth truth = truth_of(groups, origin, static_cast<double>(below));
  const Found nearest = groups.ask(fmt::format("@n:[0 ({}]=>[KNN $k @v $v]", below), {}, parameters).value();
  ASSERT_EQ(nearest.total, std::min<uint64_t>(count, truth.size()));
  ASSERT_EQ(hits_of(nearest), first_of(truth, std::min<uint64_t>(count, 10)));
  if (truth.empty()) return;

  const double radius = truth[rng.below(truth.size())].first;
  Truth inside(std::from_range, truth | std::views::filter([&](const auto& each) { return each.first <= radius; }));
  const bool is_descending = rng.chance(0.5);
  if (is_descending) std::ranges::stable_sort(inside, std::greater(), &Truth::value_type::first);
  const Found range =
      groups
          .ask(fmt::format("@v:[VECTOR_RANGE {} $v]=>{{$YIELD_DISTANCE_AS: d; $EPSILON: 0.1}} @n<{}", radius, below),
               {.condition = {}, .sort_by = "d", .is_descending = is_descending}, parameters)
          .value();
  ASSERT_EQ(range.total, inside.size());
  ASSERT_EQ(hits_of(range), first_of(inside, 10));
}

TEST(Vectors, a_scan_is_exact_for_any_data_and_instructions) {
  const std::vector<int64_t> targets = hwy::SupportedAndGeneratedTargets();
  portion_halvings = 5;
  Rng rng(1);
  for (uint64_t round = 0; round < 72 && !HasFailure(); ++round) {
    SCOPED_TRACE(round);
    hwy::SetSupportedTargetsForTest(targets[rng.below(targets.size())]);
    const uint32_t dimensions = std::array{5U, 70U, 290U}[round / 24];
    Groups groups(index_of({.dimensions = dimensions, .metric = kMetrics[round % 3]}), rng.between(1, 2));
    for (int step = 0; step < 240; ++step) {
      const uint64_t kind = step < 120 ? round % 8 : (round + round / 8) % 8;
      rng.chance(0.1)
          ? groups.put(std::to_string(rng.below(90)), std::nullopt)
          : put_vector(groups, rng.below(90), rng.chance(0.05) ? Vector() : draw_odd_vector(rng, dimensions, kind),
                       static_cast<double>(rng.below(10)));
      groups.tidy(rng.below(3));
      if (step % 20 == 19) expect_exact_answers(groups, rng, draw_odd_vector(rng, dimensions, kind));
    }
  }
  hwy::SetSupportedTargetsForTest(0);
  portion_halvings = 0;
}

TEST(Vectors, the_nearest_of_all_groups_are_sorted_afterwards) {
  Groups groups(index_of({.dimensions = 1}), 3);
  for (uint64_t key = 0; key < 40; ++key) put_vector(groups, key, {static_cast<double>(key)}, static_cast<double>(key));
  const Question by_number{.condition = {}, .sort_by = "n", .is_descending = true, .limit = 2};
  const Found found =
      groups.ask("* => [KNN 5 @v $v EF_RUNTIME 9 AS d]", by_number, {{"v", bytes_of<double>({0})}}).value();
  EXPECT_EQ(found.total, 5U);
  EXPECT_EQ(hits_of(found), (Truth{{16, "4"}, {9, "3"}}));
}

TEST(Vectors, a_bad_vector_in_a_query_is_refused) {
  Groups groups(index_of({.dimensions = 2}), 1);
  const auto error_of = [&](std::string_view query, const Vector& origin) {
    return groups.ask(query, {}, {{"v", bytes_of<double>(origin)}}).status().message();
  };
  EXPECT_THAT(error_of("*=>[KNN 1 @v $v]", {1}), HasSubstr("has 8 bytes, and the field needs 16"));
  EXPECT_THAT(error_of("@v:[VECTOR_RANGE 1 $v]", {1, NAN}), HasSubstr("NaN"));
  EXPECT_THAT(error_of("*=>[KNN -1 @v $v]", {1, 2}), HasSubstr("count of KNN"));
  EXPECT_THAT(error_of("*=>[KNN 1 @v $v AS n]", {1, 2}), HasSubstr("name of a field"));
  EXPECT_THAT(error_of("*=>[KNN 1 @v $v] @n>1", {1, 2}), HasSubstr("end of the query"));
}

// Like embeddings, the vectors have few dimensions that matter. The number of a key follows the first of those.
class Embeddings : public ::testing::Test {
 protected:
  static constexpr uint64_t kKeys = 5'000;
  static constexpr uint32_t kDimensions = 64;

  static api::IndexDefinition graph_of(DistanceMetric metric, uint32_t links = 8) {
    return index_of({.dimensions = kDimensions,
                     .metric = metric,
                     .has_graph = true,
                     .links = links,
                     .ef_construction = 60,
                     .ef_runtime = 32});
  }
  Vector draw() {
    Vector vector(kDimensions);
    if (has_any_length) {
      const double length = std::exp(rng.unit() + rng.unit() + rng.unit());
      for (size_t i = 0; i < kDimensions; ++i) vector[i] = length * (rng.unit() - 0.5) / std::sqrt(1 + i);
      return vector;
    }
    for (size_t i = 0; i < kDimensions; ++i)
      vector[i] = offset + (i < 8 ? rng.unit() - 0.5 : vector[i - 8] * 0.9 - vector[i - 7] * 0.3 - offset * 0.6);
    return vector;
  }
  void put(Groups& groups, uint64_t key, const Vector& vector) const {
    put_vector(groups, key, vector, vector[0] - offset + 0.5);
  }
  void fill(Groups& groups) {
    for (uint64_t key = 0; key < kKeys; ++key) put(groups, key, draw());
  }

  struct Quality {
    double recall = 0;
    uint64_t steps = 0;  // of one search
    size_t reads = 0;
  };
  Quality measure(Groups& groups, double below = HUGE_VAL) {
    constexpr size_t kQueries = 20;
    const uint64_t steps = groups.meter.steps();
    groups.reads = 0;
    double found = 0;
    for (size_t i = 0; i < kQueries; ++i) {
      const Vector origin = draw();
      const Truth truth = first_of(truth_of(groups, origin, below), 10);
      const std::string filter = below == HUGE_VAL ? "*" : fmt::format("@n:[-inf ({}]", below);
      const Truth hits =
          hits_of(groups.ask(filter + "=>[KNN 10 @v $v]", {}, {{"v", bytes_of<double>(origin)}}).value());
      EXPECT_EQ(hits.size(), truth.size());
      for (const auto& hit : hits) found += std::ranges::contains(truth, hit) ? 1 : 0;
    }
    return {found / kQueries / 10, (groups.meter.steps() - steps) / kQueries, groups.reads / kQueries};
  }
  void expect_good_walks(Groups& groups) {
    const Quality quality = measure(groups);
    EXPECT_GE(quality.recall, 0.95);
    EXPECT_LT(quality.steps, kKeys / 2);
    EXPECT_LT(quality.reads, 25U);
  }

  Rng rng{1};
  double offset = 0;
  bool has_any_length = false;
};

TEST_F(Embeddings, a_graph_finds_nearly_all_with_any_metric_and_filter) {
  for (const DistanceMetric metric : kMetrics) {
    SCOPED_TRACE(static_cast<int>(metric));
    Groups groups(graph_of(metric), 1);
    fill(groups);
    groups.tidy(kKeys / 8);
    EXPECT_GE(measure(groups).recall, 0.95);
    groups.tidy();
    expect_good_walks(groups);
    for (const double share : {0.01, 0.3, 0.7}) EXPECT_GE(measure(groups, share).recall, 0.95) << share;
  }
}

TEST_F(Embeddings, a_graph_of_products_finds_the_long_vectors) {
  has_any_length = true;
  Groups groups(graph_of(DistanceMetric::kInnerProduct, 16), 1);
  fill(groups);
  groups.tidy();
  expect_good_walks(groups);
}

TEST_F(Embeddings, a_graph_stays_good_and_small_after_any_changes) {
  Groups groups(graph_of(DistanceMetric::kL2), 1);
  fill(groups);
  groups.tidy();
  const size_t full = groups.indexes[0].bytes();
  for (uint64_t i = 0; i < 2 * kKeys; ++i) put(groups, rng.below(kKeys), draw()), groups.tidy(1);
  groups.tidy();
  expect_good_walks(groups);
  EXPECT_LT(groups.indexes[0].bytes(), full * 3 / 2);

  const Vector copied = draw();
  for (uint64_t key = 0; key < kKeys; key += 3) put(groups, key, copied);
  groups.tidy();
  EXPECT_GE(measure(groups).recall, 0.95);

  for (uint64_t key = kKeys / 10; key < kKeys; ++key) groups.put(std::to_string(key), std::nullopt);
  groups.tidy();
  EXPECT_GE(measure(groups).recall, 0.95);
  EXPECT_LT(groups.indexes[0].bytes(), full / 5);
}

TEST_F(Embeddings, codes_follow_vectors_that_move_far_away) {
  Groups groups(graph_of(DistanceMetric::kL2), 1);
  fill(groups);
  offset = 1'000;
  fill(groups);
  EXPECT_GE(measure(groups).recall, 0.95);
  groups.tidy();
  expect_good_walks(groups);
}

TEST_F(Embeddings, a_change_of_another_field_keeps_the_links) {
  Groups groups(graph_of(DistanceMetric::kCosine), 1);
  const Vector vector = draw();
  put_vector(groups, 1, vector, 1);
  groups.tidy();
  put_vector(groups, 1, vector, 2);
  EXPECT_EQ(groups.indexes[0].vectors_at(0)->unlinked_count(), 0U);
}

TEST_F(Embeddings, old_links_spare_the_work_for_the_vectors_that_are_still_there) {
  Groups before(graph_of(DistanceMetric::kL2), 1), after(before.definition, 1);
  fill(before);
  before.tidy();
  VectorField& field = *after.indexes[0].vectors_at(0);
  ASSERT_TRUE(field.load_links(before.indexes[0].vectors_at(0)->save_links()));
  for (uint64_t key = 0; key < kKeys; ++key)
    put(after, key, key % 10 == 0 ? draw() : before.documents.at(std::to_string(key)).fields[0].numbers);
  EXPECT_EQ(field.unlinked_count(), kKeys / 10);
  EXPECT_GE(measure(after).recall, 0.95);
  after.tidy();
  EXPECT_EQ(field.nodes().size(), kKeys);
  expect_good_walks(after);
}

TEST_F(Embeddings, damaged_or_foreign_links_are_left_out) {
  Groups groups(graph_of(DistanceMetric::kL2), 1);
  for (uint64_t key = 0; key < 20; ++key) put(groups, key, draw());
  groups.tidy();
  const std::string links = groups.indexes[0].vectors_at(0)->save_links();
  VectorField field(groups.definition.schema[0].vector);
  for (size_t at = 0; at < links.size(); ++at) {
    std::string damaged = links;
    damaged[at] ^= 1;
    ASSERT_FALSE(field.load_links(damaged) || field.load_links(links.substr(0, at))) << at;
  }
  EXPECT_FALSE(VectorField(graph_of(DistanceMetric::kL2, 9).schema[0].vector).load_links(links));
  EXPECT_TRUE(field.load_links(links));
}

}  // namespace
}  // namespace flux::search::testing
