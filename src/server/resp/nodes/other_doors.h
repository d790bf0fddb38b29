// The RESP doors of the other nodes, which together with this one are one server (docs/design/0039-one-server.md).
//
// Belongs to one loop.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string_view>
#include <vector>

#include "api/admin_service.h"
#include "env/loop.h"

namespace flux::server::resp {

// The first byte of a request between doors (docs/formats/peer.md).
enum class DoorRequest : uint8_t {
  kAudiences = 1,
  kClients = 2,
  kReadiness = 3,
  kAskAudiences = 4,
  // These three have no body, and are answered with nothing.
  kArrival = 5,   // at once: the node has the messages before it
  kDelivery = 6,  // see CommitOrder::await_delivery()
  kPrograms = 7,  // see CommitOrder::await_programs()
  kCursor = 8,    // a CursorCall, which is answered with its rows
};

// See node::Node::other_nodes(), call_door(), multicast() and call_door_behind_messages(). Null: there are no other
// nodes.
struct NodeLinks {
  NodeId self = kNobody;
  std::function<std::vector<NodeId>()> others = {};
  std::function<void(NodeId, std::string_view request, api::CallDone)> call = {};
  std::function<void(size_t loop, std::span<const NodeId>, std::string_view message)> multicast = {};
  std::function<void(size_t loop, NodeId, std::string_view request, api::CallDone)> call_behind_messages = {};
  std::function<bool()> is_shut_out = {};  // see api::AdminService
};

class OtherDoors {
 public:
  // A node that leaves a call open for longer is late. Nobody waits for it until it has answered.
  static constexpr Micros kPatience = Millis(500);

  OtherDoors(env::Loop& loop, NodeLinks links) : loop_(loop), links_(std::move(links)) {}

  // Ascending. Thread-safe.
  std::vector<NodeId> nodes() const { return links_.others ? links_.others() : std::vector<NodeId>(); }
  // Call it on the loop with that number.
  bool is_shut_out() const { return links_.is_shut_out && links_.is_shut_out(); }
  void multicast(size_t loop, std::span<const NodeId> to, std::string_view message) const {
    links_.multicast(loop, to, message);
  }
  bool is_late(NodeId node) const;
  // `done` runs in a later turn, when the node has answered or its link has failed.
  void call(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done);
  // The same for a request that may take long, and so does not make the node late.
  void call_slowly(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done) const {
    links_.call(node, std::string(1, static_cast<char>(kind)).append(body), std::move(done));
  }
  // Like call(), but `done` gets kTimeout as soon as the node is late. The request may still take effect.
  void ask(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done);
  // The same without a body. A node that is late gets no request.
  void confirm(NodeId node, DoorRequest kind, absl::AnyInvocable<void(bool has_answered)> done);

 private:
  env::Loop& loop_;
  const NodeLinks links_;
  std::map<NodeId, std::multiset<MonoTime>> open_calls_;  // when they began
};

}  // namespace flux::server::resp
