// Tells all nodes, this one too, that a worker is in a long turn, so that its silence costs no election
// (docs/design/0022-work.md). A worker that gets no processor time, or whose turn does not end, is not excused.
//
// Owned by World::watch_loop; not thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "env/scoped_timer.h"
#include "node/peer_links.h"
#include "node/worker.h"

namespace flux::node {

// Passes the event to every replica of the node. Any thread.
void tell_replicas(Workers& workers, const raft::Busy& busy);

class BusyNotices {
 public:
  // The references must outlive the object. REQUIRES: there is a watch loop, and it does not run yet.
  BusyNotices(NodeShared& shared, Workers& workers);

 private:
  // A worker, as of the newest look.
  struct Seen {
    MonoTime at;                       // when it was excused last, or in no long turn
    Micros length{0};                  // of its long turn
    Micros processor_time{0};          // of its thread
    std::optional<Micros> first = {};  // the same, at the first look at this turn
  };
  void look();
  // Returns the time that the worker has spent in a long turn since it was last excused.
  Micros excuse(size_t worker);
  void send_to(NodeId peer);

  NodeShared& shared_;
  Workers& workers_;
  env::Loop& loop_;
  Rng rng_;
  std::vector<Seen> seen_;            // by worker
  std::unique_ptr<PeerLinks> links_;  // only for a while after a long turn
  MonoTime noticed_at_;
  env::ScopedTimer timer_{loop_};
};

}  // namespace flux::node
