#include "kv/executor.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/errors.h"
#include "api/limits.h"
#include "base/probe.h"

namespace flux::kv {

using engine::Family;

namespace {

// A restore that is cancelled deletes what it has loaded.
bool may_run_during_restore(const api::Command& command) {
  return std::holds_alternative<api::Load>(command) || api::scope_of(command).kind != api::CommandScope::Kind::kKeys;
}

// A request may load thousands of keys, and only its first ones are in the window.
[[gnu::noinline]] void prefetch_loads(engine::Engine& engine, api::KeyspaceRef keyspace,
                                      std::span<const api::Command> next) {
  std::array<std::string, kWindow> bytes;
  std::array<std::string_view, kWindow> keys;
  size_t count = 0;
  for (; count < std::min(next.size(), keys.size()) && std::holds_alternative<api::Load>(next[count]); ++count) {
    api::append_encoded_key(bytes[count], keyspace, std::get<api::Load>(next[count]).key);
    keys[count] = bytes[count];
  }
  engine.prefetch(Family::kData, std::span(keys).first(count));
}

constexpr std::string_view kTooMuch = "too many large values are read or written at once; try again";
constexpr size_t kImportResultBytesMax = 64;

}  // namespace

Result<api::WriteReply> reply_of(const api::Effects& effects) {
  api::WriteReply reply;
  if (!effects.results.empty()) FLUX_RETURN_IF_ERROR(api::decode_results(effects.results, reply));
  return reply;
}

// Asks the engine for the keys of all requests at once, so that their cache misses overlap.
void Executor::prefetch(std::span<const api::DecodedRequest> requests) {
  window_key_count_ = 0;
  for (size_t i = 0; i < requests.size(); ++i) {
    first_key_[i] = window_key_count_;
    add_to_window(requests[i].keyspace, requests[i].commands);
  }
  prefetch_window();
}

inline void Executor::add_to_window(api::KeyspaceRef keyspace, std::span<const api::Command> commands) {
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      if (window_key_count_ == window_keys_.size()) return;
      EncodedKey& key = window_keys_[window_key_count_++];
      key.of = each.key;
      key.bytes.clear();
      api::append_encoded_key(key.bytes, keyspace, each.key);
    }
  }
}

void Executor::prefetch_window() {
  if (window_key_count_ < 2) return;
  std::array<std::string_view, 2 * kWindow> keys;  // the last request may reach beyond the window
  for (size_t i = 0; i < window_key_count_; ++i) keys[i] = window_keys_[i].bytes;
  state_.engine.prefetch(Family::kData, std::span(keys).first(window_key_count_));
}

Status Executor::run(const api::DecodedRequest& request, Version version, api::WriteReply& reply) {
  keyspace_ = request.keyspace;
  key_of_ = {};
  now_ = state_.clock_at(version);
  if (state_.sharded()) {
    // Check this before the session: if the shard has moved away, the kept reply has moved, too, and the new owner must
    // give it.
    reply.status = admit(request);
    if (!reply.status.ok()) return {};
  }
  if (state_.epoch.is_restoring() && !std::ranges::all_of(request.commands, may_run_during_restore)) [[unlikely]] {
    reply.status = api::loading();
    return diverge();
  }
  // An evaluator either checks each command, or makes a program that comes here.
  if (!state_.epoch.imports.empty() && evaluator_ == nullptr) [[unlikely]] {
    reply.status = state_.check_imports(request);
    if (!reply.status.ok()) return diverge();
  }
  if (!request.commands.empty()) {
    const api::Command& last = request.commands.back();
    if (const auto* effects = std::get_if<api::Effects>(&last)) return run_effects(request, *effects, version, reply);
    if (const auto* step = std::get_if<api::TxnStep>(&last); step != nullptr && group_commands_ != nullptr)
      return group_commands_->run_step(*step, version, reply);
  }
  if (api::is_lone_read(request.commands) && request.session.client == 0 && state_.rules() >= kVersion2 &&
      evaluator_ == nullptr) {
    return run_read(request, version, reply);
  }
  if (request.commands.size() != 1 || is_too_much(request.commands.front())) {
    reply.status = check_size(request);
    if (!reply.status.ok()) return diverge();
  }
  const bool in_session = request.session.client != 0;
  if (in_session) {
    FLUX_TRY(const Sessions::Verdict verdict, state_.sessions.begin(state_.draft, request.session, version, reply));
    if (verdict == Sessions::Verdict::kAnswered) return diverge();
  }
  bool go = true;
  if (request.all_or_nothing) {
    FLUX_TRY(go, all_conditions_hold(request));
  }
  if (go) FLUX_RETURN_IF_ERROR(run_commands(request.commands, request.branches, version, reply));
  if (!go) reply.results.resize(request.commands.size());
  if (in_session) state_.sessions.finish(state_.draft, request.session, version, reply, state_.rules());
  return {};
}

Status Executor::run_commands(std::span<const api::Command> commands, api::Branches branches, Version version,
                              api::WriteReply& reply) {
  if (commands.size() > 1) reply.results.reserve(commands.size());
  bool held = true;  // all comparisons of a transaction
  size_t skipped_until = 0;
  bool has_stopped = false;
  const size_t otherwise = commands.size() - branches.otherwise;
  for (size_t i = 0; i < commands.size(); ++i) {
    const api::Command& command = commands[i];
    api::CommandResult& result = reply.results.emplace_back();
    const bool runs = i < branches.compares || (held == (i < otherwise) && i >= skipped_until);
    if (!runs) continue;
    if (std::holds_alternative<api::Load>(command) && i > kWindow && i % kWindow == 0) [[unlikely]] {
      prefetch_loads(state_.engine, keyspace_, commands.subspan(i));
    }
    if (evaluator_ == nullptr && (has_stopped || is_too_much(command))) {
      has_stopped = state_.epoch.is_importing(keyspace_.id);  // an import sends the rest again, in its order
      result.code = ErrorCode::kOverloaded;
      result.value = kTooMuch;
      state_.entry.has_diverged = true;
      continue;
    }
    FLUX_RETURN_IF_ERROR(evaluator_ == nullptr ? apply_command(command, version, result)
                                               : evaluator_->run_command(command, result));
    // An import does not look at what its commands pop, and a backlog of them must not reach the limit.
    if (result.value.size() > kImportResultBytesMax && result.applied && state_.epoch.is_importing(keyspace_.id) &&
        evaluator_ == nullptr) [[unlikely]] {
      result = {.applied = true};
    }
    state_.entry.returned_bytes += result.value.size();
    if (result.applied) continue;
    if (i < branches.compares) held = false;
    if (const auto* compare = std::get_if<api::Compare>(&command)) skipped_until = i + 1 + compare->skips;
  }
  return {};
}

// The read has no effect, and does not count towards the limits of its entry. So each replica may leave it out.
Status Executor::run_read(const api::DecodedRequest& request, Version version, api::WriteReply& reply) {
  if (!wants_reads_of(request) || state_.entry.read_bytes > api::kEntryWorkTarget) {
    reply.status = Status(ErrorCode::kOverloaded, std::string(kTooMuch));
    return {};
  }
  return count_read(request.commands.front(), version, reply.results.emplace_back(), state_.entry.read_bytes);
}

Status Executor::count_read(const api::Command& look, Version version, api::CommandResult& result, size_t& read_bytes) {
  const size_t written = std::exchange(state_.entry.written_bytes, 0);
  Status status = apply_command(look, version, result);
  read_bytes += std::exchange(state_.entry.written_bytes, written);
  read_bytes += result.code == ErrorCode::kTooLarge ? api::kAnswerBytesMax : result.value.size();
  return status;
}

// The leader has run these commands before, within the limits of size. So they run whole, or not at all.
Status Executor::run_effects(const api::DecodedRequest& request, const api::Effects& effects, Version version,
                             api::WriteReply& reply) {
  const std::span<const api::Command> commands = std::span(request.commands).first(request.commands.size() - 1);
  FLUX_TRY(api::WriteReply told, reply_of(effects));
  bool held = !state_.entry.has_diverged;
  for (const api::Command& command : commands.first(request.branches.compares)) {
    const auto* const compare = std::get_if<api::Compare>(&command);
    if (compare == nullptr) continue;
    const api::Compare& guard = *compare;
    encode_key(guard.key);
    FLUX_TRY(const Current now, current(key_));
    // The commands will run by the earlier clock, and must not find a key that has come and expired since.
    const bool was_live = now.stored && !now.stored->expired_at(effects.clock);
    FLUX_TRY(const bool has_lost_fields, has_lost_fields_since(effects.clock, now.get()));
    held = held && now.live == was_live && !has_lost_fields && now.is(guard.condition, guard.if_version);
  }
  if (!held) {
    FLUX_PROBE("the effects of a script are refused");
    // As after the move of a shard, the request with the script is sent again.
    reply.status = Status(ErrorCode::kWrongShard, "the keys have changed since the script read them");
    return diverge();
  }
  now_ = effects.clock;
  for (const api::Command& command : commands.subspan(request.branches.compares)) {
    api::CommandResult unused;
    FLUX_RETURN_IF_ERROR(apply_command(command, version, unused));
  }
  reply.results = std::move(told.results);
  return {};
}

inline bool Executor::is_too_much(const api::Command& command) const {
  if (state_.entry.is_of_version_0) return false;
  return (state_.entry.returned_bytes > api::kReadBytesMax - api::kValueBytesMax && api::returns_value(command)) ||
         (state_.entry.written_bytes > api::kEntryWrittenBytesMax && api::writes_more(command));
}

// A few bytes of log must not ask for more than the memory can hold.
Status Executor::check_size(const api::DecodedRequest& request) const {
  if (state_.entry.is_of_version_0) return {};  // that version has acknowledged such requests
  for (const api::Command& command : request.commands) {
    if (is_too_much(command)) return Status(ErrorCode::kOverloaded, std::string(kTooMuch));
    // Such a command may be refused later, when others have taken effect.
    if (request.all_or_nothing && request.commands.size() > 1 &&
        (api::returns_value(command) || api::writes_more(command))) {
      return Status(ErrorCode::kInvalidArgument,
                    "commands that take effect together can only set and delete keys, without returning values");
    }
  }
  return {};
}

Status Executor::admit(const api::DecodedRequest& request) {
  using Kind = api::CommandScope::Kind;
  if (request.has_scripts) return Status(ErrorCode::kWrongShard, "the leader did not have the keys of the script");
  for (const api::Command& command : request.commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) FLUX_RETURN_IF_ERROR(admit_key(each.key));
    if (scope.kind == Kind::kRange) FLUX_RETURN_IF_ERROR(admit_range(scope.start, scope.end));
    if (std::holds_alternative<api::ShardChange>(command) && request.commands.size() != 1) {
      return Status(ErrorCode::kInvalidArgument, "a shard change must be the only command of its request");
    }
  }
  return state_.indexes.has_unique() && state_.indexes.needs_claims(request) ? refuse_locked() : Status();
}

void Executor::encode_key(std::string_view key) {
  const auto is_of = [&](std::string_view other) {
    return key.data() != nullptr && key.data() == other.data() && key.size() == other.size();
  };
  if (is_of(key_of_)) return;
  key_of_ = key;
  if (next_key_ < window_key_count_ && is_of(window_keys_[next_key_].of)) {
    // For a short string, a copy is cheaper than a swap.
    key_.clear();
    key_.append(window_keys_[next_key_++].bytes);
    return;
  }
  key_.clear();
  api::append_encoded_key(key_, keyspace_, key);
}

Status Executor::admit_key(std::string_view key) {
  encode_key(key);
  if (state_.shards.use(key_))
    return state_.locks.empty() || state_.locks.holder_of(key_) == nullptr ? Status() : refuse_locked();
  return Status(ErrorCode::kWrongShard, fmt::format("group {} does not serve the key's shard", state_.group));
}

Status Executor::admit_range(std::string_view low, std::string_view high) {
  if (state_.serves(low, high)) return state_.is_locked(low, high) ? refuse_locked() : Status();
  return Status(ErrorCode::kWrongShard, fmt::format("group {} does not serve all of the range", state_.group));
}

// The leader keeps such requests back, so this only guards against its mistakes.
Status Executor::refuse_locked() {
  state_.entry.has_diverged = true;
  return {ErrorCode::kWrongShard, "a transaction has locked the key"};
}

Result<bool> Executor::all_conditions_hold(const api::DecodedRequest& request) {
  for (const api::Command& command : request.commands) {
    const auto* put = std::get_if<api::Put>(&command);
    const auto* erase = std::get_if<api::Delete>(&command);
    if (put == nullptr && erase == nullptr) continue;
    const api::Condition condition = put != nullptr ? put->condition : erase->condition;
    if (condition == api::Condition::kAlways) continue;
    const std::string key = api::encoded_key(request.keyspace, put != nullptr ? put->key : erase->key);
    FLUX_TRY(const Current now, current(key));
    if (!now.is(condition, put != nullptr ? put->if_version : erase->if_version)) return false;
  }
  return true;
}

Status Executor::run_in_run(const api::Command& command, api::CommandResult& result) {
  now_ = state_.clock();
  const api::CommandScope scope = api::scope_of(command);
  Status refusal = state_.sharded() ? admit_key(scope.keys().front().key) : Status();
  if (refusal.ok() && state_.epoch.is_restoring()) refusal = api::loading(), state_.entry.has_diverged = true;
  if (refusal.ok() && !state_.epoch.imports.empty()) [[unlikely]] {
    refusal = state_.check_imports(command, api::KeyspaceCursor(keyspace_), 0);
    state_.entry.has_diverged = state_.entry.has_diverged || !refusal.ok();
  }
  if (refusal.ok() && state_.indexes.has_unique() && state_.indexes.needs_claims(keyspace_, command))
    refusal = refuse_locked();
  if (refusal.ok()) {
    FLUX_RETURN_IF_ERROR(apply_command(command, state_.last_version, result));
  } else {
    result = {.code = refusal.code(), .value = refusal.message()};
  }
  return {};
}

Status Executor::begin_mixed_run(const api::DecodedRequest& run) {
  set_keyspace(run.keyspace);
  if (state_.epoch.is_restoring() || state_.epoch.is_importing(keyspace_.id)) {
    state_.entry.has_diverged = true;
    return {ErrorCode::kPrecondition, "a keyspace takes no mixed run while it is being loaded"};
  }
  const size_t first_key = next_key_;
  Status refusal = state_.sharded() ? admit(run) : Status();
  next_key_ = first_key;
  forget_key();
  return refusal;
}

Status Executor::run_in_mixed_run(const api::DecodedRequest& run, size_t place, api::CommandResult& result) {
  if (next_key_ >= window_key_count_) {
    next_key_ = window_key_count_ = 0;
    add_to_window(keyspace_, std::span(run.commands).subspan(place));
    prefetch_window();
  }
  const size_t own_key = next_key_;
  const api::Command& command = run.commands[place];
  now_ = state_.clock();
  Status status;
  if (std::holds_alternative<api::Look>(command)) {
    // The leader has made room for the firm reads. Their limit is for an estimate that was far too low.
    const bool is_firm = place < run.mixed_run->firm_commands;
    size_t& read_bytes = is_firm ? state_.entry.firm_read_bytes : state_.entry.read_bytes;
    // If the leader is lost, a node without a replica asks the followers, because it cannot repeat a firm read.
    const bool is_remembered = is_firm && run.origin && !run.origin->sees_log && state_.entry.reader;
    if ((wants_reads_of(run) || is_remembered) &&
        read_bytes <= (is_firm ? api::kEntryWrittenBytesMax : api::kEntryWorkTarget)) {
      status = count_read(command, state_.last_version, result, read_bytes);
    } else {
      result.code = ErrorCode::kOverloaded;
    }
  } else if (is_too_much(command)) {
    result = {.code = ErrorCode::kOverloaded, .value = std::string(kTooMuch)};
    state_.entry.has_diverged = true;
  } else {
    status = apply_command(command, state_.last_version, result);
    state_.entry.returned_bytes += result.value.size();
  }
  next_key_ = own_key + 1;  // not every command takes its key from the window
  return status;
}

}  // namespace flux::kv
