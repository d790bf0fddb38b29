// The options of a node, and the interfaces through which it uses the world.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "api/admin_service.h"
#include "api/request_log.h"
#include "base/byte_budget.h"
#include "base/status.h"
#include "env/fs.h"
#include "env/loop.h"
#include "env/net.h"
#include "node/control/options.h"
#include "node/replica/script_stage.h"
#include "node/storage/options.h"

namespace flux::api {
struct Sample;  // api/survey.h
struct NodeReport;
struct NodeDetails;
struct SurveyRequest;
}  // namespace flux::api

namespace flux::engine {
class RocksStore;
struct RocksOptions;
}  // namespace flux::engine

namespace flux::node {

class Observer;

struct NodeOptions : StorageOptions, ControlOptions {
  env::Address listen_peer;
  // Why strangers can reach the node, if the operator has not allowed that. The node then fails to start with this
  // error. Cluster version 0 had no passwords, so its data directories start with a warning.
  Status exposure;

  // Writes that need memory are refused while the process uses more than this. 0: no limit.
  uint64_t memory_bytes_max = 0;
  // The memory limit of the container or unit in which the process runs. 0: none.
  uint64_t system_memory_bytes_max = 0;
  // The level of requests that name none.
  api::CrossGroup cross_group = api::CrossGroup::kAtomic;
  // The replicas of a worker that has more than this are in low-traffic mode.
  uint32_t idle_groups_min = 32;
  // Up to this many nodes, each keeps links to all others. In a larger cluster, links open on demand.
  uint32_t mesh_nodes_max = 9;
  // There, a link closes after so long without use.
  Micros link_unused_max = Millis(15'000);
  // The size of the chunks in which snapshots are sent.
  uint64_t snapshot_chunk_bytes = 256_KiB;
  // A replica takes a snapshot and shortens its log after applying this much. If the last snapshot of the memory engine
  // was more than twice as large, the next one is taken after half its size.
  Live<uint64_t> snapshot_log_bytes = 128_MiB;
  // It also does so after entries that have taken this long to apply, if the state is small. Otherwise after up to five
  // times as long, or as long as loading the state takes.
  Micros snapshot_work = Millis(1'000);
  // The log may be this much longer than usual, to keep entries that a backup has yet to fetch. In a cluster with
  // standbys or sites, also those that a silent replica lacks.
  Live<uint64_t> log_keep_bytes = 1_GiB;
};

// What only the process around a node can measure.
class ProcessMeter {
 public:
  virtual ~ProcessMeter() = default;
  // Sets the figures of requests and syncs since the last call, which was `elapsed` ago.
  virtual void measure(Micros elapsed, api::Sample& sample) = 0;
  // Sets the fields about TLS, and the longest turn.
  virtual void describe(api::NodeReport& report) const = 0;
};

// The interfaces through which a node uses the rest of the world. They outlive the node.
struct World {
  env::Fs& fs;
  env::Network& network;
  std::vector<env::Loop*> loops;             // one per worker
  env::Executor& log_executor;               // only for writes and syncs of the log
  env::Executor& log_staging;                // only for Wal::stage()
  env::Executor& housekeeping;               // freeing and preparing segments of the log
  env::Executor& background;                 // snapshots and flushes, which may take long
  std::vector<env::Executor*> side_threads;  // one per worker, for long reads and for freeing memory
  uint64_t entropy;                          // different for every start of every node
  // Returns the number of bytes that the process uses; it is told the node's limit. Null: unknown.
  std::function<uint64_t(uint64_t limit)> memory_used;
  ByteBudget* waiting_bytes = nullptr;  // of the doors; may be null
  // Reports an error after which the node cannot continue, and stops the process. Thread-safe; may be called more than
  // once.
  std::function<void(const Status&)> fatal;
  // Gets the messages that other nodes broadcast, on World::loops[loop]. An error: the message is malformed. May be
  // null.
  std::function<Status(size_t loop, std::string_view message)> on_broadcast = nullptr;
  Observer* observer = nullptr;  // for tests; may be null
  // Gets the traces of requests that other nodes forward to this one. May be null.
  api::RequestLog* requests = nullptr;
  Scripting scripting = {};
  std::vector<env::Executor*> search_threads = {};  // for derived indexes; none: the side threads do that, too
  ProcessMeter* meter = nullptr;                    // is used on one loop; null: the node keeps no samples
  // Opens the store of the engine rocksdb. Null: RocksDB does, on the real disk.
  std::function<Result<std::unique_ptr<engine::RocksStore>>(const std::string& dir, const engine::RocksOptions&)>
      open_store = nullptr;
  env::Loop* watch_loop = nullptr;  // has a thread of its own, for busy_notices.h; null: the node sends none
  // Gets the requests of Node::call_door(), on any loop. `done` may run on any thread. May be null.
  std::function<void(NodeId from, std::string request, api::CallDone done)> on_door_call = nullptr;
  // These three run on the loop of group 0, and may be null. This one adds what the process knows to a report.
  std::function<void(const api::SurveyRequest&, api::NodeDetails&)> add_details = nullptr;
  // Gets the settings once the node has caught up with the controller, and after each change.
  std::function<void(NodeId self, const api::StoredSettings&)> on_settings = nullptr;
  // Learns that a node at `address` has asked to be added.
  std::function<void(const api::AddNode&, const std::string& address, const Status& outcome)> on_enrolled = nullptr;
  // Returns ForeignPeers::warning(). Thread-safe.
  std::function<std::string()> foreign_peers = [] { return std::string(); };
};

}  // namespace flux::node
