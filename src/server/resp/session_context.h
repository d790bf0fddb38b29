// The context that the sessions of a RESP door share, and the description of each client.
#pragma once

#include <algorithm>
#include <array>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "api/admin_service.h"
#include "api/feed_stream.h"
#include "api/request_log.h"
#include "api/slot_owners.h"
#include "api/traffic.h"
#include "base/byte_budget.h"
#include "base/counter.h"
#include "server/loop_services.h"
#include "server/read_level.h"
#include "server/resp/door_stats.h"
#include "server/resp/operators/controls.h"
#include "server/resp/pipeline/large_values.h"
#include "server/resp/pipeline/write_window.h"
#include "server/resp/pubsub/pubsub.h"
#include "server/resp/pubsub/relayed_channels.h"
#include "server/resp/pubsub/subscriptions.h"
#include "server/resp/scripts/function_cache.h"
#include "server/resp/tracking/tracking.h"
#include "server/resp/usage.h"

namespace flux::server {
class Aggregations;
}

namespace flux::server::resp {

class Deliveries;
class KeyEvents;
class OneServer;
class Sentinel;

// A longer name of a client is cut.
inline constexpr size_t kClientNameBytesMax = 256;
// CLIENT LIST prints names, so they must not break its lines.
inline bool printable_word(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c >= '!' && c <= '~'; });
}

struct ClientInfo {
  uint64_t id = 0;
  std::string name;
  std::string address;
  std::string local_address;
  MonoTime connected;
  MonoTime last_request;
  std::string_view last_command;  // the name in its row
  std::string library_name;       // from CLIENT SETINFO
  std::string library_version;
  std::string user;
  std::string keyspace{api::kDefaultKeyspaceName};
  int protocol = 2;
  bool is_monitor = false;
  bool is_blocked = false;
  bool waits_for_node = false;      // it has open requests, and has read all replies so far
  bool is_of_sentinel = false;      // it came to --listen-sentinel
  bool takes_redirections = false;  // CLIENT CAPA
  std::string tracking_flags;       // as in CLIENT LIST
  int64_t redirect = -1;            // as CLIENT GETREDIR says
  int64_t queued = -1;              // commands since MULTI; -1: there was none
  size_t watched = 0;               // keys
  size_t pending = 0;
  size_t unsent_bytes = 0;
  std::array<size_t, kSubscriptionKinds.size()> subscriptions = {};  // by SubscriptionKind
  // Keeps the writes of the connection in order; see api::WriteRequest.
  uint64_t lane() const { return id + 1; }
  bool is_subscriber() const { return subscriptions != std::array<size_t, kSubscriptionKinds.size()>(); }
};

// The client's line in CLIENT LIST, without its end.
std::string client_line(const ClientInfo& client, MonoTime now);

// A setting that CONFIG GET shows and CONFIG SET may change. Any thread.
struct Setting {
  std::string name;
  std::function<std::string()> get;
  // Checks a value and returns the function that applies it. Null: the setting cannot change while the server runs.
  std::function<Result<std::function<void()>>(std::string_view)> prepare;
};

// The counters of one loop's sessions.
struct LoopStats {
  Counter connections_accepted;
  Counter connections_refused;
  Counter commands;
  Counter errors;
  Counter protocol_errors;
  Counter subscribers_disconnected;
  Counter waits_begun;
  Counter waits_ended;
  Usage usage;
  RecentRate command_rate;
};

// The interface of the door for its sessions: covers all loops.
class DoorView {
 public:
  virtual ~DoorView() = default;
  // The counts may lag slightly behind. Any thread.
  virtual DoorStats stats() const = 0;
  virtual uint64_t commands_per_second(MonoTime /*now*/) const { return 0; }
  // Calls `visit` for each session on the session's own loop, one loop after the other. Then `done` runs on `home`.
  using Visit = std::function<void(Session&)>;
  virtual void visit_sessions(env::Loop& home, Visit visit, env::Task done) = 0;
  // Call it on `loop`. Null unless that loop has a session with this id.
  virtual Session* find_session(env::Loop& /*loop*/, uint64_t /*id*/) { return nullptr; }
  // The RESP port, which is not that of --listen-sentinel.
  virtual uint16_t port() const { return 0; }
  // Call it on `loop`. Visits the sessions of that loop, inside the call.
  virtual void visit_sessions_of(env::Loop& /*loop*/, const Visit& /*visit*/) {}
  // Call it on `loop`, about once a second while a reply waits for memory. See ClientRoom::has_stalled().
  virtual void close_stalled_readers(env::Loop& /*loop*/) {}
};

// Shared by the sessions of one loop.
struct SessionContext {
  env::Loop& loop;
  api::KvService& kv;
  api::AdminService& admin;
  const std::vector<Setting>& settings;
  LoopStats& stats;
  DoorView& door;
  Controls& controls;
  access::Access* access = nullptr;         // see LoopServices
  api::RequestLog* requests = nullptr;      // likewise
  const api::SlotOwners* owners = nullptr;  // see DoorOptions
  std::optional<MonoTime> http_refused;     // when the log last said that an HTTP request was refused
  // For bytes that wait for their clients: replies to read, and parts of requests. Null: no limit.
  ByteBudget* waiting_bytes = nullptr;
  PubSub& pubsub;
  size_t loop_number = 0;  // the place of `loop` in `pubsub`
  KeyEvents& key_events;
  TrackedKeyspaces* tracked_keyspaces = nullptr;  // null only without `feeds`
  // Passes an encoded message to the other nodes. Null: there are none.
  std::function<void(std::string_view message)> broadcast = {};
  Proxy* proxy = nullptr;                    // see LoopServices
  api::FeedService* feeds = nullptr;         // see LoopServices
  api::KvService* catalog = nullptr;         // see LoopServices
  ScriptCache* scripts = nullptr;            // of all loops
  const ReadLevel* default_level = nullptr;  // see LoopServices
  RelayedChannels::Open relayed = {};        // in a gateway
  Sentinel* sentinel = nullptr;              // of all loops
  FunctionCache functions = {};
  FoundScripts found_scripts = {};
  OneServer* one_server = nullptr;       // of all loops; null in a gateway
  Deliveries* deliveries = nullptr;      // null in a gateway
  Aggregations* aggregations = nullptr;  // of all loops; null in a gateway
  uint64_t relayed_programs = 0;         // that a gateway has opened so far
  // Is called when a session has begun, and when it has got another user.
  std::function<void(Session&)> on_user = [](Session&) {};
  bool hides_cluster = false;  // see DoorOptions
  std::optional<api::TrafficGate> traffic = {};
  LargeValues large_values = {};
  WriteWindow write_window{loop};
};

// Nodes of cluster version 2 take notify-keyspace-events from a broadcast. Not in a gateway.
void tell_events_to_older_nodes(SessionContext& context);

}  // namespace flux::server::resp
