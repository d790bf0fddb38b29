// How the client learns the sites of the nodes, and follows a failover.
#include "base/log.h"
#include "client/client.h"

namespace flux::client {

// A promoted node closes the connections of its clients, so that they see its greeting again.
void Client::on_greeting(const std::string& node, const net::Hello& theirs) {
  if (std::exchange(cluster_, theirs.cluster) != theirs.cluster) recovery_ = theirs.recovery;
  outdated_.erase(node);
  if (theirs.recovery < recovery_) outdated_.insert(node);
  if (theirs.recovery <= recovery_) return;
  log::info("{} serves the later timeline {:016x} -> leaving the nodes of the old one", node, theirs.recovery);
  recovery_ = theirs.recovery;
  for (const auto& [address, link] : nodes_) {
    if (address != node) outdated_.insert(address);
  }
  if (relay_node_ != node) leave_relay_node();
  is_map_outdated_ = true;
  asking_map_ = false;
  looked_at_ = {};
  leader_cache_ = {};
  controller_ = kNobody;
}

// The client stays connected to the standbys, because only they can tell it of a failover.
void Client::ask_topology(const std::string& node) {
  const auto link = nodes_.find(node);
  if (link == nodes_.end() || !is_ready(node, *link->second) || link->second->peer_versions().max < kVersion2) return;
  link->second->call(static_cast<uint8_t>(net::WireMessage::kTopology), {},
                     [this, alive = alive_, node](const Result<std::string_view>& answer) {
                       if (!*alive || !answer.ok()) return;
                       const Result<net::WireAnswer> words = net::decode_wire_answer(*answer);
                       if (!words.ok() || words->config < config_->num) return;
                       if (words->config > looked_at_ && !outdated_.contains(node)) ask_map(node);
                       Result<api::Topology> topology = read_fields<api::Topology>(words->body, "the topology");
                       if (!topology.ok()) return;
                       topology_ = std::move(topology).value();
                       for (const NodeId standby : topology_.standbys_of(kControlGroup)) ready_door(standby);
                     });
}

}  // namespace flux::client
