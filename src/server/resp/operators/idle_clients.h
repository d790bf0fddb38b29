// Closes the connections of one loop whose clients neither send nor read, as Redis's setting `timeout` does.
// Subscribers, monitors and clients that wait for the node are never idle.
//
// Belongs to that loop.
#pragma once

#include <absl/container/flat_hash_map.h>

#include "env/scoped_timer.h"
#include "server/resp/session_context.h"

namespace flux::server::resp {

class IdleClients {
 public:
  // The context must outlive the object.
  explicit IdleClients(SessionContext& context) : context_(context), timer_(context.loop) {}

  // 0: no connection is closed.
  void set_timeout(Micros timeout);

 private:
  // How far the replies of a connection had come, and since when.
  struct Progress {
    uint64_t replies = 0;
    size_t unread_bytes = 0;
    MonoTime since;
  };
  void sweep();

  SessionContext& context_;
  Micros timeout_{0};
  absl::flat_hash_map<uint64_t, Progress> seen_;  // by the id of the client
  env::ScopedTimer timer_;
};

}  // namespace flux::server::resp
