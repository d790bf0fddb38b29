#include "kv/state_machine.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/errors.h"
#include "api/limits.h"
#include "base/probe.h"
#include "kv/entry_codec.h"
#include "types/table.h"

namespace flux::kv {

using engine::Family;

namespace {

Result<api::WriteReply> reply_of(const api::Effects& effects) {
  api::WriteReply reply;
  if (!effects.results.empty()) FLUX_RETURN_IF_ERROR(api::decode_results(effects.results, reply));
  return reply;
}

// A restore that is cancelled deletes what it has loaded.
bool may_run_during_restore(const api::Command& command) {
  return std::holds_alternative<api::Load>(command) || api::scope_of(command).kind != api::CommandScope::Kind::kKeys;
}

// A request may load thousands of keys, and only its first ones are in the window.
[[gnu::noinline]] void prefetch_loads(engine::Engine& engine, api::KeyspaceRef keyspace,
                                      std::span<const api::Command> next) {
  std::array<std::string, StateMachine::kWindow> bytes;
  std::array<std::string_view, StateMachine::kWindow> keys;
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

StateMachine::StateMachine(GroupId group, engine::Engine& engine, const api::StateLimits& limits,
                           SystemStateMachine* system, Sharding sharding)
    : group_(group),
      sharding_(sharding),
      engine_(engine),
      system_(system),
      shards_(limits.migration_log_records_max),
      indexes_(engine),
      draft_(engine, {&shards_, &feeds_, &watched_, &indexes_}),
      sessions_(limits) {}

Status StateMachine::load() {
  draft_.drop();
  unwritten_ = false;
  applied_ = {};
  last_version_ = {};
  next_deadline_ = WallMillis(0);  // unknown: the next due() determines it
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine_.get(Family::kMeta, kAppliedKey, value));
  if (exists) {
    FLUX_TRY(const Applied applied, decode_applied(value.view()));
    applied_ = applied.id;
    last_version_ = applied.last_version;
  }
  draft_.erasures().forget_through(last_version_);
  cluster_version_ = kVersion1;
  FLUX_TRY(const std::optional<std::string> version, draft_.get_raw(Family::kMeta, kClusterVersionKey));
  if (version) {
    FLUX_TRY(cluster_version_, read_fields<ClusterVersion>(*version, "the cluster version of a group"));
    FLUX_RETURN_IF_ERROR(check_version_known(cluster_version_));
  }
  own_clock_ = kNoOwnClock;
  FLUX_TRY(const std::optional<std::string> own_clock, draft_.get_raw(Family::kMeta, kOwnClockKey));
  if (own_clock) {
    FLUX_TRY(own_clock_, read_fields<WallMillis>(*own_clock, "the clock of a group"));
  }
  epoch_ = {};
  FLUX_TRY(const std::optional<std::string> epoch, draft_.get_raw(Family::kMeta, kEpochKey));
  if (epoch) {
    FLUX_TRY(epoch_, read_fields<SetEpoch>(*epoch, "the epoch of a group"));
  }
  if (system_ != nullptr) FLUX_RETURN_IF_ERROR(system_->load(engine_));
  if (sharded()) {
    FLUX_RETURN_IF_ERROR(shards_.load(engine_));
    FLUX_RETURN_IF_ERROR(feeds_.load(engine_));
    FLUX_RETURN_IF_ERROR(indexes_.load());
    FLUX_RETURN_IF_ERROR(load_transactions());
  }
  return sessions_.load(engine_);
}

Status StateMachine::check_proposal(std::string_view request) {
  FLUX_RETURN_IF_ERROR(api::decode_one_request(request, proposal_));
  for (const api::Command& command : proposal_.commands) {
    if (const auto* change = std::get_if<api::ShardChange>(&command)) FLUX_RETURN_IF_ERROR(check_proposal(*change));
    if (const auto* step = std::get_if<api::TxnStep>(&command)) {
      if (!api::is_txn_step(request)) return invalid_argument("a step of a transaction must be alone in its request");
      FLUX_RETURN_IF_ERROR(check_proposal(*step));
    }
    if (std::holds_alternative<api::UseKeyspace>(command)) return invalid_argument("the request needs a coordinator");
    if (const auto* effects = std::get_if<api::Effects>(&command)) FLUX_RETURN_IF_ERROR(reply_of(*effects).status());
    if (const auto* operation = std::get_if<api::Operation>(&command)) {
      FLUX_TRY(const types::Row* const row, types::check(*operation));
      FLUX_RETURN_IF_ERROR(check_version_reached(row->version, cluster_version()));
    }
    const auto* control = std::get_if<api::Control>(&command);
    if (control != nullptr && system_ != nullptr) FLUX_RETURN_IF_ERROR(system_->check_proposal(*control));
  }
  return check_version_reached(proposal_.version, cluster_version());
}

Status StateMachine::apply(const Entry& entry, std::vector<api::WriteReply>* replies, NodeId reader) {
  returned_bytes_ = written_bytes_ = read_bytes_ = 0;
  has_check_ = false;
  reader_ = replies != nullptr ? std::optional(reader) : std::nullopt;
  FLUX_CHECK(entry.index == applied_.index + 1, "apply {} after {}", entry.id(), applied_);
  FLUX_CHECK(entry.term >= applied_.term);
  if (entry.type == EntryType::kCommand) {
    Status status = apply_requests(entry, replies);
    if (!status.ok()) return std::move(status).with(fmt::format("group {} entry {}", group_, entry.id()));
  }
  applied_ = entry.id();
  unwritten_ = true;
  return {};
}

Status StateMachine::write_changes() {
  if (!unwritten_) return {};
  FLUX_RETURN_IF_ERROR(draft_.write_counts());
  draft_.put_raw(Family::kMeta, kAppliedKey, encode_applied({.id = applied_, .last_version = last_version_}));
  if (own_clock_ != kNoOwnClock) draft_.put_raw(Family::kMeta, kOwnClockKey, write_fields(own_clock_));
  unwritten_ = false;
  next_deadline_ = std::min(next_deadline_, draft_.earliest_deadline());
  return draft_.write();
}

Status StateMachine::write_draft() {
  next_deadline_ = std::min(next_deadline_, draft_.earliest_deadline());
  return draft_.write_part();
}

Status StateMachine::apply_requests(const Entry& entry, std::vector<api::WriteReply>* replies) {
  has_diverged_ = false;
  EntryReader reader(entry.data.view());
  FLUX_RETURN_IF_ERROR(reader.status());
  is_of_version_0_ = reader.is_of_version_0();
  stamp_ = reader.stamp();
  term_ = entry.term;
  own_clock_ = std::max(own_clock_, wall_of(stamp_));
  api::WriteReply unheard;
  while (!reader.done()) {
    size_t count = 0;
    // The window ends when the keys of another request like the last one would not be prefetched.
    for (size_t commands = 0, last = 0; !reader.done() && commands + last <= kWindow; commands += last) {
      FLUX_RETURN_IF_ERROR(reader.next(window_[count]));
      last = std::max<size_t>(window_[count++].commands.size(), 1);
    }
    const auto requests = std::span(window_).first(count);
    prefetch(requests);
    for (size_t i = 0; i < count; ++i) {
      if (indexes_.may_be_behind() && may_read_rows(requests[i])) indexes_.catch_up(draft_);
      FLUX_RETURN_IF_ERROR(begin_request());
      api::WriteReply& reply = replies != nullptr ? replies->emplace_back() : unheard;
      unheard.results.clear();
      unheard.status = {};
      reply.position = {.group = group_, .index = entry.index, .version = last_version_};
      next_key_ = first_key_[i];
      FLUX_RETURN_IF_ERROR(requests[i].is_run ? apply_run(requests[i], reply) : run(requests[i], last_version_, reply));
      end_request();
    }
  }
  if (indexes_.may_be_behind()) indexes_.catch_up(draft_);
  read_bytes_ += indexes_.take_read_bytes();
  if (feeds_.listens()) {
    FLUX_RETURN_IF_ERROR(write_draft());
    feeds_.end_entry(draft_, last_version_);
  }
  return {};
}

inline Status StateMachine::begin_request() {
  // The engine gets the changes of each request before the next request runs, and those of the last one with
  // write_changes(). Reading through a growing batch would cost more.
  if (unwritten_) FLUX_RETURN_IF_ERROR(write_draft());
  unwritten_ = true;
  last_version_ = next_version(last_version_, stamp_);
  if (feeds_.listens()) feeds_.begin_request(rules(), clock());
  return {};
}

Status StateMachine::finish_outside_log(const Finish& step) {
  FLUX_RETURN_IF_ERROR(begin_request());
  api::CommandResult unused;
  FLUX_RETURN_IF_ERROR(apply_finish(step, unused));
  indexes_.catch_up(draft_);
  return write_changes();
}

inline void StateMachine::end_request() {
  if (indexes_.listens()) indexes_.end_request(draft_);
  if (feeds_.listens()) feeds_.end_request(draft_, last_version_);
}

// The reply has the version of the last command. Those of the others precede it without a gap.
Status StateMachine::apply_run(const api::DecodedRequest& run, api::WriteReply& reply) {
  keyspace_ = run.keyspace;
  key_of_ = {};
  reply.results.resize(run.commands.size());
  for (size_t i = 0; i < run.commands.size(); ++i) {
    if (i > 0) {
      end_request();
      FLUX_RETURN_IF_ERROR(begin_request());
    }
    now_ = clock();
    const api::CommandScope scope = api::scope_of(run.commands[i]);
    Status refusal = sharded() ? admit_key(scope.keys().front().key) : Status();
    if (refusal.ok() && epoch_.is_restoring()) refusal = api::loading(), has_diverged_ = true;
    if (refusal.ok() && !epoch_.imports.empty()) [[unlikely]] {
      refusal = check_imports(run.commands[i], api::KeyspaceCursor(keyspace_), 0);
      has_diverged_ = has_diverged_ || !refusal.ok();
    }
    if (refusal.ok() && indexes_.has_unique() && indexes_.needs_claims(keyspace_, run.commands[i]))
      refusal = refuse_locked();
    if (refusal.ok()) {
      FLUX_RETURN_IF_ERROR(apply_command(run.commands[i], last_version_, reply.results[i]));
    } else {
      reply.results[i] = {.code = refusal.code(), .value = refusal.message()};
    }
  }
  reply.position.version = last_version_;
  return {};
}

// Asks the engine for the keys of all requests at once, so that their cache misses overlap.
void StateMachine::prefetch(std::span<const api::DecodedRequest> requests) {
  size_t count = 0;
  std::array<std::string_view, 2 * kWindow> keys;  // the last request may reach beyond the window
  for (size_t i = 0; i < requests.size(); ++i) {
    first_key_[i] = count;
    for (const api::Command& command : requests[i].commands) {
      const api::CommandScope scope = api::scope_of(command);
      for (const api::KeyAccess& each : scope.keys()) {
        if (count == keys.size()) break;
        EncodedKey& key = window_keys_[count];
        key.of = each.key;
        key.bytes.clear();
        api::append_encoded_key(key.bytes, requests[i].keyspace, each.key);
        keys[count++] = key.bytes;
      }
    }
  }
  window_key_count_ = count;
  if (count > 1) engine_.prefetch(Family::kData, std::span(keys).first(count));
}

Status StateMachine::run(const api::DecodedRequest& request, Version version, api::WriteReply& reply) {
  keyspace_ = request.keyspace;
  key_of_ = {};
  now_ = clock_at(version);
  if (sharded()) {
    // Check this before the session: if the shard has moved away, the kept reply has moved, too, and the new owner must
    // give it.
    reply.status = admit(request);
    if (!reply.status.ok()) return {};
  }
  if (epoch_.is_restoring() && !std::ranges::all_of(request.commands, may_run_during_restore)) [[unlikely]] {
    reply.status = api::loading();
    return diverge();
  }
  // An evaluator either checks each command, or makes a program that comes here.
  if (!epoch_.imports.empty() && evaluator_ == nullptr) [[unlikely]] {
    reply.status = check_imports(request);
    if (!reply.status.ok()) return diverge();
  }
  if (!request.commands.empty()) {
    const api::Command& last = request.commands.back();
    if (const auto* effects = std::get_if<api::Effects>(&last)) return run_effects(request, *effects, version, reply);
    if (const auto* step = std::get_if<api::TxnStep>(&last)) return run_step(*step, version, reply);
  }
  if (api::is_lone_read(request.commands) && request.session.client == 0 && rules() >= kVersion2 &&
      evaluator_ == nullptr) {
    return run_read(request, version, reply);
  }
  reply.status = check_size(request);
  if (!reply.status.ok()) return diverge();
  const bool in_session = request.session.client != 0;
  if (in_session) {
    FLUX_TRY(const Sessions::Verdict verdict, sessions_.begin(draft_, request.session, version, reply));
    if (verdict == Sessions::Verdict::kAnswered) return diverge();
  }
  bool go = true;
  if (request.all_or_nothing) {
    FLUX_TRY(go, all_conditions_hold(request));
  }
  if (go) FLUX_RETURN_IF_ERROR(run_commands(request.commands, request.branches, version, reply));
  if (!go) reply.results.resize(request.commands.size());
  if (in_session) sessions_.finish(draft_, request.session, version, reply, rules());
  return {};
}

Status StateMachine::run_commands(std::span<const api::Command> commands, api::Branches branches, Version version,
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
      prefetch_loads(engine_, keyspace_, commands.subspan(i));
    }
    if (evaluator_ == nullptr && (has_stopped || is_too_much(command))) {
      has_stopped = epoch_.is_importing(keyspace_.id);  // an import sends the rest again, in its order
      result.code = ErrorCode::kOverloaded;
      result.value = kTooMuch;
      has_diverged_ = true;
      continue;
    }
    FLUX_RETURN_IF_ERROR(evaluator_ == nullptr ? apply_command(command, version, result)
                                               : evaluator_->run_command(command, result));
    // An import does not look at what its commands pop, and a backlog of them must not reach the limit.
    if (result.value.size() > kImportResultBytesMax && result.applied && epoch_.is_importing(keyspace_.id) &&
        evaluator_ == nullptr) [[unlikely]] {
      result = {.applied = true};
    }
    returned_bytes_ += result.value.size();
    if (result.applied) continue;
    if (i < branches.compares) held = false;
    if (const auto* compare = std::get_if<api::Compare>(&command)) skipped_until = i + 1 + compare->skips;
  }
  return {};
}

// The read has no effect, and does not count towards the limits of its entry. So each replica may leave it out.
Status StateMachine::run_read(const api::DecodedRequest& request, Version version, api::WriteReply& reply) {
  const bool is_wanted = reader_ == kNobody || (request.origin && reader_ == request.origin->node);
  if (!is_wanted || read_bytes_ > api::kEntryWorkTarget) {
    reply.status = Status(ErrorCode::kOverloaded, std::string(kTooMuch));
    return {};
  }
  const size_t written = std::exchange(written_bytes_, 0);
  api::CommandResult& result = reply.results.emplace_back();
  Status status = apply_command(request.commands.front(), version, result);
  read_bytes_ += std::exchange(written_bytes_, written);
  read_bytes_ += result.code == ErrorCode::kTooLarge ? api::kAnswerBytesMax : result.value.size();
  return status;
}

// The leader has run these commands before, within the limits of size. So they run whole, or not at all.
Status StateMachine::run_effects(const api::DecodedRequest& request, const api::Effects& effects, Version version,
                                 api::WriteReply& reply) {
  const std::span<const api::Command> commands = std::span(request.commands).first(request.commands.size() - 1);
  FLUX_TRY(api::WriteReply told, reply_of(effects));
  bool held = !has_diverged_;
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

bool StateMachine::is_too_much(const api::Command& command) const {
  if (is_of_version_0_) return false;
  return (returned_bytes_ > api::kReadBytesMax - api::kValueBytesMax && api::returns_value(command)) ||
         (written_bytes_ > api::kEntryWrittenBytesMax && api::writes_more(command));
}

// A few bytes of log must not ask for more than the memory can hold.
Status StateMachine::check_size(const api::DecodedRequest& request) const {
  if (is_of_version_0_) return {};  // that version has acknowledged such requests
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

Status StateMachine::admit(const api::DecodedRequest& request) {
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
  return indexes_.has_unique() && indexes_.needs_claims(request) ? refuse_locked() : Status();
}

void StateMachine::encode_key(std::string_view key) {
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

Status StateMachine::admit_key(std::string_view key) {
  encode_key(key);
  if (shards_.use(key_)) return locks_.empty() || locks_.holder_of(key_) == nullptr ? Status() : refuse_locked();
  return Status(ErrorCode::kWrongShard, fmt::format("group {} does not serve the key's shard", group_));
}

Status StateMachine::admit_range(std::string_view low, std::string_view high) {
  if (serves(low, high)) return is_locked(low, high) ? refuse_locked() : Status();
  return Status(ErrorCode::kWrongShard, fmt::format("group {} does not serve all of the range", group_));
}

Result<bool> StateMachine::all_conditions_hold(const api::DecodedRequest& request) {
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

void StateMachine::put_system(std::string_view name, std::string_view value) {
  draft_.put_raw(Family::kMeta, std::string(kSystemPrefix) + std::string(name), value);
  unwritten_ = true;
}

Result<std::optional<std::string>> StateMachine::get_system(std::string_view name) {
  return draft_.get_raw(Family::kMeta, std::string(kSystemPrefix) + std::string(name));
}

Result<std::vector<Overdue>> StateMachine::due(WallMillis wall, size_t keys_max) {
  FLUX_CHECK(!unwritten_);
  std::vector<Overdue> found;
  // No key that is served has an earlier deadline. RocksDB would have to step over all deadlines that were deleted.
  auto it = engine_.iterate(Family::kExpiry, expiry_key(next_deadline_, {}), {});
  next_deadline_ = WallMillis(UINT64_MAX);
  for (; it->valid(); it->next()) {
    FLUX_TRY(const ExpiryEntry entry, read_expiry_key(it->key()));
    if (entry.deadline <= wall && !serves(entry.encoded_key)) continue;  // the shard's owner expires it
    if (entry.deadline <= wall && is_of_import(entry.encoded_key)) continue;
    if (entry.deadline <= wall && locks_.holder_of(entry.encoded_key) != nullptr) {
      locked_deadline_ = std::min(locked_deadline_, entry.deadline);
      continue;
    }
    if (entry.deadline > wall || found.size() == keys_max) {
      next_deadline_ = entry.deadline;
      break;
    }
    found.push_back({.encoded_key = std::string(entry.encoded_key), .deadline = entry.deadline});
  }
  FLUX_RETURN_IF_ERROR(it->status());
  // The same keys stay due until their expiry is applied, so the next call must find them again.
  if (!found.empty()) next_deadline_ = std::min(next_deadline_, found.front().deadline);
  return found;
}

}  // namespace flux::kv
