// What nodes tell about themselves when an operator looks at the cluster. Value types.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <type_traits>
#include <vector>

#include "api/cluster.h"
#include "api/replication.h"
#include "api/request_log.h"
#include "api/transactions.h"
#include "base/cluster_version.h"
#include "base/fields.h"

namespace flux::api {

// Every node keeps an hour of measurements in memory.
inline constexpr Millis kSampleInterval{5'000};
inline constexpr Millis kLoadInterval{10'000};
inline constexpr Millis kMeasurementsKept{3'600'000};
inline constexpr size_t kLoadRowsMax = 128;

// One interval of one node. A quantile is 0 if there was nothing to measure.
struct Sample {
  WallMillis at;  // the end of the interval: a multiple of kSampleInterval, so that the samples of nodes line up
  uint64_t requests_per_second = 0;
  uint64_t request_p50_us = 0;
  uint64_t request_p99_us = 0;
  uint64_t sync_p99_us = 0;
  uint64_t memory_bytes = 0;
  uint64_t disk_free_bytes = 0;
  uint64_t lag_us = 0;  // of the slowest replica that answers, in the groups that the node leads
  static void fields(auto& self, auto& io) {
    io(self.at, self.requests_per_second, self.request_p50_us, self.request_p99_us, self.sync_p99_us, self.memory_bytes,
       self.disk_free_bytes, self.lag_us);
  }
};

// The operations per second of a node's replicas, in rows of neighbouring shards.
struct LoadSample {
  struct Row {
    ShardId first;
    uint64_t operations = 0;
    static void fields(auto& self, auto& io) { io(self.first, self.operations); }
  };
  WallMillis at;
  std::vector<Row> rows;  // without those that were idle
  static void fields(auto& self, auto& io) { io(self.at, self.rows); }
};

struct SentSlowRequest : SlowRequest {
  static void fields(auto& self, auto& io) {
    auto outcome = static_cast<uint64_t>(self.outcome);
    io(self.id, self.at, self.door, self.command, self.key, self.client, outcome);
    constexpr bool kIsRead = !std::is_const_v<std::remove_reference_t<decltype(self)>>;
    if constexpr (kIsRead) {
      self.outcome = static_cast<ErrorCode>(std::min(outcome, static_cast<uint64_t>(kLastErrorCode)));
    }
    for (auto* const time : {&self.took, &self.queued, &self.synced, &self.replicated, &self.answered}) {
      int64_t micros = time->count();
      io(micros);
      if constexpr (kIsRead) *time = Micros(micros);
    }
  }
};

// An optional field whose presence an earlier flag tells.
void flagged_field(bool is_there, auto& field, auto& io) {
  if (!is_there) return;
  if constexpr (!std::is_const_v<std::remove_reference_t<decltype(field)>>) field.emplace();
  io(*field);
}

// What a survey wants in addition to the present state of each node.
struct SurveyRequest {
  std::optional<WallMillis> samples_after;
  std::optional<WallMillis> loads_after;
  bool slow_requests = false;
  // These ask for NodeDetails, since cluster version 3.
  bool audit = false;
  bool settings = false;
  bool readiness = false;
  bool busy_keys = false;                   // also lets the node count them for a while
  std::optional<SettingChange> trial = {};  // the node says what it would make of this change
  bool has_details() const { return audit || settings || readiness || busy_keys || trial; }
  static void fields(auto& self, auto& io) {
    bool has_trial = self.trial.has_value();
    io(self.samples_after, self.loads_after,
       flags(self.slow_requests, self.audit, self.settings, self.readiness, self.busy_keys, has_trial));
    flagged_field(has_trial, self.trial, io);
  }
};

// A line of the audit stream. All texts are printable, and none has a secret or a value.
struct AuditEvent {
  WallMillis at;
  std::string user;
  std::string address;
  std::string door;
  std::string action;
  std::string details;
  std::string outcome;  // "ok", or it begins with "failed", "denied" or "unknown"
  uint64_t count = 1;   // of the like acts for which it stands
  static void fields(auto& self, auto& io) {
    io(self.at, self.user, self.address, self.door, self.action, self.details, self.outcome, self.count);
  }
};

// A setting at one node.
struct SettingState {
  std::string name;
  std::string value;    // in effect
  std::string source;   // of that value: default, file, cluster, node, environment, flag or CONFIG SET
  std::string changes;  // live or restart; empty: the cluster cannot store it
  std::string note;     // why a stored value is not in effect
  static void fields(auto& self, auto& io) { io(self.name, self.value, self.source, self.changes, self.note); }
};

struct BusyKey {
  KeyspaceId keyspace;
  std::string key;  // a long one is cut
  uint64_t requests_per_second = 0;
  static void fields(auto& self, auto& io) { io(self.keyspace, self.key, self.requests_per_second); }
};

// The clients of an etcd store at one node.
struct StoreClients {
  std::string keyspace;
  uint64_t connections = 0;
  uint64_t watchers = 0;
  bool lacks_space = false;   // their last put was refused for it
  bool is_importing = false;  // so they are refused
  static void fields(auto& self, auto& io) {
    io(self.keyspace, self.connections, self.watchers, flags(self.lacks_space, self.is_importing));
  }
};

// The parts of a report that a SurveyRequest asks for. An empty text means that there is no problem.
struct NodeDetails {
  std::vector<AuditEvent> audit;  // newest first
  std::vector<SettingState> settings;
  std::vector<BusyKey> busy_keys;
  std::string unready;
  std::string trial_refusal;
  std::string trial_note;
  std::string audit_problem;  // these three come unasked
  std::string setting_problem;
  std::vector<StoreClients> stores;
  static void fields(auto& self, auto& io) {
    io(self.audit, self.settings, self.busy_keys, self.unready, self.trial_refusal, self.trial_note, self.audit_problem,
       self.setting_problem, self.stores);
  }
};

// The longest turn of a node's loops in the last ten minutes.
struct LongestTurn {
  uint64_t millis = 0;   // of processor time
  std::string activity;  // that took most of it, as in "applying entries of group 3"
  static void fields(auto& self, auto& io) { io(self.millis, self.activity); }
};

// The troubles that a node reports since cluster version 4.
struct NodeTrouble {
  std::string foreign = {};           // see node/foreign_peers.h
  std::set<NodeId> unreachable = {};  // the nodes to which it cannot open its link
  PrefixCounts crossing = {};         // see GroupTransactions
  bool empty() const { return foreign.empty() && unreachable.empty() && crossing.empty(); }
  static void fields(auto& self, auto& io) { io(self.foreign, self.unreachable, self.crossing); }
};

struct NodeReport {
  std::string release;
  ClusterVersion version_max;
  uint64_t uptime_seconds = 0;
  uint64_t memory_bytes = 0;
  uint64_t memory_max_bytes = 0;  // 0: no limit
  std::optional<uint64_t> disk_free_bytes;
  uint64_t usual_sync_p99_us = 0;  // the median over the last minute's samples with syncs; 0: there are too few
  WallMillis certificate_expires;  // the first of the node's certificates; 0: it has none
  std::string http_address;        // a node that has started without a quorum knows it from nowhere else
  bool has_client_tls = false;
  bool is_log_full = false;
  bool is_over_memory = false;
  bool skips_syncs = false;
  std::string exposure;                          // why strangers can reach the node; empty: they cannot
  std::string closed;                            // why the node refuses all clients; empty: it does not
  std::map<GroupId, std::string> halted;         // the replicas that have stopped, and why
  std::vector<GroupReplication> led;             // the groups that the node leads
  std::map<NodeId, Lag> lags;                    // the worst of each other node in those groups
  std::vector<Sample> samples;                   // oldest first
  std::vector<LoadSample> loads;                 // likewise
  std::vector<SentSlowRequest> slow;             // newest first
  std::vector<ShownLock> locks;                  // the oldest ones of each group that the node leads
  bool has_old_rocksdb = false;                  // since cluster version 3
  std::optional<LongestTurn> longest_turn = {};  // likewise
  bool lacks_workers = false;                    // likewise: they are busy, and the node has cores to spare
  std::optional<NodeDetails> details = {};       // likewise
  NodeTrouble trouble = {};
  static void fields(auto& self, auto& io) {
    bool has_turn = self.longest_turn.has_value(), has_details = self.details.has_value();
    io(self.release, self.version_max, self.uptime_seconds, self.memory_bytes, self.memory_max_bytes,
       self.disk_free_bytes, self.usual_sync_p99_us, self.certificate_expires, self.http_address,
       flags(self.has_client_tls, self.is_log_full, self.is_over_memory, self.skips_syncs, self.has_old_rocksdb,
             has_turn, self.lacks_workers, has_details),
       self.exposure, self.closed, self.halted, self.led, self.lags, self.samples, self.loads, self.slow, self.locks);
    flagged_field(has_turn, self.longest_turn, io);
    flagged_field(has_details, self.details, io);
    io(appended(self.trouble));
  }
};

struct NodeAnswer {
  NodeId node;
  std::string name;
  bool answers = false;
  std::optional<NodeReport> report;  // none although it answers: the node runs a release without reports
};

// The load of all nodes together, in the rows of the newest configuration.
struct LoadMap {
  struct Row {
    ShardId first;
    ShardId last;
    uint64_t shards = 0;
    std::string keyspace;  // of the first shard
    GroupId group;         // likewise
  };
  std::vector<Row> rows;
  std::map<WallMillis, std::vector<uint64_t>> columns;  // operations per second, for each row
};

struct Survey {
  std::vector<NodeAnswer> nodes;  // ascending
  LoadMap load;                   // only with SurveyRequest::loads_after
};

}  // namespace flux::api
