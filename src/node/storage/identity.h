// The identity of a data directory. It is written when a node first uses the directory, and counts the starts.
//
//   DIR/identity   magic, format, cluster, node, store, boot, starts, engine, name, founders, crc32c
//   DIR/peers      the store and the newest start of every peer that the node has met
//   DIR/recovery   the newest recovery that the node has taken part in; absent if there was none
//
// docs/formats/identity.md describes the bytes.
#pragma once

#include <atomic>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "api/upkeep.h"
#include "base/fields.h"
#include "env/fs.h"
#include "net/handshake.h"
#include "node/storage/options.h"

namespace flux::node {

struct FounderRecord {
  NodeId id;
  std::string name;
  std::string address;

  static void fields(auto& self, auto& io) { io(self.id, self.name, self.address); }
  bool operator==(const FounderRecord&) const = default;
};

// The end of the log that cluster version 0 left of a group. It wrote all entries up to this term.
struct Version0Log {
  ConfigNum born;  // ctrl::Group::born, because a later group may have the same id
  Term last_term;

  static void fields(auto& self, auto& io) { io(self.born, self.last_term); }
  bool operator==(const Version0Log&) const = default;
};

struct Identity {
  net::ClusterId cluster;
  NodeId node;
  uint64_t store = 0;
  uint64_t boot = 0;             // starts of the directory so far, this one included
  std::vector<uint64_t> starts;  // the random numbers of the newest starts, see net::Hello
  EngineKind engine = EngineKind::kMemory;
  std::string name;
  // Whether the node entered a running cluster; it then learns its membership from the leader.
  bool joined = false;
  // The first members of the cluster. For a node that joined: the members at that time.
  std::vector<FounderRecord> founders;
  // No binary opens the directory unless it supports this version: the number is the format of the file. While the node
  // runs, VersionPin has the present value.
  ClusterVersion pinned = kVersion1;
  std::map<GroupId, Version0Log> version_0_logs;  // empty unless the directory was migrated from version 0

  // The last term of the group in which version 0 wrote entries; 0: it wrote none.
  Term last_term_of_version_0(GroupId group, ConfigNum born) const;
  static void fields(auto& self, auto& io) {
    io(fixed(self.cluster), fixed(self.node), fixed(self.store), fixed(self.boot), fixed(self.starts),
       from_zero(self.engine), self.name, self.joined, self.founders);
    if (self.pinned >= kVersion2) io(self.version_0_logs);
  }
  bool operator==(const Identity&) const = default;
};

std::string encode_identity(const Identity& identity);
Result<Identity> decode_identity(std::string_view bytes);
Result<Identity> load_identity(env::Fs& fs, const std::string& data_dir);

// The newest start of a peer that this node has met.
struct MetPeer {
  uint64_t store = 0;
  uint64_t boot = 0;
  uint64_t start = 0;  // its random number

  static void fields(auto& self, auto& io) { io(fixed(self.store), fixed(self.boot), fixed(self.start)); }
  bool operator==(const MetPeer&) const = default;
};
using MetPeers = std::map<NodeId, MetPeer>;

// Separates the survivors of a recovery from the lost nodes: a node talks only to nodes whose fence has the same id.
struct Fence {
  api::TimelineId id;  // a later recovery has a higher id; 0: there was none
  // Both are empty once the recovery has ended.
  std::set<NodeId> survivors;
  std::map<GroupId, api::Fork> forks;  // stored before they are made, so that a repeated command knows them
  api::TimelineId superseded_by = {};  // a later recovery that has removed this node; 0: none is known

  bool is_open() const { return !survivors.empty(); }
  // Counts the recoveries. Survivors that were recovered apart from each other have the same number.
  static uint64_t number_of(api::TimelineId id) { return id.value() >> kRandomBits; }
  static constexpr int kRandomBits = 48;
  static void fields(auto& self, auto& io) {
    io(fixed(self.id), self.survivors, self.forks, fixed(self.superseded_by));
  }
  bool operator==(const Fence&) const = default;
};

// The answer of a cluster to a new node that joins it.
struct JoinTicket {
  net::ClusterId cluster;
  NodeId node;
  std::vector<FounderRecord> nodes;
  // The peers that the answering node has met, and that node itself. With them the new node can refuse a peer that had
  // lost its promises before.
  MetPeers met;
  api::TimelineId recovery = {};  // the fence of the answering node
};

// Reads the identity of the directory. If there is none, makes one with boot 0: from the ticket, or as a founder.
// kInvalidArgument if the options do not fit the directory, kPrecondition if it has other data. The message says what
// to change.
Result<Identity> open_identity(env::Fs& fs, const StorageOptions& options, const JoinTicket* ticket, uint64_t entropy);
// Replaces the identity file. Durable on return.
Status save_identity(env::Fs& fs, const StorageOptions& options, const Identity& identity);
// Counts this start, draws its random number, and makes both durable. Call it after the log was opened, and before the
// node talks to others. So a directory with a boot above 0 must have a log, and one with boot 0 has promised nothing.
Status count_boot(env::Fs& fs, const StorageOptions& options, Identity& identity, uint64_t entropy);
// Returns the greeting of this node, as it was when the node started.
net::Hello hello_of(const Identity& identity, const StorageOptions& options, net::Channel channel);
// kDataLoss if a directory that must have a log has none.
Status check_log_is_there(env::Fs& fs, const StorageOptions& options, const Identity& identity);
// Whether the directory belongs to a node already.
Result<bool> has_identity(env::Fs& fs, const std::string& data_dir);

// Remembers the peers that this node has met, and refuses those that have lost their promises since. Thread-safe.
class KnownPeers {
 public:
  static std::string encode(const MetPeers& met);
  static Result<MetPeers> decode(std::string_view bytes);
  static Result<std::unique_ptr<KnownPeers>> open(env::Fs& fs, std::string data_dir);
  // kPrecondition if this is not the store we met under that node id, or an older copy of it.
  Status admit(const net::Hello& hello);
  // kPrecondition if a recovery has separated the sender of the greeting from this node.
  Status check_fence(const net::Hello& hello) const;
  // Adds the peers that another node has met and this one has not. Durable on return.
  Status learn(const MetPeers& met);
  MetPeers all();
  // The timeline of the newest recovery that this node has taken part in; 0: none.
  api::TimelineId fence() const { return fence_id_; }
  Fence stored_fence();
  // Replaces the fence. Durable on return.
  Status store_fence(Fence fence);
  // Whether a later recovery has removed this node. It then talks to no peer.
  bool is_superseded() const { return is_superseded_; }
  // Records that. If the file cannot be written, it holds until the process ends.
  Status supersede(api::TimelineId by);

 private:
  KnownPeers(env::Fs& fs, std::string data_dir) : fs_(fs), data_dir_(std::move(data_dir)) {}
  Status save();

  env::Fs& fs_;
  const std::string data_dir_;
  std::mutex mutex_;
  MetPeers met_;                           // guarded by mutex_
  Fence fence_;                            // guarded by mutex_
  std::atomic<api::TimelineId> fence_id_;  // Invariant: fence_.id
  std::atomic<bool> is_superseded_ = false;
};

}  // namespace flux::node
