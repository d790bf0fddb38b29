// The mapping from the databases of Redis to keyspaces.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"

namespace flux::main::transfer {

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

}  // namespace flux::main::transfer
