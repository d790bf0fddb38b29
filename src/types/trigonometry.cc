#include "types/trigonometry.h"

#include <cmath>

namespace flux::types {
namespace {

// A number as the sum of two doubles (Dekker, "A floating-point technique for extending the available precision").
struct Wide {
  double high = 0;
  double low = 0;
};

Wide exact_sum(double a, double b) {
  const double sum = a + b, of_b = sum - a;
  return {sum, (a - (sum - of_b)) + (b - of_b)};
}

Wide exact_product(double a, double b) {
  const double product = a * b;
  return {product, std::fma(a, b, -product)};
}

Wide operator+(Wide a, Wide b) {
  const Wide sum = exact_sum(a.high, b.high);
  return exact_sum(sum.high, sum.low + a.low + b.low);
}

Wide operator*(Wide a, Wide b) {
  const Wide product = exact_product(a.high, b.high);
  return exact_sum(product.high, product.low + a.high * b.low + a.low * b.high);
}

Wide quotient(double a, double b) {
  const double high = a / b;
  return {high, std::fma(-high, b, a) / b};
}

// The sum of a power series. Each term is the one before it times `square` and `ratio(n)`, where n is the power of that
// term and begins with `power`.
Wide series(Wide first, Wide square, double power, auto ratio) {
  Wide sum = first;
  for (Wide term = first; std::fabs(term.high) > std::fabs(sum.high) * 0x1p-70; power += 2) {
    term = term * square * ratio(power);
    sum = sum + term;
  }
  return sum;
}

Wide ratio_of_waves(double power) { return quotient(-1, (power + 1) * (power + 2)); }

// REQUIRES: the ratio is at most about 0.5, so that the series ends soon.
Wide small_arcsine(Wide ratio) {
  return series(ratio, ratio * ratio, 1,
                [](double power) { return quotient(power * power, (power + 1) * (power + 2)); });
}

}  // namespace

double sine(double radians) { return series({radians}, exact_product(radians, radians), 1, ratio_of_waves).high; }

double cosine(double radians) { return series({1}, exact_product(radians, radians), 0, ratio_of_waves).high; }

double arcsine(double ratio) {
  constexpr Wide kRightAngle{0x1.921FB54442D18p0, 0x1.1A62633145C07p-54};
  if (ratio <= 0.5) return small_arcsine({ratio}).high;
  if (ratio >= 1) return kRightAngle.high;
  const double half_rest = (1 - ratio) / 2, root = std::sqrt(half_rest);
  const Wide wide_root{root, std::fma(-root, root, half_rest) / (2 * root)};
  return (kRightAngle + Wide{-2} * small_arcsine(wide_root)).high;
}

}  // namespace flux::types
