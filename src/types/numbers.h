// Decimal numbers in values, read and written as Redis does.
#pragma once

#include <cfloat>
#include <optional>
#include <string>
#include <string_view>

#include "base/cluster_version.h"

namespace flux::types {

// The bits of a significand. Redis on x86 has 64, and a long double of Arm has 113.
struct FloatBits {
  int count = LDBL_MANT_DIG;
};
// The same on all processors, so that their replicas store the same bytes. Earlier versions use the processor's own.
constexpr FloatBits float_bits_of(ClusterVersion rules) { return rules >= kVersion2 ? FloatBits{64} : FloatBits(); }

// Returns the nearest number with so many bits; of two, the even one.
long double add_rounded(long double a, long double b, FloatBits bits);

// Parses a decimal number or an infinity, without spaces around it. Returns long double, with which Redis computes
// INCRBYFLOAT.
std::optional<long double> parse_float(std::string_view text, FloatBits bits = {});

// Returns the shortest form with at most 17 decimals, no exponent and no trailing zeros, as in replies to INCRBYFLOAT.
std::string format_float(long double value);

}  // namespace flux::types
