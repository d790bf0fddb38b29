// The controller's state machine (src/ctrl) on the log and engine of group 0.
//
// Its data in the engine, in family kMeta (the prefix is an old name, kept because it is stored):
//   "rider/state"                  the state as it was at some command (ctrl::encode_state)
//   "rider/log/" number (8, BE)    each command since then that was accepted (ctrl::encode_command)
//
// So storing a command costs only the size of the command. From time to time the present state replaces the stored
// state and the commands. The stored data alone decides when, so all replicas do it at the same index of the log.
//
// A command of cluster version 0 is stored with 0 in place of its format number. Version 0 itself stored its state and
// its commands without such a mark. Their node records tell them apart, and the next command replaces them.
#pragma once

#include "api/limits.h"
#include "ctrl/apply.h"
#include "kv/system_state_machine.h"

namespace flux::node {

class ControlMachine final : public kv::SystemStateMachine {
 public:
  // `log_bytes_max` affects when the state replaces the commands, so it must be the same on all replicas.
  explicit ControlMachine(size_t log_bytes_max = api::kControlLogBytesMax) : log_bytes_max_(log_bytes_max) {}

  Status load(engine::Engine& engine) override;
  ClusterVersion version() const override { return state_.version; }
  Status check_proposal(const api::Control& command) const override;
  Status apply(kv::Draft& draft, const api::Control& command, ClusterVersion rules,
               api::CommandResult& result) override;

  // Whether version 0 has written the data in the engine.
  bool is_stored_by_version_0() const { return is_stored_by_version_0_; }
  // Version 1 refused the node records in a log of version 0, and created the cluster again behind them. After this
  // call, apply() replays such a log in the same way. Otherwise these records stop the replica.
  void refuse_records_of_version_0() { refuses_records_of_version_0_ = true; }

  const ctrl::State& state() const { return state_; }
  // Whether the state may have changed since take_changed() was called.
  bool changed() const override { return changed_; }
  bool take_changed() { return std::exchange(changed_, false); }
  // Whether, since the last call, more has happened than that nodes have announced themselves and groups have settled.
  bool take_urgency() { return std::exchange(is_urgent_, false); }

 private:
  Status load_state(engine::Engine& engine);
  Status replay(std::string command);
  Result<ctrl::Outcome> run(std::string_view command, ClusterVersion rules);
  void keep(kv::Draft& draft, std::string_view command);
  void store_state(kv::Draft& draft);

  const size_t log_bytes_max_;
  ctrl::State state_;
  uint64_t state_bytes_ = 0;  // the size of "rider/state"
  uint64_t log_bytes_ = 0;
  uint64_t log_first_ = 1;  // the numbers of the stored commands: [log_first_, log_next_)
  uint64_t log_next_ = 1;
  bool changed_ = true;
  bool is_urgent_ = true;
  bool is_stored_by_version_0_ = false;
  bool refuses_records_of_version_0_ = false;
};

}  // namespace flux::node
