// Knows whether a scrub has found that this node's replica is wrong, or may be, which etcd calls the alarm CORRUPT.
#pragma once

#include "api/upkeep.h"
#include "server/etcd/context.h"

namespace flux::server::etcd {

inline void look_for_corruption(Context& context, absl::AnyInvocable<void(bool is_corrupt)> done) {
  context.services.admin->status(
      context.lifetime.guard([&context, done = std::move(done)](const api::NodeStatus& node) mutable {
        if (node.upkeep == nullptr) return done(false);
        const auto scrub = node.upkeep->scrubs.find(context.link.group());
        if (scrub == node.upkeep->scrubs.end()) return done(false);
        const api::ScrubRecord& record = scrub->second;
        done(record.trusted ? record.wrong.contains(node.node_id) : api::has_diverged(record));
      }));
}

}  // namespace flux::server::etcd
