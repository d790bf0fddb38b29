// The way of a tool to a cluster. Programs use HTTP; the simulator calls its nodes.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "base/fields.h"
#include "client/blocking/http_client.h"

namespace flux::backup {

class Connection {
 public:
  virtual ~Connection() = default;
  // Carries out an encoded call at one of the connection's nodes. kUnavailable: no node has taken it, or the node
  // cannot do it now. kOutcomeUnknown: there is no answer. After either, the next call goes to the next node.
  virtual Result<std::string> call(api::Tool tool, std::string_view request) = 0;

  virtual MonoTime now() = 0;
  virtual WallMillis wall_now() = 0;
  virtual void sleep(Micros time) = 0;
  virtual uint64_t entropy() = 0;
  // Whether several threads may call at once.
  virtual bool is_thread_safe() const = 0;

  template <typename Answer, typename Request>
  Result<Answer> ask(api::Tool tool, const Request& request) {
    FLUX_TRY(const std::string bytes, call(tool, write_fields(request)));
    return read_fields<Answer>(bytes, "the answer of a node");
  }
};

// Whether the same call may succeed later without anybody's help.
constexpr bool may_pass(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kOutcomeUnknown || code == ErrorCode::kOverloaded ||
         code == ErrorCode::kNotLeader || code == ErrorCode::kTimeout || code == ErrorCode::kWrongShard ||
         code == ErrorCode::kCancelled;
}

WallMillis system_wall_now();

// `nodes` are HTTP ports; the connection learns those of the other nodes. Connections stay open between calls.
// REQUIRES: `nodes` is not empty.
std::unique_ptr<Connection> connect_over_http(std::shared_ptr<env::Network> network, std::vector<env::Address> nodes,
                                              client::Login login, Micros timeout);
// The same for calls that only this node may answer.
std::unique_ptr<Connection> connect_to_one_node(std::shared_ptr<env::Network> network, env::Address node,
                                                client::Login login, Micros timeout);

}  // namespace flux::backup
