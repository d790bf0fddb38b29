// The words by which the doors name the kinds of fields and the options of vectors. They are in lower case.
#pragma once

#include <optional>
#include <string_view>

#include "api/index.h"

namespace flux::api {

constexpr std::string_view to_string(FieldKind kind) {
  constexpr std::string_view kNames[] = {"tag", "numeric", "text", "vector", "geo"};
  return kNames[static_cast<size_t>(kind) - 1];
}

constexpr std::string_view to_string(ElementType type) {
  constexpr std::string_view kNames[] = {"float32", "float64", "float16", "bfloat16", "int8", "uint8"};
  return kNames[static_cast<size_t>(type) - 1];
}

constexpr std::string_view to_string(DistanceMetric metric) {
  constexpr std::string_view kNames[] = {"l2", "ip", "cosine"};
  return kNames[static_cast<size_t>(metric) - 1];
}

// Returns the value of one of these enums that has the name.
template <typename Enum>
constexpr std::optional<Enum> value_named(std::string_view name) {
  for (int each = 1; each <= static_cast<int>(last_of(Enum())); ++each) {
    if (to_string(Enum(each)) == name) return Enum(each);
  }
  return std::nullopt;
}

}  // namespace flux::api
