// A connection's memory of its blocking commands. A worker waits for the same keys again and again.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "base/types.h"

namespace flux::server {

struct EarlierWaits {
  // The groups of its keys, so that one request asks for all keys of a group. Only a hint, and empty while all keys
  // are in one group.
  std::map<std::string, GroupId, std::less<>> groups;
  // When it has lately told consumer groups that it polls, by a hash of the command.
  std::map<uint64_t, MonoTime> polls;
};

}  // namespace flux::server
