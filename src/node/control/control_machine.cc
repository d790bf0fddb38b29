#include "node/control/control_machine.h"

#include <algorithm>

#include "base/probe.h"
#include "ctrl/version_0.h"
#include "kv/record_format.h"

namespace flux::node {
namespace {

using engine::Family;

constexpr std::string_view kStateKey = "rider/state";
constexpr std::string_view kLogPrefix = "rider/log/";
constexpr char kMarkOfVersion0 = 0;

std::string log_key(uint64_t number) {
  std::string key(kLogPrefix);
  kv::append_u64_ordered(key, number);
  return key;
}

bool is_routine_report(const ctrl::CommandBody& body) {
  return std::holds_alternative<ctrl::Settled>(body) || std::holds_alternative<ctrl::AnnounceNode>(body) ||
         std::holds_alternative<ctrl::AnnounceSite>(body);
}

}  // namespace

Status ControlMachine::load(engine::Engine& engine) {
  state_ = {};
  state_bytes_ = log_bytes_ = 0;
  log_first_ = log_next_ = 1;
  changed_ = is_urgent_ = true;
  FLUX_RETURN_IF_ERROR(load_state(engine));
  std::vector<std::string> commands;
  auto it = engine.iterate(Family::kMeta, kLogPrefix, {});
  for (; it->valid() && it->key().starts_with(kLogPrefix); it->next()) {
    if (it->key().size() != kLogPrefix.size() + 8) return Status(ErrorCode::kCorruption, "a malformed command key");
    const uint64_t number = kv::read_u64_ordered(it->key().substr(kLogPrefix.size()));
    if (commands.empty()) log_first_ = log_next_ = number;
    if (number != log_next_) return Status(ErrorCode::kCorruption, "a controller command is missing");
    if (ctrl::layout_of_command(it->value()) == kVersion0) is_stored_by_version_0_ = true;
    commands.emplace_back(it->value());
    log_bytes_ += it->value().size();
    ++log_next_;
  }
  FLUX_RETURN_IF_ERROR(it->status());
  for (std::string& command : commands) FLUX_RETURN_IF_ERROR(replay(std::move(command)));
  return {};
}

Status ControlMachine::load_state(engine::Engine& engine) {
  is_stored_by_version_0_ = false;
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine.get(Family::kMeta, kStateKey, value));
  if (!exists) return {};
  state_bytes_ = value.size();
  Result<ctrl::State> state = ctrl::decode_state(value.view());
  if (!state.ok()) {
    Result<ctrl::State> of_version_0 = ctrl::decode_version_0_state(value.view());
    is_stored_by_version_0_ = of_version_0.ok();
    if (is_stored_by_version_0_) state = std::move(of_version_0);
  }
  FLUX_TRY(state_, std::move(state));
  return {};
}

Status ControlMachine::replay(std::string command) {
  const bool is_marked = command.starts_with(kMarkOfVersion0);
  if (is_marked) command.front() = static_cast<char>(ctrl::kFormat);
  FLUX_TRY(const ctrl::Outcome outcome, run(command, is_marked || is_stored_by_version_0_ ? kVersion0 : version()));
  return outcome.status.ok() ? Status() : outcome.status.with("a controller command that was accepted before");
}

Status ControlMachine::check_proposal(const api::Control& command) const {
  FLUX_TRY(const ctrl::Command decoded, ctrl::decode_command(command.bytes));
  return check_version_reached(ctrl::version_needed(decoded), version());
}

// An error means that the effect of the command is not known. Bytes that do not decode are a refusal only where the
// release that logged them is known to have refused them.
Result<ctrl::Outcome> ControlMachine::run(std::string_view command, ClusterVersion rules) {
  const bool is_old = rules == kVersion0;
  const Result<ctrl::Command> decoded =
      is_old ? ctrl::decode_version_0_command(command) : ctrl::decode_command(command);
  is_urgent_ = is_urgent_ || (decoded.ok() && !is_routine_report(decoded->body));
  if (decoded.ok()) return is_old ? ctrl::apply_version_0(state_, *decoded) : ctrl::apply(state_, *decoded);
  const ctrl::Outcome refused{.status = decoded.status(), .config = state_.config().num};
  if (decoded.status().code() == ErrorCode::kTooLarge) return refused;
  if (is_old && ctrl::decode_command(command).ok()) return refused;  // a node of version 1 had sent it
  if (ctrl::layout_of_command(command) != kVersion0) return decoded.status();
  if (refuses_records_of_version_0_) return refused;
  return Status(ErrorCode::kUnsupported,
                "the leader has cluster version 0; stop all nodes, then start them with this release");
}

Status ControlMachine::apply(kv::Draft& draft, const api::Control& command, ClusterVersion rules,
                             api::CommandResult& result) {
  const ClusterVersion before = version();
  FLUX_TRY(const ctrl::Outcome outcome, run(command.bytes, rules));
  result.applied = outcome.status.ok();
  result.had_value = true;
  result.value = ctrl::encode_outcome(outcome);
  if (!result.applied) return {};
  changed_ = true;
  // Replicas replace the data of version 0 at different entries. A new version gives them the same bytes again.
  if (is_stored_by_version_0_ || version() != before) {
    store_state(draft);
  } else if (rules == kVersion0) {
    keep(draft, kMarkOfVersion0 + std::string(command.bytes.substr(1)));
  } else {
    keep(draft, command.bytes);
  }
  return {};
}

void ControlMachine::keep(kv::Draft& draft, std::string_view command) {
  if (log_bytes_ + command.size() <= std::max<uint64_t>(log_bytes_max_, state_bytes_)) {
    draft.put_raw(Family::kMeta, log_key(log_next_++), command);
    log_bytes_ += command.size();
    return;
  }
  FLUX_PROBE("the controller's state replaces its commands");
  store_state(draft);
}

void ControlMachine::store_state(kv::Draft& draft) {
  is_stored_by_version_0_ = false;
  for (uint64_t number = log_first_; number < log_next_; ++number) draft.erase_raw(Family::kMeta, log_key(number));
  const std::string state = ctrl::encode_state(state_);
  draft.put_raw(Family::kMeta, kStateKey, state);
  state_bytes_ = state.size();
  log_bytes_ = 0;
  // Commands are numbered from 1 again. load() does the same if there are no commands.
  log_first_ = log_next_ = 1;
}

}  // namespace flux::node
