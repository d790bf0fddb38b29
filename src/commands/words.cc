#include "commands/words.h"

#include <fmt/core.h>

#include "api/keyspace.h"
#include "base/text.h"

namespace flux::commands {

std::string_view keyspace_name(std::string_view database) {
  return database == "0" ? api::kDefaultKeyspaceName : database;
}

std::string no_keyspace(std::string_view name) {
  if (const std::optional<int64_t> database = parse_integer(name)) {
    if (*database < INT32_MIN || *database > INT32_MAX) {
      return "ERR value is out of range, value must between -2147483648 and 2147483647";
    }
    return "ERR DB index is out of range";
  }
  return fmt::format("ERR there is no keyspace '{}'", shown(name));
}

bool is_numbered_database(std::string_view database) {
  const std::optional<int64_t> number = parse_integer(database);
  return number && *number >= 0 && *number < kDatabases;
}

}  // namespace flux::commands
