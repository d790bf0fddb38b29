// The groups in which the keys of a client's last blocking command were found. A worker waits for the same queues again
// and again, so its next command needs one request for each group instead of one for each key.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "base/types.h"

namespace flux::server {

// Only a hint. Empty while all keys are in one group.
using KeyGroups = std::map<std::string, GroupId, std::less<>>;

}  // namespace flux::server
