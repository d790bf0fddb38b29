// The bodies of PeerMessage::kScrub, encoded by base/fields.h. Each call may be repeated.
#pragma once

#include <set>
#include <string>
#include <variant>

#include "base/fields.h"
#include "base/types.h"

namespace flux::node::scrub {

// Asks a replica to propose a kv::Check. The answer is a CheckBegun.
struct BeginCheck {
  static void fields(auto&, auto&) {}
};
struct CheckBegun {
  Index index;
  std::set<NodeId> voters;
  std::set<NodeId> members;  // with the learners
  static void fields(auto& self, auto& io) { io(self.index, self.voters, self.members); }
};

// Asks a replica for the hash of its state at a kv::Check. The answer is a Finding; kUnavailable if the replica has yet
// to apply that entry, and kNotFound if it will have no hash.
struct AskHash {
  Index index;
  static void fields(auto& self, auto& io) { io(self.index); }
};
struct Finding {
  bool is_complete = false;  // false: ask again
  uint64_t hash = 0;
  std::string damage;  // in the replica's files; empty: none
  static void fields(auto& self, auto& io) { io(self.is_complete, fixed(self.hash), self.damage); }
};

// Asks a replica to send the caller a snapshot with term 0, which marks a repair. The empty answer means that the
// transfer is under way.
struct SendState {
  Index index_min;
  static void fields(auto& self, auto& io) { io(self.index_min); }
};

struct Call {
  GroupId group;
  ConfigNum born;                                     // 0 for group 0
  std::variant<BeginCheck, AskHash, SendState> what;  // the order is the format
  static void fields(auto& self, auto& io) { io(self.group, self.born, self.what); }
};

}  // namespace flux::node::scrub
