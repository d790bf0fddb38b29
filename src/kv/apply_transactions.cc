// The effect of each step of a transaction over groups. Every step may come late or twice.
#include <fmt/core.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/errors.h"
#include "base/format_versions.h"
#include "base/overloaded.h"
#include "base/probe.h"
#include "kv/collection_format.h"
#include "kv/prepared_effects.h"
#include "kv/state_machine.h"

namespace flux::kv {

using engine::Family;

namespace {

// An answer ends after this size, with one more record.
constexpr size_t kFetchedBytesTarget = 8_MiB;
// A string of this size is sent although nobody needs it yet.
constexpr size_t kSmallValueBytes = 256;
// A collection of this size comes with its head.
constexpr size_t kSmallCollectionBytes = 32_KiB;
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

Status check_effects(std::string_view bytes, const CommitTime& time, ClusterVersion present) {
  FLUX_TRY(const std::vector<Effect> effects, read_effects(bytes));
  if (!effects.empty()) {
    const Effect::Kind newest = std::ranges::max_element(effects, {}, &Effect::kind)->kind;
    FLUX_RETURN_IF_ERROR(check_version_reached(version_of(Numbering::kTxnEffect, newest), present));
  }
  if (time.last <= kCommitVersionMax && (effects.empty() || effects.back().version <= time.last)) return {};
  return {ErrorCode::kCorruption, "the versions of a transaction are out of range"};
}

Status check_prepared(std::string_view bytes) {
  FLUX_TRY(const std::vector<Effect> effects, read_effects(bytes));
  const auto is_of_one_key = [](const Effect& effect) {
    return effect.kind != Effect::Kind::kClear && effect.kind != Effect::Kind::kPrepared;
  };
  if (std::ranges::all_of(effects, is_of_one_key)) return {};
  return {ErrorCode::kCorruption, "an effect of a transaction cannot be prepared"};
}

Status apply_prepare(const Prepare& step, const Locks& locks, Draft& draft, api::CommandResult& result) {
  const HeldLock* const lock = locks.find(step.id);
  if (lock != nullptr && lock->version == step.lock_version) {
    FLUX_TRY(result.applied, PreparedEffects(draft, step.id).store(step.number, step.effects));
  }
  return result.applied ? Status() : refuse_step(result, {ErrorCode::kUnavailable, "the batch has lost its lock here"});
}

}  // namespace

Status StateMachine::load_transactions() {
  locks_.clear();
  decisions_.clear();
  locked_deadline_ = types::kNever;
  auto it = engine_.iterate(Family::kMeta, kLockPrefix, api::after_prefix(kLockPrefix));
  for (; it->valid(); it->next()) {
    FLUX_TRY(HeldLock lock, read_fields<HeldLock>(it->value(), "a lock"));
    locks_.add(std::move(lock));
  }
  FLUX_RETURN_IF_ERROR(it->status());
  it = engine_.iterate(Family::kMeta, kDecisionPrefix, api::after_prefix(kDecisionPrefix));
  for (; it->valid(); it->next()) {
    FLUX_TRY(const BatchId id, read_fields<BatchId>(it->key().substr(kDecisionPrefix.size()), "the id of a decision"));
    decisions_.insert(id);
  }
  return it->status();
}

Status StateMachine::check_proposal(const api::TxnStep& command) const {
  if (!sharded()) return invalid_argument("this group takes part in no transaction");
  FLUX_TRY(const Step step, decode_step(command.bytes));
  const ClusterVersion present = cluster_version();
  FLUX_RETURN_IF_ERROR(check_version_reached(version_of(Numbering::kTxnStep, step.index() + 1), present));
  return std::visit(Overloaded{
                        [&](const Decide& decide) {
                          for (const Share& share : decide.decision.shares) {
                            FLUX_RETURN_IF_ERROR(check_effects(share.effects, decide.decision.time, present));
                          }
                          return Status();
                        },
                        [&](const Finish& finish) { return check_effects(finish.effects, finish.time, present); },
                        [](const Prepare& prepare) { return check_prepared(prepare.effects); },
                        [](const Reply&) { return invalid_argument("only the coordinator logs a reply"); },
                        [](const auto&) { return Status(); },
                    },
                    step);
}

Status StateMachine::run_step(const api::TxnStep& command, Version version, api::WriteReply& reply) {
  FLUX_TRY(const Step step, decode_step(command.bytes));
  if (const auto* told = std::get_if<Reply>(&step)) return apply_reply(*told, reply);
  api::CommandResult& result = reply.results.emplace_back();
  return std::visit(
      Overloaded{
          [&](const Lock& lock) { return apply_lock(lock, version, result); },
          [&](const Prepare& prepare) { return apply_prepare(prepare, locks_, draft_, result); },
          [&](const Decide& decide) { return apply_decide(decide, result); },
          [&](const Finish& finish) { return apply_finish(finish, result); },
          [&](const Forget& forget) { return forget_decisions(forget.ids), Status(); },
          [&](const auto&) { return refuse_step(result, invalid_argument("the step is not for the log")); },
      },
      step);
}

// --- Locks -----------------------------------------------------------------------------------------------------------

bool StateMachine::is_locked(std::string_view low, std::string_view high) const {
  bool found = false;
  locks_.for_each_holder(low, high, [&](const HeldLock&) { found = true; });
  return found;
}

// The leader keeps such requests back, so this only guards against its mistakes.
Status StateMachine::refuse_locked() {
  has_diverged_ = true;
  return {ErrorCode::kWrongShard, "a transaction has locked the key"};
}

Status StateMachine::check_lock(const Lock& step) const {
  if (epoch_.is_restoring()) return api::loading();
  // A coordinator locks even without keys. A group without shards may be removed, and must not decide any more.
  bool is_served = std::ranges::any_of(shards_.all(), &ShardInfo::served);
  bool is_free = true;
  const auto meet = [&](const HeldLock& holder) { is_free = is_free && holder.id == step.id; };
  for (const WantedKey& each : step.keys) {
    // A shard that has come without its rows may hide a holder.
    const IndexState* const claimed = index::is_claim(each.key) ? indexes_.index_of_claim(each.key) : nullptr;
    if (claimed != nullptr && claimed->has_unbuilt_arrivals && !unbuilt_of(*claimed).empty()) is_served = false;
    is_served = is_served && (index::is_claim(each.key) || serves(each.key));
    if (const HeldLock* const holder = locks_.holder_of(each.key)) meet(*holder);
  }
  for (const api::KeyRange& range : step.ranges) {
    is_served = is_served && serves(range.start, range.end);
    locks_.for_each_holder(range.start, range.end, meet);
  }
  for (const api::KeyRange& range : step.searched) is_served = is_served && serves(range.start, range.end);
  if (is_served && is_free) return {};
  return {ErrorCode::kWrongShard, fmt::format("group {} cannot lock the keys", group_)};
}

Status StateMachine::apply_lock(const Lock& step, Version version, api::CommandResult& result) {
  if (const Status allowed = check_lock(step); !allowed.ok()) return refuse_step(result, allowed);
  for (const WantedKey& each : step.keys) shards_.use(each.key);
  note_age(step.age);
  const HeldLock& lock = locks_.add(lock_of(step, version));
  draft_.put_raw(Family::kMeta, meta_key(kLockPrefix, step.id), write_fields(lock));
  result.applied = true;
  if (!reader_) return {};
  FLUX_TRY(result.value, fetch(lock, step.keys, {}));
  read_bytes_ += result.value.size();
  return {};
}

Status StateMachine::answer(const Fetch& step, api::CommandResult& result) {
  const HeldLock* const lock = locks_.find(step.id);
  if (lock == nullptr || applied_.index < step.after) {
    return refuse_step(result, {ErrorCode::kUnavailable, "the batch has no lock here"});
  }
  FLUX_TRY(result.value, fetch(*lock, step.keys, step.spans));
  result.applied = true;
  return {};
}

Result<std::string> StateMachine::fetch(const HeldLock& lock, std::span<const WantedKey> keys,
                                        std::span<const WantedSpan> spans) {
  Fetched fetched{.lock_version = lock.version, .version = last_version_, .clock = clock(), .newest_age = newest_age_};
  for (const auto& [keyspace, limits] : feeds_.limits()) fetched.feeds.push_back(keyspace);
  FLUX_RETURN_IF_ERROR(fetch_holders(keys, fetched));
  size_t bytes = 0;
  for (const WantedKey& wanted : keys) {
    if (bytes >= kFetchedBytesTarget) break;
    if (index::is_claim(wanted.key)) continue;
    FLUX_TRY(std::vector<std::string> claims, indexes_.claims_of(draft_, wanted.key, clock()));
    FLUX_TRY(const std::optional<Record> record, draft_.find(wanted.key));
    Fetched::Key& found = fetched.keys.emplace_back();
    found.key = wanted.key;
    found.claims = std::move(claims);
    for (const std::string& claim : found.claims) bytes += claim.size();
    found.erased = draft_.erasures().erased_through(wanted.key);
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

Status StateMachine::fetch_holders(std::span<const WantedKey> keys, Fetched& fetched) const {
  for (const auto& [id, state] : indexes_.all()) {
    if (state.definition.has_unique_field()) fetched.unique_indexes.push_back(state.definition);
  }
  for (const WantedKey& wanted : keys) {
    if (!index::is_claim(wanted.key)) continue;
    FLUX_TRY(fetched.holders[wanted.key], indexes_.holders_of(wanted.key));
  }
  return {};
}

Result<Fetched::Span> StateMachine::fetch_span(const WantedSpan& wanted, size_t& bytes) {
  Fetched::Span span{.is_of_parts = wanted.is_of_parts, .range = wanted.range};
  const size_t end = std::min(bytes + std::min<size_t>(wanted.bytes_max, kFetchedBytesTarget), kFetchedBytesTarget);
  const auto add = [&](Fetched::Item item) {
    bytes += item.key.size() + item.value.size();
    if (bytes >= end) span.range.end = item.key + '\0';
    span.items.push_back(std::move(item));
    return bytes < end;
  };
  if (wanted.is_of_parts) {
    FLUX_RETURN_IF_ERROR(draft_.walk_parts(wanted.range.start, wanted.range.end, [&](auto key, auto part) {
      return add({.key = std::string(key), .value = std::string(part)});
    }));
    return span;
  }
  Draft::Walk walk(draft_, wanted.range.start, wanted.range.end);
  for (Record record;;) {
    Fetched::Item item;
    FLUX_TRY(const bool more, walk.next(item.key, record));
    if (more) item.lacks_value = append_for_fetch(item.value, record, false);
    if (!more || !add(std::move(item))) return span;
  }
}

// --- Decisions -------------------------------------------------------------------------------------------------------

Status StateMachine::apply_decide(const Decide& step, api::CommandResult& result) {
  forget_decisions(step.forgotten);
  Decision others = step.decision;
  const auto own = std::ranges::find(others.shares, group_, &Share::group);
  const HeldLock* const lock = locks_.find(step.id);
  has_decided_ = step.id.group == group_ && step.id.term == term_ && own != others.shares.end() && lock != nullptr &&
                 lock->version == own->lock_version;
  if (!has_decided_) return refuse_step(result, {ErrorCode::kUnavailable, "the batch was aborted"});
  const Finish finish{.id = step.id, .lock_version = own->lock_version, .time = others.time, .effects = own->effects};
  others.shares.erase(own);
  if (!others.shares.empty()) {
    draft_.put_raw(Family::kMeta, meta_key(kDecisionPrefix, step.id), write_fields(others));
    decisions_.insert(step.id);
  }
  return apply_finish(finish, result);
}

Status StateMachine::apply_reply(const Reply& step, api::WriteReply& reply) {
  if (!has_decided_) {
    reply.status = Status(ErrorCode::kWrongShard, "the transaction was aborted");
    return {};
  }
  if (!reader_ && step.session.client == 0) return {};
  const Index index = reply.position.index;
  FLUX_RETURN_IF_ERROR(api::decode_results(step.bytes, reply));
  reply.position.index = index;
  for (api::Position& part : reply.parts) {
    if (part.group == group_) part.index = index;
  }
  if (sessions_.may_run(step.session)) sessions_.finish(draft_, step.session, last_version_, reply, rules());
  return {};
}

void StateMachine::forget_decisions(std::span<const BatchId> ids) {
  for (const BatchId& id : ids) {
    if (decisions_.erase(id) != 0) draft_.erase_raw(Family::kMeta, meta_key(kDecisionPrefix, id));
  }
}

Result<Decision> StateMachine::decision(const BatchId& id, std::string& buffer) {
  FLUX_TRY(std::optional<std::string> stored, draft_.get_raw(Family::kMeta, meta_key(kDecisionPrefix, id)));
  buffer = std::move(stored).value_or("");
  return read_fields<Decision>(buffer, "a decision");
}

// --- Finishing -------------------------------------------------------------------------------------------------------

Status StateMachine::apply_finish(const Finish& step, api::CommandResult& result) {
  const HeldLock* const lock = locks_.find(step.id);
  if (lock == nullptr) return {};
  result.applied = lock->version == step.lock_version;
  if (!result.applied && step.lock_version != Version()) FLUX_PROBE("a late Lock has locked the keys again");
  locks_.remove(step.id);
  draft_.erase_raw(Family::kMeta, meta_key(kLockPrefix, step.id));
  next_deadline_ = std::min(next_deadline_, std::exchange(locked_deadline_, types::kNever));
  PreparedEffects prepared(draft_, step.id);
  if (!result.applied) return prepared.drop_all();
  FLUX_TRY(const std::vector<Effect> effects, read_effects(step.effects));
  FLUX_TRY(const bool has_all, prepared.has_all(effects));
  if (!has_all) {
    result = {.code = ErrorCode::kDataLoss};
    return prepared.drop_all();
  }

  const Version place = last_version_;
  // Later writes must have later versions, and must not find a key that the transaction has seen expired.
  if (step.time.is_repaired || own_clock_ != kNoOwnClock) own_clock_ = std::max(clock(), step.time.clock);
  last_version_ = std::max(last_version_, step.time.last);
  if (step.time.is_repaired) note_versions_ahead();

  const bool is_fed = feeds_.listens() && !effects.empty();
  if (is_fed) {
    feeds_.begin_commit(draft_, place, last_version_, step.time.clock);
    FLUX_RETURN_IF_ERROR(write_draft());
  }
  FLUX_RETURN_IF_ERROR(prepared.take_all(effects, [&](const Effect& effect) { return apply_effect(effect, place); }));
  return is_fed ? feeds_.end_commit(draft_, engine_) : Status();
}

Status StateMachine::apply_effect(const Effect& effect, Version place) {
  using enum Effect::Kind;
  draft_.set_cause(effect.cause, place, effect.version);
  written_bytes_ += effect.value.size();
  if (effect.kind == kPutPart) return draft_.put_page(effect.key, effect.name, effect.value), Status();
  if (effect.kind == kErasePart) return draft_.erase_part(effect.key, effect.name), Status();
  if (effect.kind == kClear) {
    api::CommandResult unused;
    return apply_delete_range(effect.key, effect.name, effect.version, unused);
  }
  draft_.set_event(effect.name);
  FLUX_TRY(std::optional<Record> old, draft_.find(effect.key));
  if (effect.kind == kStore) {
    FLUX_TRY(const Record record, read_record(effect.value));
    draft_.store(effect.key, record, old, effect.edits);
  } else if (old) {
    if (effect.kind == kEraseHead) old->is_spread = false;
    draft_.erase(effect.key, *old);
  }
  return {};
}

}  // namespace flux::kv
