#include "types/geohash.h"

#include <algorithm>
#include <cmath>
#include <cstdint>
#include <numbers>

#include "types/trigonometry.h"

namespace flux::types {
namespace {

constexpr int kGridBits = 26;
constexpr double kEarthMeters = 6372797.560856;  // its radius
constexpr double kHalfEquatorMeters = 20037726.37;
constexpr double kRadiansOfDegree = std::numbers::pi / 180;

// The degrees from -bound to bound, in 2^bits cells.
struct Axis {
  double bound;
  int bits = kGridBits;

  double cells() const { return static_cast<double>(uint64_t{1} << bits); }
  // The upper bound lies just beyond the last cell.
  uint64_t cell_of(double degrees) const { return static_cast<uint64_t>((degrees + bound) / (2 * bound) * cells()); }
  double start_of(double cell) const { return cell / cells() * (2 * bound) - bound; }
  double middle_of(uint64_t cell) const {
    const auto number = static_cast<double>(cell);
    return std::clamp((start_of(number) + start_of(number + 1)) / 2, -bound, bound);
  }
};
constexpr Axis kLongitudes{180}, kLatitudes{85.05112878};

uint64_t interleave(uint64_t column, uint64_t row) {
  uint64_t bits = 0;
  for (int i = 0; i < 32; ++i) bits |= (column >> i & 1) << (2 * i + 1) | (row >> i & 1) << 2 * i;
  return bits;
}

uint64_t even_bits_of(uint64_t bits) {
  uint64_t number = 0;
  for (int i = 0; i < 32; ++i) number |= (bits >> 2 * i & 1) << i;
  return number;
}

double meridian_meters(double from, double to) {
  return kEarthMeters * std::fabs(to * kRadiansOfDegree - from * kRadiansOfDegree);
}

// The cells of one axis around the middle of an area that reaches `reach` degrees to each side.
struct Stretch {
  Stretch(Axis of, double middle, double reach) : axis(of), low(middle - reach), high(middle + reach) {
    cell = std::min(axis.cell_of(middle), (uint64_t{1} << axis.bits) - 1);
  }
  double start_of(int step) const { return axis.start_of(static_cast<double>(cell) + step); }
  // The cell beyond an end of the axis is that at the other end.
  uint64_t cell_at(int step) const { return (cell + static_cast<uint64_t>(step)) % (uint64_t{1} << axis.bits); }
  bool needs(int step) const { return step == 0 || (step < 0 ? start_of(0) >= low : start_of(1) <= high); }
  bool fits_three_cells() const { return start_of(-1) <= low && high <= start_of(2); }

  Axis axis;
  double low, high;
  uint64_t cell = 0;
};

// The bits of a grid whose cells are about as large as the radius. Cells are narrower near the poles.
int grid_bits_for(double radius, double latitude) {
  int bits = -1 - (std::fabs(latitude) > 66 ? 1 : 0) - (std::fabs(latitude) > 80 ? 1 : 0);
  for (double meters = radius; meters < kHalfEquatorMeters && bits < kGridBits; meters *= 2) ++bits;
  return std::max(bits, 1);
}

Area::Scores scores_of_cell(uint64_t column, uint64_t row, int bits) {
  const uint64_t number = interleave(column, row);
  const int finer = 2 * (kGridBits - bits);
  return {static_cast<double>(number << finer), static_cast<double>((number + 1) << finer)};
}

// Places on the upper bounds lie in no cell.
constexpr Area::Scores kBeyondCells{0x1p52, 0x1p54};

// The angle of a vector, from -180 to 180 degrees.
double degrees_of(double x, double y) {
  const double length = std::sqrt(x * x + y * y);
  if (length == 0) return 0;
  // The arcsine of the shorter side is the more exact one.
  const double smaller = arcsine(std::min(std::min(std::fabs(x), std::fabs(y)) / length, 1.0)) / kRadiansOfDegree;
  const double acute = std::fabs(y) <= std::fabs(x) ? smaller : 90 - smaller;
  return std::copysign(x < 0 ? 180 - acute : acute, y);
}

}  // namespace

Place Place::of_score(double score) {
  const auto bits = static_cast<uint64_t>(std::clamp(score, 0.0, 0x1p63));
  return {kLongitudes.middle_of(even_bits_of(bits >> 1)), kLatitudes.middle_of(even_bits_of(bits))};
}

bool Place::is_valid() const {
  return std::fabs(longitude) <= kLongitudes.bound && std::fabs(latitude) <= kLatitudes.bound;
}

double Place::score() const {
  return static_cast<double>(interleave(kLongitudes.cell_of(longitude), kLatitudes.cell_of(latitude)));
}

// The 52 bits fill ten letters. Redis adds a 0.
std::string Place::geohash() const {
  constexpr std::string_view kLetters = "0123456789bcdefghjkmnpqrstuvwxyz";
  const uint64_t bits = interleave(kLongitudes.cell_of(longitude), Axis{90}.cell_of(latitude));
  std::string text;
  for (int shift = 2 * kGridBits - 5; shift >= 0; shift -= 5) text.push_back(kLetters[bits >> shift & 31]);
  return text + '0';
}

// The haversine formula.
double Place::meters_to(Place other) const {
  const double across = sine((other.longitude * kRadiansOfDegree - longitude * kRadiansOfDegree) / 2);
  if (across == 0) return meridian_meters(latitude, other.latitude);
  const double from = latitude * kRadiansOfDegree, to = other.latitude * kRadiansOfDegree;
  const double along = sine((to - from) / 2);
  const double haversine = along * along + cosine(from) * cosine(to) * across * across;
  return 2 * kEarthMeters * arcsine(std::min(std::sqrt(haversine), 1.0));
}

bool Area::has(Place place, double& meters) const {
  // For a circle this only saves time, so it leaves room for rounding.
  if (meridian_meters(place.latitude, middle.latitude) > (is_box ? half_height : half_height * 1.001 + 1)) return false;
  if (is_box && place.meters_to({middle.longitude, place.latitude}) > half_width) return false;
  meters = middle.meters_to(place);
  return is_box || meters <= half_width;
}

std::vector<Area::Scores> Area::cover() const {
  const double degrees_along = half_height / kEarthMeters / kRadiansOfDegree;
  const double outermost = std::min(std::fabs(middle.latitude) + degrees_along, 90.0);
  const double degrees_across = half_width / kEarthMeters / cosine(outermost * kRadiansOfDegree) / kRadiansOfDegree;
  const double radius = is_box ? std::sqrt(half_width * half_width + half_height * half_height) : half_width;
  int bits = grid_bits_for(radius, middle.latitude);
  const auto columns = [&] { return Stretch({kLongitudes.bound, bits}, middle.longitude, degrees_across); };
  const auto rows = [&] { return Stretch({kLatitudes.bound, bits}, middle.latitude, degrees_along); };
  while (bits > 1 && !(columns().fits_three_cells() && rows().fits_three_cells())) --bits;

  constexpr std::pair<int, int> kSteps[] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                            {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
  std::vector<Scores> cells;
  for (const auto& [east, north] : kSteps) {
    if (bits > 1 && !(columns().needs(east) && rows().needs(north))) continue;
    const Scores cell = scores_of_cell(columns().cell_at(east), rows().cell_at(north), bits);
    if (std::ranges::find(cells, cell) == cells.end()) cells.push_back(cell);
  }
  cells.push_back(kBeyondCells);
  return cells;
}

Polygon::Polygon(std::vector<Place> corners)
    : corners_(std::move(corners)), south_west_(corners_.front()), north_east_(corners_.front()) {
  double x = 0, y = 0, z = 0;
  for (const auto [longitude, latitude] : corners_) {
    south_west_ = {std::min(south_west_.longitude, longitude), std::min(south_west_.latitude, latitude)};
    north_east_ = {std::max(north_east_.longitude, longitude), std::max(north_east_.latitude, latitude)};
    const double from_axis = cosine(latitude * kRadiansOfDegree);
    x += from_axis * cosine(longitude * kRadiansOfDegree);
    y += from_axis * sine(longitude * kRadiansOfDegree);
    z += sine(latitude * kRadiansOfDegree);
  }
  middle_ = {degrees_of(x, y), degrees_of(std::sqrt(x * x + y * y), z)};
}

// A place is inside if an odd number of sides crosses its parallel to the east of it.
bool Polygon::has(Place place, double& meters) const {
  size_t crossings = 0;
  Place from = corners_.back();
  for (const Place to : corners_) {
    if ((from.latitude > place.latitude) != (to.latitude > place.latitude)) {
      const double share = (place.latitude - to.latitude) / (from.latitude - to.latitude);
      if (to.longitude + share * (from.longitude - to.longitude) > place.longitude) ++crossings;
    }
    from = to;
  }
  if (crossings % 2 == 0) return false;
  meters = middle_.meters_to(place);
  return true;
}

std::vector<Area::Scores> Polygon::cover() const {
  constexpr uint64_t kCellsOfAxisMax = 4;
  // Returns the first and the last cell of a stretch.
  const auto cells_of = [](Axis axis, double low, double high) {
    const uint64_t last = (uint64_t{1} << axis.bits) - 1;
    return std::pair(std::min(axis.cell_of(low), last), std::min(axis.cell_of(high), last));
  };
  for (int bits = kGridBits;; --bits) {
    const auto [west, east] = cells_of({kLongitudes.bound, bits}, south_west_.longitude, north_east_.longitude);
    const auto [south, north] = cells_of({kLatitudes.bound, bits}, south_west_.latitude, north_east_.latitude);
    if (std::max(east - west, north - south) >= kCellsOfAxisMax) continue;
    std::vector<Area::Scores> cells;
    for (uint64_t column = west; column <= east; ++column) {
      for (uint64_t row = south; row <= north; ++row) cells.push_back(scores_of_cell(column, row, bits));
    }
    cells.push_back(kBeyondCells);
    return cells;
  }
}

}  // namespace flux::types
