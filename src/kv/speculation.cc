#include "kv/speculation.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/limits.h"

namespace flux::kv {
namespace {

// After this much, later requests wait for another entry, in which the limits begin anew.
constexpr size_t kSharedWrittenBytesMax = 8_MiB;

// A node whose leader is lost takes the replies of its forwarded requests from the log. Reads must not bloat the log.
constexpr size_t kLoggedReplyBytesMax = 16_KiB;

// A key that expires within so many milliseconds keeps its guard, even if the script runs with all keys latched.
constexpr uint64_t kSoonMillis = 60'000;

// The bytes that a program with one guard has beside its keys, writes and results.
constexpr size_t kProgramOverheadBytes = 48;

// The draft knows nothing of shards, so it cannot follow commands on the group.
bool is_predictable(const api::Command& command) {
  if (std::holds_alternative<api::DeleteAll>(command)) return false;
  return std::holds_alternative<api::Effects>(command) ||
         api::scope_of(command).kind != api::CommandScope::Kind::kOneGroup;
}

bool is_blind_write(const api::Command& command) {
  const auto* put = std::get_if<api::Put>(&command);
  return put != nullptr && put->condition == api::Condition::kAlways && !put->return_old &&
         put->expiry.kind != api::Expiry::Kind::kKeep;
}

// The bytes that a guard has beside its key.
constexpr size_t kGuardOverheadBytes = 16;
// The bytes that a change has in a feed beside its key and value, and those of all changes of a program.
constexpr size_t kChangeBytes = 32;
constexpr size_t kFedBytesMax = 32_MiB;

size_t count_written_keys(std::span<const api::Command> program, api::Branches guards) {
  size_t count = 0;
  for (const api::Command& command : program.subspan(guards.compares)) count += api::scope_of(command).key_count;
  return count;
}

}  // namespace

Evaluation Evaluation::without_effects(api::WriteReply reply, const std::optional<api::Origin>& origin) {
  const bool logs_reply = origin && reply.results.size() + api::value_bytes_of(reply) <= kLoggedReplyBytesMax;
  std::string results;
  if (logs_reply) api::encode_results(results, reply);
  const api::Command none = api::Effects{.clock = {}, .results = results};
  std::string program;
  const Status encoded = api::append_request(program, {.commands = {&none, 1}});
  FLUX_CHECK(encoded.ok());
  if (!logs_reply) return {.program = std::move(program), .reply = std::move(reply)};
  Evaluation evaluation{.program = {}, .reply = std::move(reply)};
  api::append_with_origin(evaluation.program, program, *origin);
  return evaluation;
}

Speculation::Speculation(StateMachine& base, Version stamp, View view)
    : base_(view == View::kLive ? &base.state() : nullptr),
      snapshot_(view == View::kSnapshot ? base.engine().snapshot_to_read() : nullptr),
      shards_then_(view == View::kSnapshot ? std::optional(base.state().shards) : std::nullopt),
      shards_(shards_then_ ? *shards_then_ : base.state().shards),
      state_(base.state().group, base.engine()),
      stamp_(stamp),
      version_(base.last_version()) {
  FLUX_CHECK(!base.has_unwritten());
  state_.stored_version = base.cluster_version();
  state_.epoch = base.state().epoch;
  if (base.state().sharded()) state_.assumed_shards = &shards_;
  for (const auto& [keyspace, limits] : base.state().feeds.limits()) state_.assumed_feeds.push_back(keyspace);
  state_.own_clock = std::max(base.state().own_clock, wall_of(stamp));
  state_.draft.speculate(snapshot_.get());
  state_.draft.erasures().note_created(base.state().draft.erasures().newest_created());
}

bool Speculation::serves(api::KeyspaceRef of, std::span<const api::Command> commands) {
  if (of != served_.keyspace) served_ = {.keyspace = of};
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    if (scope.kind == api::CommandScope::Kind::kRange && !shards_.serves(scope.start, scope.end)) return false;
    for (const api::KeyAccess& each : scope.keys()) {
      if (each.key == served_.key) continue;  // a script names its key several times
      key_.clear();
      api::append_encoded_key(key_, of, each.key);
      if (!shards_.serves(key_)) return false;
      served_.key = each.key;
    }
  }
  return true;
}

bool Speculation::admits(const api::DecodedRequest& request) {
  const bool is_loading = state_.epoch.is_restoring() || state_.epoch.is_importing(request.keyspace.id);
  return !(request.mixed_run && is_loading) && serves(request);
}

// Sessions are left out.
Status Speculation::run_next(const api::DecodedRequest& request, api::WriteReply& reply) {
  if (request.session.client != 0) {
    api::DecodedRequest plain = request;
    plain.session = {};
    return run_next(plain, reply);
  }
  Status status = executor_.run(request, version_, reply);
  if (meter().has_stopped()) status = failure_.ok() ? types::WorkMeter::stopped() : failure_;
  if (!status.ok() || state_.entry.has_diverged || state_.entry.written_bytes > kSharedWrittenBytesMax)
    is_exact_ = false;
  return status.ok() ? reply.status : status;
}

bool Speculation::follow_run(const api::DecodedRequest& run) {
  api::DecodedRequest one{.keyspace = run.keyspace};
  for (const api::Command& command : run.commands) {
    one.commands.assign(1, command);
    if (is_exact_) follow(one);
  }
  return is_exact_;
}

bool Speculation::follow(const api::DecodedRequest& request) {
  FLUX_CHECK(is_exact_);
  if (request.mixed_run && !admits(request)) return is_exact_ = false;
  if (request.is_run || request.mixed_run) return follow_run(request);
  version_ = next_version(version_, stamp_);
  // A session may skip its request. The programs after it would be refused, and overtaken by later writes of their
  // lanes.
  is_exact_ = request.session.client == 0 && std::ranges::all_of(request.commands, is_predictable);
  api::WriteReply reply;
  const bool has_run = is_exact_ && serves(request) && run_next(request, reply).ok();
  // A later script would have to step over each key of an erased range.
  const auto erases_range = [](const api::Command& each) { return std::holds_alternative<api::DeleteRange>(each); };
  if (std::ranges::any_of(request.commands, erases_range)) is_exact_ = false;
  return has_run;
}

bool Speculation::holds(const api::DecodedRequest& program) {
  api::DecodedRequest guards = program;
  guards.commands.erase(guards.commands.begin() + guards.branches.compares, guards.commands.end() - 1);
  const bool do_hold = serves(program) && follow(guards);
  is_exact_ = false;
  return do_hold;
}

Status Speculation::try_out(const api::DecodedRequest& request) {
  FLUX_CHECK(is_exact_);
  is_exact_ = false;
  // A request comes to a snapshot only after a first try, which has looked at its session.
  const bool is_repeated = request.session.client != 0 && base_ != nullptr && !base_->sessions.may_run(request.session);
  if (is_repeated || !std::ranges::all_of(request.commands, is_predictable)) return {};
  version_ = next_version(version_, stamp_);
  api::WriteReply reply;
  const Status status = run_next(request, reply);
  if (meter().has_stopped()) return status;
  if (!status.ok()) return {};  // apply will have the same error, for the whole request
  for (const api::CommandResult& result : reply.results) {
    if (result.code == ErrorCode::kTooLarge) return nothing_written(result.code, result.value);
    if (result.code == ErrorCode::kOverloaded) {
      return nothing_written(ErrorCode::kTooLarge,
                             fmt::format("the commands return more than {} bytes, or write more than {}",
                                         api::kReadBytesMax - api::kValueBytesMax, api::kEntryWrittenBytesMax));
    }
  }
  return {};
}

bool Speculation::has_missed_change(const api::DecodedRequest& request) {
  FLUX_CHECK(is_exact_ && base_ != nullptr);
  if (request.session.client != 0 || request.branches.otherwise != 0) return false;
  for (const api::Command& command : std::span(request.commands).first(request.branches.compares)) {
    const auto& guard = std::get<api::Compare>(command);  // check_proposal() has refused UseKeyspace
    if (guard.condition != api::Condition::kIfAbsentSince) continue;
    const std::string key = api::encoded_key(request.keyspace, guard.key);
    const Result<std::optional<Record>> stored = state_.draft.find(key);  // it may have expired
    if (!stored.ok() || (*stored && (*stored)->version > guard.if_version)) return true;
    for (GroupState* const state : {base_, &state_}) {
      if (state->draft.erasures().may_have_erased(key, guard.if_version)) return true;
    }
  }
  return false;
}

Result<Evaluation> Speculation::evaluate(const api::DecodedRequest& request, const ScriptEnvironment& environment) {
  FLUX_CHECK(is_exact_);
  version_ = next_version(version_, stamp_);
  touched_.clear();
  writes_.clear();
  commands_ = guard_bytes_ = 0;
  has_listed_keys_ = has_dropped_guards_ = has_flushed_ = false;
  environment_ = &environment;
  state_.entry.returned_bytes = 0;
  executor_.set_evaluator(this);
  const types::WorkMeter::Supervision supervision(meter(), *this);
  api::WriteReply reply;
  const Status status = run_next(request, reply);
  executor_.set_evaluator(nullptr);
  if (status.ok() && writes_.empty()) return Evaluation::without_effects(std::move(reply), request.origin);
  const bool logs_results =
      state_.cluster_version() < kVersion3 || (request.origin && api::value_bytes_of(reply) <= kLoggedResultBytesMax);
  const api::WriteReply none;
  Result<Evaluation> evaluation = status.ok() ? make_program(request, logs_results ? reply : none) : status;
  if (!evaluation.ok() || has_flushed_) is_exact_ = false;
  if (!evaluation.ok()) return evaluation;
  evaluation->has_effects = true;
  if (!logs_results) evaluation->reply = std::move(reply);
  evaluation->lacks_guards = has_listed_keys_ || has_dropped_guards_;
  if (has_dropped_guards_) evaluation->valid_until = state_.clock_at(version_) + kSoonMillis;
  return evaluation;
}

bool Speculation::has_touched(absl::FunctionRef<bool(std::string_view key)> matches) const {
  return has_dropped_guards_ || has_flushed_ ||
         std::any_of(touched_.begin(), touched_.end(), [&](const auto& each) { return matches(each.first); });
}

// A coordinator logs effects in pieces.
Status Speculation::effects_too_large() const {
  const size_t writes_max = state_.draft.limits().commands;
  if (state_.cluster_version() < kVersion3) {
    return nothing_written(
        ErrorCode::kTooLarge,
        fmt::format("a script or transaction may have at most {} writes, and {} bytes with its reply", writes_max - 1,
                    api::kRequestBytesMax));
  }
  if (commands_ <= writes_max) return {ErrorCode::kCrossShard, "the effects do not fit an entry of the log"};
  return nothing_written(ErrorCode::kTooLarge,
                         fmt::format("a script or transaction may have at most {} writes", writes_max));
}

Status Speculation::check_limits(const api::CommandResult& newest) const {
  const api::SizeLimits& limits = state_.draft.limits();
  if (state_.entry.returned_bytes + newest.value.size() > limits.reply_bytes) {
    return {ErrorCode::kTooLarge,
            fmt::format("the results have more than {} bytes; nothing was written", limits.reply_bytes)};
  }
  if (state_.entry.written_bytes > api::kEntryWrittenBytesMax || state_.draft.unwritten_bytes() > limits.draft_bytes) {
    return {ErrorCode::kTooLarge,
            "the commands change large values too often; nothing was written: send fewer at once"};
  }
  return !writes_.empty() && is_too_large() ? effects_too_large() : Status();
}

Status Speculation::run_command(const api::Command& command, api::CommandResult& result) {
  if (const auto* script = std::get_if<api::Script>(&command)) {
    if (script->bytes.empty()) return {};
    const size_t returned = state_.entry.returned_bytes;
    const Status status = environment_->engine.run(*script, *this, result);
    state_.entry.returned_bytes = returned;
    FLUX_RETURN_IF_ERROR(failure_);
    return status.ok() ? check_limits(result) : status;
  }
  const auto* compare = std::get_if<api::Compare>(&command);
  if (compare != nullptr && compare->condition == api::Condition::kAlways) {
    result.applied = true;
    return {};
  }
  const api::CommandScope scope = api::scope_of(command);
  bool may_write = std::holds_alternative<api::DeleteRange>(command);
  if (may_write) FLUX_RETURN_IF_ERROR(note_range(scope));
  if (!may_write && scope.kind != api::CommandScope::Kind::kKeys) {
    return invalid_argument("a transaction with a script can only have commands that name their keys");
  }
  if (must_stop()) return failure_;
  executor_.forget_key();  // a script may use the same memory for another key
  for (const api::KeyAccess& each : scope.keys()) {
    FLUX_RETURN_IF_ERROR(guard(each.key, !is_blind_write(command)));
    may_write = may_write || each.access == api::Access::kWrite;
  }
  FLUX_RETURN_IF_ERROR(executor_.apply_command(command, version_, result));
  FLUX_RETURN_IF_ERROR(failure_);
  if (result.code == ErrorCode::kTooLarge) return nothing_written(result.code, result.value);
  if (may_write && result.applied) {
    FLUX_RETURN_IF_ERROR(api::append_request(writes_, {.commands = {&command, 1}}));
    ++commands_;
    // The time to print a decimal number grows with the square of its length.
    const bool prints =
        std::holds_alternative<api::IncrementFloat>(command) || std::holds_alternative<api::HashIncrement>(command);
    if (prints) state_.entry.written_bytes += result.value.size() * result.value.size();
  }
  if (is_too_large()) drop_lasting_guards();
  return check_limits(result);
}

Status Speculation::admit_unnamed(std::string_view key) {
  const api::Command named = api::declared(key);
  if (!serves(keyspace(), {&named, 1})) leave_group();
  FLUX_RETURN_IF_ERROR(failure_);
  Status status = guard(key, true);
  if (is_too_large()) drop_lasting_guards();
  return status;
}

bool Speculation::is_too_large() const {
  // Before version 3, the effects count as a command.
  const size_t commands = commands_ + (state_.cluster_version() < kVersion3 ? 1 : 0);
  return commands > state_.draft.limits().commands || guard_bytes_ + writes_.size() > api::kRequestBytesMax;
}

Status Speculation::note_range(const api::CommandScope& range) {
  const api::KeyRange all = api::keyspace_range(keyspace());
  const api::KeyRange erased = api::within(keyspace(), range.start, range.end);
  if (erased.empty()) return {};
  if (erased.start != all.start || erased.end != all.end) {
    return invalid_argument("a transaction with a script cannot delete a part of its keyspace");
  }
  has_flushed_ = true;
  return {};
}

Status Speculation::guard(std::string_view key, bool is_read) {
  if (is_too_large()) return {};  // the request may still read, and needs no guards for that
  const auto [place, is_new] = touched_.try_emplace(std::string(key));
  if (!is_new || has_flushed_) return {};
  if (is_read) {
    key_.clear();
    api::append_encoded_key(key_, keyspace(), key);
    FLUX_TRY(const Current now, executor_.current(key_));
    const Version version = now.live ? now.stored->version : Version();
    const bool is_soon = now.deadline() && *now.deadline() <= executor_.now() + kSoonMillis && version != version_;
    if (is_soon || !has_dropped_guards_) {
      place->second = {.version = version, .expires_soon = is_soon};
      ++commands_;
      guard_bytes_ += key.size() + kGuardOverheadBytes;
      return {};
    }
  }
  if (has_dropped_guards_) touched_.erase(place);
  return {};
}

// Makes room for writes. The program then needs all keys latched, which holds up everything but their expiry.
void Speculation::drop_lasting_guards() {
  if (std::exchange(has_dropped_guards_, true)) return;
  absl::erase_if(touched_, [this](const auto& each) {
    if (each.second.expires_soon) return false;
    if (each.second.version) --commands_, guard_bytes_ -= each.first.size() + kGuardOverheadBytes;
    return true;
  });
}

Result<Evaluation> Speculation::make_program(const api::DecodedRequest& request, const api::WriteReply& reply) {
  std::vector<api::Command>& commands = program_.commands;
  commands.clear();
  for (const auto& [key, touched] : touched_) {
    if (touched.version) commands.push_back(api::unchanged(key, *touched.version));
  }
  const api::Branches guards{.compares = static_cast<uint32_t>(commands.size())};
  for (std::string_view left = writes_; !left.empty(); commands.push_back(program_.write.commands.front())) {
    FLUX_RETURN_IF_ERROR(api::take_request(left, program_.write));
  }
  program_.results.clear();
  api::encode_results(program_.results, reply);
  commands.push_back(api::Effects{.clock = state_.clock_at(version_), .results = program_.results});
  std::string program;
  program.reserve(guard_bytes_ + writes_.size() + program_.results.size() + kProgramOverheadBytes);
  const Status encoded =
      api::append_request(program, {.commands = commands, .keyspace = request.keyspace, .branches = guards});
  // A feed keeps all changes of a request in one record. A coordinator refuses a request whose changes do not fit.
  const bool may_overfill_feed = !state_.assumed_feeds.empty() && state_.cluster_version() >= kVersion3 &&
                                 program.size() + count_written_keys(commands, guards) * kChangeBytes > kFedBytesMax;
  if (!encoded.ok() || program.size() > api::kRequestBytesMax || may_overfill_feed) return effects_too_large();
  if (state_.cluster_version() < kNewestVersion) FLUX_RETURN_IF_ERROR(check_proposal(state_, program, program_.write));
  if (!request.origin) return Evaluation{.program = std::move(program)};
  Evaluation forwarded;
  api::append_with_origin(forwarded.program, program, *request.origin);
  return forwarded;
}

// --- The store of a script -------------------------------------------------------------------------------------------

api::WriteReply Speculation::run(std::span<const api::Command> commands) {
  abort_beyond_limits(commands);
  if (failure_.ok() && !serves(keyspace(), commands)) leave_group();
  return run_unless_failed(commands, state_, executor_, version_);
}

Status Speculation::for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) {
  const api::KeyRange all = api::keyspace_range(keyspace());
  if (!shards_.serves(all.start, all.end)) leave_group();
  has_listed_keys_ = true;
  const std::string_view start = std::max<std::string_view>(from, all.start);
  return visit_live_keys(Draft::Walk(state_.draft, start, all.end, has_flushed_), executor_.now(), visit);
}

void Speculation::leave_group() {
  constexpr std::string_view kWhy = "Script attempted to access a non local key in a cluster node";
  const bool has_transactions = state_.cluster_version() >= kVersion2;
  if (failure_.ok())
    failure_ = nothing_written(has_transactions ? ErrorCode::kCrossShard : ErrorCode::kPrecondition, kWhy);
}

}  // namespace flux::kv
