#include "index/vectors.h"

#include <algorithm>
#include <array>
#include <bit>
#include <charconv>
#include <cmath>
#include <limits>

#include "base/codec.h"
#include "index/terms.h"

namespace flux::index {
namespace {

using api::ElementType;

template <typename Stored>
Vector elements_of(std::string_view bytes, auto value_of) {
  Vector vector(bytes.size() / sizeof(Stored));
  for (size_t i = 0; i < vector.size(); ++i)
    vector[i] = static_cast<double>(value_of(get_fixed_at<Stored>(&bytes[i * sizeof(Stored)])));
  return vector;
}

Vector elements_of(ElementType type, std::string_view bytes) {
  switch (type) {
    case ElementType::kFloat32:
      return elements_of<float>(bytes, std::identity());
    case ElementType::kFloat64:
      return elements_of<double>(bytes, std::identity());
    case ElementType::kFloat16:
      return elements_of<_Float16>(bytes, std::identity());
    case ElementType::kBfloat16:
      return elements_of<uint16_t>(bytes, [](uint32_t high) { return std::bit_cast<float>(high << 16); });
    case ElementType::kInt8:
      return elements_of<int8_t>(bytes, std::identity());
    case ElementType::kUint8:
      return elements_of<uint8_t>(bytes, std::identity());
  }
  return {};
}

// The result is not finite if the type cannot hold the number.
double rounded(ElementType type, double number) {
  const auto integer_in = [number](double least, double most) {
    return number >= least && number <= most && number == std::floor(number) ? number : HUGE_VAL;
  };
  switch (type) {
    case ElementType::kFloat32:
      return static_cast<float>(number);
    case ElementType::kFloat64:
      return number;
    case ElementType::kFloat16:
      return static_cast<double>(static_cast<_Float16>(number));
    case ElementType::kBfloat16: {
      const auto bits = std::bit_cast<uint32_t>(static_cast<float>(number));
      return std::bit_cast<float>((bits + 0x7FFF + (bits >> 16 & 1)) & 0xFFFF0000);  // a tie goes to the even one
    }
    case ElementType::kInt8:
      return integer_in(INT8_MIN, INT8_MAX);
    case ElementType::kUint8:
      return integer_in(0, UINT8_MAX);
  }
  return HUGE_VAL;
}

std::optional<Vector> if_valid(const api::VectorOptions& options, Vector vector) {
  const auto is_finite = [](double element) { return std::isfinite(element); };
  if (vector.size() != options.dimensions || !std::ranges::all_of(vector, is_finite)) return std::nullopt;
  return vector;
}

// Four sums hide the latency of additions. Their order is fixed, so all machines get the same result.
double sum_of(const Vector& first, const Vector& second, auto term) {
  std::array<double, 4> sums{};
  size_t i = 0;
  for (; i + sums.size() <= first.size(); i += sums.size()) {
    for (size_t k = 0; k < sums.size(); ++k) sums[k] += term(first[i + k], second[i + k]);
  }
  for (; i < first.size(); ++i) sums[0] += term(first[i], second[i]);
  return (sums[0] + sums[1]) + (sums[2] + sums[3]);
}

double product(const Vector& first, const Vector& second) { return sum_of(first, second, std::multiplies()); }

// Such squares have neither overflowed nor lost digits, and neither does the product of two of them.
bool is_moderate(double squares) { return squares > 1e-150 && squares < 1e150; }

double cosine(const Vector& first, const Vector& second) {
  const double of_first = product(first, first), of_second = product(second, second);
  if (!is_moderate(of_first) || !is_moderate(of_second)) return product(normalized(first), normalized(second));
  return product(first, second) / std::sqrt(of_first * of_second);
}

}  // namespace

size_t vector_bytes(const api::VectorOptions& options) {
  constexpr size_t kBytesOfTypes[] = {4, 8, 2, 2, 1, 1};
  static_assert(std::size(kBytesOfTypes) == static_cast<size_t>(last_of(ElementType())));
  return options.dimensions * kBytesOfTypes[static_cast<size_t>(options.type) - 1];
}

std::optional<Vector> vector_of_bytes(const api::VectorOptions& options, std::string_view bytes) {
  if (bytes.size() != vector_bytes(options)) return std::nullopt;
  return if_valid(options, elements_of(options.type, bytes));
}

std::optional<Vector> vector_of_json(const api::VectorOptions& options, std::string_view text) {
  if (!text.starts_with('[')) return std::nullopt;
  Vector vector;
  vector.reserve(options.dimensions);
  const char* const end = text.data() + text.size();
  const auto skip_spaces = [](const char* at) {
    while (*at <= ' ') ++at;
    return at;
  };
  for (const char* at = text.data(); *at != ']';) {
    double number = 0;
    const auto [rest, error] = std::from_chars(skip_spaces(at + 1), end, number);
    if (error != std::errc() || vector.size() == options.dimensions) return std::nullopt;
    vector.push_back(rounded(options.type, number));
    at = skip_spaces(rest);
  }
  return if_valid(options, std::move(vector));
}

std::string bytes_of(const api::VectorOptions& options, const Vector& vector) {
  std::string bytes;
  const auto add = [&bytes](auto stored) {
    bytes.append_range(std::bit_cast<std::array<char, sizeof(stored)>>(stored));
  };
  for (const double element : vector) {
    if (options.type == ElementType::kFloat32) add(static_cast<float>(element));
    if (options.type == ElementType::kFloat64) add(element);
    if (options.type == ElementType::kFloat16) add(static_cast<_Float16>(element));
    if (options.type == ElementType::kBfloat16)
      add(static_cast<uint16_t>(std::bit_cast<uint32_t>(static_cast<float>(element)) >> 16));
    if (options.type == ElementType::kInt8) add(static_cast<int8_t>(element));
    if (options.type == ElementType::kUint8) add(static_cast<uint8_t>(element));
  }
  return bytes;
}

double distance(api::DistanceMetric metric, const Vector& first, const Vector& second) {
  if (metric == api::DistanceMetric::kL2)
    return sum_of(first, second, [](double a, double b) { return (a - b) * (a - b); });
  if (metric == api::DistanceMetric::kCosine) return std::clamp(1 - cosine(first, second), 0.0, 2.0);
  const double result = 1 - product(first, second);
  return std::isnan(result) ? HUGE_VAL : result;
}

Vector normalized(Vector vector) {
  if (!is_moderate(product(vector, vector))) {
    const double largest = std::abs(std::ranges::max(vector, {}, [](double element) { return std::abs(element); }));
    if (largest == 0) return vector;
    for (double& element : vector) element /= largest;
  }
  const double factor = 1 / std::sqrt(product(vector, vector));
  for (double& element : vector) element *= factor;
  return vector;
}

}  // namespace flux::index
