#include "search/codes.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <numeric>

namespace flux::search {
namespace {

using api::DistanceMetric;

// Floats hold all sums of products of such elements.
constexpr double kElementMax = 1e15;
constexpr double kErrorMax = 1e30;
// What floats lose near zero, and a share of the terms that doubles lose in a true distance.
constexpr double kUnderflow = 1e-35;
constexpr double kRoundingOfDoubles = 1e-10;

double inner(const index::Vector& first, const index::Vector& second) {
  return std::transform_reduce(first.begin(), first.end(), second.begin(), 0.0);
}
double length_of(const index::Vector& vector) { return std::sqrt(inner(vector, vector)); }

size_t round_up(size_t count, size_t step) { return (count + step - 1) / step * step; }

float rounded_up(double number) {
  return number < kErrorMax ? static_cast<float>(number * (1 + 1e-6)) : std::numeric_limits<float>::infinity();
}

}  // namespace

Codes::Codes(const api::VectorOptions& options, index::Vector centre)
    : metric_(options.metric),
      dimensions_(options.dimensions),
      centre_(std::move(centre)),
      centre_length_(0),
      lanes_(round_up(dimensions_, centre_.empty() ? kFloatLanes : kByteLanes)),
      rounding_(static_cast<double>((centre_.empty() ? lanes_ : scales()) + 16) *
                std::numeric_limits<float>::epsilon()),
      slots_(width()) {
  for (double& element : centre_) element = std::clamp(element, -kElementMax, kElementMax);
  centre_length_ = length_of(centre_);
}

void Codes::put(NodeId node, const index::Vector& vector) { encode(vector, slots_[node]); }

void Codes::put(NodeId node, const Codes& other) { encode(other.decode(node), other[node][kError], slots_[node]); }

std::vector<float> Codes::encode(const index::Vector& vector) const {
  std::vector<float> code(width());
  encode(vector, code.data());
  return code;
}

// Between vectors of length 1, the squared distance is twice that by the cosine. A vector of zeros has no direction.
void Codes::encode(const index::Vector& vector, float* code) const {
  if (metric_ != DistanceMetric::kCosine) return encode(vector, 0, code);
  const bool has_direction = std::ranges::any_of(vector, [](double element) { return element != 0; });
  encode(index::normalized(vector), has_direction ? 0 : HUGE_VAL, code);
}

// With c for the centre, the product of x and y is (x - c)(y - c) + c(x - c) + c(y - c) + cc.
void Codes::encode(index::Vector point, double error, float* code) const {
  error += length_of(point) * std::numeric_limits<double>::epsilon() * 4;
  for (size_t i = 0; i < centre_.size(); ++i) point[i] -= centre_[i];
  for (double& element : point) {
    if (std::abs(element) > kElementMax) element = std::copysign(kElementMax, element), error = HUGE_VAL;
  }
  quantize(point, code);
  const index::Vector kept = difference_of(code);
  const double length = length_of(kept);
  const bool is_product = metric_ == DistanceMetric::kInnerProduct;
  const double bias = is_product ? -2 * inner(centre_, point) : length * length;
  const double slack_of_centre = centre_length_ * (2 * std::min(error, kErrorMax) + kRoundingOfDoubles * length);
  code[kSquare] = static_cast<float>(length * length);
  code[kBias] = static_cast<float>(bias);
  code[kError] = rounded_up(error + std::sqrt(index::distance(DistanceMetric::kL2, point, kept)));
  code[kLength] = rounded_up(length);
  code[kSlack] = rounded_up(rounding_ * std::abs(bias) + (is_product ? slack_of_centre : 0));
}

void Codes::quantize(const index::Vector& difference, float* code) const {
  if (centre_.empty())
    return void(std::ranges::transform(difference, code + kHead, [](double x) { return static_cast<float>(x); }));
  auto* const bytes = reinterpret_cast<int8_t*>(code + kHead + scales());
  for (size_t first = 0; first < dimensions_; first += kBlockElements) {
    const size_t end = std::min(dimensions_, first + kBlockElements);
    double largest = 1e-30;
    for (size_t i = first; i < end; ++i) largest = std::max(largest, std::abs(difference[i]));
    const double factor = INT8_MAX / largest;
    code[kHead + first / kBlockElements] = static_cast<float>(largest / INT8_MAX);
    for (size_t i = first; i < end; ++i)
      bytes[i] = static_cast<int8_t>(difference[i] * factor + std::copysign(0.5, difference[i]));
  }
}

index::Vector Codes::difference_of(Code code) const {
  if (centre_.empty()) return {code + kHead, code + kHead + dimensions_};
  const auto* const bytes = reinterpret_cast<const int8_t*>(code + kHead + scales());
  index::Vector difference(dimensions_);
  for (size_t i = 0; i < dimensions_; ++i) difference[i] = double{code[kHead + i / kBlockElements]} * bytes[i];
  return difference;
}

index::Vector Codes::decode(NodeId node) const {
  index::Vector point = difference_of(slots_[node]);
  for (size_t i = 0; i < centre_.size(); ++i) point[i] += centre_[i];
  return point;
}

Bounds Codes::bounds(Code first, Code second, float remoteness) const {
  const bool has_only_squares = centre_.empty() && metric_ != DistanceMetric::kInnerProduct;
  const double guess = remoteness, error = double{first[kError]} + second[kError];
  const double slack = kUnderflow + (has_only_squares ? rounding_ * guess
                                                      : double{first[kSlack]} + second[kSlack] +
                                                            2 * rounding_ * first[kLength] * second[kLength]);
  if (metric_ == DistanceMetric::kInnerProduct) {
    const double of_centre = centre_length_ * centre_length_, distance = 1 - of_centre + guess / 2;
    if (std::isinf(error)) return {-HUGE_VAL, distance, HUGE_VAL};
    const double margin = slack / 2 + kRoundingOfDoubles * (1 + of_centre) + double{first[kError]} * second[kLength] +
                          double{second[kError]} * (double{first[kLength]} + first[kError]);
    return {distance - margin, distance, distance + margin};
  }
  const double least = std::max(std::sqrt(std::max(guess - slack, 0.0)) - error, 0.0);
  const double most = std::sqrt(std::max(guess + slack, 0.0)) + error;
  if (metric_ == DistanceMetric::kL2) return {least * least, guess, most * most};
  return {least * least / 2 - kRoundingOfDoubles, guess / 2, most * most / 2 + kRoundingOfDoubles};
}

}  // namespace flux::search
