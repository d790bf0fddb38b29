// The RESP doors of the other nodes, which together with this one are one server (docs/design/0039-one-server.md).
//
// Belongs to the first loop of its door.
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
enum class DoorRequest : uint8_t { kAudiences = 1, kClients = 2, kReadiness = 3, kAskAudiences = 4 };

// See node::Node::other_nodes(), call_door() and multicast(). Null: there are no other nodes.
struct NodeLinks {
  NodeId self = kNobody;
  std::function<std::vector<NodeId>()> others = {};
  std::function<void(NodeId, std::string_view request, api::CallDone)> call = {};
  std::function<void(size_t loop, std::span<const NodeId>, std::string_view message)> multicast = {};
};

class OtherDoors {
 public:
  // A node that leaves a call open for longer is late. Nobody waits for it until it has answered.
  static constexpr Micros kPatience = Millis(500);

  OtherDoors(env::Loop& loop, NodeLinks links) : loop_(loop), links_(std::move(links)) {}

  // Ascending. Thread-safe.
  std::vector<NodeId> nodes() const { return links_.others ? links_.others() : std::vector<NodeId>(); }
  // Call it on the loop with that number.
  void multicast(size_t loop, std::span<const NodeId> to, std::string_view message) const {
    links_.multicast(loop, to, message);
  }
  bool is_late(NodeId node) const;
  // `done` runs in a later turn, when the node has answered or its link has failed.
  void call(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done);
  // The same, but `done` gets kTimeout as soon as the node is late. The request may still take effect.
  void ask(NodeId node, DoorRequest kind, std::string_view body, api::CallDone done);

 private:
  env::Loop& loop_;
  const NodeLinks links_;
  std::map<NodeId, std::multiset<MonoTime>> open_calls_;  // when they began
};

}  // namespace flux::server::resp
