// Knows whether the store refuses puts for lack of space, which etcd calls the alarm NOSPACE.
#pragma once

#include "server/etcd/context.h"

namespace flux::server::etcd {

// Takes the outcome of a command that may have put keys.
void note_put(Context& context, const Outcome& outcome);

// Calls `done`, now or later, when Context::is_full() is recent. Only the store's leader knows whether it has room, so
// a door whose clients put nothing tries a put that changes nothing.
void look_for_space(Context& context, env::Task done);

// The size at which the store will be full, by its quotas and by the room of this node. nullopt: none is known.
std::optional<uint64_t> size_when_full(const Context& context, const api::NodeStatus& node);

}  // namespace flux::server::etcd
