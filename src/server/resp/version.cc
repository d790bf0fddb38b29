#include "server/resp/version.h"

#include <absl/strings/str_split.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/text.h"

namespace flux::server::resp {
namespace {

std::string& chosen_redis_version() {
  static std::string version(kRedisVersion);
  return version;
}

}  // namespace

Status check_redis_version(std::string_view version) {
  const std::vector<std::string> parts = absl::StrSplit(std::string(version), '.');
  const auto is_byte = [](const std::string& part) {
    const int64_t number = parse_integer(part).value_or(-1);
    return number >= 0 && number < 256;
  };
  if (parts.size() == 3 && std::ranges::all_of(parts, is_byte)) return {};
  return invalid_argument("a version has three numbers with dots between them, such as 7.0.15");
}

// The nodes of one process have the same setting, and one of them may run already.
void set_redis_version(std::string version) {
  if (version != redis_version()) chosen_redis_version() = std::move(version);
}

std::string_view redis_version() { return chosen_redis_version(); }

}  // namespace flux::server::resp
