// The parts by which the door of a node acts as one server with the other nodes and with all gateways
// (docs/design/0039-one-server.md).
//
// Thread-safe; the parts belong to the first loop.
#pragma once

#include <atomic>

#include "server/resp/nodes/audience_exchange.h"
#include "server/resp/nodes/commit_order.h"
#include "server/resp/nodes/rosters.h"

namespace flux::server::resp {

// The first word of the request with which a gateway relays a ClientCall (docs/protocols/wire.md).
inline constexpr std::string_view kRelayedClientCall = "flux.clients";

class DoorView;

class OneServer {
 public:
  OneServer(env::Loop& first, DoorView& door, NodeLinks links, PubSub& pubsub, KeyEvents& key_events)
      : loop(first),
        doors(first, std::move(links)),
        audiences(first, doors, pubsub, key_events),
        commit_order(first, doors, pubsub),
        rosters(first),
        door_(door) {}

  // Carries out the call at all nodes and gateways that answer in time. `done` runs on `home`.
  void call_all_clients(env::Loop& home, ClientCall call, ClientsDone done);
  // The same for this node and its gateways. Call it on `loop`, where `done` runs.
  void call_own_clients(const ClientCall& call, ClientsDone done);
  // Serves kArrival, kDelivery or kPrograms. Call it on `loop`, where `done` runs, maybe inside the call.
  void confirm(DoorRequest kind, env::Task done);
  // See Aggregations::Options::pass_on.
  void read_cursor_at(NodeId node, std::string call, api::CallDone done);

  env::Loop& loop;
  OtherDoors doors;
  AudienceExchange audiences;
  CommitOrder commit_order;
  GatewayRosters rosters;
  std::atomic<uint64_t> relay_hosts = 0;  // so far

 private:
  DoorView& door_;
};

// --- For the handlers of a node or a gateway. Each `done` runs on the session's loop, maybe inside the call.

// Whether the connection counts, lists and sets for the whole cluster, and not only for its node or gateway.
bool covers_cluster(Session& session);
// Carries out the call on all connections that the session covers.
void call_clients(Session& session, ClientCall call, absl::AnyInvocable<void(Result<ClientReport>)> done);
// Calls `done` once all nodes that answer know the present subscriptions, and the setting for events.
void when_known_everywhere(Session& session, env::Task done);

}  // namespace flux::server::resp
