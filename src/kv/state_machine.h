// The replicated state machine of one group: applies the entries of the log to an engine, in order, and answers reads.
//
// apply() passes changes to the engine, and write_changes() completes them with the applied index; only then may reads
// see them. The effect of a command depends on the log and the state alone.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kv/group_commands.h"
#include "kv/reader.h"
#include "kv/txn_participant.h"

namespace flux::kv {

// See StateMachine::check_proposal(). Decodes the request into `proposal`.
Status check_proposal(const GroupState& state, std::string_view request, api::DecodedRequest& proposal);

class StateMachine final : private GroupCommands {
 public:
  // `engine` and `system` must outlive the state machine. `system` may be null: then api::Control is refused. Call
  // load() before anything else.
  StateMachine(GroupId group, engine::Engine& engine, const api::StateLimits& limits = {},
               SystemStateMachine* system = nullptr, Sharding sharding = Sharding::kOff);

  // Reads the state from the engine. Call it at start, and after the engine was loaded from a snapshot.
  Status load();

  // Applies one entry. Entries must come in index order without gaps. Appends one reply per request of the entry to
  // `replies`, unless that is null. A request that only reads is answered if `reader` has forwarded it, or is kNobody.
  //
  // An error means that this replica cannot go on: it cannot read the log, or its engine has failed. It must halt
  // rather than skip the entry. It must not take a snapshot any more, because the engine may hold a part of the entry.
  Status apply(const Entry& entry, std::vector<api::WriteReply>* replies, NodeId reader = kNobody);
  Status write_changes();
  bool has_unwritten() const { return state_.has_unwritten; }

  // The cluster version that the log has set.
  ClusterVersion cluster_version() const { return state_.cluster_version(); }
  // OK if an encoded request may enter the log: apply() can decode all of it, and the group's version has all that it
  // uses.
  Status check_proposal(std::string_view request) { return kv::check_proposal(state_, request, proposal_); }

  // The request that check_proposal() has accepted last. It points into the bytes of that call.
  const api::DecodedRequest& proposal() const { return proposal_; }

  // The values that the newest entry has written and returned.
  size_t work_bytes() const {
    return state_.entry.written_bytes + state_.entry.returned_bytes + state_.entry.read_bytes;
  }

  // Counts the work of apply() and read(). If it stops apply(), that is an error like one of the engine.
  types::WorkMeter& meter() { return state_.draft.meter(); }

  // The newest applied entry; Index(0) before the first.
  EntryId applied() const { return state_.applied; }
  Version last_version() const { return state_.last_version; }
  // The log's clock, which decides expiry: the wall time of the newest version, or an earlier time after a repair.
  WallMillis clock() const { return state_.clock(); }

  // `wall` is the leader's wall clock, or 0 to decide expiry by the log's clock alone. REQUIRES: !has_unwritten().
  void read(const api::ReadRequest& request, WallMillis wall, Rng& rng, ReadOutcome& outcome) {
    reader_.read(request, wall, rng, outcome);
  }

  // --- Shards. With Sharding::kOff there is no table, and all keys are served. ---
  ConfigNum config_num() const { return state_.shards.config_num(); }
  // Sorted by start; the ranges do not overlap. Valid until the next apply() or load().
  std::span<const ShardInfo> shards() const { return state_.shards.all(); }
  std::string busy_middle(ShardId shard) const { return state_.shards.busy_middle(shard); }
  bool serves(std::string_view encoded_key) const { return state_.serves(encoded_key); }
  // Whether all of [low, high) is served; an empty `high` is no bound.
  bool serves(std::string_view low, std::string_view high) const { return state_.serves(low, high); }
  // Whether the next configuration may be applied: no shard is being handed over.
  bool settled() const { return state_.shards.settled(); }
  // Whether the table has changed since the last call; true after load(). New records in migration logs do not count.
  bool take_shards_changed() { return state_.shards.take_changed(); }

  const ChangeFeeds& feeds() const { return state_.feeds; }
  size_t packed_string_bytes_max(KeyspaceId keyspace) const { return state_.packed_string_bytes_max(keyspace); }
  const SetEpoch& epoch() const { return state_.epoch; }
  // Whether the newest entry has a Check.
  bool has_check() const { return has_check_; }
  void set_flush_hook(Executor::FlushHook hook) { executor_.set_flush_hook(std::move(hook)); }

  // --- Secondary indexes (indexes.h). ---
  const Indexes& indexes() const { return state_.indexes; }
  // The served keys that may lack their rows.
  index::Ranges unbuilt_of(const IndexState& index) const { return state_.unbuilt_of(index); }
  // They do not during a restore or an import.
  Status check_indexes_answer(api::KeyspaceRef keyspace) const { return reader_.check_indexes_answer(keyspace); }
  // Arguments and requirement as for read(), which does all steps at once. The result must not outlive the engine. A
  // derived index counts as unbuilt here; see derived_index.h.
  Result<std::unique_ptr<IndexRead>> begin_read(const api::IndexRequest& request, api::KeyspaceRef keyspace,
                                                WallMillis wall) {
    return reader_.begin_read(request, keyspace, wall);
  }

  // --- Transactions over groups (txn_step.h). ---
  const Locks& locks() const { return state_.locks; }
  TxnParticipant& transactions() { return transactions_; }
  const TxnParticipant& transactions() const { return transactions_; }
  // Whether a request of a session has been answered, or would be refused; `reply` then has that answer.
  Result<bool> has_answered(const api::SessionRef& session, api::WriteReply& reply) {
    FLUX_TRY(const Sessions::Verdict verdict, state_.sessions.look_up(state_.draft, session, reply));
    return verdict == Sessions::Verdict::kAnswered;
  }
  // No change with this version or an earlier one is still to come.
  Version resolved_version() const { return state_.resolved_version(); }
  // For a restore, which has no log to go on with.
  Status finish_outside_log(const Finish& step);
  LocksMet locks_met_by(const api::ReadRequest& request, WallMillis wall) {
    return reader_.locks_met_by(request, wall);
  }

  WatchedKeys& watched() { return state_.watched; }
  // Returns a key's supply for waiters. kWrongShard if it is not served. REQUIRES: !has_unwritten().
  Result<types::Supply> supply(std::string_view encoded_key, const types::Wanted& wanted, WallMillis wall) {
    return reader_.supply(encoded_key, wanted, wall);
  }

  // Returns the next chunk of a shard for its destination. kNotFound: there is no such migration log, or the frozen
  // copy is released already. kUnavailable: this replica has not applied enough of the log yet. REQUIRES:
  // !has_unwritten().
  Result<ShardChunk> export_chunk(const ExportRequest& request) { return kv::export_chunk(state_, request); }

  // Stores a value of the group itself, such as its membership, in the same batch as the effects of an entry. Call it
  // between apply() of that entry and write_changes().
  void put_system(std::string_view name, std::string_view value);
  Result<std::optional<std::string>> get_system(std::string_view name);

  // No key expires before this time. WallMillis(UINT64_MAX): no key ever does.
  WallMillis next_deadline() const { return std::min(state_.next_deadline, first_due_.deadline); }
  // Returns up to `keys_max` keys whose deadline is at or before `wall`, earliest first, and updates next_deadline().
  // REQUIRES: !has_unwritten().
  Result<std::vector<Overdue>> due(WallMillis wall, size_t keys_max);

  // A hint that these keys will be read soon. REQUIRES: there are at most kWindow, and !has_unwritten().
  void prefetch(api::KeyspaceRef keyspace, std::span<const std::string_view> keys) { reader_.prefetch(keyspace, keys); }

  uint64_t key_count() const { return state_.draft.count(); }
  // The number of keys of each keyspace, whether served or not. The default keyspace is included even if it has no
  // keys. REQUIRES: !has_unwritten().
  Result<std::map<KeyspaceId, uint64_t>> counts() const { return reader_.counts(); }
  Result<uint64_t> count_served(api::KeyspaceRef keyspace) const { return reader_.count_served(keyspace); }
  size_t session_count() const { return state_.sessions.size(); }
  engine::Engine& engine() { return state_.engine; }
  // For those who run ahead of the log (speculation.h).
  GroupState& state() { return state_; }

 private:
  Status apply_requests(const Entry& entry, std::vector<api::WriteReply>* replies);
  // Gives the next request its version, which is last_version() then.
  Status begin_request();
  void end_request();
  Status apply_run(const api::DecodedRequest& run, api::WriteReply& reply);

  // GroupCommands
  Status apply_change(const api::ShardChange& change, Version version, api::CommandResult& result) override;
  Status run_step(const api::TxnStep& command, Version version, api::WriteReply& reply) override {
    return transactions_.run_step(command, version, reply);
  }

  GroupState state_;
  Executor executor_{state_, this};
  TxnParticipant transactions_{executor_};
  Reader reader_{state_};
  bool has_check_ = false;
  // The first key that due() has returned. GroupState::next_deadline covers only the keys before it in the index.
  Overdue first_due_{.encoded_key = {}, .deadline = types::kNever};
  // Requests are decoded this many at a time. Both are reused, to save allocations.
  std::array<api::DecodedRequest, kWindow> window_;
  api::DecodedRequest proposal_;
};

}  // namespace flux::kv
