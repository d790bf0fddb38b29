// Runs the requests of a batch, one after another, on what its coordinator has fetched, and records their effects
// (docs/design/0033-transactions.md). Nothing is written.
//
// Not thread-safe. It uses nothing of its replica, so it may run on another thread.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <functional>
#include <vector>

#include "api/command_scope.h"
#include "kv/batch_data.h"
#include "kv/guesses.h"
#include "kv/speculation.h"

namespace flux::kv {

// The state of the cluster that a run depends on, beside the keys.
struct BatchSetting {
  GroupId coordinator;
  ClusterVersion version = kVersion2;  // of its group
  Version lock_version;                // in the coordinator's group
  CommitTime time;                     // `last` is the highest version of any Lock
  std::vector<KeyspaceId> feeds;
  std::vector<api::KeyRange> flushed;      // what FLUSHALL erases
  std::map<KeyspaceId, uint32_t> imports;  // as in SetEpoch
  std::function<std::optional<api::KeyspaceRef>(std::string_view name)> find_keyspace;
};

// Notes the keys and ranges that a request names as misses of `data`.
void name_keys(const api::DecodedRequest& request, const BatchSetting& setting, const BatchData& data);

class BatchRun final : private Evaluator, private ScriptRun, private ChangeSink {
 public:
  // `engine` is never used. The other arguments must outlive the run.
  BatchRun(const BatchSetting& setting, const BatchData& data, engine::Engine& engine);

  // Runs the next request. If the data has new misses afterwards, this and all later results are void. A request that
  // fails has no effects. kCancelled: it had to stop, or it needs a key that a failed one has changed.
  // `client`: that of the session which the request was sent in.
  Result<api::WriteReply> run(const api::DecodedRequest& request, const ScriptEnvironment& environment, uint64_t seed,
                              uint64_t client = 0);

  // From now on, commands that miss their data get guessed results.
  void begin_guessing() { guesses_.emplace(data_.bytes()); }
  bool has_guessed() const { return guesses_ && guesses_->has_guessed(); }

  // The effects of all requests so far, in order.
  std::vector<Effect>& effects() { return effects_; }
  size_t effect_bytes() const { return effect_bytes_; }
  // Whether a script has asked for a keyspace that the setting lacks.
  bool has_missed_keyspace() const { return has_missed_keyspace_; }

 private:
  Result<api::WriteReply> run_whole(const api::DecodedRequest& request);
  // The draft cannot take changes back, so their keys are of no more use in this run.
  void drop_effects(size_t first);
  // Ends the request if the key is among those.
  bool is_spoiled(const std::string& encoded_key);
  Status run_one(const api::DecodedRequest& request, api::WriteReply& reply);
  void learn_or_guess(const api::Command& command, bool has_missed, api::CommandResult& result);
  Status check_fed_bytes(std::span<const Effect> effects);
  bool has_missed_change(const api::DecodedRequest& request);
  Status clear(const api::CommandScope& range, api::CommandResult& result);
  bool need_key(api::KeyspaceRef keyspace, std::string_view key, bool needs_value) {
    return need_key(api::encoded_key(keyspace, key), needs_value);
  }
  bool need_key(const std::string& encoded_key, bool needs_value);
  // kAlreadyExists if a key of the effects from this place on has got a unique value that another key has.
  Status check_unique(size_t first_effect);
  Status check_unique(const api::IndexDefinition& index, const std::string& key);
  // The claims of the values that a key has now.
  Result<std::vector<std::string>> claims_of(const api::IndexDefinition& index, const std::string& key);
  Status check_limits(const api::CommandResult& newest) const;
  Effect& add_effect(Effect effect);

  // Evaluator
  Status run_command(const api::Command& command, api::CommandResult& result) override;
  Status admit_unnamed(std::string_view key) override;

  // api::ScriptStore
  api::WriteReply run(std::span<const api::Command> commands) override;
  Status for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) override;
  api::KeyspaceRef keyspace() const override { return keyspaces_.present(); }
  std::optional<api::KeyspaceRef> find_keyspace(std::string_view name) override {
    const std::optional<api::KeyspaceRef> found = setting_.find_keyspace(name);
    has_missed_keyspace_ |= !found;
    return found;
  }
  std::optional<uint64_t> random_seed() const override { return seed_; }

  // ChangeSink
  void on_change(Draft& draft, const Change& change) override;
  void on_part_change(Draft& draft, const PartChange& change) override;
  void on_clear(Draft&, std::string_view, std::string_view, Version) override {}

  const BatchSetting& setting_;
  const BatchData& data_;
  GroupState state_;
  Executor executor_{state_};
  Version version_;  // of the newest request
  std::vector<Effect> effects_;
  size_t effect_bytes_ = 0;
  size_t fed_string_bytes_ = 0;  // see check_fed_bytes()
  bool has_missed_keyspace_ = false;
  std::vector<api::KeyRange> cleared_;
  std::map<std::string, std::set<std::string>> claimants_;  // by claim: the keys that the batch has given its value
  std::set<std::string> spoiled_;                           // see drop_effects()
  bool has_spoiled_range_ = false;
  std::optional<Guesses> guesses_;

  // The state of the request that runs.
  api::KeyspaceCursor keyspaces_{{}};
  uint64_t seed_ = 0;
  uint64_t client_ = 0;
  std::vector<std::pair<std::string, std::string>> new_claimants_;  // claim and key
  // The places in effects_ of its newest change of each key, and of each part.
  absl::flat_hash_map<std::string, size_t> stored_;
  absl::btree_map<std::string, size_t, std::less<>> put_parts_;
};

}  // namespace flux::kv
