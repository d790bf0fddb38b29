// What a script finds alike in one group (speculation.h) and over groups (batch_run.h): it works on a draft, and its
// first failure ends it.
//
// Not thread-safe.
#pragma once

#include "api/script_engine.h"
#include "kv/executor.h"

namespace flux::kv {

// The error of a request that is refused as a whole.
Status nothing_written(ErrorCode code, std::string_view why);

// Everything that scripts use and the state does not decide; see api::ScriptStore.
struct ScriptEnvironment {
  api::ScriptEngine& engine;
  absl::FunctionRef<bool()> must_stop;
  absl::FunctionRef<WallMillis()> wall_now;
  bool is_out_of_memory = false;
  api::CommitCopies copies = {};
};

class ScriptRun : protected api::ScriptStore, protected types::WorkMeter::Supervisor {
 protected:
  ~ScriptRun() = default;

  // The steps of ScriptStore::run().
  void abort_beyond_limits(std::span<const api::Command> commands);
  api::WriteReply run_unless_failed(std::span<const api::Command> commands, GroupState& state, Executor& executor,
                                    Version version);
  // The last step of ScriptStore::for_each_key().
  Status visit_live_keys(Draft::Walk walk, WallMillis now, absl::FunctionRef<bool(std::string_view key)> visit);

  // api::ScriptStore
  void abort(std::string_view why) final;
  WallMillis wall_now() const final { return environment_->wall_now(); }
  bool is_out_of_memory() const final { return environment_->is_out_of_memory; }
  api::CommitCopies commit_copies() const final { return environment_->copies; }
  bool must_stop() final;
  // types::WorkMeter::Supervisor
  bool may_go_on(uint64_t) final { return !must_stop(); }

  // Both belong to the request that runs.
  const ScriptEnvironment* environment_ = nullptr;
  Status failure_;
};

}  // namespace flux::kv
