// Tells whether a node's replicas have caught up, so that their groups can do without another node.
#pragma once

#include "api/admin_service.h"
#include "node/worker.h"

namespace flux::node {

// Makes one check for each replica that commits count on, in the order of their groups. `done` runs on `home`.
void check_caught_up(Workers& workers, env::Loop& home, api::ChecksDone done);

}  // namespace flux::node
