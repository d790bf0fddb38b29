// The calls of clients about secondary indexes, at any door (docs/guides/indexes.md). A node asks all groups and merges
// their answers. A gateway relays the call to a node.
#pragma once

#include <absl/functional/any_invocable.h>

#include "api/traffic.h"
#include "server/access/principal.h"
#include "server/index_messages.h"
#include "server/loop_services.h"

namespace flux::server {

class Aggregations;
struct IndexServices {
  env::Loop& loop;
  api::KvService& kv;
  api::AdminService& admin;
  api::TrafficGate* traffic = nullptr;   // if set, a call first waits for the rate of its keyspace
  Aggregations* aggregations = nullptr;  // null: they are refused, unless a gateway relays them
};

// Judges the call as the command FT.* that does the same, for all keys with the prefixes of the index. `done` may run
// inside the call.
using IndexDone = absl::AnyInvocable<void(Result<IndexAnswer>)>;
void call_index(const IndexServices& services, const access::Principal& principal, IndexCall call, IndexDone done);
// The same for a door that leaves the rate to its services.
void call_index(const LoopServices& services, const access::Principal& principal, IndexCall call, IndexDone done);

}  // namespace flux::server
