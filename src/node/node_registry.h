// The names and addresses of all nodes that this node knows. Thread-safe.
//
// They come from the list of founders, from the controller's configurations, and from the greetings of other nodes.
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "api/admin_service.h"

namespace flux::node {

class NodeRegistry {
 public:
  // Adds or replaces a record. Client addresses that are empty in `record` keep their old value.
  void put(const api::NodeRecord& record);
  // A node says where it is reached now. Records with an address that it has left do not count for that any more: the
  // controller learns of the new address only after the node has been reached there.
  void greeted(NodeId node, const std::string& name, const std::string& peer_address);
  // Erases the record of a node that was removed from the cluster. removed() is true for it from then on.
  void erase(NodeId node);
  bool removed(NodeId node) const;
  std::optional<api::NodeRecord> find(NodeId node) const;
  std::vector<api::NodeRecord> all() const;
  // Increases with every change of a record.
  uint64_t generation() const;

  // Records why a node refuses the connections of this one. Empty: it accepts them.
  void set_refusal(NodeId node, std::string why);
  // Names one of the nodes that refuse this one, and its reason. Empty if none does.
  std::string refusal() const;
  // The reason of one node. Empty if it accepts this one.
  std::string refusal_of(NodeId node) const;

 private:
  mutable std::mutex mutex_;
  std::map<NodeId, api::NodeRecord> records_;  // guarded by mutex_
  // Guarded by mutex_: the peer addresses that nodes have left.
  std::map<NodeId, std::set<std::string, std::less<>>> left_;
  std::set<NodeId> removed_;                // guarded by mutex_
  std::map<NodeId, std::string> refusals_;  // guarded by mutex_
  uint64_t generation_ = 1;                 // guarded by mutex_
};

}  // namespace flux::node
