// Gives a restored keyspace what it had besides its keys: its feed, its policy of eviction, its quota and its indexes.
#pragma once

#include "backup/target.h"

namespace flux::backup {

// Whether the cluster has this index of the backup. kPrecondition: it has another one of that name.
Result<bool> has_index(const ctrl::State& cluster, const ctrl::State& source, const api::IndexDefinition& index);

struct KeyspaceSetting {
  std::string name;  // for people, such as "the index users"; empty: it is not worth a word
  ctrl::CommandBody command;
  bool is_present = false;  // the keyspace has a setting of this kind, which the command would replace
};

// Returns the settings that the keyspace `id` has in the backup, for the keyspace `name` of the cluster. It leaves out
// the indexes whose names are taken there. REQUIRES: the cluster has that keyspace.
std::vector<KeyspaceSetting> settings_of(const ctrl::State& source, KeyspaceId id, const ctrl::State& cluster,
                                         const std::string& name, Connection& connection);

}  // namespace flux::backup
