// The mapping from the databases of Redis to keyspaces.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"

namespace flux::transfer {

// No database has an empty set.
using KeysByDatabase = std::map<uint64_t, std::set<std::string>>;

inline void add_keys(KeysByDatabase& keys, const KeysByDatabase& more) {
  for (const auto& [database, names] : more) keys[database].insert(names.begin(), names.end());
}

class DatabaseMap {
 public:
  // Each choice is N or N=KEYSPACE. Without any, each database is the keyspace of its number.
  static Result<DatabaseMap> parse(const std::vector<std::string>& choices);

  // nullopt: it is left out.
  std::optional<std::string> keyspace_of(uint64_t database) const;
  std::optional<uint64_t> database_of(const std::string& keyspace) const;
  const std::map<uint64_t, std::string>& chosen() const { return chosen_; }
  // The same for equal maps.
  std::string text() const;

 private:
  std::map<uint64_t, std::string> chosen_;
};

}  // namespace flux::transfer
