// The handlers and the limits of a gRPC server.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "base/byte_budget.h"
#include "env/net.h"
#include "rpc/call.h"

namespace flux::rpc {

// Handlers by path, such as "/fluxkv.v1.KV/Get".
using Methods = std::map<std::string, Method, std::less<>>;

struct ServerOptions {
  env::Address listen;
  size_t connections_max = 10'000;
  size_t message_bytes_max = 161_MiB;
  uint32_t streams_max = 1000;  // of one connection
  // Clients may send a ping this often, also while they have no calls. More are allowed after answers: clients measure
  // the round trip with them.
  Micros ping_interval = Millis(10'000);
  // False: headers need not be valid HTTP. Some clients of etcd send a whole URL, or a list, as :authority.
  bool checks_headers = true;
  // Shared with the other doors of the node, and outlives them. Null: no limit.
  ByteBudget* waiting_bytes = nullptr;
};

}  // namespace flux::rpc
