// Tells whether a node can serve, and whether its replicas have caught up, so that their groups can do without another
// node.
#pragma once

#include "api/admin_service.h"
#include "node/worker.h"

namespace flux::node {

// Tries a linearizable read, which needs everything that a client depends on. It also passes if a long entry or a
// transaction holds it up in this node's replica; check_caught_up() tells whether that is behind the others. `done`
// runs on the loop of `home`.
void check_read(Workers& workers, Worker& home, api::KvService& kv, api::AdminDone done);

// Makes one check for each replica that commits count on, in the order of their groups. `done` runs on `home`.
void check_caught_up(Workers& workers, env::Loop& home, api::ChecksDone done);

}  // namespace flux::node
