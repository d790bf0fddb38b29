// The shards of a keyspace, and which group owns each. Value types; not thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "api/keyspace.h"
#include "base/status.h"
#include "base/types.h"
#include "ctrl/fields.h"

namespace flux::ctrl {

using api::KeyspaceKind;
using flux::kNoGroup;  // programs of cluster version 0 name it here

// A shard holds the keys from `start` up to the start of the next shard. A place in a keyspace is written without the
// prefix of encoded keys (api/keyspace.h): as a slot in a hash keyspace, as a key in a range keyspace.
struct Shard {
  ShardId id;
  std::string start;
  GroupId group;

  static void fields(auto& self, auto& io) { io(self.id, self.start, self.group); }
  bool operator==(const Shard&) const = default;
};

struct Keyspace {
  KeyspaceId id;
  std::string name;
  KeyspaceKind kind = KeyspaceKind::kHash;
  // Its shards live in groups with at least this many voters.
  uint32_t replication = 1;
  // Invariant: not empty, starts strictly ascending, the first one empty. So every key has exactly one shard.
  std::vector<Shard> shards;

  api::KeyspaceRef ref() const { return {.id = id, .kind = kind}; }
  // The shard that holds the place. O(log n).
  const Shard& lookup(std::string_view place) const;
  // Finds a shard by id; null if there is none. O(n).
  const Shard* find(ShardId shard) const;
  Shard* find(ShardId shard);
  // The end of shards[at]; empty for the last shard.
  std::string_view end_of(size_t at) const;
  // The encoded keys of shards[at].
  api::KeyRange encoded_range(size_t at) const;
  // The weight of shards[at] in balancing by shards: its number of slots in a hash keyspace, 1 in a range keyspace.
  uint64_t measure(size_t at) const;

  // OK if `start` is a valid start for a second or later shard. Does not look at the present shards.
  Status check_boundary(std::string_view start) const;
  Status validate() const;
  bool operator==(const Keyspace&) const = default;
};

// The starts of `count` hash shards whose sizes differ by at most one slot. REQUIRES: 0 < count <= api::kSlotCount.
std::vector<std::string> equal_slot_ranges(uint32_t count);

}  // namespace flux::ctrl
