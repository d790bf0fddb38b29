// Runs the requests of the next log entry ahead of the log, on a draft that is never written. A leader thus turns a
// request with scripts into a program without them: guards on the versions that were read, the commands that changed
// something, and api::Effects (docs/design/0019-programs.md).
//
// Not thread-safe.
#pragma once

#include <absl/container/btree_map.h>

#include <memory>
#include <optional>
#include <string>

#include "api/command_scope.h"
#include "kv/script_run.h"
#include "kv/state_machine.h"

namespace flux::kv {

// From cluster version 3 on, the log lacks the results of a write if they are larger (api::lacks_results()).
inline constexpr size_t kLoggedResultBytesMax = 8_MiB;

// The outcome of a request with scripts.
struct Evaluation {
  std::string program;  // the encoded request that takes its place in the log
  // Set if nothing was changed. The program then has neither results nor an origin: its commit only shows that the
  // leader had the newest state. Also set if the log lacks the results: they are too large, or no other node waits.
  std::optional<api::WriteReply> reply;
  bool has_effects = false;
  // The program is right only if no key has changed: the script has listed keys, or read more than can have guards.
  bool lacks_guards = false;
  WallMillis valid_until{UINT64_MAX};  // afterwards a key without a guard may have expired

  static Evaluation without_effects(api::WriteReply reply, const std::optional<api::Origin>& origin);
};

class Speculation final : private Evaluator, private ScriptRun {
 public:
  enum class View : uint8_t {
    kLive,      // `base` must not change while this object exists
    kSnapshot,  // this object does not depend on `base`, and may move to another thread
  };
  // `stamp`: that of the entry. REQUIRES: !base.has_unwritten().
  Speculation(StateMachine& base, Version stamp, View view);

  // Whether the draft is the state that the next request of the entry will find. If not, call nothing else.
  bool is_exact() const { return is_exact_; }
  void give_up() { is_exact_ = false; }
  bool serves(const api::DecodedRequest& request) { return serves(request.keyspace, request.commands); }
  // False if the state machine will refuse the request as a whole, for its shards or because its keys are being loaded.
  bool admits(const api::DecodedRequest& request);

  // Counts the work of follow() and try_out(). If it stops, the draft is not exact any more.
  types::WorkMeter& meter() { return state_.draft.meter(); }
  // Runs a request that enters the log as it is. Returns false if it is refused, or cannot be predicted.
  bool follow(const api::DecodedRequest& request);
  // Whether the guards of a program hold. Its commands do not run, so call nothing else afterwards.
  bool holds(const api::DecodedRequest& program);
  // Runs a request that would be alone in its entry. An error: a limit would refuse some of its commands, and not the
  // others. kCancelled: the meter has stopped. Call nothing else afterwards.
  Status try_out(const api::DecodedRequest& request);
  // Whether a key with the guard kIfAbsentSince may have come and gone.
  bool has_missed_change(const api::DecodedRequest& request);
  // Runs a request with scripts. After an error it must not enter the log. kCancelled: it had to stop. kCrossShard: it
  // needs another group or keyspace. REQUIRES: serves(request).
  Result<Evaluation> evaluate(const api::DecodedRequest& request, const ScriptEnvironment& environment);
  // Whether the request that was evaluated last has listed keys.
  bool has_listed_keys() const { return has_listed_keys_; }
  // Whether the request that was evaluated last has used a key for which `matches` is true.
  bool has_touched(absl::FunctionRef<bool(std::string_view key)> matches) const;

 private:
  // Called by the executor for each command that is evaluated, those of scripts included.
  Status run_command(const api::Command& command, api::CommandResult& result) override;
  Status admit_unnamed(std::string_view key) override;
  bool follow_run(const api::DecodedRequest& run);
  Status guard(std::string_view key, bool is_read);
  void drop_lasting_guards();
  Status note_range(const api::CommandScope& range);
  Result<Evaluation> make_program(const api::DecodedRequest& request, const api::WriteReply& reply);
  bool serves(api::KeyspaceRef of, std::span<const api::Command> commands);
  Status run_next(const api::DecodedRequest& request, api::WriteReply& reply);
  // Ends the request, which needs a transaction over groups.
  void leave_group();
  bool is_too_large() const;
  Status effects_too_large() const;
  Status check_limits(const api::CommandResult& newest) const;

  // api::ScriptStore
  api::WriteReply run(std::span<const api::Command> commands) override;
  Status for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) override;
  api::KeyspaceRef keyspace() const override { return executor_.keyspace(); }
  std::optional<api::KeyspaceRef> find_keyspace(std::string_view) override { return leave_group(), std::nullopt; }

  GroupState* const base_;                            // null with View::kSnapshot
  const std::unique_ptr<engine::Snapshot> snapshot_;  // null with View::kLive
  const std::optional<Shards> shards_then_;           // likewise
  const Shards& shards_;
  GroupState state_;
  Executor executor_{state_};
  const Version stamp_;
  Version version_;  // of the newest request
  bool is_exact_ = true;
  struct {
    api::KeyspaceRef keyspace;
    std::optional<std::string> key = {};
  } served_;  // the newest key that was found to be served

  // Memory that is reused.
  std::string key_;
  struct {
    std::vector<api::Command> commands;
    api::DecodedRequest write;
    std::string results;
  } program_;

  // The state of the request that is being evaluated.
  bool has_listed_keys_ = false;
  bool has_dropped_guards_ = false;
  bool has_flushed_ = false;  // it has erased its keyspace, so nothing that it reads depends on other requests
  struct Touched {
    // The version that the key had before the request, 0 if it was absent; nullopt if it was overwritten unread.
    std::optional<Version> version;
    bool expires_soon = false;
  };
  absl::btree_map<std::string, Touched> touched_;
  std::string writes_;   // an encoded request for each command that changed something
  size_t commands_ = 0;  // guards and writes
  size_t guard_bytes_ = 0;
};

}  // namespace flux::kv
