#include "node/clock_watch.h"

#include <algorithm>
#include <utility>

#include "base/log.h"

namespace flux::node {
namespace {

// This node, and those whose clocks it compares with its own. They are spread evenly over the ids.
std::vector<api::NodeRecord> witnesses_of(const NodeShared& shared) {
  constexpr size_t kWitnessesMax = 9;
  const std::vector<NodeId> all = shared.registry.ids();
  const auto own = static_cast<size_t>(std::ranges::lower_bound(all, shared.identity.node) - all.begin());
  std::vector<api::NodeRecord> witnesses(std::min(all.size(), kWitnessesMax));
  for (size_t i = 0; i < witnesses.size(); ++i)
    witnesses[i].id = all[(own + i * all.size() / witnesses.size()) % all.size()];
  return witnesses;
}

}  // namespace

void ClockWatch::ask(NodeId peer) {
  if (std::ranges::count(witnesses_of(parts_.shared), peer, &api::NodeRecord::id) == 0) return;
  parts_.peers.call(peer, PeerMessage::kClock, {}, [this, peer](Result<std::string_view> answer) {
    if (!answer.ok()) return;
    Decoder decoder(*answer);
    const WallMillis theirs(decoder.u64());
    if (decoder.finish("the time").ok())
      parts_.shared.clock.heard(peer, theirs, parts_.loop.now(), witnesses_of(parts_.shared));
  });
}

void ClockWatch::compare() {
  for (const api::NodeRecord& node : witnesses_of(parts_.shared)) {
    if (node.id != parts_.shared.identity.node) ask(node.id);
  }
  const uint64_t ahead = parts_.loop.wall_now().value() - parts_.wall_now().value();
  if (std::exchange(is_ahead_, ahead != 0) || ahead == 0) return;
  log::warn(
      "the clock of this node is {} s ahead of the time that writes get, because it has jumped or most nodes "
      "disagree -> check the clock",
      ahead / 1000);
}

}  // namespace flux::node
