#include "kv/speculation.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/limits.h"

namespace flux::kv {
namespace {

// The memory of the draft. It keeps each state of a value that grows.
constexpr size_t kSpeculatedBytesMax = 96_MiB;
// After this much, later requests wait for another entry, in which the limits begin anew.
constexpr size_t kSharedWrittenBytesMax = 8_MiB;

// The draft knows nothing of shards, so it cannot follow commands on ranges or on the group.
bool is_predictable(const api::Command& command) {
  using Kind = api::CommandScope::Kind;
  const Kind kind = api::scope_of(command).kind;
  return std::holds_alternative<api::Effects>(command) || (kind != Kind::kRange && kind != Kind::kOneGroup);
}

bool is_blind_write(const api::Command& command) {
  const auto* put = std::get_if<api::Put>(&command);
  return put != nullptr && put->condition == api::Condition::kAlways && !put->return_old &&
         put->expiry.kind != api::Expiry::Kind::kKeep;
}

Status effects_too_large() {
  return {ErrorCode::kTooLarge,
          fmt::format("a script or transaction may have at most {} writes and keys read, and {} bytes with its reply; "
                      "nothing was written",
                      api::kCommandsPerRequestMax - 1, api::kRequestBytesMax)};
}

}  // namespace

Evaluation Evaluation::without_effects(api::WriteReply reply) {
  Evaluation evaluation{.program = {}, .reply = std::move(reply)};
  const api::Command none = api::Effects{};
  const Status encoded = api::append_request(evaluation.program, {.commands = {&none, 1}});
  FLUX_CHECK(encoded.ok());
  return evaluation;
}

Speculation::Speculation(StateMachine& base, Version stamp, View view)
    : snapshot_(view == View::kSnapshot ? base.engine().snapshot() : nullptr),
      shards_then_(view == View::kSnapshot ? std::optional(base.shards_) : std::nullopt),
      shards_(shards_then_ ? *shards_then_ : base.shards_),
      machine_(base.group_, base.engine()),
      stamp_(stamp),
      version_(base.last_version()) {
  FLUX_CHECK(!base.has_unwritten());
  machine_.cluster_version_ = base.cluster_version();
  machine_.draft_.speculate(snapshot_.get());
}

bool Speculation::serves(api::KeyspaceRef of, std::span<const api::Command> commands) {
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      key_.clear();
      api::append_encoded_key(key_, of, each.key);
      if (!shards_.serves(key_)) return false;
    }
  }
  return true;
}

// Sessions are left out: if one answers a request, the state machine refuses the programs after it.
Status Speculation::run_next(const api::DecodedRequest& request, api::WriteReply& reply) {
  if (request.session.client != 0) {
    api::DecodedRequest plain = request;
    plain.session = {};
    return run_next(plain, reply);
  }
  Status status = machine_.run(request, version_, reply);
  if (!status.ok() || machine_.has_diverged_ || machine_.written_bytes_ > kSharedWrittenBytesMax) is_exact_ = false;
  return status.ok() ? reply.status : status;
}

bool Speculation::follow(const api::DecodedRequest& request) {
  FLUX_CHECK(is_exact_);
  version_ = next_version(version_, stamp_);
  is_exact_ = std::all_of(request.commands.begin(), request.commands.end(), is_predictable);
  api::WriteReply reply;
  return is_exact_ && serves(request) && run_next(request, reply).ok();
}

Result<Evaluation> Speculation::evaluate(const api::DecodedRequest& request, const ScriptEnvironment& environment) {
  FLUX_CHECK(is_exact_);
  version_ = next_version(version_, stamp_);
  touched_.clear();
  writes_.clear();
  commands_ = guard_bytes_ = 0;
  has_listed_keys_ = false;
  environment_ = &environment;
  machine_.returned_bytes_ = 0;
  machine_.evaluator_ = this;
  api::WriteReply reply;
  const Status status = run_next(request, reply);
  machine_.evaluator_ = nullptr;
  if (status.ok() && writes_.empty()) return Evaluation::without_effects(std::move(reply));
  Result<Evaluation> evaluation = status.ok() ? make_program(request, reply) : status;
  if (!evaluation.ok()) is_exact_ = false;
  if (evaluation.ok()) evaluation->has_listed_keys = has_listed_keys_;
  return evaluation;
}

bool Speculation::has_touched(absl::FunctionRef<bool(std::string_view key)> matches) const {
  return std::any_of(touched_.begin(), touched_.end(), [&](const auto& each) { return matches(each.first); });
}

Status Speculation::check_limits(const api::CommandResult& newest) const {
  if (machine_.returned_bytes_ + newest.value.size() > api::kReadBytesMax) {
    return {ErrorCode::kTooLarge,
            fmt::format("the results have more than {} bytes; nothing was written", api::kReadBytesMax)};
  }
  if (machine_.written_bytes_ > api::kEntryWrittenBytesMax || machine_.draft_.unwritten_bytes() > kSpeculatedBytesMax) {
    return {ErrorCode::kTooLarge,
            "the commands change large values too often; nothing was written: send fewer at once"};
  }
  return !writes_.empty() && is_too_large() ? effects_too_large() : Status();
}

Status Speculation::run_command(const api::Command& command, api::CommandResult& result) {
  if (const auto* script = std::get_if<api::Script>(&command)) {
    if (script->bytes.empty()) return {};
    const size_t returned = machine_.returned_bytes_;
    const Status status = environment_->engine.run(*script, *this, result);
    machine_.returned_bytes_ = returned;
    FLUX_RETURN_IF_ERROR(failure_);
    return status.ok() ? check_limits(result) : status;
  }
  const auto* compare = std::get_if<api::Compare>(&command);
  if (compare != nullptr && compare->condition == api::Condition::kAlways) {
    result.applied = true;
    return {};
  }
  const api::CommandScope scope = api::scope_of(command);
  if (scope.kind != api::CommandScope::Kind::kKeys) {
    return invalid_argument("a transaction with a script can only have commands that name their keys");
  }
  if (must_stop()) return failure_;
  bool may_write = false;
  for (const api::KeyAccess& each : scope.keys()) {
    FLUX_RETURN_IF_ERROR(guard(each.key, !is_blind_write(command)));
    may_write = may_write || each.access == api::Access::kWrite;
  }
  machine_.key_of_ = {};  // a script may use the same memory for another key
  FLUX_RETURN_IF_ERROR(machine_.apply_command(command, version_, result));
  if (may_write && result.applied) {
    FLUX_RETURN_IF_ERROR(api::append_request(writes_, {.commands = {&command, 1}}));
    ++commands_;
    // The time to print a decimal number grows with the square of its length.
    const bool prints =
        std::holds_alternative<api::IncrementFloat>(command) || std::holds_alternative<api::HashIncrement>(command);
    if (prints) machine_.written_bytes_ += result.value.size() * result.value.size();
  }
  return check_limits(result);
}

bool Speculation::is_too_large() const {
  return commands_ >= api::kCommandsPerRequestMax || guard_bytes_ + writes_.size() > api::kRequestBytesMax;
}

Status Speculation::guard(std::string_view key, bool is_read) {
  if (is_too_large()) return {};  // the request may still read, and needs no guards for that
  const auto [place, is_new] = touched_.try_emplace(std::string(key));
  if (!is_new || !is_read) return {};
  FLUX_TRY(const StateMachine::Current now, machine_.current(api::encoded_key(keyspace(), key)));
  place->second = now.live ? now.stored->version : Version();
  ++commands_;
  guard_bytes_ += key.size();
  return {};
}

Result<Evaluation> Speculation::make_program(const api::DecodedRequest& request, const api::WriteReply& reply) {
  std::vector<api::Command> commands;
  commands.reserve(commands_ + 1);
  for (const auto& [key, version] : touched_) {
    if (version) commands.push_back(api::unchanged(key, *version));
  }
  const api::Branches guards{.compares = static_cast<uint32_t>(commands.size())};
  FLUX_RETURN_IF_ERROR(api::decode_commands(writes_, commands));
  std::string results;
  api::encode_results(results, reply);
  commands.push_back(api::Effects{.clock = wall_of(version_), .results = results});
  std::string program;
  if (!api::append_request(program, {.commands = commands, .keyspace = request.keyspace, .branches = guards}).ok()) {
    return effects_too_large();
  }
  if (machine_.cluster_version() < kNewestVersion) FLUX_RETURN_IF_ERROR(machine_.check_proposal(program));
  if (!request.origin) return Evaluation{.program = std::move(program)};
  Evaluation forwarded;
  api::append_with_origin(forwarded.program, program, *request.origin);
  return forwarded;
}

// --- The store of a script -------------------------------------------------------------------------------------------

api::WriteReply Speculation::run(std::span<const api::Command> commands) {
  api::WriteReply reply;
  for (const api::Command& command : commands) {
    reply.status = api::check_limits(command);
    if (!reply.status.ok()) return reply;
  }
  if (!serves(keyspace(), commands)) return {.status = {ErrorCode::kWrongShard, "a key belongs to another group"}};
  machine_.returned_bytes_ = 0;  // the interpreter limits what a script keeps
  if (failure_.ok()) failure_ = machine_.run_commands(commands, {}, version_, reply);
  reply.status = failure_;
  return reply;
}

Status Speculation::for_each_key(absl::FunctionRef<void(std::string_view key)> visit) {
  const api::KeyRange range = api::keyspace_range(keyspace());
  if (!shards_.serves(range.start, range.end)) return {ErrorCode::kWrongShard, "other groups have keys, too"};
  has_listed_keys_ = true;
  std::string key;
  Record record;
  for (Draft::Walk walk(machine_.draft_, range.start, range.end); !must_stop();) {
    FLUX_TRY(const bool more, walk.next(key, record));
    if (!more) break;
    if (!record.expired_at(machine_.now_)) visit(api::decoded_key(key));
  }
  return failure_;
}

bool Speculation::must_stop() {
  if (failure_.ok() && environment_->must_stop()) failure_ = {ErrorCode::kCancelled, "the script had to stop"};
  return !failure_.ok();
}

}  // namespace flux::kv
