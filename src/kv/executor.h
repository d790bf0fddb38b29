// Runs requests and their commands on the data of a group. The effect of a command depends on the state and its version
// alone. A returned error is the engine's; errors of the user are in the reply or the result.
//
// Not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <array>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/kv_service.h"
#include "kv/group_state.h"
#include "types/value.h"

namespace flux::types {
class Hash;
class String;
}  // namespace flux::types

namespace flux::kv {

// Runs the commands of a request in place of the executor (speculation.h).
class Evaluator {
 public:
  virtual Status run_command(const api::Command& command, api::CommandResult& result) = 0;
  // The current command is about to read a key that it has not named.
  virtual Status admit_unnamed(std::string_view key) = 0;

 protected:
  ~Evaluator() = default;
};

// Applies the commands that are not about data.
class GroupCommands {
 public:
  virtual Status apply_change(const api::ShardChange& change, Version version, api::CommandResult& result) = 0;
  virtual Status run_step(const api::TxnStep& command, Version version, api::WriteReply& reply) = 0;

 protected:
  ~GroupCommands() = default;
};

// The record of a key, as the commands of one version see it.
struct Current {
  std::optional<Record> stored;  // the record in the engine
  bool live = false;             // the record exists and has not expired
  const Record* get() const { return live ? &*stored : nullptr; }
  std::optional<WallMillis> deadline() const { return live ? stored->deadline : std::nullopt; }
  Status check_string() const { return check_type(get(), api::ValueType::kString); }
  bool is(api::Condition condition, Version wanted) const;
};

// The results that a script had at the leader.
Result<api::WriteReply> reply_of(const api::Effects& effects);

class Executor {
 public:
  // Both must outlive the executor. Without `group_commands`, such commands are refused.
  explicit Executor(GroupState& state, GroupCommands* group_commands = nullptr)
      : state_(state), group_commands_(group_commands) {}

  GroupState& state() const { return state_; }
  // While it is set, the evaluator runs the commands of requests. It passes them to apply_command().
  void set_evaluator(Evaluator* evaluator) { evaluator_ = evaluator; }
  // `hook` is called with each served range that is about to be deleted. The engine then has all earlier changes.
  using FlushHook = std::function<void(std::string_view low, std::string_view high)>;
  void set_flush_hook(FlushHook hook) { flush_hook_ = std::move(hook); }

  // --- Requests
  // A hint that these run next. REQUIRES: there are at most kWindow.
  void prefetch(std::span<const api::DecodedRequest> requests);
  // The next request has this place among the prefetched ones.
  void turn_to(size_t place) { next_key_ = first_key_[place]; }
  Status run(const api::DecodedRequest& request, Version version, api::WriteReply& reply);
  // Runs one command of a run, with the newest version. REQUIRES: set_keyspace().
  Status run_in_run(const api::Command& command, api::CommandResult& result);
  // Returns the refusal of a whole mixed run. Otherwise each of its commands must run next, with the newest version.
  Status begin_mixed_run(const api::DecodedRequest& run);
  Status run_in_mixed_run(const api::DecodedRequest& run, size_t place, api::CommandResult& result);

  // --- Commands, within a request
  api::KeyspaceRef keyspace() const { return keyspace_; }
  // `destination`: that of a Copy, if it is another one.
  void set_keyspace(api::KeyspaceRef keyspace, std::optional<api::KeyspaceRef> destination = {}) {
    keyspace_ = keyspace;
    destination_keyspace_ = destination;
    forget_key();
  }
  // Call this if the memory of the last key may hold another one.
  void forget_key() { key_of_ = {}; }
  // The clock of the request, which decides expiry.
  WallMillis now() const { return now_; }
  Status run_commands(std::span<const api::Command> commands, api::Branches branches, Version version,
                      api::WriteReply& reply);
  Status apply_command(const api::Command& command, Version version, api::CommandResult& result);
  // Deletes the served part of the range.
  Status apply_delete_range(std::string_view low, std::string_view high, Version version, api::CommandResult& result);
  Result<Current> current(std::string_view encoded_key);
  // For the values of the current request.
  types::Context new_context() {
    return {.store = state_.draft,
            .now = now_,
            .packed_string_bytes_max = state_.packed_string_bytes_max(keyspace_.id),
            .lists_string_edits = state_.has_feed(keyspace_.id) && state_.rules() >= kVersion3,
            .stopped_at = stopped_at_};
  }
  // Erases the key if the hash has lost its last field.
  Status store_hash(std::string_view encoded_key, types::Hash& hash, Version version,
                    std::optional<WallMillis> deadline, std::optional<Record> old);

 private:
  // executor.cc
  Status run_effects(const api::DecodedRequest& request, const api::Effects& effects, Version version,
                     api::WriteReply& reply);
  Status run_read(const api::DecodedRequest& request, Version version, api::WriteReply& reply);
  bool wants_reads_of(const api::DecodedRequest& request) const {
    return state_.entry.reader == kNobody || (request.origin && state_.entry.reader == request.origin->node);
  }
  // Runs a Look, and adds its work to `read_bytes`.
  Status count_read(const api::Command& look, Version version, api::CommandResult& result, size_t& read_bytes);
  // Adds keys to the window, as far as they fit.
  void add_to_window(api::KeyspaceRef keyspace, std::span<const api::Command> commands);
  void prefetch_window();
  Status diverge() { return state_.entry.has_diverged = true, Status(); }
  Result<bool> all_conditions_hold(const api::DecodedRequest& request);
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
  Status refuse_locked();

  // apply.cc
  // As apply_command(), with a clock by which nothing has expired.
  Status apply_without_expiry(const api::Command& command, Version version, api::CommandResult& result);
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
  Status apply_look(const api::Look& look, api::CommandResult& result);
  Status apply_group_command(const api::ShardChange& change, Version version, api::CommandResult& result);
  void note_cleared(const std::vector<std::pair<std::string, std::string>>& parts, Version version);
  // Stores the value. If its deadline has passed already, erases the key instead.
  void store(std::string_view encoded_key, Version version, std::optional<WallMillis> deadline, std::string_view value,
             const std::optional<Record>& old) {
    store(encoded_key, {.version = version, .deadline = deadline, .value = value}, old);
  }
  void store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old,
             std::string_view edits = {});

  // apply_strings.cc
  Status apply_append(const api::Append& command, Version version, api::CommandResult& result);
  Status apply_set_range(const api::SetRange& command, Version version, api::CommandResult& result);
  Status apply_set_bits(const api::SetBits& command, Version version, api::CommandResult& result);
  Status apply_combine_bits(const api::CombineBits& command, Version version, api::CommandResult& result);
  // Calls `change` with the string of a key, and stores the string if that sets `applied`.
  Status change_string(std::string_view key, Version version, api::CommandResult& result,
                       absl::FunctionRef<Status(types::String&)> change);
  Status store_string(types::Context& context, types::String& string, Version version,
                      std::optional<WallMillis> deadline, std::optional<Record> old);
  Status check_growth(uint64_t size) const { return state_.rules() < kVersion2 ? check_string_size(size) : Status(); }
  // Replaces the value of key_ by a string that is too large for one record.
  Status store_large_string(std::string_view value, Version version, std::optional<WallMillis> deadline,
                            const std::optional<Record>& old);
  // Replaces it by a document, or by a plain string if the text is no JSON.
  Status store_document(std::string_view text, Version version, std::optional<WallMillis> deadline,
                        const std::optional<Record>& old);
  // Lets the result return the string of key_.
  Status return_string(const Record& record, api::CommandResult& result);

  // apply_hashes.cc
  Status apply_hash_put(const api::HashPut& command, Version version, api::CommandResult& result);
  Status apply_hash_delete(const api::HashDelete& command, Version version, api::CommandResult& result);
  Status apply_hash_increment(const api::HashIncrement& command, Version version, api::CommandResult& result);
  Status erase_expired_fields(std::string_view encoded_key, const Record& record, Version version,
                              api::CommandResult& result);
  // Whether fields of the record of key_ have expired between that time and now_.
  Result<bool> has_lost_fields_since(WallMillis then, const Record* record);

  // operations.cc
  Status admit_unnamed(std::string_view key) {
    return evaluator_ != nullptr ? evaluator_->admit_unnamed(key) : state_.admit_unnamed(keyspace_, key);
  }
  Status apply_operation(const api::Operation& operation, Version version, api::CommandResult& result);
  // These replace the key by a collection, or by a copy of a spread string. REQUIRES: its deadline has not passed.
  Status create_collection(std::string_view encoded_key, api::ValueType type, std::string_view contents,
                           Version version, std::optional<WallMillis> deadline);
  Status copy_collection(std::string_view source_key, const Record& source, std::string_view destination_key,
                         Version version);

  // apply_load.cc
  Status apply_load(const api::Load& command, Version version, api::CommandResult& result);
  Status load_piece(const api::Load& command, Version version, api::CommandResult& result);
  std::optional<api::Load::Outcome> obstacle_to(const api::Load& command, const Current& now) const;
  void raise_version_to(Version version);

  GroupState& state_;
  GroupCommands* const group_commands_;
  Evaluator* evaluator_ = nullptr;
  FlushHook flush_hook_;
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
  std::string_view key_of_;    // the key that key_ encodes
  std::string key_;            // the encoded key of the current command
  std::optional<api::KeyspaceRef> destination_keyspace_;
};

}  // namespace flux::kv
