// Finds out which nodes are silent, without the controller.
#pragma once

#include <memory>

#include "api/cluster.h"
#include "node/worker.h"

namespace flux::node {

// Calls each other node of the view, and marks those as silent that do not answer in time. Call it on the worker's
// loop, where `done` runs in a later turn.
inline void call_roll(Worker& worker, NodeId self, std::shared_ptr<api::ClusterView> view, env::Task done) {
  constexpr Micros kPatience = Millis(500);
  const auto answered = std::make_shared<std::set<NodeId>>(std::set{self});
  for (const api::NodeView& node : view->nodes) {
    worker.call(node.record.id, PeerMessage::kClock, {}, [answered, id = node.record.id](const auto& answer) {
      if (answer.ok()) answered->insert(id);
    });
  }
  // A new link takes three round trips with TLS, and the call a fourth.
  worker.loop().call_after(kPatience + 4 * worker.distances().farthest(),
                           [answered, view = std::move(view), done = std::move(done)]() mutable {
                             for (api::NodeView& node : view->nodes) node.silent = !answered->contains(node.record.id);
                             done();
                           });
}

}  // namespace flux::node
