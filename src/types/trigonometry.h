// Functions of angles with the same result on every processor and with every C library. They use only operations that
// IEEE 754 defines exactly. They compute with about 100 bits, so the result is nearly always the nearest double, and
// that of glibc.
#pragma once

namespace flux::types {

// REQUIRES: the angle is between -4 and 4.
double sine(double radians);
double cosine(double radians);
// REQUIRES: 0 <= ratio <= 1.
double arcsine(double ratio);

}  // namespace flux::types
