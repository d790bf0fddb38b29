// The replicated state machine of one group: applies the entries of the log to an engine, in order, and answers reads.
//
// apply() passes changes to the engine, and write_changes() completes them with the applied index; only then may reads
// see them. The effect of a command depends on the log and the state alone.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/command_scope.h"
#include "api/kv_service.h"
#include "api/request_codec.h"
#include "base/log_entry.h"
#include "base/rng.h"
#include "engine/engine.h"
#include "kv/change_feeds.h"
#include "kv/draft.h"
#include "kv/index_reads.h"
#include "kv/indexes.h"
#include "kv/locks.h"
#include "kv/sessions.h"
#include "kv/shard_command.h"
#include "kv/shards.h"
#include "kv/system_state_machine.h"
#include "kv/watched_keys.h"
#include "types/await.h"

namespace flux::types {
class Hash;
class String;
}  // namespace flux::types

namespace flux::kv {

// The answer to a read. Its views are valid until the next apply(), write_changes(), load() or Engine::maintain().
struct ReadOutcome {
  Status status;
  std::vector<api::Item> items;
  uint64_t count = 0;
  std::string scan_resume;
  // Keys that are overdue by the caller's wall clock, but not yet by the log's. A leader must commit their expiry
  // before it answers. Otherwise a later leader with a slower clock would show them again.
  std::vector<Overdue> overdue;

  // The memory that the items point into.
  std::vector<engine::Lookup> lookups;
  std::string lookup_keys;
  std::vector<std::string> copies;

  // Prepares for the next read. Keeps memory, unless it is much.
  void clear();
};

// Runs the commands of a request in place of the state machine (speculation.h).
class Evaluator {
 public:
  virtual Status run_command(const api::Command& command, api::CommandResult& result) = 0;
  // The current command is about to read a key that it has not named.
  virtual Status admit_unnamed(std::string_view key) = 0;

 protected:
  ~Evaluator() = default;
};

class StateMachine {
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
  bool has_unwritten() const { return unwritten_; }

  // The cluster version that the log has set.
  ClusterVersion cluster_version() const { return system_ != nullptr ? system_->version() : cluster_version_; }
  // OK if an encoded request may enter the log: apply() can decode all of it, and the group's version has all that it
  // uses.
  Status check_proposal(std::string_view request);

  // The request that check_proposal() has accepted last. It points into the bytes of that call.
  const api::DecodedRequest& proposal() const { return proposal_; }

  // The values that the newest entry has written and returned.
  size_t work_bytes() const { return written_bytes_ + returned_bytes_ + read_bytes_; }

  // The newest applied entry; Index(0) before the first.
  EntryId applied() const { return applied_; }
  Version last_version() const { return last_version_; }
  // The log's clock, which decides expiry: the wall time of the newest version, or an earlier time after a repair.
  WallMillis clock() const { return clock_at(last_version_); }

  // `wall` is the leader's wall clock, or 0 to decide expiry by the log's clock alone. REQUIRES: !has_unwritten().
  void read(const api::ReadRequest& request, WallMillis wall, Rng& rng, ReadOutcome& outcome);

  // --- Shards. With Sharding::kOff there is no table, and all keys are served. ---
  ConfigNum config_num() const { return shards_.config_num(); }
  // Sorted by start; the ranges do not overlap. Valid until the next apply() or load().
  std::span<const ShardInfo> shards() const { return shards_.all(); }
  std::string busy_middle(ShardId shard) const { return shards_.busy_middle(shard); }
  bool serves(std::string_view encoded_key) const { return !sharded() || shards_.serves(encoded_key); }
  // Whether all of [low, high) is served; an empty `high` is no bound.
  bool serves(std::string_view low, std::string_view high) const { return !sharded() || shards_.serves(low, high); }
  // Whether the next configuration may be applied: no shard is being handed over.
  bool settled() const { return shards_.settled(); }
  // Whether the table has changed since the last call; true after load(). New records in migration logs do not count.
  bool take_shards_changed() { return shards_.take_changed(); }

  const ChangeFeeds& feeds() const { return feeds_; }
  // A string of the keyspace stays packed up to this size. Older cluster versions have no other strings, and a feed
  // needs the whole value of each change anyway.
  size_t packed_string_bytes_max(KeyspaceId keyspace) const;
  const SetEpoch& epoch() const { return epoch_; }
  // Whether the newest entry has a Check.
  bool has_check() const { return has_check_; }
  // `hook` is called with each served range that is about to be deleted. The engine then has all earlier changes.
  using FlushHook = std::function<void(std::string_view low, std::string_view high)>;
  void set_flush_hook(FlushHook hook) { flush_hook_ = std::move(hook); }

  // --- Secondary indexes (indexes.h). ---
  const Indexes& indexes() const { return indexes_; }
  // The served keys that may lack their rows.
  index::Ranges unbuilt_of(const IndexState& index) const;
  // Arguments and requirement as for read(), which does all steps at once. The result must not outlive the engine.
  Result<std::unique_ptr<IndexRead>> begin_read(const api::IndexRequest& request, api::KeyspaceRef keyspace,
                                                WallMillis wall);

  // --- Transactions over groups (txn_step.h). ---
  const Locks& locks() const { return locks_; }
  const std::set<BatchId>& decisions() const { return decisions_; }
  // The result points into `buffer`. REQUIRES: the id is among decisions().
  Result<Decision> decision(const BatchId& id, std::string& buffer);
  // An error is the engine's.
  Status answer(const Fetch& step, api::CommandResult& result);
  // Whether a request of a session has been answered, or would be refused; `reply` then has that answer.
  Result<bool> has_answered(const api::SessionRef& session, api::WriteReply& reply) {
    FLUX_TRY(const Sessions::Verdict verdict, sessions_.look_up(draft_, session, reply));
    return verdict == Sessions::Verdict::kAnswered;
  }
  // No change with this version or an earlier one is still to come.
  Version resolved_version() const { return std::min(last_version_, locks_.oldest_version()); }
  // The Lamport clock of ages. It is no part of the replicated state.
  void note_age(Age age) { newest_age_ = std::max(newest_age_, age.time); }
  Age next_age() { return {.time = ++newest_age_, .group = group_}; }
  // For a restore, which has no log to go on with.
  Status finish_outside_log(const Finish& step);
  // The locks on the keys of a read.
  struct LocksMet {
    Version oldest{UINT64_MAX};  // the version of the oldest lock on its keys
    bool has_due_key = false;    // the deadline of a locked key has come, so its transaction decides whether it lives
  };
  LocksMet locks_met_by(const api::ReadRequest& request, WallMillis wall);

  WatchedKeys& watched() { return watched_; }
  // Returns a key's supply for waiters. kWrongShard if it is not served. REQUIRES: !has_unwritten().
  Result<types::Supply> supply(std::string_view encoded_key, const types::Wanted& wanted);

  // Returns the next chunk of a shard for its destination. kNotFound: there is no such migration log, or the frozen
  // copy is released already. kUnavailable: this replica has not applied enough of the log yet. REQUIRES:
  // !has_unwritten().
  Result<ShardChunk> export_chunk(const ExportRequest& request);

  // Stores a value of the group itself, such as its membership, in the same batch as the effects of an entry. Call it
  // between apply() of that entry and write_changes().
  void put_system(std::string_view name, std::string_view value);
  Result<std::optional<std::string>> get_system(std::string_view name);

  // No key expires before this time. WallMillis(UINT64_MAX): no key ever does.
  WallMillis next_deadline() const { return next_deadline_; }
  // Returns up to `keys_max` keys whose deadline is at or before `wall`, earliest first, and updates next_deadline().
  // REQUIRES: !has_unwritten().
  Result<std::vector<Overdue>> due(WallMillis wall, size_t keys_max);

  // The keys of so many commands or reads are fetched from memory together.
  static constexpr size_t kWindow = 16;
  // A hint that these keys will be read soon. REQUIRES: there are at most kWindow, and !has_unwritten().
  void prefetch(api::KeyspaceRef keyspace, std::span<const std::string_view> keys);

  uint64_t key_count() const { return draft_.count(); }
  // The number of keys of each keyspace, whether served or not. The default keyspace is included even if it has no
  // keys. REQUIRES: !has_unwritten().
  Result<std::map<KeyspaceId, uint64_t>> counts() const;
  size_t session_count() const { return sessions_.size(); }
  engine::Engine& engine() { return engine_; }

 private:
  friend class Speculation;
  friend class BatchRun;
  using OnRead = absl::FunctionRef<void(std::string_view encoded_key, const Record& record)>;

  // state_machine.cc
  Status apply_requests(const Entry& entry, std::vector<api::WriteReply>* replies);
  void prefetch(std::span<const api::DecodedRequest> requests);
  Status write_draft();
  // Gives the next request its version, which is last_version_ then.
  Status begin_request();
  void end_request();
  Status apply_run(const api::DecodedRequest& run, api::WriteReply& reply);
  Status run(const api::DecodedRequest& request, Version version, api::WriteReply& reply);
  Status run_commands(std::span<const api::Command> commands, api::Branches branches, Version version,
                      api::WriteReply& reply);
  Status run_effects(const api::DecodedRequest& request, const api::Effects& effects, Version version,
                     api::WriteReply& reply);
  Status run_read(const api::DecodedRequest& request, Version version, api::WriteReply& reply);
  Status diverge() { return has_diverged_ = true, Status(); }
  Result<bool> all_conditions_hold(const api::DecodedRequest& request);
  // The version under which the current entry was logged. A replay must decide as that version did.
  ClusterVersion rules() const { return is_of_version_0_ ? kVersion0 : cluster_version(); }
  WallMillis clock_at(Version version) const { return std::min(wall_of(version), own_clock_); }
  bool sharded() const { return sharding_ == Sharding::kOn; }
  // Whether the command may return or write too much, after what the entry's commands have returned and written.
  bool is_too_much(const api::Command& command) const;
  Status check_size(const api::DecodedRequest& request) const;
  // OK if this group serves all keys of the request. Counts the request's operations.
  Status admit(const api::DecodedRequest& request);
  // Sets key_ to the encoded key, in the keyspace of the current request. Admission, lookup and command need the same
  // one, so it is encoded only once.
  void encode_key(std::string_view key);
  Status admit_key(std::string_view key);
  Status admit_range(std::string_view low, std::string_view high);

  // apply.cc. A returned error is the engine's; errors of the user are in `result`.
  Status apply_command(const api::Command& command, Version version, api::CommandResult& result);
  // One function per command. It may also return an error of the user, before it has changed anything.
  Status apply_put(const api::Put& put, Version version, api::CommandResult& result);
  Status apply_delete(const api::Delete& command, api::CommandResult& result);
  Status apply_compare(const api::Compare& command, api::CommandResult& result);
  Status apply_increment(const api::Increment& command, Version version, api::CommandResult& result);
  Status apply_increment_float(const api::IncrementFloat& command, Version version, api::CommandResult& result);
  Status apply_set_expiry(const api::SetExpiry& command, Version version, api::CommandResult& result);
  Status apply_copy(const api::Copy& command, Version version, api::CommandResult& result);
  Status apply_restore(const api::Restore& command, Version version, api::CommandResult& result);
  Status apply_control(const api::Control& command, api::CommandResult& result);
  Status apply_expire_due(const api::ExpireDue& command, Version version, api::CommandResult& result);
  Status apply_delete_range(std::string_view low, std::string_view high, Version version, api::CommandResult& result);

  // apply_strings.cc: with errors as above.
  Status apply_append(const api::Append& command, Version version, api::CommandResult& result);
  Status apply_set_range(const api::SetRange& command, Version version, api::CommandResult& result);
  Status apply_set_bits(const api::SetBits& command, Version version, api::CommandResult& result);
  Status apply_combine_bits(const api::CombineBits& command, Version version, api::CommandResult& result);
  // Calls `change` with the string of a key, and stores the string if that sets `applied`.
  Status change_string(std::string_view key, Version version, api::CommandResult& result,
                       absl::FunctionRef<Status(types::String&)> change);
  Status store_string(types::Context& context, types::String& string, Version version,
                      std::optional<WallMillis> deadline, std::optional<Record> old);
  Status check_growth(uint64_t size) const { return rules() < kVersion2 ? check_string_size(size) : Status(); }
  // Lets the result return the string of key_.
  Status return_string(const Record& record, api::CommandResult& result);

  // apply_hashes.cc: with errors as above.
  Status apply_hash_put(const api::HashPut& command, Version version, api::CommandResult& result);
  Status apply_hash_delete(const api::HashDelete& command, Version version, api::CommandResult& result);
  Status apply_hash_increment(const api::HashIncrement& command, Version version, api::CommandResult& result);
  Status erase_expired_fields(std::string_view encoded_key, const Record& record, Version version,
                              api::CommandResult& result);
  // Whether fields of the record of key_ have expired between that time and now_.
  Result<bool> has_lost_fields_since(WallMillis then, const Record* record);
  // Erases the key if the hash has lost its last field.
  Status store_hash(std::string_view encoded_key, types::Hash& hash, Version version,
                    std::optional<WallMillis> deadline, std::optional<Record> old);

  // operations.cc: with errors as above.
  // For the values of the current request.
  types::Context new_context() {
    return {.store = draft_,
            .now = now_,
            .packed_string_bytes_max = packed_string_bytes_max(keyspace_.id),
            .stopped_at = stopped_at_};
  }
  Status admit_unnamed(api::KeyspaceRef keyspace, std::string_view key);
  Status apply_operation(const api::Operation& operation, Version version, api::CommandResult& result);
  // Answers Aspect::kOperation. `item` points into `answer`.
  Status ask_operation(std::string_view query, api::KeyspaceRef keyspace, std::span<const std::string_view> keys,
                       WallMillis clock, OnRead on_read, std::string& answer, api::Item& item);
  // These replace the key by a collection, or by a copy of a spread string. REQUIRES: its deadline has not passed.
  Status create_collection(std::string_view encoded_key, api::ValueType type, std::string_view contents,
                           Version version, std::optional<WallMillis> deadline);
  Status copy_collection(std::string_view source_key, const Record& source, std::string_view destination_key,
                         Version version);

  // apply_shards.cc: one function per command, with errors as above.
  Status apply_shard_change(const api::ShardChange& change, Version version, api::CommandResult& result);
  Status apply_shard(const ApplyConfig& command, Version version, api::CommandResult& result);
  Status apply_shard(const BeginMigrationLog& command, Version version, api::CommandResult& result);
  Status apply_shard(const TrimMigrationLog& command, Version version, api::CommandResult& result);
  Status apply_shard(const EndMigrationLog& command, Version version, api::CommandResult& result);
  Status apply_shard(const BeginStaging& command, Version version, api::CommandResult& result);
  Status apply_shard(const EndStaging& command, Version version, api::CommandResult& result);
  Status apply_shard(const Import& command, Version version, api::CommandResult& result);
  Status apply_shard(const Release& command, Version version, api::CommandResult& result);
  Status apply_shard(const Confirm& command, Version version, api::CommandResult& result);
  Status apply_shard(const EraseSome& command, Version version, api::CommandResult& result);
  Status apply_shard(const BeginFeed& command, Version version, api::CommandResult& result);
  Status apply_shard(const EndFeed& command, Version version, api::CommandResult& result);
  Status apply_shard(const SetVersion& command, Version version, api::CommandResult& result);
  Status apply_shard(const SetKeyFeed& command, Version version, api::CommandResult& result);
  Status apply_shard(const Check& command, Version version, api::CommandResult& result);
  Status check_proposal(const api::ShardChange& change) const;
  bool serves_part_of(KeyspaceId keyspace) const;
  // Does nothing if the keyspace has a key feed.
  void begin_key_feed(KeyspaceId keyspace, uint64_t bytes_max, Version version);
  void note_cleared(const std::vector<std::pair<std::string, std::string>>& parts, Version version);
  // Erases up to `keys_max` keys in the range of the shard. Returns whether none is left.
  Result<bool> erase_piece(const ShardInfo& shard, size_t keys_max, api::CommandResult& result);
  Status import_items(const ShardInfo& shard, const ShardChunk& chunk);
  void import_part(const ShardInfo& shard, const ChunkItem& item);

  // apply_indexes.cc: with errors as above.
  index::Ranges served_ranges(api::KeyspaceRef keyspace) const;
  Status apply_shard(const BeginIndex& command, Version version, api::CommandResult& result);
  Status apply_shard(const BuildIndex& command, Version version, api::CommandResult& result);
  Status apply_shard(const EndIndex& command, Version version, api::CommandResult& result);
  // Call it when the last key of a shard is erased.
  void forget_unbuilt(const ShardInfo& shard);

  // apply_eviction.cc: with errors as above.
  Status apply_shard(const Evict& command, Version version, api::CommandResult& result);

  // apply_transactions.cc: with errors as above.
  Status load_transactions();
  Status check_proposal(const api::TxnStep& command) const;
  Status run_step(const api::TxnStep& command, Version version, api::WriteReply& reply);
  bool is_locked(std::string_view low, std::string_view high) const;
  Status refuse_locked();
  Status check_lock(const Lock& step) const;
  Status apply_lock(const Lock& step, Version version, api::CommandResult& result);
  // Returns an encoded Fetched.
  Result<std::string> fetch(const HeldLock& lock, std::span<const WantedKey> keys, std::span<const WantedSpan> spans);
  Status fetch_holders(std::span<const WantedKey> keys, Fetched& fetched) const;
  Result<Fetched::Span> fetch_span(const WantedSpan& wanted, size_t& bytes);
  Status apply_decide(const Decide& step, api::CommandResult& result);
  Status apply_reply(const Reply& step, api::WriteReply& reply);
  void forget_decisions(std::span<const BatchId> ids);
  Status apply_finish(const Finish& step, api::CommandResult& result);
  Status apply_effect(const Effect& effect, Version place);

  // clock_repair.cc
  struct ClockRepair;
  Status apply_shard(const RepairClock& command, Version version, api::CommandResult& result);
  // Lets a later repair know that the present versions say nothing about the time of their writes.
  void note_versions_ahead();
  // Visits the next keys. Returns whether they were the last ones.
  Result<bool> repair_keys(ClockRepair& repair, Version version);
  // Moves back the next deadlines of the fields of a hash, and takes their number off `budget`. Returns whether they
  // were its last ones.
  Result<bool> repair_fields(const ClockRepair& repair, const std::string& key, Version version, uint64_t& budget);

  // shard_export.cc
  Status export_migration_log(const ShardInfo& shard, size_t bytes_max, size_t& bytes, ShardChunk& chunk);
  Status export_records(const ShardInfo& shard, size_t bytes_max, size_t& bytes, ShardChunk& chunk);

  // The record of a key, as the commands of one version see it.
  struct Current {
    std::optional<Record> stored;  // the record in the engine
    bool live = false;             // the record exists and has not expired
    const Record* get() const { return live ? &*stored : nullptr; }
    std::optional<WallMillis> deadline() const { return live ? stored->deadline : std::nullopt; }
    Status check_string() const { return check_type(get(), api::ValueType::kString); }
    bool is(api::Condition condition, Version wanted) const;
  };
  Result<Current> current(std::string_view encoded_key);
  // Stores the value. If its deadline has passed already, erases the key instead.
  void store(std::string_view encoded_key, Version version, std::optional<WallMillis> deadline, std::string_view value,
             const std::optional<Record>& old) {
    store(encoded_key, {.version = version, .deadline = deadline, .value = value}, old);
  }
  void store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old);

  // apply_load.cc, with errors as in apply.cc
  Status apply_shard(const SetEpoch& command, Version version, api::CommandResult& result);
  Status apply_load(const api::Load& command, Version version, api::CommandResult& result);
  Status load_piece(const api::Load& command, Version version, api::CommandResult& result);
  std::optional<api::Load::Outcome> obstacle_to(const api::Load& command, const Current& now) const;
  void raise_version_to(Version version);

  // apply_importing.cc
  // kPrecondition if the command changes a keyspace with an import, and `client` has no session of that import.
  Status check_imports(const api::Command& command, api::KeyspaceCursor keyspaces, uint64_t client) const;
  Status check_imports(const api::DecodedRequest& request) const;
  bool is_of_import(std::string_view encoded_key) const;
  // As apply_command(), with a clock by which nothing has expired.
  Status apply_without_expiry(const api::Command& command, Version version, api::CommandResult& result);

  // read.cc
  Status apply_look(const api::Look& look, api::CommandResult& result);
  void read_get(const api::GetRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  // Fills in the items [from, to) of a GetRequest.
  void read_records(size_t from, size_t to, const api::Query& query, WallMillis wall, ReadOutcome& outcome);
  void read_versions(std::string_view since, WallMillis wall, ReadOutcome& outcome);
  void read_run(const api::GetRequest& run, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  void read_operation(const api::Query& query, api::KeyspaceRef keyspace, std::span<const std::string_view> keys,
                      WallMillis wall, ReadOutcome& outcome, api::Item& item);
  // Fills in one item from its lookup. REQUIRES: a copy that it adds to `outcome` does not move earlier ones.
  void read_item(size_t place, const api::Query& query, WallMillis wall, ReadOutcome& outcome);
  void read_scan(const api::ScanRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  void read_random(api::KeyspaceRef keyspace, WallMillis wall, Rng& rng, ReadOutcome& outcome);
  // Whether the group serves a part of the keyspace, or is about to.
  bool has_part_of(api::KeyspaceRef keyspace) const;
  void read_feed(const api::FeedRequest& request, api::KeyspaceRef keyspace, ReadOutcome& outcome);
  void read_index(const api::IndexRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  // Returns the served parts of [low, high), in order.
  std::vector<std::pair<std::string, std::string>> served_parts(std::string_view low, std::string_view high) const;
  Result<uint64_t> count_served(api::KeyspaceRef keyspace) const;
  // Whether to return the record. Adds it to `outcome.overdue` if only the wall clock says that it has expired.
  bool visible(const Record& record, std::string_view encoded_key, WallMillis wall, ReadOutcome& outcome) const;

  const GroupId group_;
  const Sharding sharding_;
  engine::Engine& engine_;
  SystemStateMachine* const system_;
  Shards shards_;
  ChangeFeeds feeds_;
  // The keyspaces with feeds in the state machine that this one runs ahead of (speculation.h).
  std::vector<KeyspaceId> assumed_feeds_;
  const Shards* assumed_shards_ = nullptr;
  WatchedKeys watched_;
  Indexes indexes_;
  Draft draft_;
  Sessions sessions_;
  Locks locks_;
  std::set<BatchId> decisions_;
  uint64_t newest_age_ = 0;
  bool has_decided_ = false;                              // the newest Decide has committed its batch
  WallMillis locked_deadline_ = types::kNever;            // the earliest one that due() has skipped for a lock
  std::optional<api::KeyspaceRef> destination_keyspace_;  // of the current Copy, if it is another one
  // Requests are decoded, and their keys prefetched, this many at a time. Reused, to save allocations.
  std::array<api::DecodedRequest, kWindow> window_;
  struct EncodedKey {
    std::string_view of;  // the key as the entry has it; the same place in the entry is the same key
    std::string bytes;
  };
  std::array<EncodedKey, 2 * kWindow> window_keys_;  // in the order of the commands
  std::array<size_t, kWindow> first_key_{};          // of each request, in window_keys_
  size_t window_key_count_ = 0;
  size_t next_key_ = 0;        // the one that is probably needed next
  api::KeyspaceRef keyspace_;  // of the current request
  WallMillis now_;             // the clock of the current request, which decides expiry
  WallMillis stopped_at_;      // the time of day while an import keeps now_ at 0
  WallMillis read_clock_;      // decides expiry in the current read
  std::string_view key_of_;    // the key that key_ encodes
  std::string key_;            // the encoded key of the current command
  // Values that the commands of the current entry have returned and written.
  size_t returned_bytes_ = 0;
  size_t written_bytes_ = 0;
  // The same for requests that only read. Replicas differ in these two.
  size_t read_bytes_ = 0;
  std::optional<NodeId> reader_;  // see apply(); nullopt: no read is answered
  // A request of the current entry has not run as the leader expected, so later scripts may have seen a wrong state.
  bool has_diverged_ = false;
  Evaluator* evaluator_ = nullptr;  // set while it evaluates a request on this state machine
  bool is_of_version_0_ = false;    // the current entry
  api::DecodedRequest proposal_;    // reused by check_proposal(), to save allocations
  ClusterVersion cluster_version_ = kVersion1;
  SetEpoch epoch_;
  bool has_check_ = false;
  FlushHook flush_hook_;
  EntryId applied_;
  Version last_version_;
  Version stamp_;  // of the current entry
  Term term_;      // likewise
  // Versions never go back, so after a repair they are ahead of the clock. This is then the newest stamp since.
  static constexpr WallMillis kNoOwnClock{UINT64_MAX};
  WallMillis own_clock_ = kNoOwnClock;
  WallMillis next_deadline_{0};
  bool unwritten_ = false;
};

}  // namespace flux::kv
