#include "node/upkeep/removal_notices.h"

#include <algorithm>

namespace flux::node {

void RemovalNotices::follow(const ClusterState& cluster_state) {
  const ctrl::Config& config = *cluster_state.config;
  for (const api::Timeline& timeline : cluster_state.upkeep->timelines) {
    for (const NodeId id : timeline.removed) {
      const std::string_view text =
          config.node(id) != nullptr ? config.node(id)->record.address(api::protocol::kPeer) : "";
      const auto has_address = [&](const auto& each) {
        return each.second.state != ctrl::NodeState::kRemoved &&
               each.second.record.address(api::protocol::kPeer) == text;
      };
      const Result<env::Address> address = env::Address::parse(text);
      if (!address.ok() || std::ranges::any_of(config.nodes, has_address)) {
        links_[id] = nullptr;
      } else if (!links_.contains(id)) {
        links_[id] = dial(id, *address, timeline.id);
      }
    }
  }
}

std::unique_ptr<net::PeerLink> RemovalNotices::dial(NodeId node, const env::Address& address,
                                                    api::TimelineId recovery) {
  env::Loop& loop = parts_.home().loop();
  // A link must not be destroyed from inside its own callback.
  const auto hang_up = [this, alive = lifetime_.watch(), &loop, node] {
    loop.post([this, alive, node] {
      if (*alive) links_[node] = nullptr;
    });
  };
  net::Hello hello = hello_of(parts_.shared.identity, parts_.shared.options, net::Channel::kMessages);
  hello.recovery = recovery.value();
  hello.excluded = node;
  return std::make_unique<net::PeerLink>(
      loop, parts_.shared.world.network, address, node, std::move(hello),
      net::PeerLinkOptions{.frame_bytes_max = net::kHelloBytesMax, .checks_certified_names = true},
      parts_.home().fork_rng(),
      net::PeerLinkEvents{
          .admit = nullptr, .up = hang_up, .down = [](bool) {}, .refused = [hang_up](const Status&) { hang_up(); }});
}

}  // namespace flux::node
