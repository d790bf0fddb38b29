// Remembers which link of each connection's chain a leader expects next (api::ChainLink).
//
// A link that is not expected is refused, and its connection sends it again. So forgetting a chain is always safe.
//
// Not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include "api/kv_service.h"
#include "api/limits.h"

namespace flux::node {

class Chains {
 public:
  // Whether the link may enter the log now. If not, no later link of its chain may either. `work_bytes`: see
  // ExpectedWork. Their sum has the limit of one entry, since the client may not read the replies.
  bool admits(uint64_t lane, const api::ChainLink& link, size_t work_bytes) {
    if (link.place == 0) return true;
    const auto open = open_.find(lane);
    if (open == open_.end()) return false;
    const Open& chain = open->second;
    if (chain.number == link.chain && chain.next == link.place &&
        chain.work_bytes + work_bytes <= api::kEntryWorkTarget)
      return true;
    open_.erase(open);
    return false;
  }

  // The link is part of an entry, and its group serves its keys there.
  void note_taken(uint64_t lane, const api::ChainLink& link, size_t work_bytes) {
    if (link.is_last || lane == 0) return void(open_.erase(lane));
    if (open_.size() >= kOpenMax) open_.clear();  // their last links were lost
    Open& chain = open_[lane];
    chain = {.number = link.chain,
             .next = link.place + 1,
             .work_bytes = (link.place == 0 ? 0 : chain.work_bytes) + work_bytes};
  }

  void forget_all() { open_.clear(); }

 private:
  static constexpr size_t kOpenMax = 65'536;

  struct Open {
    uint32_t number = 0;
    uint32_t next = 0;
    size_t work_bytes = 0;
  };
  absl::flat_hash_map<uint64_t, Open> open_;  // by lane
};

}  // namespace flux::node
