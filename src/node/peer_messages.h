// The messages between nodes: their types and bodies. Frames carry them (net/frame.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "base/fields.h"
#include "base/log_entry.h"
#include "base/status.h"
#include "net/handshake.h"
#include "net/peer_link.h"
#include "node/storage/identity.h"
#include "node/storage/snapshot_store.h"
#include "raft/message.h"

namespace flux::node {

// Numbers are part of the peer protocol (docs/formats/peer.md): never change or reuse them.
enum class PeerMessage : uint8_t {
  kRaft = net::kFirstUserType,               // group | message (raft/message_codec.h)
  kWrite = net::kFirstUserType + 1,          // call: group | term | request (api/request_codec.h) -> results
  kTransfer = net::kFirstUserType + 2,       // call: TransferCall -> status
  kSnapshotOpen = net::kFirstUserType + 3,   // call: SnapshotOpen -> status, offset to go on from
  kSnapshotChunk = net::kFirstUserType + 4,  // call: SnapshotChunk -> status
  kJoin = net::kFirstUserType + 5,           // call: JoinCall -> status, JoinReply
  kRoutedRead = net::kFirstUserType + 7,     // call: group | read (api/read_codec.h) -> reply
  kShardPull = net::kFirstUserType + 8,      // call: group | kv::ExportRequest -> status, kv::ShardChunk
  kShardRelease = net::kFirstUserType + 9,   // call: ReleaseCall -> status
  kLeave = net::kFirstUserType + 10,         // call: group -> status, the leader's term
  kLoadReport = net::kFirstUserType + 11,    // call: LoadReport (node/control/shard_load.h) -> status
  kClock = net::kFirstUserType + 12,         // call: nothing -> the wall clock in milliseconds (8)
  kOutcomes = net::kFirstUserType + 13,      // call: OutcomesCall -> status, OutcomesReply
  kBroadcast = net::kFirstUserType + 14,     // a message between the doors of nodes (Node::broadcast)
  kVersions = net::kFirstUserType + 15,      // call: VersionCall -> VersionReply
  kWriteInLane = net::kFirstUserType + 16,   // call: group | term | lane (varint) | request -> results
  kBackup = net::kFirstUserType + 17,        // call: node/upkeep/backup_service.cc -> status, its answer
  kBackupData = net::kFirstUserType + 18,    // the same, for large answers
  kScrub = net::kFirstUserType + 19,         // call: node/upkeep/scrub_messages.h -> status, its answer
  kReplication = net::kFirstUserType + 20,   // call: node/upkeep/replication_service.cc -> status, its answer
  kReport = net::kFirstUserType + 21,        // call: api::SurveyRequest -> status, api::NodeReport
  kEviction = net::kFirstUserType + 22,      // call: EvictionReport -> status
  kDisk = net::kFirstUserType + 23,          // call: DiskNotice -> status
  kBusy = net::kFirstUserType + 24,          // call: nothing -> nothing (node/busy_notices.h)
  kDoor = net::kFirstUserType + 25,          // call: a request between the doors of nodes -> status, its answer
  kQuotas = net::kFirstUserType + 26,        // call: QuotaReport (node/upkeep/quota_ledger.h) -> status, QuotaReply
  kEnroll = net::kFirstUserType + 27,        // call: EnrollCall -> status, JoinReply
};

// The bodies below are written and read by their fields (base/fields.h).

// Asks the leader of a group to transfer its leadership. `target` kNobody: to the follower that is furthest along.
struct TransferCall {
  GroupId group;
  NodeId target;
  static void fields(auto& self, auto& io) { io(self.group, self.target); }
};

// Tells whether the sender has only the reserve of its disk left. It is repeated while that is so.
struct DiskNotice {
  static constexpr Micros kHoldsFor = Millis(1'000);
  bool is_short = false;
  uint64_t free_bytes = 0;  // that a snapshot may take
  static void fields(auto& self, auto& io) { io(self.is_short, self.free_bytes); }
};

// Tells the source of a shard that the destination has everything that was frozen at configuration `num`.
struct ReleaseCall {
  GroupId group;  // the source
  ShardId shard;
  ConfigNum num;
  static void fields(auto& self, auto& io) { io(self.group, self.shard, self.num); }
};

// Asks a replica what became of the sender's writes whose numbers are from `first` to `last`.
struct OutcomesCall {
  GroupId group;
  uint64_t first = 0;
  uint64_t last = 0;
  static void fields(auto& self, auto& io) { io(self.group, fixed(self.first), fixed(self.last)); }
};

struct OutcomesReply {
  NodeId leader;  // the leader that the replica knows; kNobody: none
  Term term;
  EntryId applied;
  Index forgotten_through;  // the outcomes of later entries are complete
  std::string outcomes;     // node/replica/outcomes.h
  static void fields(auto& self, auto& io) {
    io(self.leader, self.term, self.applied.index, self.applied.term, self.forgotten_through, self.outcomes);
  }
};

// Tells the leader of a group what it needs to evict keys for the sender.
struct EvictionReport {
  GroupId group;
  std::optional<uint64_t> data_bytes_max;  // see Evictor::shrink_to(); none: the sender has room
  std::vector<uint64_t> reads;             // see Evictor::take_reads()
  static void fields(auto& self, auto& io) { io(self.group, self.data_bytes_max, self.reads); }
};

// Asks a node for its versions. Unless `pin` is 0, it first writes its identity with at least that pin.
struct VersionCall {
  ClusterVersion pin = kVersion0;
  static void fields(auto& self, auto& io) { io(self.pin); }
};

// See api::NodeVersions.
struct VersionReply {
  std::string release;
  VersionRange versions;
  std::string obstacle;
  std::map<GroupId, ClusterVersion> groups;  // of the node's replicas
  static void fields(auto& self, auto& io) { io(self.release, self.versions, self.obstacle, self.groups); }
};

struct JoinCall {
  std::string name;
  static void fields(auto& self, auto& io) { io(self.name); }
};

// As JoinCall, but first adds the node if the cluster has none of its name.
struct EnrollCall {
  api::AddNode node;
  static void fields(auto& self, auto& io) {
    io(self.node.name, self.node.peer_address, self.node.cores, self.node.role);
  }
};

struct JoinReply {
  net::ClusterId cluster;
  NodeId node;
  std::vector<api::NodeRecord> nodes;
  MetPeers met;
  static void fields(auto& self, auto& io) { io(fixed(self.cluster), self.node, self.nodes, self.met); }
};

// Writes the status with which an answer begins, if the list above says so.
void encode_status(std::string& out, const Status& status);
// Removes the status from the front of `body` and returns it. kCorruption if it cannot be decoded.
Status take_status(std::string_view& body);

}  // namespace flux::node
