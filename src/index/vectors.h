// Reads the vectors of keys and of queries, and computes the distances that users see.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/index.h"

namespace flux::index {

// A double holds an element of each type exactly. Invariant: all elements are finite.
using Vector = std::vector<double>;

size_t vector_bytes(const api::VectorOptions& options);
// These two return nothing if the size is wrong, or if an element is no finite number of the type.
// The elements are little endian.
std::optional<Vector> vector_of_bytes(const api::VectorOptions& options, std::string_view bytes);
// A number is rounded to the type, unless that is an integer. REQUIRES: the text is a JSON value.
std::optional<Vector> vector_of_json(const api::VectorOptions& options, std::string_view text);
// REQUIRES: the vector is a result of one of them.
std::string bytes_of(const api::VectorOptions& options, const Vector& vector);

// Never NaN. With kCosine, a vector of zeros has the distance 1 from all. REQUIRES: the sizes are equal.
double distance(api::DistanceMetric metric, const Vector& first, const Vector& second);
// The same direction with the length 1. A vector of zeros stays as it is.
Vector normalized(Vector vector);

}  // namespace flux::index
