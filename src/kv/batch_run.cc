#include "kv/batch_run.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/limits.h"
#include "base/probe.h"
#include "index/terms.h"
#include "kv/collection_format.h"
#include "types/byte_string.h"

namespace flux::kv {
namespace {

// The bytes that an effect has beside its texts, at most.
constexpr size_t kEffectOverheadBytes = 24;

// The ranges that a command erases. Each is bounded.
std::vector<api::KeyRange> ranges_of(const api::CommandScope& scope, const BatchSetting& setting) {
  if (scope.start.empty() && scope.end.empty()) return setting.flushed;
  const std::optional<api::KeyspaceRef> keyspace =
      scope.start.empty() ? api::KeyspaceRef() : api::keyspace_at(scope.start);
  if (!keyspace) return {};
  return {api::within(*keyspace, scope.start, scope.end)};
}

bool is_fed(const Effect& effect, std::span<const KeyspaceId> feeds) {
  if (effect.kind == Effect::Kind::kPutPart || effect.kind == Effect::Kind::kErasePart) return false;
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(effect.key);
  return keyspace && std::ranges::find(feeds, keyspace->id) != feeds.end();
}

// The spread strings that the effects of one request leave behind. A feed gives its readers each of them whole.
size_t fed_string_bytes(std::span<const Effect> effects, std::span<const KeyspaceId> feeds) {
  std::map<std::string_view, size_t> sizes;
  for (const Effect& effect : effects) {
    if (!is_fed(effect, feeds)) continue;
    sizes.erase(effect.key);
    if (effect.kind != Effect::Kind::kStore) continue;
    const Record record = read_record(effect.value).value();  // on_change() has encoded it
    if (record.is_string() && record.is_spread && types::omitted_bytes_of(record) == 0)
      sizes.emplace(effect.key, types::size_of_string(record));
  }
  size_t bytes = 0;
  for (const auto& [key, size] : sizes) bytes += size;
  return bytes;
}

Status needs_spoiled_key() { return {ErrorCode::kCancelled, "a failed request has changed a key of this one"}; }

}  // namespace

void name_keys(const api::DecodedRequest& request, const BatchSetting& setting, const BatchData& data) {
  api::KeyspaceCursor keyspaces(request.keyspace);
  // A script will read the keys that it declares.
  const bool runs_scripts = std::ranges::any_of(request.commands, [](const api::Command& command) {
    const auto* const script = std::get_if<api::Script>(&command);
    return script != nullptr && !script->bytes.empty();
  });
  for (const api::Command& command : request.commands) {
    keyspaces.advance(command);
    if (std::holds_alternative<api::Script>(command)) continue;  // its key only finds a group
    const api::CommandScope scope = api::scope_of(command);
    const bool needs_value =
        !api::ignores_value(command) || (runs_scripts && std::holds_alternative<api::Compare>(command));
    for (size_t i = 0; i < scope.keys().size(); ++i) {
      data.need_key(api::encoded_key(keyspaces.of_key(i), scope.keys()[i].key), needs_value);
    }
    if (scope.kind != api::CommandScope::Kind::kRange) continue;
    for (const api::KeyRange& range : ranges_of(scope, setting)) data.need_lock(range);
  }
}

BatchRun::BatchRun(const BatchSetting& setting, const BatchData& data, engine::Engine& engine)
    : setting_(setting), data_(data), state_(setting.coordinator, engine), version_(setting.time.last) {
  set_listens(true);
  state_.stored_version = setting.version;
  state_.assumed_feeds = setting.feeds;
  state_.epoch.imports = setting.imports;
  state_.own_clock = setting.time.clock;
  executor_.set_evaluator(this);
  state_.draft.speculate(data, *this, setting.coordinator, setting.lock_version);
}

Result<api::WriteReply> BatchRun::run(const api::DecodedRequest& request, const ScriptEnvironment& environment,
                                      uint64_t seed, uint64_t client) {
  client_ = client;
  environment_ = &environment;
  seed_ = seed;
  failure_ = {};
  new_claimants_.clear();
  const size_t first_effect = effects_.size(), bytes_before = effect_bytes_;
  const types::WorkMeter::Supervision supervision(state_.draft.meter(), *this);
  Result<api::WriteReply> reply = has_spoiled_range_ ? needs_spoiled_key() : run_whole(request);
  if (!failure_.ok()) reply = failure_;
  if (reply.ok() || data_.miss_count() > 0) return reply;
  drop_effects(first_effect);
  effect_bytes_ = bytes_before;
  return reply;
}

void BatchRun::drop_effects(size_t first) {
  for (; effects_.size() > first; effects_.pop_back()) {
    has_spoiled_range_ = has_spoiled_range_ || effects_.back().kind == Effect::Kind::kClear;
    spoiled_.insert(std::move(effects_.back().key));
  }
  for (const auto& [claim, key] : new_claimants_) claimants_[claim].erase(key);
}

bool BatchRun::is_spoiled(const std::string& encoded_key) {
  if (!spoiled_.contains(encoded_key)) return false;
  if (failure_.ok()) failure_ = needs_spoiled_key();
  return true;
}

Result<api::WriteReply> BatchRun::run_whole(const api::DecodedRequest& request) {
  api::WriteReply reply;
  const bool is_run = request.is_run || request.mixed_run;
  if (request.mixed_run && state_.epoch.is_importing(request.keyspace.id))
    return nothing_written(ErrorCode::kPrecondition, "the keyspace is being imported");
  if (!is_run) FLUX_RETURN_IF_ERROR(run_one(request, reply));
  for (size_t i = 0, work = 0; is_run && i < request.commands.size(); ++i) {
    api::WriteReply one;
    FLUX_RETURN_IF_ERROR(run_one({.keyspace = request.keyspace, .commands = {request.commands[i]}}, one));
    work += state_.entry.returned_bytes + state_.entry.written_bytes;
    if (request.mixed_run && work > api::kEntryWorkTarget)
      return nothing_written(ErrorCode::kTooLarge, "the mixed run is too much work");
    reply.results.push_back(std::move(one.results.front()));
  }
  reply.position = {.group = setting_.coordinator, .index = {}, .version = version_};
  return reply;
}

Status BatchRun::run_one(const api::DecodedRequest& request, api::WriteReply& reply) {
  ++version_;
  stored_.clear();
  put_parts_.clear();
  keyspaces_ = api::KeyspaceCursor(request.keyspace);
  state_.entry.returned_bytes = state_.entry.written_bytes = 0;
  for (api::KeyspaceCursor keyspaces = keyspaces_; const api::Command& command : request.commands) {
    if (spoiled_.empty()) break;
    keyspaces.advance(command);
    const api::CommandScope scope = api::scope_of(command);
    for (size_t i = 0; i < scope.keys().size(); ++i) {
      if (is_spoiled(api::encoded_key(keyspaces.of_key(i), scope.keys()[i].key))) return failure_;
    }
  }
  if (has_missed_change(request)) return reply.results.resize(request.commands.size()), Status();
  const size_t first_effect = effects_.size();
  FLUX_RETURN_IF_ERROR(executor_.run(request, version_, reply));
  FLUX_RETURN_IF_ERROR(reply.status);
  if (!setting_.feeds.empty()) FLUX_RETURN_IF_ERROR(check_fed_bytes(std::span(effects_).subspan(first_effect)));
  return data_.unique_indexes().empty() ? Status() : check_unique(first_effect);
}

// The changes of one request must fit a page of a feed. Those of the largest request do. A feed may also copy each
// string of a commit, so a request with yet more of them is left to the next batch.
Status BatchRun::check_fed_bytes(std::span<const Effect> effects) {
  constexpr size_t kFedBytesMax = 32_MiB;
  size_t bytes = fed_string_bytes(effects, setting_.feeds);
  const size_t of_batch = fed_string_bytes_ + bytes;
  for (const Effect& effect : effects) {
    if (is_fed(effect, setting_.feeds))
      bytes += kEffectOverheadBytes + effect.key.size() + effect.value.size() + effect.edits.size();
  }
  if (bytes <= kFedBytesMax && of_batch <= api::kEntryWrittenBytesMax / 2)
    return fed_string_bytes_ = of_batch, Status();
  return nothing_written(ErrorCode::kTooLarge,
                         fmt::format("a transaction over groups may add {} bytes to change feeds", kFedBytesMax));
}

bool BatchRun::has_missed_change(const api::DecodedRequest& request) {
  if (request.branches.otherwise != 0) return false;
  api::KeyspaceCursor keyspaces(request.keyspace);
  for (const api::Command& command : std::span(request.commands).first(request.branches.compares)) {
    keyspaces.advance(command);
    const auto* const guard = std::get_if<api::Compare>(&command);
    if (guard == nullptr || guard->condition != api::Condition::kIfAbsentSince) continue;
    const std::string key = api::encoded_key(keyspaces.present(), guard->key);
    const Result<std::optional<Record>> stored = state_.draft.find(key);  // it may have expired
    if (!stored.ok() || (*stored && (*stored)->version > guard->if_version)) return true;
    const Version erased = std::max(data_.erased_through(key), state_.draft.erasures().erased_through(key));
    if (erased > guard->if_version) return true;
  }
  return false;
}

Status BatchRun::run_command(const api::Command& command, api::CommandResult& result) {
  keyspaces_.advance(command);
  if (const auto* script = std::get_if<api::Script>(&command)) {
    if (script->bytes.empty()) return {};
    const size_t returned = state_.entry.returned_bytes;
    const api::KeyspaceCursor before = keyspaces_;
    const Status status = environment_->engine.run(*script, *this, result);
    state_.entry.returned_bytes = returned;
    keyspaces_ = before;
    FLUX_RETURN_IF_ERROR(failure_);
    return status.ok() ? check_limits(result) : status;
  }
  if (std::holds_alternative<api::UseKeyspace>(command)) return result.applied = true, Status();
  if (must_stop()) return failure_;
  const api::CommandScope scope = api::scope_of(command);
  if (!setting_.imports.empty()) FLUX_RETURN_IF_ERROR(state_.check_imports(command, keyspaces_, client_));
  if (scope.kind == api::CommandScope::Kind::kRange) return clear(scope, result);
  if (scope.kind != api::CommandScope::Kind::kKeys || !api::is_for_clients(command) ||
      std::holds_alternative<api::OpenSession>(command)) {
    return invalid_argument("a transaction can only have commands that name their keys");
  }
  const size_t misses = data_.miss_count();
  for (size_t i = 0; i < scope.keys().size(); ++i) {
    need_key(keyspaces_.of_key(i), scope.keys()[i].key, !api::ignores_value(command));
  }
  executor_.set_keyspace(keyspaces_.present(), keyspaces_.of_key(1));
  Status status = executor_.apply_command(command, version_, result);
  const bool has_missed = data_.miss_count() != misses;
  if (!has_missed) FLUX_RETURN_IF_ERROR(status);
  if (!status.ok())
    result = {.code = status.code(), .value = status.message()};  // the run goes on, to find more misses
  if (guesses_ && !scope.keys().empty()) learn_or_guess(command, has_missed, result);
  if (result.code == ErrorCode::kTooLarge) return nothing_written(result.code, result.value);
  return check_limits(result);
}

void BatchRun::learn_or_guess(const api::Command& command, bool has_missed, api::CommandResult& result) {
  if (data_.miss_count() == 0) return guesses_->learn(command, result);
  // An error may come from an earlier command, which has missed and so changed nothing.
  if (!has_missed && result.code == ErrorCode::kOk) return;
  if (const api::CommandResult* const guessed = guesses_->guess(command)) {
    FLUX_PROBE("a void run guesses a result");
    result = *guessed;
  }
}

bool BatchRun::need_key(const std::string& encoded_key, bool needs_value) {
  const auto has_key = [&](const api::KeyRange& range) {
    return engine::is_within(encoded_key, range.start, range.end);
  };
  return !is_spoiled(encoded_key) &&
         (std::ranges::any_of(cleared_, has_key) || data_.need_key(encoded_key, needs_value));
}

Status BatchRun::admit_unnamed(std::string_view key) {
  need_key(keyspace(), key, true);
  return {};
}

Status BatchRun::clear(const api::CommandScope& range, api::CommandResult& result) {
  result.applied = true;
  if (!spoiled_.empty()) return failure_ = needs_spoiled_key();
  for (const api::KeyRange& each : ranges_of(range, setting_)) {
    if (each.empty()) continue;
    data_.need_lock(each);
    state_.draft.set_cause(api::ChangeCause::kDeleteRange, version_);
    state_.draft.erasures().note_created(version_);  // it does not know which keys the range has
    FLUX_RETURN_IF_ERROR(state_.draft.erase_data(each.start, each.end).status());
    add_effect(
        {.kind = Effect::Kind::kClear, .cause = api::ChangeCause::kDeleteRange, .key = each.start, .name = each.end});
    if (std::ranges::find(cleared_, each) == cleared_.end()) cleared_.push_back(each);
  }
  return check_limits(result);
}

Status BatchRun::check_limits(const api::CommandResult& newest) const {
  const api::SizeLimits& limits = state_.draft.limits();
  if (state_.entry.returned_bytes + newest.value.size() > limits.reply_bytes) {
    return nothing_written(ErrorCode::kTooLarge,
                           fmt::format("the results have more than {} bytes", limits.reply_bytes));
  }
  if (state_.entry.written_bytes > api::kEntryWrittenBytesMax || state_.draft.unwritten_bytes() > limits.draft_bytes) {
    return nothing_written(ErrorCode::kTooLarge, "the commands change large values too often");
  }
  if (effect_bytes_ <= api::kEntryWrittenBytesMax) return {};
  return nothing_written(ErrorCode::kTooLarge,
                         fmt::format("a transaction over groups may write {} bytes", api::kEntryWrittenBytesMax));
}

// --- Unique fields ---------------------------------------------------------------------------------------------------

Status BatchRun::check_unique(size_t first_effect) {
  std::set<std::string> keys;
  for (const Effect& effect : std::span(effects_).subspan(first_effect)) {
    if (effect.kind == Effect::Kind::kStore) keys.insert(effect.key);
  }
  for (const auto& [id, index] : data_.unique_indexes()) {
    for (const std::string& key : keys) {
      Status status = index.covers(key) ? check_unique(index, key) : Status();
      if (!status.ok() && data_.miss_count() == 0) return status;  // otherwise the run goes on, to find more misses
    }
  }
  return {};
}

// A key that keeps its value needs no lock of the claim: whoever wants the value finds this key, and must lock it.
Status BatchRun::check_unique(const api::IndexDefinition& index, const std::string& key) {
  FLUX_TRY(const std::vector<std::string> claims, claims_of(index, key));
  for (const std::string& claim : claims) {
    std::set<std::string>& claimants = claimants_[claim];
    if (claimants.insert(key).second) new_claimants_.emplace_back(claim, key);
    std::set<std::string> others = claimants;
    if (!data_.had_claim(key, claim)) {
      const std::vector<std::string>* const holders = data_.need_holders(claim, index.keyspace);
      if (holders != nullptr) others.insert(holders->begin(), holders->end());
    }
    others.erase(key);
    for (const std::string& other : others) {
      if (is_spoiled(other)) return failure_;
      if (!claimants.contains(other) && !need_key(other, true)) continue;
      FLUX_TRY(const std::vector<std::string> held, claims_of(index, other));
      if (std::ranges::find(held, claim) == held.end()) continue;
      FLUX_PROBE("a unique value is taken");
      const std::string& field = index.schema[index::place_of(index::term_of(claim))].name;
      return nothing_written(ErrorCode::kAlreadyExists,
                             fmt::format("another key has this value of the unique field {} of {}", field, index.name));
    }
  }
  return {};
}

Result<std::vector<std::string>> BatchRun::claims_of(const api::IndexDefinition& index, const std::string& key) {
  std::vector<std::string> claims;
  FLUX_TRY(const std::optional<Record> record, state_.draft.find(key));
  if (!record) return claims;
  FLUX_TRY(const std::optional<index::Row> row, index::unique_row_of(index, state_.draft, key, *record));
  if (row && row->lacks_unique_terms)
    return nothing_written(
        ErrorCode::kTooLarge,
        index.takes_large_documents
            ? "a key has too many unique values, one of more than 1 MiB, or one in more than 16 MiB or 128 levels"
            : "a key has too many unique values, or one in more than 1 MiB or 128 levels");
  if (row) index::append_claims(index, *row, executor_.now(), claims);
  return claims;
}

// --- Effects ---------------------------------------------------------------------------------------------------------

Effect& BatchRun::add_effect(Effect effect) {
  effect.version = version_;
  effect_bytes_ +=
      kEffectOverheadBytes + effect.key.size() + effect.name.size() + effect.value.size() + effect.edits.size();
  return effects_.emplace_back(std::move(effect));
}

// Readers of a feed use only the last value that a request gives to a key, so the earlier ones are dropped. A head
// that names parts stays, because the next change may have to erase them.
void BatchRun::on_change(Draft&, const Change& change) {
  if (const auto earlier = stored_.find(absl::string_view(change.encoded_key.data(), change.encoded_key.size()));
      earlier != stored_.end()) {
    std::string& bytes = effects_[earlier->second].value;
    const size_t dropped = read_record(bytes)->value.size();
    bytes.resize(bytes.size() - dropped);
    bytes.shrink_to_fit();
    effect_bytes_ -= dropped;
    stored_.erase(earlier);
  }
  Effect effect{.cause = change.cause,
                .key = std::string(change.encoded_key),
                .name = std::string(change.event),
                .edits = std::string(change.edits)};
  if (change.record == nullptr) {
    effect.kind = change.old->is_spread && !change.keeps_parts ? Effect::Kind::kErase : Effect::Kind::kEraseHead;
  } else {
    append_record(effect.value, *change.record);
    if (!change.record->is_spread) stored_.emplace(effect.key, effects_.size());
    // A feed may read the parts of a string at its first change, to find the old value. Later ones must not be there.
    // It reads those of a document without edits, too, and they must fit their head.
    const bool may_be_read = is_in_place(change)
                                 ? (change.edits.empty() ? change.record->is_document : change.old->version != version_)
                                 : change.record->is_document && change.record->is_spread;
    if (change.record->is_string() && may_be_read) {
      const std::string prefix = parts_prefix(change.encoded_key, *change.record);
      put_parts_.erase(put_parts_.lower_bound(prefix), put_parts_.lower_bound(api::after_prefix(prefix)));
    }
  }
  add_effect(std::move(effect));
}

// The owner of a key erases the parts of its old value by itself.
void BatchRun::on_part_change(Draft&, const PartChange& change) {
  if (change.is_prefix) return;
  auto earlier = put_parts_.find(change.part_key);
  if (earlier == put_parts_.end() || !change.value) {
    add_effect({.kind = change.value ? Effect::Kind::kPutPart : Effect::Kind::kErasePart,
                .key = std::string(change.encoded_key),
                .name = std::string(change.part_key)});
    if (!change.value) return void(put_parts_.erase(change.part_key));
    earlier = put_parts_.emplace(change.part_key, effects_.size() - 1).first;
  }
  Effect& effect = effects_[earlier->second];
  effect_bytes_ += change.value->size() - effect.value.size() - effect.shared_value.size();
  effect.value = change.shared.empty() ? *change.value : std::string_view();
  effect.shared_value = change.shared;
}

// --- The store of a script -------------------------------------------------------------------------------------------

api::WriteReply BatchRun::run(std::span<const api::Command> commands) {
  abort_beyond_limits(commands);
  return run_unless_failed(commands, state_, executor_, version_);
}

Status BatchRun::for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) {
  const api::KeyRange all = api::keyspace_range(keyspace());
  if (!spoiled_.empty()) return failure_ = needs_spoiled_key();
  if (!data_.need_lock(all)) return failure_ = {ErrorCode::kUnavailable, "the keyspace is not locked yet"};
  const bool is_cleared = std::ranges::find(cleared_, all) != cleared_.end();
  const std::string_view start = std::max<std::string_view>(from, all.start);
  return visit_live_keys(Draft::Walk(state_.draft, start, all.end, is_cleared), executor_.now(), visit);
}

}  // namespace flux::kv
