#include "node/clock_watch.h"

#include <utility>

#include "base/log.h"

namespace flux::node {

void ClockWatch::ask(NodeId peer) {
  parts_.peers.call(peer, PeerMessage::kClock, {}, [this, peer](Result<std::string_view> answer) {
    if (!answer.ok()) return;
    Decoder decoder(*answer);
    const WallMillis theirs(decoder.u64());
    if (decoder.finish("the time").ok())
      parts_.shared.clock.heard(peer, theirs, parts_.loop.now(), parts_.shared.registry.all());
  });
}

void ClockWatch::compare() {
  for (const api::NodeRecord& node : parts_.shared.registry.all()) {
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
