// The RESP door: listens for clients on the loops of all workers.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "api/slot_owners.h"
#include "env/net.h"
#include "server/loop_services.h"
#include "server/resp/cluster/sentinel.h"
#include "server/resp/nodes/client_call.h"
#include "server/resp/nodes/other_doors.h"
#include "server/resp/pubsub/key_events.h"
#include "server/resp/session.h"

namespace flux::server::resp {

struct DoorOptions {
  env::Address listen;
  size_t connections_max = 10'000;
  // Shared with the other doors of the node, and outlives them. Null: no limit.
  ByteBudget* waiting_bytes = nullptr;
  std::vector<Setting> settings;
  // If given, the door acts as a node of Redis Cluster and redirects clients to the leader of a key's group (MOVED).
  // Null: it serves every key.
  const api::SlotOwners* owners = nullptr;
  EventClasses event_classes = 0;  // see Door::set_event_classes()
  // Sends a published message to the doors of all other nodes: to Door::receive(). Runs on the loop with this place in
  // `services`. Null: there are no other nodes.
  std::function<void(size_t loop, std::string_view message)> broadcast = {};
  ProcessControl process = {};
  SentinelOptions sentinel = {};
  std::optional<env::Address> listen_sentinel = {};  // where the door acts only as a sentinel
  NodeLinks nodes = {};
  // The id of the first connection. 0: it follows from `nodes.self`, so that ids are unique in the cluster.
  uint64_t first_client_id = 0;
  bool hides_cluster = false;  // CLUSTER fails, as on a Redis without cluster support
  Micros idle_timeout{0};      // see IdleClients
};

class Door {
 public:
  static Result<std::unique_ptr<Door>> open(env::Network& network, const std::vector<LoopServices>& services,
                                            DoorOptions options);
  virtual ~Door() = default;
  virtual env::Address local() const = 0;
  // Accepts no more connections. Open ones go on, but clients of Sentinel are told to leave.
  virtual void stop_accepting() = 0;
  // Answers the requests that have begun, then closes all connections. `done` runs on one of the loops when none is
  // left. Call it once, after stop_accepting().
  virtual void finish(env::Task done) = 0;
  // Sums over all loops, slightly delayed. Any thread.
  virtual DoorStats stats() const = 0;
  virtual size_t connections_max() const = 0;
  virtual void set_connections_max(size_t count) = 0;
  // Any thread.
  virtual Micros idle_timeout() const = 0;
  virtual void set_idle_timeout(Micros timeout) = 0;
  // Passes on a message that another node has sent. Call it on the loop with this place in `services`. An error: the
  // message is malformed.
  virtual Status receive(size_t loop, std::string_view message) = 0;
  // Serves the requests that a gateway relays on one connection, on its loop.
  virtual std::unique_ptr<RelayHost> make_relay_host(env::Loop& loop) = 0;
  // SCRIPT LOAD and SCRIPT FLUSH for the client of a gateway. Call them on `loop`.
  virtual void load_script(env::Loop& loop, std::string_view text, api::AdminDone done) = 0;
  virtual void flush_scripts(env::Loop& loop, api::AdminDone done) = 0;
  // See function_changes.h. Call it on `loop`.
  virtual void change_libraries(env::Loop& loop, api::LibraryChange change, api::CallDone done) = 0;
  // The events of keys that are published: notify-keyspace-events. A change holds for all nodes, except in cluster
  // mode. Any thread.
  virtual EventClasses event_classes() const = 0;
  virtual void set_event_classes(EventClasses classes) = 0;
  // For the scripts that this node runs.
  virtual PubSub& pubsub() = 0;
  // Serves a request of another node's door. Any thread; `done` runs on the first loop.
  virtual void on_call(NodeId from, std::string request, api::CallDone done) = 0;
};

}  // namespace flux::server::resp
