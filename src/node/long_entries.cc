#include "node/long_entries.h"

#include <algorithm>
#include <utility>

#include "base/probe.h"

namespace flux::node {

// A notice that is lost is not repeated: the next one replaces it.
void LongEntries::look() {
  const auto is_busy = [](const auto& each) { return each.second->has_paused_entry() && each.second->leads(); };
  const MonoTime now = parts_.loop.now();
  if (busy_looks_ == 0) since_ = now;
  busy_looks_ += std::ranges::any_of(parts_.replicas.all(), is_busy) ? 1U : 0U;
  const Micros timeout = parts_.options().request_timeout.get();
  // Between two long entries a leader waits for a commit, so most looks may find it idle.
  if (now - since_ < timeout / 5 || std::exchange(busy_looks_, 0) < 2) return;
  FLUX_PROBE("a leader tells the nodes of a long entry");
  parts_.shared.admission.grace().note_long_entry(now, timeout);
  if (!parts_.shared.all_nodes_support(kVersion4)) return;
  for (const NodeId node : parts_.shared.registry.concerned(parts_.options().mesh_nodes_max)) {
    if (node != parts_.shared.identity.node)
      parts_.peers.call(node, PeerMessage::kBusy, kLongEntryNotice, [](const auto&) {});
  }
}

}  // namespace flux::node
