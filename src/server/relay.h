// A gateway cannot publish, subscribe or create a numbered database with keys alone. It relays these requests to the
// RESP door of one node (docs/protocols/wire.md).
//
// All of these objects belong to one loop.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/fields.h"
#include "base/status.h"

namespace flux::server {

namespace access {
class Principal;
}

// A command of Redis: PUBLISH, SELECT, CONFIG, INFO, a kind of SUBSCRIBE or UNSUBSCRIBE. Without words it waits for
// messages, and its answer has them in RESP2. It fails once the subscriber has no subscription left, or has lost a
// message.
struct RelayRequest {
  uint64_t subscriber = 0;  // chosen by the gateway; exists from its first subscription to its last
  std::vector<std::string_view> words;
  // Not sent. It is shared by requests that must not pass each other; see client::Client::relay().
  std::shared_ptr<bool> has_stray = nullptr;
  static void fields(auto& self, auto& io) { io(self.subscriber, self.words); }
};

// Asks for the rates of the keyspaces that have one, as a map by their ids. Since cluster version 3.
inline constexpr std::string_view kRelayedRates = "flux.rates";

using RelayDone = absl::AnyInvocable<void(Result<std::string_view>)>;

// The end of a gateway, for one user. Requests reach the node in order. `done` runs in a later turn.
class RelayLink {
 public:
  virtual ~RelayLink() = default;
  virtual void send(const RelayRequest& request, RelayDone done) = 0;
};

// The end of a node, for one connection. `done` may run inside the call, and never runs after the destructor.
class RelayHost {
 public:
  virtual ~RelayHost() = default;
  virtual void serve(access::Principal& user, const RelayRequest& request, RelayDone done) = 0;
};

}  // namespace flux::server
