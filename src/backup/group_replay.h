// One group of a backup: its base in an engine, and the state machine that applies its log as a replica does.
#pragma once

#include "backup/meter.h"
#include "backup/repository.h"
#include "backup/workspace.h"
#include "kv/state_machine.h"
#include "node/control/control_machine.h"

namespace flux::backup {

class GroupReplay {
 public:
  static Result<std::unique_ptr<GroupReplay>> load(const Repository& repository, const Base& base, Workspace& workspace,
                                                   Meter& meter);

  // Applies the entries of the run that follow the state, up to `through`. kCorruption if the run does not continue it.
  Status apply(const Run& run, Index through = Index(UINT64_MAX));

  const Base& base() const { return base_; }
  // Returns the stamp of the entry that is being applied.
  Version stamp() const { return stamp_; }
  kv::StateMachine& machine() { return machine_; }
  engine::Engine& engine() { return *engine_; }
  // REQUIRES: this is group 0.
  const ctrl::State& state() const { return control_.state(); }

 private:
  GroupReplay(const Base& base, std::unique_ptr<engine::Engine> engine, const api::StateLimits& limits);

  const Base base_;
  const std::unique_ptr<engine::Engine> engine_;
  node::ControlMachine control_;
  kv::StateMachine machine_;
  Version stamp_;
};

}  // namespace flux::backup
