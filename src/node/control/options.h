// The options of a new cluster, and those for moving and balancing groups and shards.
#pragma once

#include <cstdint>
#include <string>

#include "api/cluster.h"
#include "api/users.h"
#include "base/published.h"
#include "base/types.h"
#include "node/replica/options.h"

namespace flux::node {

inline constexpr uint32_t kReplicationMostByDefault = 5;
// With this many shards the groups' shares differ by at most a tenth (docs/design/0004-controller.md).
inline constexpr uint32_t kShardsPerGroup = 16;

struct ControlOptions : ReplicaOptions {
  // The addresses at which clients reach this node, by protocol (api::NodeRecord).
  api::Addresses advertise;

  // For a new cluster. `groups`: groups that hold data; 0: one, or with `spreads_keys` or `shards` as many as keep
  // every worker of every node busy.
  // `replication`: voters of each; 0: one on every founder, kReplicationMostByDefault at most. `shards`: shards to
  // begin with; 0: kShardsPerGroup for each group.
  uint32_t groups = 0;
  uint32_t replication = 0;
  uint32_t shards = 0;
  bool spreads_keys = false;  // its clients expect that keys of different slots do not work together
  // The rules of the default user while the cluster has stored none for him; then the controller stores these.
  std::string default_user_rules{api::kOpenRules};
  // The weight of this node: it gets replicas and leaders in proportion.
  uint32_t cores = 1;
  api::Site site;

  // The size of the chunks in which a shard is copied. Each chunk is one entry of the destination's log. On long links
  // the chunks are larger.
  uint64_t shard_chunk_bytes = 64_KiB;
  // Limits how fast a node copies shards that other groups still serve, so that clients do not notice. A copy also
  // pauses after each chunk, in proportion to the time that the chunk took. Keys that change during a copy, and the
  // rest after the hand-over, are not limited. 0: no limit, and no pauses.
  Live<uint64_t> move_bytes_per_second = 0;
  // A shard that has moved away is erased in several log entries, each with this many keys.
  uint32_t shard_erase_keys = 1000;

  // Balancing by load: a shard with more bytes or operations is split in two. Neighbours that together have a tenth of
  // the bytes and a fiftieth of the operations are merged. The leader of a group measures them every measure_interval.
  Live<uint64_t> split_bytes = 10_GiB;
  Live<uint64_t> split_operations = 50'000;  // a second
  Micros measure_interval = Millis(2'000);
  // Groups with a lower cost than this keep their shards. One unit is one operation a second, or 64 KiB of data.
  uint64_t balance_cost_min = 1'000;
  // A node that was silent for this long is lost: if balancing is on, its replicas move to other nodes. 0: never.
  Live<Micros> lost_after = Millis(600'000);
};

}  // namespace flux::node
