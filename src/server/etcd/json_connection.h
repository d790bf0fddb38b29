// An HTTP/1.1 connection of an etcd door. It takes one request at a time. The HTTP door's connections do not serve
// here: they judge FluxKV's users, and end a client that is silent or slow for some seconds, as a watcher may be.
#pragma once

#include <functional>
#include <memory>

#include "server/etcd/context.h"

namespace flux::server::etcd {

struct JsonPort {
  bool has_api = false;  // besides the pages
  bool checks_hosts = false;
};

class JsonConnection {
 public:
  // The caller keeps the connection until `on_closed`.
  static std::shared_ptr<JsonConnection> start(Context& context, std::unique_ptr<env::Stream> stream, JsonPort port,
                                               std::function<void()> on_closed);
  virtual ~JsonConnection() = default;
  // Closes it at once, and calls nobody.
  virtual void abandon() = 0;
};

}  // namespace flux::server::etcd
