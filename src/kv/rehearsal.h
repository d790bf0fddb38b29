// Runs one command on a snapshot and drops its effects. The engine's caches then have the parts that the real run will
// read, whatever the type (docs/design/0029-layers.md).
//
// Made on the thread of its state machine; it may then move to another one.
#pragma once

#include <memory>
#include <string>

#include "kv/state_machine.h"

namespace flux::kv {

class Rehearsal {
 public:
  // Whether the command may read parts, and can be rehearsed.
  static bool suits(const api::Command& command);

  // `request` is encoded, and has one command that suits(). It may also have a Compare, which stands for a key that a
  // script declares: all parts of that key are read, if they are few.
  Rehearsal(StateMachine& base, std::string request);

  // Call it once. It stops after 256 KiB or 256 parts, but reads each record whole. An error is left to the real run,
  // which meets it again.
  void operator()(const engine::Snapshot& snapshot);

 private:
  std::string request_;
  std::unique_ptr<GroupState> state_;
};

}  // namespace flux::kv
