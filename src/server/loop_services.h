// The services that a door uses on one loop.
#pragma once

#include <map>
#include <string>

#include "api/admin_service.h"
#include "api/feed_stream.h"
#include "api/kv_service.h"
#include "api/request_log.h"
#include "env/loop.h"
#include "server/access/access.h"
#include "server/proxy.h"
#include "server/read_level.h"
#include "server/relay.h"
#include "server/request_times.h"

namespace flux::api {
struct Traffic;
}
namespace flux::commands {
class Table;
}

namespace flux::server {

// `kv` and `admin` belong to the loop.
struct LoopServices {
  env::Loop* loop;
  api::KvService* kv;
  api::AdminService* admin = nullptr;  // the wire protocol does without
  // Judges what clients may do; belongs to all loops. Null: everybody may do everything.
  access::Access* access = nullptr;
  // Learns of slow requests and of traces; belongs to all loops. May be null.
  api::RequestLog* requests = nullptr;
  api::FeedService* feeds = nullptr;  // belongs to the loop; null: nobody can watch changes
  // The settings that the node was started with. May be null.
  const std::map<std::string, std::string>* settings = nullptr;
  // Set in a gateway, instead of `access`. Requests then use the services of their caller.
  Proxy* proxy = nullptr;
  // Keys that all nodes share and clients cannot name; belongs to the loop. Null in a gateway.
  api::KvService* catalog = nullptr;
  RelayLink* relay = nullptr;     // set in a gateway
  RequestTimes* times = nullptr;  // of this door on this loop; may be null
  // Of the reads whose clients name no level. Null: the store decides. The wire protocol does without.
  const ReadLevel* default_level = nullptr;
  api::Traffic* traffic = nullptr;                // belongs to all loops; null: no keyspace has a rate
  const commands::Table* all_commands = nullptr;  // all that the RESP door has; null in a gateway
};

}  // namespace flux::server
