// Reads JSON texts (RFC 8259) in place. All replicas must read a text alike, now and in every later release, so no
// library does this.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/status.h"

namespace flux::types::json {

inline constexpr size_t kDepthMax = 128;

// Returns the text without the spaces around its value. kInvalidArgument, with a position: it is no JSON, or too deep.
Result<std::string_view> check(std::string_view text);
// Whether the first fault that check() meets is the depth.
bool is_too_deep(std::string_view text);

// `$`, `$.a.b`, `$["a"]`, `$.a[0]`, `$.a[*]` or `$.a.*`. The older form begins with `.` or a name.
// These are the paths of indexes and of cluster version 2; json_path.h has all of JSONPath.
struct Path {
  struct Any {};
  std::vector<std::variant<std::string, int64_t, Any>> steps;
  bool is_legacy = false;
  // Whether Any gives only the last value of a name that occurs twice. The rows of indexes have all of them.
  bool joins_namesakes = false;

  // kInvalidArgument, with a position.
  static Result<Path> parse(std::string_view text);
};

// REQUIRES for the next functions: the value is a result of check() or of select().

// The values at a path, in the order of the text. Of members with the same name, the last one counts.
std::vector<std::string_view> select(std::string_view value, const Path& path);
// The elements of an array, or the members' values of an object.
std::vector<std::string_view> children_of(std::string_view value);
// The bytes of a string, and the text of any other value.
std::string text_of(std::string_view value);
// Without spaces between tokens.
std::string compact(std::string_view value);

}  // namespace flux::types::json
