#include "kv/txn_participant.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/errors.h"
#include "base/format_versions.h"
#include "base/overloaded.h"
#include "base/portion.h"
#include "base/probe.h"
#include "kv/collection_format.h"
#include "kv/patched_effects.h"
#include "kv/prepared_effects.h"

namespace flux::kv {

using engine::Family;

namespace {

// A string of this size is sent although nobody needs it yet.
constexpr size_t kSmallValueBytes = 256;
constexpr size_t kUnwrittenBytesMax = 2_MiB;
// Versions go on from a commit: beyond this limit they could run out.
constexpr Version kCommitVersionMax{UINT64_MAX / 2};

std::string meta_key(std::string_view prefix, const BatchId& id) { return std::string(prefix) + write_fields(id); }

Status refuse_step(api::CommandResult& result, const Status& why) {
  result = {.code = why.code(), .value = why.message()};
  return {};
}

// Returns whether the value is left out.
bool append_for_fetch(std::string& out, Record record, bool needs_value) {
  const bool is_left_out = !needs_value && !record.is_spread && record.value.size() > kSmallValueBytes;
  if (is_left_out) record.value = {};
  append_record(out, record);
  return is_left_out;
}

Status check_kinds(std::span<const Effect> effects, ClusterVersion present) {
  if (effects.empty()) return {};
  const Effect::Kind newest = std::ranges::max_element(effects, {}, &Effect::kind)->kind;
  return check_version_reached(version_of(Numbering::kTxnEffect, newest), present);
}

Status check_effects(std::string_view bytes, const CommitTime& time, ClusterVersion present) {
  FLUX_TRY(const std::vector<Effect> effects, read_effects(bytes));
  FLUX_RETURN_IF_ERROR(check_kinds(effects, present));
  if (time.last <= kCommitVersionMax && (effects.empty() || effects.back().version <= time.last)) return {};
  return {ErrorCode::kCorruption, "the versions of a transaction are out of range"};
}

Status check_prepared(std::string_view bytes, ClusterVersion present) {
  FLUX_TRY(const std::vector<Effect> effects, read_effects(bytes));
  FLUX_RETURN_IF_ERROR(check_kinds(effects, present));
  const auto is_of_one_key = [](const Effect& effect) {
    return effect.kind != Effect::Kind::kClear && effect.kind != Effect::Kind::kPrepared;
  };
  if (std::ranges::all_of(effects, is_of_one_key)) return {};
  return {ErrorCode::kCorruption, "an effect of a transaction cannot be prepared"};
}

// Whether the effect would damage an older value of its key. The head and the parts of a collection must fit each
// other.
bool builds_on_old_state(const Effect& effect, ClusterVersion rules) {
  using enum Effect::Kind;
  if (effect.needs_base() || rules < kVersion4) return effect.needs_base();
  if (effect.kind == kStore) return read_record(effect.value).value().is_spread;    // read_effects() has read it
  if (effect.kind == kEraseHead) return effect.cause == api::ChangeCause::kRename;  // the new key may have its parts
  return effect.kind == kPutPart || effect.kind == kErasePart;
}

Status apply_prepare(const Prepare& step, const Locks& locks, Draft& draft, api::CommandResult& result) {
  const HeldLock* const lock = locks.find(step.id);
  if (lock != nullptr && lock->version == step.lock_version) {
    FLUX_TRY(result.applied, PreparedEffects(draft, step.id).store(step.number, step.effects));
  }
  return result.applied ? Status() : refuse_step(result, {ErrorCode::kUnavailable, "the batch has lost its lock here"});
}

}  // namespace

Status TxnParticipant::load() {
  state_.locks.clear();
  decisions_.clear();
  state_.locked_deadline = types::kNever;
  auto it = state_.engine.iterate(Family::kMeta, kLockPrefix, api::after_prefix(kLockPrefix));
  for (; it->valid(); it->next()) {
    FLUX_TRY(HeldLock lock, read_fields<HeldLock>(it->value(), "a lock"));
    state_.locks.add(std::move(lock));
  }
  FLUX_RETURN_IF_ERROR(it->status());
  it = state_.engine.iterate(Family::kMeta, kDecisionPrefix, api::after_prefix(kDecisionPrefix));
  for (; it->valid(); it->next()) {
    FLUX_TRY(const BatchId id, read_fields<BatchId>(it->key().substr(kDecisionPrefix.size()), "the id of a decision"));
    decisions_.insert(id);
  }
  return it->status();
}

Status TxnParticipant::run_step(const api::TxnStep& command, Version version, api::WriteReply& reply) {
  FLUX_TRY(const Step step, decode_step(command.bytes));
  if (const auto* told = std::get_if<Reply>(&step)) return apply_reply(*told, reply);
  api::CommandResult& result = reply.results.emplace_back();
  return std::visit(
      Overloaded{
          [&](const Lock& lock) { return apply_lock(lock, version, result); },
          [&](const Prepare& prepare) { return apply_prepare(prepare, state_.locks, state_.draft, result); },
          [&](const Decide& decide) { return apply_decide(decide, result); },
          [&](const Finish& finish) { return apply_finish(finish, result); },
          [&](const Forget& forget) { return forget_decisions(forget.ids), Status(); },
          [&](const auto&) { return refuse_step(result, invalid_argument("the step is not for the log")); },
      },
      step);
}

Status check_step(const GroupState& state, const api::TxnStep& command) {
  if (!state.sharded()) return invalid_argument("this group takes part in no transaction");
  FLUX_TRY(const Step step, decode_step(command.bytes));
  const ClusterVersion present = state.cluster_version();
  FLUX_RETURN_IF_ERROR(check_version_reached(version_of(Numbering::kTxnStep, step.index() + 1), present));
  return std::visit(Overloaded{
                        [&](const Decide& decide) {
                          for (const Share& share : decide.decision.shares) {
                            FLUX_RETURN_IF_ERROR(check_effects(share.effects, decide.decision.time, present));
                          }
                          return Status();
                        },
                        [&](const Finish& finish) { return check_effects(finish.effects, finish.time, present); },
                        [&](const Prepare& prepare) { return check_prepared(prepare.effects, present); },
                        [](const Reply&) { return invalid_argument("only the coordinator logs a reply"); },
                        [](const auto&) { return Status(); },
                    },
                    step);
}

// --- Locks -----------------------------------------------------------------------------------------------------------

Status TxnParticipant::check_lock(const Lock& step) const {
  if (state_.epoch.is_restoring()) return api::loading();
  // A coordinator locks even without keys. A group without shards may be removed, and must not decide any more.
  bool is_served = std::ranges::any_of(state_.shards.all(), &ShardInfo::served);
  bool is_free = true;
  const auto meet = [&](const HeldLock& holder) { is_free = is_free && holder.id == step.id; };
  for (const WantedKey& each : step.keys) {
    // A shard that has come without its rows may hide a holder.
    const IndexState* const claimed = index::is_claim(each.key) ? state_.indexes.index_of_claim(each.key) : nullptr;
    if (claimed != nullptr && claimed->has_unbuilt_arrivals && !state_.unbuilt_of(*claimed).empty()) is_served = false;
    is_served = is_served && (index::is_claim(each.key) || state_.serves(each.key));
    if (const HeldLock* const holder = state_.locks.holder_of(each.key)) meet(*holder);
  }
  for (const api::KeyRange& range : step.ranges) {
    is_served = is_served && state_.serves(range.start, range.end);
    state_.locks.for_each_holder(range.start, range.end, meet);
  }
  for (const api::KeyRange& range : step.searched) is_served = is_served && state_.serves(range.start, range.end);
  if (is_served && is_free) return {};
  return {ErrorCode::kWrongShard, fmt::format("group {} cannot lock the keys", state_.group)};
}

Status TxnParticipant::apply_lock(const Lock& step, Version version, api::CommandResult& result) {
  if (const Status allowed = check_lock(step); !allowed.ok()) return refuse_step(result, allowed);
  for (const WantedKey& each : step.keys) state_.shards.use(each.key);
  note_age(step.age);
  const HeldLock& lock = state_.locks.add(lock_of(step, version));
  state_.draft.put_raw(Family::kMeta, meta_key(kLockPrefix, step.id), write_fields(lock));
  result.applied = true;
  if (!state_.entry.reader) return {};
  FLUX_TRY(result.value, fetch(lock, step.keys, {}));
  state_.entry.read_bytes += result.value.size();
  return {};
}

Status TxnParticipant::answer(const Fetch& step, api::CommandResult& result) {
  const HeldLock* const lock = state_.locks.find(step.id);
  if (lock == nullptr || state_.applied.index < step.after) {
    return refuse_step(result, {ErrorCode::kUnavailable, "the batch has no lock here"});
  }
  FLUX_TRY(result.value, fetch(*lock, step.keys, step.spans));
  result.applied = true;
  return {};
}

Result<std::string> TxnParticipant::fetch(const HeldLock& lock, std::span<const WantedKey> keys,
                                          std::span<const WantedSpan> spans) {
  Fetched fetched{
      .lock_version = lock.version, .version = state_.last_version, .clock = state_.clock(), .newest_age = newest_age_};
  fetched.abilities.takes_patches = state_.cluster_version() >= kVersion4;
  for (const auto& [keyspace, limits] : state_.feeds.limits()) fetched.feeds.push_back(keyspace);
  FLUX_RETURN_IF_ERROR(fetch_holders(keys, fetched));
  size_t bytes = 0;
  for (const WantedKey& wanted : keys) {
    if (bytes >= kFetchedBytesTarget) break;
    if (index::is_claim(wanted.key)) continue;
    FLUX_TRY(std::vector<std::string> claims, state_.indexes.claims_of(state_.draft, wanted.key, state_.clock()));
    FLUX_TRY(const std::optional<Record> record, state_.draft.find(wanted.key));
    Fetched::Key& found = fetched.keys.emplace_back();
    found.key = wanted.key;
    found.claims = std::move(claims);
    for (const std::string& claim : found.claims) bytes += claim.size();
    found.erased = state_.draft.erasures().erased_through(wanted.key);
    bytes += wanted.key.size();
    if (!record) continue;
    found.lacks_value = append_for_fetch(found.record.emplace(), *record, wanted.needs_value);
    bytes += found.record->size();
    if (!record->is_spread || !wanted.needs_value) continue;
    FLUX_TRY(const CollectionHead head, read_head(*record));
    if (head.bytes > kSmallCollectionBytes) continue;
    const std::string prefix = parts_prefix(wanted.key, *record);
    const WantedSpan parts{true, {prefix, api::after_prefix(prefix)}, 2 * kSmallCollectionBytes};
    FLUX_TRY(fetched.spans.emplace_back(), fetch_span(parts, bytes));
  }
  for (const WantedSpan& wanted : spans) {
    if (bytes >= kFetchedBytesTarget) break;
    FLUX_TRY(fetched.spans.emplace_back(), fetch_span(wanted, bytes));
  }
  return write_fields(fetched);
}

Status TxnParticipant::fetch_holders(std::span<const WantedKey> keys, Fetched& fetched) const {
  for (const auto& [id, state] : state_.indexes.all()) {
    if (state.definition.has_unique_field()) fetched.unique_indexes.push_back(state.definition);
  }
  for (const WantedKey& wanted : keys) {
    if (!index::is_claim(wanted.key)) continue;
    FLUX_TRY(fetched.holders[wanted.key], state_.indexes.holders_of(wanted.key));
  }
  return {};
}

Result<Fetched::Span> TxnParticipant::fetch_span(const WantedSpan& wanted, size_t& bytes) {
  Fetched::Span span{.is_of_parts = wanted.is_of_parts, .range = wanted.range};
  const size_t end = std::min(bytes + std::min<size_t>(wanted.bytes_max, kFetchedBytesTarget), kFetchedBytesTarget);
  const auto add = [&](Fetched::Item item) {
    bytes += item.key.size() + item.value.size();
    if (bytes >= end) span.range.end = item.key + '\0';
    span.items.push_back(std::move(item));
    return bytes < end;
  };
  if (wanted.is_of_parts) {
    FLUX_RETURN_IF_ERROR(state_.draft.walk_parts(wanted.range.start, wanted.range.end, [&](auto key, auto part) {
      return add({.key = std::string(key), .value = std::string(part)});
    }));
    return span;
  }
  Draft::Walk walk(state_.draft, wanted.range.start, wanted.range.end);
  for (Record record;;) {
    Fetched::Item item;
    FLUX_TRY(const bool more, walk.next(item.key, record));
    if (more) item.lacks_value = append_for_fetch(item.value, record, false);
    if (!more || !add(std::move(item))) return span;
  }
}

// --- Decisions -------------------------------------------------------------------------------------------------------

Status TxnParticipant::apply_decide(const Decide& step, api::CommandResult& result) {
  forget_decisions(step.forgotten);
  Decision others = step.decision;
  const auto own = std::ranges::find(others.shares, state_.group, &Share::group);
  const HeldLock* const lock = state_.locks.find(step.id);
  has_decided_ = step.id.group == state_.group && step.id.term == state_.entry.term && own != others.shares.end() &&
                 lock != nullptr && lock->version == own->lock_version;
  if (!has_decided_) return refuse_step(result, {ErrorCode::kUnavailable, "the batch was aborted"});
  const Finish finish{.id = step.id, .lock_version = own->lock_version, .time = others.time, .effects = own->effects};
  others.shares.erase(own);
  if (!others.shares.empty()) {
    state_.draft.put_raw(Family::kMeta, meta_key(kDecisionPrefix, step.id), write_fields(others));
    decisions_.insert(step.id);
  }
  return apply_finish(finish, result);
}

Status TxnParticipant::apply_reply(const Reply& step, api::WriteReply& reply) {
  if (!has_decided_) {
    reply.status = Status(ErrorCode::kWrongShard, "the transaction was aborted");
    return {};
  }
  if (!state_.entry.reader && step.session.client == 0) return {};
  const Index index = reply.position.index;
  FLUX_RETURN_IF_ERROR(api::decode_results(step.bytes, reply));
  reply.position.index = index;
  for (api::Position& part : reply.parts) {
    if (part.group == state_.group) part.index = index;
  }
  if (state_.sessions.may_run(step.session))
    state_.sessions.finish(state_.draft, step.session, state_.last_version, reply, state_.rules());
  return {};
}

void TxnParticipant::forget_decisions(std::span<const BatchId> ids) {
  for (const BatchId& id : ids) {
    if (decisions_.erase(id) != 0) state_.draft.erase_raw(Family::kMeta, meta_key(kDecisionPrefix, id));
  }
}

Result<Decision> TxnParticipant::decision(const BatchId& id, std::string& buffer) {
  FLUX_TRY(std::optional<std::string> stored, state_.draft.get_raw(Family::kMeta, meta_key(kDecisionPrefix, id)));
  buffer = std::move(stored).value_or("");
  return read_fields<Decision>(buffer, "a decision");
}

// --- Finishing -------------------------------------------------------------------------------------------------------

Status TxnParticipant::apply_finish(const Finish& step, api::CommandResult& result) {
  const HeldLock* const lock = state_.locks.find(step.id);
  if (lock == nullptr) return {};
  result.applied = lock->version == step.lock_version;
  if (!result.applied && step.lock_version != Version()) FLUX_PROBE("a late Lock has locked the keys again");
  FLUX_TRY(const std::vector<Effect> effects, read_effects(result.applied ? step.effects : std::string_view()));
  // A recovery may have lost a later Lock of the batch, and the writes before it. Prepares come after all Locks.
  const bool has_bases = std::ranges::all_of(effects, [&](const Effect& effect) {
    return !builds_on_old_state(effect, state_.rules()) || state_.locks.holder_of(effect.key) == lock;
  });
  state_.locks.remove(step.id);
  state_.draft.erase_raw(Family::kMeta, meta_key(kLockPrefix, step.id));
  state_.next_deadline = std::min(state_.next_deadline, std::exchange(state_.locked_deadline, types::kNever));
  PreparedEffects prepared(state_.draft, step.id);
  if (!result.applied) return prepared.drop_all();
  FLUX_TRY(const bool has_all, prepared.has_all(effects));
  if (!has_all || !has_bases) {
    result = {.code = ErrorCode::kDataLoss};
    return prepared.drop_all();
  }

  const Version place = state_.last_version;
  // Later writes must have later versions, and must not find a key that the transaction has seen expired.
  if (step.time.is_repaired || state_.own_clock != GroupState::kNoOwnClock)
    state_.own_clock = std::max(state_.clock(), step.time.clock);
  state_.last_version = std::max(state_.last_version, step.time.last);
  if (step.time.is_repaired) state_.note_versions_ahead();

  const bool is_fed = state_.feeds.listens() && !effects.empty();
  if (is_fed) {
    state_.feeds.begin_commit(state_.draft, place, state_.last_version, step.time.clock);
    FLUX_RETURN_IF_ERROR(state_.write_draft());
  }
  PatchReader patches(state_.draft);
  FLUX_RETURN_IF_ERROR(prepared.take_all(effects, [&](const Effect& effect) -> Status {
    // The pieces leave the engine as their effects enter it.
    if (state_.draft.unwritten_bytes() >= portion(kUnwrittenBytesMax)) FLUX_RETURN_IF_ERROR(state_.write_draft());
    if (!effect.needs_base()) return apply_effect(effect, place);
    FLUX_TRY(const std::optional<Effect> whole, patches.make_whole(effect));
    if (!whole) result.code = ErrorCode::kDataLoss;  // no coordinator makes such a patch
    return whole ? apply_effect(*whole, place) : Status();
  }));
  return is_fed ? state_.feeds.end_commit(state_.draft, state_.engine) : Status();
}

Status TxnParticipant::apply_effect(const Effect& effect, Version place) {
  using enum Effect::Kind;
  state_.draft.set_cause(effect.cause, place, effect.version);
  state_.entry.written_bytes += effect.value.size();
  if (effect.kind == kPutPart) return state_.draft.put_page(effect.key, effect.name, effect.value), Status();
  if (effect.kind == kErasePart) return state_.draft.erase_part(effect.key, effect.name), Status();
  if (effect.kind == kClear) {
    api::CommandResult unused;
    return executor_.apply_delete_range(effect.key, effect.name, effect.version, unused);
  }
  state_.draft.set_event(effect.name);
  FLUX_TRY(std::optional<Record> old, state_.draft.find(effect.key));
  if (effect.kind == kStore) {
    FLUX_TRY(const Record record, read_record(effect.value));
    state_.draft.store(effect.key, record, old, effect.edits);
  } else if (old) {
    effect.kind == kEraseHead ? state_.erase_head(effect.key, *old) : state_.draft.erase(effect.key, *old);
  }
  return {};
}

}  // namespace flux::kv
