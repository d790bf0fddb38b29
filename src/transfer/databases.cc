#include "transfer/databases.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include "api/keyspace.h"
#include "base/text.h"
#include "commands/words.h"

namespace flux::transfer {

Result<DatabaseMap> DatabaseMap::parse(const std::vector<std::string>& choices) {
  const auto trimmed = [](const std::string& text) { return std::string(absl::StripAsciiWhitespace(text)); };
  DatabaseMap map;
  for (const std::string& choice : choices) {
    const size_t sign = choice.find('=');
    const std::string given = trimmed(sign == std::string::npos ? choice : choice.substr(sign + 1));
    const std::string name(commands::keyspace_name(given));
    const int64_t number = parse_integer(trimmed(choice.substr(0, sign))).value_or(-1);
    if (number < 0 || name.empty()) {
      return invalid_argument(fmt::format("--db takes a number, or NUMBER=KEYSPACE, and not '{}'", choice));
    }
    const bool is_new = map.chosen_.empty() || !map.database_of(name);
    if (!is_new || !map.chosen_.emplace(static_cast<uint64_t>(number), name).second) {
      return invalid_argument(fmt::format("--db {} names a database or a keyspace a second time", choice));
    }
  }
  return map;
}

std::optional<std::string> DatabaseMap::keyspace_of(uint64_t database) const {
  if (chosen_.empty()) return std::string(commands::keyspace_name(std::to_string(database)));
  const auto found = chosen_.find(database);
  return found != chosen_.end() ? std::optional(found->second) : std::nullopt;
}

std::optional<uint64_t> DatabaseMap::database_of(const std::string& keyspace) const {
  for (const auto& [database, name] : chosen_) {
    if (name == keyspace) return database;
  }
  const int64_t number = keyspace == api::kDefaultKeyspaceName ? 0 : parse_integer(keyspace).value_or(-1);
  return chosen_.empty() && number >= 0 ? std::optional(static_cast<uint64_t>(number)) : std::nullopt;
}

std::string DatabaseMap::text() const {
  std::string all;
  for (const auto& [database, name] : chosen_) all += fmt::format(" --db {}={}", database, name);
  return all;
}

}  // namespace flux::transfer
