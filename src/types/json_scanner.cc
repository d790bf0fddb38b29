#include "types/json_scanner.h"

#include <fmt/core.h>

namespace flux::types::json {

Result<std::string_view> Scanner::take_all() {
  skip_spaces();
  const size_t begin = at;
  const bool has_value = take_value(0) && pay();
  const size_t end = at;
  if (has_value) skip_spaces();
  if (has_value && at == text.size()) return text.substr(begin, end - begin);
  return invalid_argument(fmt::format("the JSON is malformed or deeper than {} at offset {}", kLevelsMax, at));
}

}  // namespace flux::types::json
