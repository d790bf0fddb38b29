// Finds the node that takes a slot's commands, for doors that redirect their clients.
#pragma once

#include <string>

#include "base/types.h"

namespace flux::api {

class SlotOwners {
 public:
  virtual ~SlotOwners() = default;
  // The RESP address (HOST:PORT) of the leader of the slot's group. Empty if this node leads the group, or if no leader
  // is known. Thread-safe. Never blocks, because doors call it for every command.
  virtual std::string redirect(Slot slot) const = 0;
  // Whether other nodes may name another leader for the slot just now. A door then forwards the slot's commands, so
  // that no client is sent in a circle. Thread-safe.
  virtual bool is_in_transition(Slot) const { return false; }
};

}  // namespace flux::api
