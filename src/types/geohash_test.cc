// Goal: a search finds every place of its area, anywhere on the earth, and distances are those of the C library.
#include "types/geohash.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>

#include "base/rng.h"
#include "types/trigonometry.h"

namespace flux::types {
namespace {

TEST(Trigonometry, differs_from_the_c_library_rarely_and_only_in_the_last_bit) {
  Rng rng(1);
  int different = 0;
  for (int i = 0; i < 100'000; ++i) {
    const double ratio = i % 2 == 0 ? rng.unit() : std::pow(rng.unit(), 8), angle = (i % 3 - 1) * 3.15 * ratio;
    for (const auto& [ours, theirs] :
         {std::pair(sine(angle), std::sin(angle)), std::pair(cosine(angle), std::cos(angle)),
          std::pair(arcsine(ratio), std::asin(ratio))}) {
      ASSERT_EQ(std::nextafter(ours, theirs), theirs) << angle;
      different += ours != theirs ? 1 : 0;
    }
  }
  EXPECT_LT(different, 1'000);
}

TEST(Geohash, the_cells_of_an_area_have_all_its_places_once) {
  Rng rng(2);
  const auto near = [&](double degrees, double spread, double bound) {
    return std::clamp(degrees + (2 * rng.unit() - 1) * spread, -bound, bound);
  };
  int inside = 0;
  for (int round = 0; round < 4'000; ++round) {
    const double meters = std::pow(10, 7.5 * rng.unit()), degrees = meters / 100'000;
    const bool is_box = rng.chance(0.5);
    const Area area{.middle = {near(0, 220, 180), near(0, 100, 85.05112878)},
                    .is_box = is_box,
                    .half_width = meters,
                    .half_height = is_box ? meters * rng.unit() : meters};
    const std::vector<Area::Scores> cells = area.cover();
    for (int i = 0; i < 50; ++i) {
      const double longitude = std::remainder(near(area.middle.longitude, degrees * (i % 2 == 0 ? 1 : 12), 1e9), 360);
      const double score = Place{i == 0 ? 180 : longitude, near(area.middle.latitude, degrees, 85.05112878)}.score();
      if (double distance = 0; !area.has(Place::of_score(score), distance)) continue;
      ++inside;
      ASSERT_EQ(
          std::ranges::count_if(cells, [&](Area::Scores cell) { return cell.first <= score && score < cell.end; }), 1)
          << round;
    }
  }
  EXPECT_GT(inside, 50'000);
}

TEST(Geohash, a_polygon_has_the_same_places_from_each_first_corner) {
  std::vector<Place> corners = {{0, 0}, {4, 0}, {4, 4}, {0, 4}};
  for (size_t first = 0; first < corners.size(); ++first) {
    const Polygon square(corners);
    double meters = 0;
    EXPECT_TRUE(square.has({2, 2}, meters)) << first;
    for (const Place outside : {Place{-1, 2}, Place{5, 2}, Place{2, -1}, Place{2, 5}})
      EXPECT_FALSE(square.has(outside, meters)) << first;
    std::ranges::rotate(corners, corners.begin() + 1);
  }
}

}  // namespace
}  // namespace flux::types
