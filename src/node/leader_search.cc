#include "node/leader_search.h"

#include "base/probe.h"

namespace flux::node {
namespace {

// Longer than an election, so that an ordinary change of the leader opens no links.
constexpr Micros kSilenceMax = Millis(3'000);

}  // namespace

void LeaderSearch::maintain() {
  const Replica* const control = parts_.replicas.find(kControlGroup);
  if (parts_.peers.is_mesh() || control == nullptr || !control->running() || control->leads()) return;
  const std::optional<raft::Core::Contact> contact = control->core().last_contact();
  if (contact && parts_.loop.now() - contact->at < kSilenceMax) return;
  FLUX_PROBE("a node of a large cluster looks for the controller's leader");
  // The voters may have changed while this node was away, so all other nodes get their turn, too.
  raft::NodeSet called = control->core().membership().voters;
  const std::vector<NodeId> all = parts_.shared.registry.ids();
  called.insert(all[turn_++ % all.size()]);
  called.erase(parts_.shared.identity.node);
  for (const NodeId node : called) parts_.peers.call(node, PeerMessage::kClock, {}, [](const auto&) {});
}

}  // namespace flux::node
