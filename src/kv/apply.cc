// The effect of each command. The command's version follows from its place in the log: it stamps what is written, and
// its wall time decides expiry.
#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <limits>

#include "api/limits.h"
#include "api/read_codec.h"
#include "base/overloaded.h"
#include "base/planted.h"
#include "base/probe.h"
#include "base/text.h"
#include "kv/collection_format.h"
#include "kv/executor.h"
#include "kv/queries.h"
#include "types/byte_string.h"
#include "types/numbers.h"

namespace flux::kv {
namespace {

using ExpiryKind = api::Expiry::Kind;

// Returns the deadline that `expiry` sets at time `clock`, for a key with the deadline `old`. A time before 1970 counts
// as 0, which expires the key at once.
std::optional<WallMillis> resolve(const api::Expiry& expiry, WallMillis clock, std::optional<WallMillis> old) {
  switch (expiry.kind) {
    case ExpiryKind::kClear:
      return std::nullopt;
    case ExpiryKind::kKeep:
      return old;
    case ExpiryKind::kAt:
      return WallMillis(expiry.millis < 0 ? 0 : static_cast<uint64_t>(expiry.millis));
    case ExpiryKind::kIn:
      break;
  }
  int64_t at = 0;
  if (__builtin_add_overflow(static_cast<int64_t>(clock.value()), expiry.millis, &at)) {
    at = expiry.millis < 0 ? 0 : std::numeric_limits<int64_t>::max();
  }
  return WallMillis(at < 0 ? 0 : static_cast<uint64_t>(at));
}

api::ChangeCause cause_of(const api::Command& command) {
  using Cause = api::ChangeCause;
  return std::visit(
      Overloaded{
          [](const api::Delete&) { return Cause::kDelete; },
          [](const api::Increment&) { return Cause::kIncrement; },
          [](const api::IncrementFloat&) { return Cause::kIncrementFloat; },
          [](const api::Append&) { return Cause::kAppend; },
          [](const api::SetRange&) { return Cause::kSetRange; },
          [](const api::SetExpiry&) { return Cause::kSetExpiry; },
          [](const api::Copy& copy) { return copy.remove_source ? Cause::kRename : Cause::kCopy; },
          [](const api::HashPut&) { return Cause::kHashPut; },
          [](const api::HashDelete&) { return Cause::kHashDelete; },
          [](const api::SetBits&) { return Cause::kSetBits; },
          [](const api::Operation&) { return Cause::kOperation; },
          [](const api::Restore&) { return Cause::kRestore; },
          [](const api::Load&) { return Cause::kRestore; },
          [](const api::HashIncrement& c) { return c.is_float ? Cause::kHashIncrementFloat : Cause::kHashIncrement; },
          [](const api::DeleteAll&) { return Cause::kDeleteRange; },
          [](const api::DeleteRange&) { return Cause::kDeleteRange; },
          [](const api::ExpireDue&) { return Cause::kExpiry; },
          [](const api::ShardChange&) { return Cause::kMove; },
          [](const auto&) { return Cause::kPut; },
      },
      command);
}

Status refuse_misplaced(api::CommandResult& result) {
  result.code = ErrorCode::kInvalidArgument;
  result.value = "the command cannot run at this place of a request";
  return {};
}

bool allowed(const api::SetExpiry& command, std::optional<WallMillis> old, std::optional<WallMillis> now) {
  using Only = api::SetExpiry;
  constexpr uint64_t kNever = std::numeric_limits<uint64_t>::max();
  const uint64_t old_at = old ? old->value() : kNever;
  const uint64_t new_at = now ? now->value() : kNever;
  if ((command.only & Only::kIfNone) != 0 && old) return false;
  if ((command.only & Only::kIfSome) != 0 && !old) return false;
  if ((command.only & Only::kIfLater) != 0 && !(new_at > old_at)) return false;
  if ((command.only & Only::kIfEarlier) != 0 && !(new_at < old_at)) return false;
  return true;
}

// Whether an error follows from the command and the state, so that all replicas get it. No read of an engine fails so.
bool is_error_of_user(ErrorCode code) {
  return code == ErrorCode::kWrongType || code == ErrorCode::kInvalidArgument || code == ErrorCode::kTooLarge ||
         code == ErrorCode::kNotInteger || code == ErrorCode::kNotFloat || code == ErrorCode::kAlreadyExists ||
         code == ErrorCode::kCrossShard;
}

}  // namespace

Status Executor::apply_command(const api::Command& command, Version version, api::CommandResult& result) {
  if (state_.epoch.is_importing(keyspace_.id) && now_ != WallMillis()) [[unlikely]] {
    if (api::scope_of(command).kind == api::CommandScope::Kind::kKeys)
      return apply_without_expiry(command, version, result);
  }
  state_.draft.set_cause(cause_of(command), version);
  Status status =
      std::visit(Overloaded{
                     [&](const api::Put& c) { return apply_put(c, version, result); },
                     [&](const api::Delete& c) { return apply_delete(c, result); },
                     [&](const api::Increment& c) { return apply_increment(c, version, result); },
                     [&](const api::IncrementFloat& c) { return apply_increment_float(c, version, result); },
                     [&](const api::Append& c) { return apply_append(c, version, result); },
                     [&](const api::SetRange& c) { return apply_set_range(c, version, result); },
                     [&](const api::SetExpiry& c) { return apply_set_expiry(c, version, result); },
                     [&](const api::Copy& c) { return apply_copy(c, version, result); },
                     [&](const api::Compare& c) { return apply_compare(c, result); },
                     [&](const api::Look& c) { return apply_look(c, result); },
                     [&](const api::Operation& c) { return apply_operation(c, version, result); },
                     [&](const api::HashPut& c) { return apply_hash_put(c, version, result); },
                     [&](const api::HashDelete& c) { return apply_hash_delete(c, version, result); },
                     [&](const api::HashIncrement& c) { return apply_hash_increment(c, version, result); },
                     [&](const api::SetBits& c) { return apply_set_bits(c, version, result); },
                     [&](const api::CombineBits& c) { return apply_combine_bits(c, version, result); },
                     [&](const api::Restore& c) { return apply_restore(c, version, result); },
                     [&](const api::Load& c) { return apply_load(c, version, result); },
                     [&](const api::DeleteAll&) { return apply_delete_range({}, {}, version, result); },
                     [&](const api::DeleteRange& c) { return apply_delete_range(c.start, c.end, version, result); },
                     [&](const api::ExpireDue& c) { return apply_expire_due(c, version, result); },
                     [&](const api::Script&) { return refuse_misplaced(result); },
                     [&](const api::KillScript&) { return refuse_misplaced(result); },
                     [&](const api::Effects&) { return refuse_misplaced(result); },
                     [&](const api::TxnStep&) { return refuse_misplaced(result); },
                     [&](const api::UseKeyspace&) { return refuse_misplaced(result); },
                     [&](const api::Control& c) { return apply_control(c, result); },
                     [&](const api::ShardChange& c) { return apply_group_command(c, version, result); },
                     [&](const api::OpenSession& c) {
                       state_.sessions.open(state_.draft, c.client, c.opened, version);
                       result.applied = true;
                       return Status();
                     },
                     [&](const api::CloseSession& c) {
                       state_.sessions.close(state_.draft, c.client);
                       result.applied = true;
                       return Status();
                     },
                 },
                 command);
  if (!status.ok() && is_error_of_user(status.code()) &&
      (api::is_for_clients(command) || std::holds_alternative<api::Load>(command))) {
    result = {.code = status.code(), .value = status.message()};
    status = {};
  }
  return status;
}

Status Executor::apply_control(const api::Control& command, api::CommandResult& result) {
  if (state_.system != nullptr) return state_.system->apply(state_.draft, command, state_.rules(), result);
  result.code = ErrorCode::kPrecondition;
  result.value = "this group has no controller";
  return {};
}

Status Executor::apply_group_command(const api::ShardChange& change, Version version, api::CommandResult& result) {
  return group_commands_ != nullptr ? group_commands_->apply_change(change, version, result) : refuse_misplaced(result);
}

Result<Current> Executor::current(std::string_view encoded_key) {
  FLUX_TRY(const std::optional<Record>& stored, state_.draft.find(encoded_key));
  if (stored && stored->is_spread) FLUX_RETURN_IF_ERROR(read_head(*stored).status());  // the head names its parts
  const bool live = stored.has_value() && !stored->expired_at(now_);
  return Current{.stored = stored, .live = live};
}

bool Current::is(api::Condition condition, Version wanted) const {
  switch (condition) {
    case api::Condition::kAlways:
      return true;
    case api::Condition::kIfAbsent:
    case api::Condition::kIfAbsentSince:
      return !live;
    case api::Condition::kIfPresent:
      return live;
    case api::Condition::kIfVersion:
      return live && stored->version == wanted;
  }
  return false;
}

void Executor::store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old,
                     std::string_view edits) {
  if (record.expired_at(now_)) {
    FLUX_PROBE("a value is written after its deadline");
    if (old) state_.draft.erase(encoded_key, *old);
    return;
  }
  state_.entry.written_bytes += record.value.size();
  state_.draft.store(encoded_key, record, old, edits);
}

Status Executor::apply_put(const api::Put& put, Version version, api::CommandResult& result) {
  encode_key(put.key);
  FLUX_TRY(const Current now, current(key_));
  if (put.return_old && now.live) {
    FLUX_RETURN_IF_ERROR(return_string(*now.stored, result));
  }
  if (!now.is(put.condition, put.if_version)) return {};
  const std::optional<WallMillis> deadline = resolve(put.expiry, now_, now.deadline());
  result.applied = true;
  if (put.value.size() > api::kValueBytesMax) [[unlikely]]
    return store_large_string(put.value, version, deadline, now.stored);
  store(key_, version, deadline, put.value, now.stored);
  return {};
}

Status Executor::apply_compare(const api::Compare& command, api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  // The version of a hash changes only when its expired fields are erased, a moment after they are gone.
  const bool has_lost_fields =
      command.condition == api::Condition::kIfVersion && now.live && now.stored->first_field_deadline <= now_;
  result.applied = now.is(command.condition, command.if_version) && !has_lost_fields;
  return {};
}

Status Executor::apply_delete(const api::Delete& command, api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  if (!now.stored) return {};
  if (now.live && command.condition == api::Condition::kIfVersion && now.stored->version != command.if_version) {
    return {};
  }
  if (now.live) {
    result.applied = true;
    result.integer = 1;
    if (command.return_old) FLUX_RETURN_IF_ERROR(return_string(*now.stored, result));
  }
  state_.draft.erase(key_, *now.stored);
  return {};
}

Status Executor::apply_increment(const api::Increment& command, Version version, api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(now.check_string());
  int64_t value = 0;
  if (now.live) {
    const std::optional<int64_t> stored = parse_integer(now.stored->packed_string());
    if (!stored) {
      result.code = ErrorCode::kNotInteger;
      result.value = "value is not an integer or out of range";
      return {};
    }
    value = *stored;
  }
  if (__builtin_add_overflow(value, command.delta, &value)) {
    result.code = ErrorCode::kNotInteger;
    result.value = "increment or decrement would overflow";
    return {};
  }
  const auto deadline = now.deadline();
  store(key_, version, deadline, std::to_string(value), now.stored);
  result.integer = value;
  result.applied = true;
  return {};
}

Status Executor::apply_increment_float(const api::IncrementFloat& command, Version version,
                                       api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  FLUX_RETURN_IF_ERROR(now.check_string());
  const types::FloatBits bits = types::float_bits_of(state_.rules());
  const std::optional<long double> delta = types::parse_float(command.delta, bits);
  const std::optional<long double> stored = now.live ? types::parse_float(now.stored->packed_string(), bits) : 0.0L;
  if (!delta || !stored) {
    result.code = ErrorCode::kNotFloat;
    result.value = "value is not a valid float";
    return {};
  }
  const long double sum = types::add_rounded(*stored, *delta, bits);
  if (!std::isfinite(sum)) {
    result.code = ErrorCode::kNotFloat;
    result.value = "increment would produce NaN or Infinity";
    return {};
  }
  const auto deadline = now.deadline();
  const std::string text = types::format_float(sum);
  store(key_, version, deadline, text, now.stored);
  result.value = text;
  result.had_value = true;
  result.applied = true;
  return {};
}

Status Executor::apply_set_expiry(const api::SetExpiry& command, Version version, api::CommandResult& result) {
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  if (!now.live) return {};
  if (command.return_value) FLUX_RETURN_IF_ERROR(return_string(*now.stored, result));
  const std::optional<WallMillis> old = now.stored->deadline;
  const std::optional<WallMillis> deadline = resolve(command.expiry, now_, old);
  if (command.expiry.kind == ExpiryKind::kKeep) return {};
  if (command.expiry.kind == ExpiryKind::kClear && !old) return {};
  if (!allowed(command, old, deadline)) return {};
  Record record = *now.stored;
  record.version = version;
  record.deadline = deadline;
  store(key_, record, now.stored);
  result.applied = true;
  return {};
}

Status Executor::apply_copy(const api::Copy& command, Version version, api::CommandResult& result) {
  const std::string source_key = api::encoded_key(keyspace_, command.source);
  const std::string destination_key = api::encoded_key(destination_keyspace_.value_or(keyspace_), command.destination);
  FLUX_TRY(const Current source, current(source_key));
  if (!source.live) {
    result.code = ErrorCode::kNotFound;
    result.value = "no such key";
    return {};
  }
  const std::string value(source.stored->value);
  Record source_record = *source.stored;
  source_record.value = value;
  if (source_key == destination_key) {
    result.applied = command.replace;
    return {};
  }
  FLUX_TRY(const Current destination, current(destination_key));
  if (destination.live && !command.replace) return {};
  const bool is_move = command.remove_source && destination_keyspace_.value_or(keyspace_) != keyspace_;
  if (is_move) state_.draft.set_cause(api::ChangeCause::kOperation, version), state_.draft.set_event("gmove_to");
  const bool takes_parts =
      source_record.is_spread && command.remove_source && home_of(source_key) == home_of(destination_key);
  if (source_record.is_packed_string()) {
    Record copy = source_record;
    copy.version = version;
    store(destination_key, copy, destination.stored);
  } else if (takes_parts) {
    Record renamed = source_record;
    renamed.version = version;
    state_.draft.store(destination_key, renamed, destination.stored, api::unlisted_edits());
  } else {
    FLUX_RETURN_IF_ERROR(copy_collection(source_key, source_record, destination_key, version));
  }
  if (is_move) state_.draft.set_event("gmove_from");
  if (command.remove_source)
    takes_parts ? state_.erase_head(source_key, source_record) : state_.draft.erase(source_key, source_record);
  result.applied = true;
  return {};
}

Status Executor::apply_restore(const api::Restore& command, Version version, api::CommandResult& result) {
  if (command.type == api::ValueType::kEtcd) return invalid_argument("only a backup can restore an etcd store");
  encode_key(command.key);
  FLUX_TRY(const Current now, current(key_));
  if (now.live && !command.replace) return {ErrorCode::kAlreadyExists, "the key exists already"};
  const std::optional<WallMillis> deadline = resolve(command.expiry, now_, now.deadline());
  if (deadline && *deadline <= now_) {
    if (!now.live) return {};
    state_.draft.erase(key_, *now.stored);
  } else if (command.type != api::ValueType::kString) {
    FLUX_RETURN_IF_ERROR(create_collection(key_, command.type, command.contents, version, deadline));
  } else if (command.contents.size() > api::kValueBytesMax) {
    FLUX_RETURN_IF_ERROR(check_string_size(command.contents.size(), state_.draft.limits().written_string_bytes));
    FLUX_RETURN_IF_ERROR(store_large_string(command.contents, version, deadline, now.stored));
  } else if (command.is_document) {
    FLUX_RETURN_IF_ERROR(store_document(command.contents, version, deadline, now.stored));
  } else {
    store(key_, version, deadline, command.contents, now.stored);
  }
  result.applied = true;
  return {};
}

Status Executor::apply_expire_due(const api::ExpireDue& command, Version version, api::CommandResult& result) {
  const std::string_view key = command.encoded_key;
  if (!state_.serves(key)) {
    FLUX_PROBE("a key expires after its shard has moved away");
    return {};
  }
  if (state_.locks.holder_of(key) != nullptr || state_.is_of_import(key)) return {};
  FLUX_TRY(const Current now, current(key));
  if (now.live && now.stored->first_field_deadline <= now_)
    return erase_expired_fields(key, *now.stored, version, result);
  // The key may have been written again, or given another deadline, since the leader looked.
  if (!now.stored || ((now.live || now.stored->due() != command.deadline) && !is_planted("expires_what_was_renewed")))
    return {};
  state_.draft.erase(key, *now.stored);
  result.applied = true;
  return {};
}

// Adjacent parts of the same keyspace are one change of its feed.
void Executor::note_cleared(const std::vector<std::pair<std::string, std::string>>& parts, Version version) {
  for (size_t i = 0; i < parts.size();) {
    const std::string& start = parts[i].first;
    do ++i;
    while (i < parts.size() && parts[i].first == parts[i - 1].second &&
           api::keyspace_at(parts[i].first) == api::keyspace_at(start));
    state_.feeds.clear(state_.draft, start, parts[i - 1].second, version);
  }
}

Status Executor::apply_delete_range(std::string_view low, std::string_view high, Version version,
                                    api::CommandResult& result) {
  result.applied = true;
  if (flush_hook_) {
    FLUX_RETURN_IF_ERROR(state_.write_draft());
    for (const auto& [start, end] : state_.served_parts(low, high)) flush_hook_(start, end);
  }
  if (state_.feeds.listens()) note_cleared(state_.served_parts(low, high), version);
  const auto whole = [&](std::string_view start, std::string_view end) {
    return low <= start && (high.empty() || (!end.empty() && end <= high));
  };
  const std::span<const ShardInfo> shards = state_.shards.all();
  const bool everything = state_.sharded()
                              ? std::all_of(shards.begin(), shards.end(),
                                            [&](const ShardInfo& s) { return s.served() && whole(s.start, s.end); })
                              : whole({}, {});
  if (everything) {
    result.integer = static_cast<int64_t>(state_.draft.count());
    state_.draft.erase_all_data();
    return {};
  }
  const std::vector<std::pair<std::string, std::string>> parts = state_.served_parts(low, high);
  for (size_t i = 0; i < parts.size();) {
    FLUX_PROBE("a part of what a group serves is erased");
    const std::string& from = parts[i].first;
    // Adjacent shards are erased together.
    do ++i;
    while (i < parts.size() && parts[i].first == parts[i - 1].second);
    FLUX_TRY(const uint64_t erased, state_.draft.erase_data(from, parts[i - 1].second));
    result.integer += static_cast<int64_t>(erased);
  }
  return {};
}

Status Executor::apply_look(const api::Look& look, api::CommandResult& result) {
  api::Item item;
  std::string buffer;
  if (look.query.aspect == api::Aspect::kOperation) {
    const auto ignore = [](std::string_view, const Record&) {};
    const auto may_read = [this](std::string_view key) { return admit_unnamed(key); };
    FLUX_RETURN_IF_ERROR(ask_operation(state_.draft, look.query.arguments, keyspace_, {&look.key, 1}, now_,
                                       {ignore, may_read}, buffer, item));
    result = api::look_result(item, now_);
    return {};
  }
  encode_key(look.key);
  FLUX_TRY(const Current now, current(key_));
  if (now.live) {
    item = item_of(*now.stored);
    item.is_document = now.stored->is_document && look.query.tells_document();
    // Every replica does this work, so it counts like that of a write.
    const api::Aspect aspect = look.query.aspect;
    if (evaluator_ == nullptr) {
      if (aspect == api::Aspect::kBitCount || aspect == api::Aspect::kBitPosition)
        state_.entry.written_bytes +=
            now.stored->is_string() ? types::size_of_string(*now.stored) : now.stored->value.size();
      if (api::looks_at_much(aspect)) state_.entry.written_bytes += api::kScanBytesTarget;
    }
    FLUX_TRY(item.value, answer_query(state_.draft, key_, *now.stored, look.query, now_, buffer));
  }
  result = api::look_result(item, now_);
  return {};
}

Status Executor::apply_without_expiry(const api::Command& command, Version version, api::CommandResult& result) {
  stopped_at_ = std::exchange(now_, WallMillis());
  Status status = apply_command(command, version, result);
  now_ = std::exchange(stopped_at_, WallMillis());
  return status;
}

}  // namespace flux::kv
