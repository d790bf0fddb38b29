#include "kv/state_machine.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "base/overloaded.h"
#include "kv/entry_codec.h"
#include "kv/group_commands.h"
#include "types/open_collections.h"
#include "types/table.h"

namespace flux::kv {

using engine::Family;

Status check_proposal(const GroupState& state, std::string_view request, api::DecodedRequest& proposal) {
  FLUX_RETURN_IF_ERROR(api::decode_one_request(request, proposal));
  if (state.cluster_version() < kVersion3) FLUX_RETURN_IF_ERROR(check_size_for_version_2(request));
  for (const api::Command& command : proposal.commands) {
    if (const auto* change = std::get_if<api::ShardChange>(&command)) {
      FLUX_TRY(const ShardCommand decoded, decode_whole(*change));
      FLUX_RETURN_IF_ERROR(check_version_reached(version_needed(decoded), state.cluster_version()));
    }
    if (const auto* step = std::get_if<api::TxnStep>(&command)) {
      if (!api::is_txn_step(request)) return invalid_argument("a step of a transaction must be alone in its request");
      FLUX_RETURN_IF_ERROR(check_step(state, *step));
    }
    if (std::holds_alternative<api::UseKeyspace>(command)) return invalid_argument("the request needs a coordinator");
    if (const auto* effects = std::get_if<api::Effects>(&command)) FLUX_RETURN_IF_ERROR(reply_of(*effects).status());
    if (const auto* operation = std::get_if<api::Operation>(&command)) {
      FLUX_TRY(const types::Row* const row, types::check(*operation));
      FLUX_RETURN_IF_ERROR(check_version_reached(row->version, state.cluster_version()));
    }
    const auto* control = std::get_if<api::Control>(&command);
    if (control != nullptr && state.system != nullptr) FLUX_RETURN_IF_ERROR(state.system->check_proposal(*control));
  }
  return check_version_reached(proposal.version, state.cluster_version());
}

StateMachine::StateMachine(GroupId group, engine::Engine& engine, const api::StateLimits& limits,
                           SystemStateMachine* system, Sharding sharding)
    : state_(group, engine, limits, system, sharding) {}

Status StateMachine::load() {
  FLUX_RETURN_IF_ERROR(state_.load());
  return state_.sharded() ? transactions_.load() : Status();
}

Status StateMachine::apply(const Entry& entry, std::vector<api::WriteReply>* replies, NodeId reader) {
  state_.entry.returned_bytes = state_.entry.written_bytes = state_.entry.read_bytes = state_.entry.firm_read_bytes = 0;
  has_check_ = false;
  state_.entry.reader = replies != nullptr ? std::optional(reader) : std::nullopt;
  FLUX_CHECK(entry.index == state_.applied.index + 1, "apply {} after {}", entry.id(), state_.applied);
  FLUX_CHECK(entry.term >= state_.applied.term);
  if (entry.type == EntryType::kCommand) {
    Status status = apply_requests(entry, replies);
    if (!status.ok()) return std::move(status).with(fmt::format("group {} entry {}", state_.group, entry.id()));
  }
  state_.applied = entry.id();
  state_.has_unwritten = true;
  return {};
}

Status StateMachine::write_changes() {
  if (!state_.has_unwritten) return {};
  FLUX_RETURN_IF_ERROR(state_.draft.write_counts());
  state_.draft.put_raw(Family::kMeta, kAppliedKey,
                       encode_applied({.id = state_.applied, .last_version = state_.last_version}));
  if (state_.own_clock != GroupState::kNoOwnClock)
    state_.draft.put_raw(Family::kMeta, kOwnClockKey, write_fields(state_.own_clock));
  state_.has_unwritten = false;
  state_.next_deadline = std::min(state_.next_deadline, state_.draft.earliest_deadline());
  return state_.draft.write();
}

Status StateMachine::apply_requests(const Entry& entry, std::vector<api::WriteReply>* replies) {
  state_.entry.has_diverged = false;
  EntryReader reader(entry.data.view());
  FLUX_RETURN_IF_ERROR(reader.status());
  state_.entry.is_of_version_0 = reader.is_of_version_0();
  state_.entry.stamp = reader.stamp();
  state_.entry.term = entry.term;
  state_.own_clock = std::max(state_.own_clock, wall_of(state_.entry.stamp));
  api::WriteReply unheard;
  std::optional<types::OpenCollections> open;  // while runs follow each other
  while (!reader.done()) {
    size_t count = 0;
    // The window ends when the keys of another request like the last one would not be prefetched.
    for (size_t commands = 0, last = 0; !reader.done() && commands + last <= kWindow; commands += last) {
      FLUX_RETURN_IF_ERROR(reader.next(window_[count]));
      last = std::max<size_t>(window_[count++].commands.size(), 1);
    }
    const auto requests = std::span(window_).first(count);
    executor_.prefetch(requests);
    for (size_t i = 0; i < count; ++i) {
      if (state_.indexes.may_be_behind() && may_read_rows(requests[i])) state_.indexes.catch_up(state_.draft);
      FLUX_RETURN_IF_ERROR(begin_request());
      api::WriteReply& reply = replies != nullptr ? replies->emplace_back() : unheard;
      unheard.results.clear();
      unheard.status = {};
      reply.position = {.group = state_.group, .index = entry.index, .version = state_.last_version};
      executor_.turn_to(i);
      const bool is_run = requests[i].is_run || requests[i].mixed_run;
      if (!is_run) open.reset();
      if (is_run && !open) open.emplace(state_.draft);
      FLUX_RETURN_IF_ERROR(is_run ? apply_run(requests[i], reply)
                                  : executor_.run(requests[i], state_.last_version, reply));
      end_request();
    }
  }
  if (state_.indexes.may_be_behind()) state_.indexes.catch_up(state_.draft);
  state_.entry.read_bytes += state_.entry.firm_read_bytes + state_.indexes.take_read_bytes();
  if (state_.feeds.listens()) {
    FLUX_RETURN_IF_ERROR(state_.write_draft());
    state_.feeds.end_entry(state_.draft, state_.last_version);
  }
  return state_.draft.is_large() ? state_.write_draft() : Status();
}

inline Status StateMachine::begin_request() {
  // The engine gets the changes of each request before the next request runs, and those of the last one with
  // write_changes(). Reading through a growing batch would cost more.
  if (state_.has_unwritten) FLUX_RETURN_IF_ERROR(state_.write_draft());
  state_.has_unwritten = true;
  state_.last_version = next_version(state_.last_version, state_.entry.stamp);
  if (state_.feeds.listens()) state_.feeds.begin_request(state_.rules(), state_.clock());
  return {};
}

Status StateMachine::finish_outside_log(const Finish& step) {
  FLUX_RETURN_IF_ERROR(begin_request());
  api::CommandResult unused;
  FLUX_RETURN_IF_ERROR(transactions_.apply_finish(step, unused));
  state_.indexes.catch_up(state_.draft);
  return write_changes();
}

inline void StateMachine::end_request() {
  if (state_.indexes.listens()) state_.indexes.end_request(state_.draft);
  if (state_.feeds.listens()) state_.feeds.end_request(state_.draft, state_.last_version);
}

// The reply has the version of the last command. Those of the others precede it without a gap.
Status StateMachine::apply_run(const api::DecodedRequest& run, api::WriteReply& reply) {
  executor_.set_keyspace(run.keyspace);
  if (run.mixed_run) reply.status = executor_.begin_mixed_run(run);
  if (!reply.status.ok()) return {};
  reply.results.resize(run.commands.size());
  for (size_t i = 0; i < run.commands.size(); ++i) {
    if (i > 0) {
      end_request();
      FLUX_RETURN_IF_ERROR(begin_request());
    }
    FLUX_RETURN_IF_ERROR(run.mixed_run ? executor_.run_in_mixed_run(run, i, reply.results[i])
                                       : executor_.run_in_run(run.commands[i], reply.results[i]));
  }
  reply.position.version = state_.last_version;
  return {};
}

Status StateMachine::apply_change(const api::ShardChange& change, Version version, api::CommandResult& result) {
  if (!state_.sharded() && change.bytes != encode(Check())) {
    return refuse(result, ErrorCode::kPrecondition, "this group has no shards");
  }
  FLUX_TRY(const ShardCommand command, decode_whole(change));
  return std::visit(Overloaded{[&](const Check&) { return has_check_ = result.applied = true, Status(); },
                               [&](const Evict& each) { return evict(executor_, each, version, result); },
                               [&](const RepairClock& each) { return repair_clock(executor_, each, version, result); },
                               [&](const auto& each) { return kv::apply(state_, each, version, result); }},
                    command);
}

void StateMachine::put_system(std::string_view name, std::string_view value) {
  state_.draft.put_raw(Family::kMeta, std::string(kSystemPrefix) + std::string(name), value);
  state_.has_unwritten = true;
}

Result<std::optional<std::string>> StateMachine::get_system(std::string_view name) {
  return state_.draft.get_raw(Family::kMeta, std::string(kSystemPrefix) + std::string(name));
}

Result<std::vector<Overdue>> StateMachine::due(WallMillis wall, size_t keys_max) {
  FLUX_CHECK(!state_.has_unwritten);
  std::vector<Overdue> found;
  // No key that is served comes earlier. RocksDB would have to step over all deadlines that were deleted, and millions
  // of keys may share one.
  const std::string from =
      std::min(expiry_key(state_.next_deadline, {}), expiry_key(first_due_.deadline, first_due_.encoded_key));
  auto it = state_.engine.iterate(Family::kExpiry, from, {});
  state_.next_deadline = first_due_.deadline = types::kNever;
  for (; it->valid(); it->next()) {
    FLUX_TRY(const ExpiryEntry entry, read_expiry_key(it->key()));
    if (entry.deadline <= wall && !state_.serves(entry.encoded_key)) continue;  // the shard's owner expires it
    if (entry.deadline <= wall && state_.is_of_import(entry.encoded_key)) continue;
    if (entry.deadline <= wall && state_.locks.holder_of(entry.encoded_key) != nullptr) {
      state_.locked_deadline = std::min(state_.locked_deadline, entry.deadline);
      continue;
    }
    if (entry.deadline > wall || found.size() == keys_max) {
      if (found.empty()) state_.next_deadline = entry.deadline;
      break;
    }
    found.push_back({.encoded_key = std::string(entry.encoded_key), .deadline = entry.deadline});
  }
  FLUX_RETURN_IF_ERROR(it->status());
  // The same keys stay due until their expiry is applied, so the next call must find them again.
  if (!found.empty()) first_due_ = found.front();
  return found;
}

}  // namespace flux::kv
