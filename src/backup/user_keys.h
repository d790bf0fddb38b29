// Tells whether a cluster or a backup has data. The keys that FluxKV's own programs keep are none: the places of
// `fluxkv cdc`, and the addresses that nodes and gateways register in an etcd store.
#pragma once

#include "backup/replay.h"
#include "backup/target.h"

namespace flux::backup {

// Whether the keyspace is that of `fluxkv cdc`, and not one of users with the same name.
bool is_of_streams(const ctrl::Keyspace& keyspace);

// An etcd store with data counts as one key.
Result<uint64_t> count_user_keys(const Target& target, const ctrl::Keyspace& keyspace);
Result<bool> has_user_keys(const Replay& replay, const ctrl::Keyspace& keyspace);
// The same for a keyspace of a cut, or for all if the name is empty. It replays only small cuts, and takes the others
// to have keys.
Result<bool> has_user_keys(const Repository& repository, const Inventory& inventory, LinkNumber cut,
                           std::string_view keyspace = {});

}  // namespace flux::backup
