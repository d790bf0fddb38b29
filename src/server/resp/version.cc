#include "server/resp/version.h"

#include <absl/strings/str_split.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/published.h"
#include "base/text.h"

namespace flux::server::resp {
namespace {

// Empty: kRedisVersion.
Published<std::string>& chosen_redis_version() {
  static Published<std::string> version;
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

void set_redis_version(std::string version) { chosen_redis_version().set(std::move(version)); }

std::string redis_version() {
  const std::shared_ptr<const std::string> chosen = chosen_redis_version().get();
  return chosen->empty() ? std::string(kRedisVersion) : *chosen;
}

}  // namespace flux::server::resp
