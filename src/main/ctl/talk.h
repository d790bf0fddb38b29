// Sends the operations of a load to a cluster, one after the other.
#pragma once

#include <memory>
#include <vector>

#include "client/blocking/blocking_client.h"
#include "env/net.h"
#include "history/operation.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {

class Talker {
 public:
  virtual ~Talker() = default;
  // Connects if necessary; returns whether ask() may be called.
  virtual bool connected() = 0;
  // Sends the operation and sets its outcome and result. REQUIRES: connected().
  virtual void ask(history::Operation& operation) = 0;
};

// Uses a RESP connection to servers[first], or to the next server that can be reached. `servers` must outlive the
// talker.
// `programs`, if set, chooses the operations that are sent as scripts or transactions.
std::unique_ptr<Talker> make_resp_talker(std::shared_ptr<env::Network> network,
                                         const std::vector<env::Address>& servers, uint64_t first, Micros timeout,
                                         const Login& login, std::optional<Rng> programs);
// Uses the C++ client, which several talkers may share.
std::unique_ptr<Talker> make_wire_talker(std::shared_ptr<client::BlockingClient> client);

}  // namespace flux::main::ctl
