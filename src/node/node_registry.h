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
#include "node/peer_traffic.h"

namespace flux::node {

class NodeRegistry {
 public:
  // Adds or replaces a record. Client addresses that are empty in `record` keep their old value.
  void put(const api::NodeRecord& record);
  // A node says where it is reached now. Records with an address that it has left do not count for that any more: the
  // controller learns of the new address only after the node has been reached there.
  void greeted(NodeId node, const std::string& name, const std::string& peer_address);
  // Another node has taken over the addresses of this one.
  void forget_addresses(NodeId node);
  // Erases the record of a node that was removed from the cluster. removed() is true for it from then on.
  void erase(NodeId node);
  bool removed(NodeId node) const;
  std::optional<api::NodeRecord> find(NodeId node) const;
  std::vector<api::NodeRecord> all() const;
  // Ascending.
  std::vector<NodeId> ids() const;
  // Increases with every change of a record.
  uint64_t generation() const;

  // A partner is a node to which some worker sends consensus messages. Each worker adds and removes its own.
  void add_partner(NodeId node);
  void remove_partner(NodeId node);
  // The nodes that need news about the replicas of this one: its partners, or all if there are at most `all_max`.
  std::vector<NodeId> concerned(size_t all_max) const;

  // The ways in which a link to a node fails.
  enum class Fault : uint8_t {
    kRefusesThisNode,
    kRejected,  // by this node
    kUnreachable,
  };
  // Records why the link to a node is down. Returns false if that was recorded before, since the link was last up.
  bool set_fault(NodeId node, Fault fault, const std::string& why);
  // Both forget the faults: the link is up, or was closed because nobody used it.
  void set_linked(NodeId node);
  void set_unused(NodeId node);
  bool has_fault(NodeId node) const;
  // Names one of the nodes that refuse this one, and its reason. Empty if none does.
  std::string refusal() const;
  // Why a node refuses this one, or this one rejects it. Empty if neither does.
  std::string refusal_of(NodeId node) const;
  // See api::AdminService::is_shut_out().
  bool is_shut_out() const;

  PeerTraffic& traffic() const { return traffic_; }

 private:
  struct Faults {
    Fault newest;
    std::string why;
    std::set<std::string> all;  // reasons; a link may fail in several ways by turns
  };

  mutable std::mutex mutex_;
  std::map<NodeId, api::NodeRecord> records_;  // guarded by mutex_
  // Guarded by mutex_: the peer addresses that nodes have left.
  std::map<NodeId, std::set<std::string, std::less<>>> left_;
  std::set<NodeId> removed_;         // guarded by mutex_
  std::map<NodeId, Faults> faults_;  // guarded by mutex_
  std::set<NodeId> linked_;          // guarded by mutex_: the nodes whose link is up
  std::multiset<NodeId> partners_;   // guarded by mutex_
  uint64_t generation_ = 1;          // guarded by mutex_
  mutable PeerTraffic traffic_;
};

}  // namespace flux::node
