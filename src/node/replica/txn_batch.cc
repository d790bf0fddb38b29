#include "node/replica/txn_batch.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "api/limits.h"
#include "base/portion.h"
#include "base/probe.h"
#include "kv/patched_effects.h"
#include "kv/speculation.h"

namespace flux::node {
namespace {

// After so many bytes of effects and replies, later requests wait for the next batch.
constexpr size_t kBatchResultBytesTarget = 4_MiB;
// A node whose leader is lost takes the replies of its requests from the log. Reads must not bloat the log.
constexpr size_t kLoggedReadBytesMax = 16_KiB;
// Versions that are ahead of the clock by more than this come from a repair.
constexpr uint64_t kRepairedAheadMinMs = 1'000;
// The keys of one Lock or Fetch. The run misses further ones again.
constexpr size_t kAskedBytesMax = 16_MiB;
// A Prepare has about ten copies on its way through the log.
constexpr size_t kPrepareBytesMax = 1_MiB;
// If an answer with fewer keys ends early, the values are large, and the later requests of a batch may have to wait.
constexpr size_t kManyKeys = 10'000;
// The keys of the largest request with the prefixes of their keyspaces, and as much again for claims.
constexpr size_t kLockedBytesMax = 2 * api::kLargeRequestBytesMax;
// Peeks save waits for commits, and cost a second copy of their keys. That pays for a few small rounds.
constexpr uint32_t kPeekingRoundsMax = 4;
constexpr size_t kPeekedKeysMax = 1'000;
// A wrong guess may be the bound of a loop. So the steps of a run before its first guess limit those after it.
constexpr uint64_t kGuessedStepsPerStep = 16;
constexpr uint64_t kGuessedStepsMin = 16;

size_t bytes_of(const api::WriteReply& reply) { return reply.results.size() + api::value_bytes_of(reply); }

Status beyond_limit(std::string_view what, size_t bytes) {
  return {ErrorCode::kTooLarge,
          fmt::format("a transaction over groups may {} {} bytes; nothing was written", what, bytes)};
}

Status no_owner() { return {ErrorCode::kWrongShard, "the keyspace of a key is not known"}; }

}  // namespace

TxnRun TxnWork::run(const env::Loop& loop, const Limits& limits, api::ScriptEngine& scripts, engine::Engine& unused) {
  kv::BatchRun batch(setting, data, unused);
  if (limits.guesses) batch.begin_guessing();
  TxnRun ran;
  MemoryRoom::Watch memory(limits.room);
  size_t reply_bytes = 0;
  uint64_t guessed_steps_left = kGuessedStepsMin;
  for (const std::shared_ptr<const TxnJob::Program>& program : programs) {
    const MonoTime began = loop.precise_now();
    const bool is_first = &program == &programs.front();
    if (!is_first && began >= limits.until) break;
    uint64_t steps = limits.steps_max;
    const auto must_stop = [&] {
      if (steps-- == 0 || guessed_steps_left == 0) return true;
      guessed_steps_left = batch.has_guessed() ? guessed_steps_left - 1 : guessed_steps_left + kGuessedStepsPerStep;
      const MonoTime now = loop.precise_now();
      return now - began >= limits.time_max || is_killed || memory.must_stop(now);
    };
    // A script that waits for the clock is slow, and so comes to the thread.
    const auto wall_now = [&] {
      return program->time +
             (limits.is_on_thread ? static_cast<uint64_t>((loop.precise_now() - began) / Millis(1)) : 0);
    };
    Result<api::WriteReply> reply =
        batch.run(program->request, {scripts, must_stop, wall_now, limits.is_out_of_memory, limits.copies},
                  program->seed, program->client);
    ran.has_missed = data.miss_count() > 0;
    if (ran.has_missed) continue;  // only to find more misses
    ran.lacks_keyspace = limits.waits_for_keyspaces && batch.has_missed_keyspace();
    if (ran.lacks_keyspace) break;
    ran.has_stopped = reply.status().code() == ErrorCode::kCancelled;
    reply_bytes += reply.ok() ? bytes_of(*reply) : 0;
    const bool is_full = reply.status().code() == ErrorCode::kTooLarge ||
                         batch.effect_bytes() + reply_bytes > portion(kBatchResultBytesTarget);
    if (ran.has_stopped || (is_full && !is_first)) break;
    ran.answers.push_back({.reply = reply.ok() ? *std::move(reply) : api::WriteReply{.status = reply.status()},
                           .effects_end = batch.effects().size()});
    ran.effect_bytes = batch.effect_bytes();
  }
  has_guessed = has_guessed || batch.has_guessed();
  if (memory.has_stopped()) ran.lack_of_memory = memory.refusal();
  ran.effects = std::move(batch.effects());
  ran.effects.resize(ran.answers.empty() ? 0 : ran.answers.back().effects_end);
  if (may_patch && !ran.has_missed) ran.effect_bytes -= kv::use_patches(ran.effects, data);
  return ran;
}

TxnBatch::TxnBatch(kv::BatchId id, std::vector<TxnJob> first_jobs, std::shared_ptr<const Placement> placement)
    : jobs(std::move(first_jobs)),
      id_(id),
      age_(std::ranges::min_element(jobs, {}, &TxnJob::age)->age),
      placement_(std::move(placement)) {
  work_->setting.coordinator = id_.group;
  work_->setting.flushed = placement_->flushed_ranges();
  work_->setting.find_keyspace = [placement = placement_](std::string_view name) {
    return placement->find_keyspace(name);
  };
  for (const TxnJob& job : jobs) kv::name_keys(job.program->request, work_->setting, work_->data);
}

// --- Locks and data --------------------------------------------------------------------------------------------------

bool TxnBatch::has_locked(const std::string& key) const {
  const auto has_key = [&](const api::KeyRange& range) { return engine::is_within(key, range.start, range.end); };
  return locked_keys_.contains(key) || std::ranges::any_of(locked_ranges_, has_key);
}

Result<std::vector<TxnBatch::Question>> TxnBatch::take_questions() {
  kv::Misses misses = work_->data.take_misses();
  std::map<GroupId, kv::Lock> locks;
  std::map<GroupId, kv::Fetch> fetches;
  if (participants_.empty()) locks[id_.group];  // its Decide needs a lock
  std::map<GroupId, size_t> asked_bytes;
  locked_keys_.reserve(locked_keys_.size() + misses.keys.size());
  for (const auto& [key, needs_value] : misses.keys) {
    const bool is_locked = has_locked(key);
    const GroupId owner = placement_->owner_of(key);
    if ((asked_bytes[owner] += key.size()) > kAskedBytesMax) continue;
    (is_locked ? fetches[owner].keys : locks[owner].keys).push_back({key, needs_value});
    if (!is_locked) locked_keys_.insert(key), locked_bytes_ += key.size();
  }
  asked_.insert(asked_.end(), std::make_move_iterator(misses.keys.begin()), std::make_move_iterator(misses.keys.end()));
  for (const api::KeyRange& range : misses.ranges) {
    const std::vector<Placement::Piece> pieces = placement_->pieces_of(range);
    if (pieces.empty()) return no_owner();
    for (const Placement::Piece& piece : pieces) locks[piece.group].ranges.push_back(piece.range);
    locked_ranges_.push_back(range);
    work_->data.add_locked(range);
  }
  std::set<KeyspaceId> searched;
  for (const auto& [claim, keyspace] : misses.claims) {
    const std::vector<Placement::Piece> pieces = placement_->pieces_of(api::keyspace_range(keyspace));
    if (pieces.empty()) return no_owner();
    const bool is_first = searched.insert(keyspace.id).second;
    for (const Placement::Piece& piece : pieces) {
      kv::Lock& lock = locks[piece.group];
      if (is_first) lock.searched.push_back(piece.range);
      if (lock.keys.empty() || lock.keys.back().key != claim) lock.keys.push_back({claim});
    }
    locked_bytes_ += claim.size();
  }
  for (kv::Misses::Span& span : misses.spans) {
    if (peeks_.is_unconfirmed(span.key)) continue;  // nothing would confirm the parts; a later run misses them again
    if (span.wanted.is_of_parts) {
      fetches[placement_->owner_of(span.key)].spans.push_back(std::move(span.wanted));
      continue;
    }
    const std::vector<Placement::Piece> pieces = placement_->pieces_of(span.wanted.range);
    for (const Placement::Piece& piece : pieces) {
      fetches[piece.group].spans.push_back({false, piece.range, span.wanted.bytes_max / pieces.size()});
    }
  }
  if (locks.contains(kNoGroup) || fetches.contains(kNoGroup)) return no_owner();
  if (locked_bytes_ > kLockedBytesMax) return beyond_limit("have keys of", kLockedBytesMax);
  add_peeks(locks, fetches);
  unanswered_fetches_ += fetches.size();

  const bool grows =
      !std::ranges::all_of(jobs, [](const TxnJob& job) { return api::erases_only(job.program->request.commands); });
  std::vector<Question> questions;
  for (auto& [group, fetch] : fetches) {
    fetch.id = id_;
    fetch.after = participants_[group].position.index;
    FLUX_TRY(std::string request, kv::encode_step(std::move(fetch)));
    questions.push_back({.group = group, .request = std::move(request)});
  }
  for (auto& [group, lock] : locks) {
    lock.id = id_;
    lock.age = age_;
    lock.gives_up = jobs.size() > 1 && !is_patient;
    FLUX_TRY(std::string request, kv::encode_step(std::move(lock), grows));
    questions.push_back({.group = group, .request = std::move(request), .is_lock = true});
  }
  for (const Question& question : questions) ++participants_[question.group].unanswered;
  return questions;
}

// A group answers a Fetch only if the batch has a lock there.
void TxnBatch::add_peeks(const std::map<GroupId, kv::Lock>& locks, std::map<GroupId, kv::Fetch>& fetches) {
  const auto suits = [this](const std::pair<const GroupId, kv::Lock>& each) {
    const auto participant = participants_.find(each.first);
    return participant != participants_.end() && participant->second.lock_version != Version() &&
           each.second.ranges.empty() && each.second.keys.size() <= kPeekedKeysMax;
  };
  // A slow run would take longer than the Locks, and only a Lock tells the claims of a key.
  has_peeked_ = !locks.empty() && peeking_rounds_ < kPeekingRoundsMax && jobs.front().slow_runs == 0 &&
                work_->data.unique_indexes().empty() && std::ranges::all_of(locks, suits);
  if (!has_peeked_) return;
  ++peeking_rounds_;
  for (const auto& [group, lock] : locks) {
    for (const kv::WantedKey& each : lock.keys) fetches[group].keys.push_back(each), peeks_.add(each.key);
  }
}

Status TxnBatch::take_answer(GroupId group, bool is_lock, const api::WriteReply& reply) {
  FLUX_RETURN_IF_ERROR(reply.status);
  const api::CommandResult& result = reply.results.front();
  if (result.code != ErrorCode::kOk) return {result.code, result.value};
  FLUX_TRY(const kv::Fetched fetched, read_fields<kv::Fetched>(result.value, "the answer to a Lock"));
  Participant& participant = participants_.at(group);
  --participant.unanswered;
  if (!is_lock) --unanswered_fetches_;
  for (const kv::Fetched::Key& each : fetched.keys) peeks_.note(each, is_lock);
  // A script may not need the values that it declares, nor all that a void run has missed.
  const bool are_needed =
      jobs.size() == 1 && runs > runs_when_named_ && work_->data.bytes() < api::kFetchedBytesMax / 2;
  if (result.value.size() >= kv::kFetchedBytesTarget && (are_needed || fetched.keys.size() > kManyKeys))
    asks_again_ = true;
  if (participant.lock_version != Version() && participant.lock_version != fetched.lock_version) {
    return {ErrorCode::kUnavailable, "a lock of the transaction was removed"};
  }
  participant.lock_version = fetched.lock_version;
  newest_age = std::max(newest_age, fetched.newest_age);
  work_->may_patch = work_->may_patch && fetched.abilities.takes_patches;
  kv::BatchSetting& setting = work_->setting;
  if (group == id_.group) setting.lock_version = fetched.lock_version;
  if (is_lock) {
    if (reply.position.index >= participant.position.index) participant.position = reply.position;
    setting.time.last = std::max(setting.time.last, fetched.version);
    setting.time.clock = std::max(setting.time.clock, fetched.clock);
    setting.time.is_repaired = wall_of(setting.time.last) > setting.time.clock + kRepairedAheadMinMs;
    setting.feeds.insert(setting.feeds.end(), fetched.feeds.begin(), fetched.feeds.end());
  }
  FLUX_RETURN_IF_ERROR(work_->data.add(fetched));
  return work_->data.bytes() <= api::kFetchedBytesMax ? Status() : beyond_limit("read", api::kFetchedBytesMax);
}

// A run would find the keys that an answer has left out, too, but takes much longer.
bool TxnBatch::needs_more() {
  const bool is_stale = !std::exchange(peeks_, {}).are_confirmed();
  if (is_stale) {
    FLUX_PROBE("a key has changed between its peek and its Lock");
    peeking_rounds_ = kPeekingRoundsMax;
    runs_when_named_ = runs;
    work_->data = {};
    for (const api::KeyRange& range : locked_ranges_) work_->data.add_locked(range);
    for (const TxnJob& job : jobs) kv::name_keys(job.program->request, work_->setting, work_->data);
  }
  if (std::exchange(asks_again_, false)) {
    FLUX_PROBE("a batch asks again for the keys that an answer has left out");
    for (const kv::WantedKey& each : asked_) work_->data.need_key(each.key, each.needs_value);
  }
  asked_.clear();
  return work_->data.need_rest();
}

bool TxnBatch::is_waiting() const {
  return std::ranges::any_of(participants_, [](const auto& each) { return each.second.unanswered > 0; });
}

std::vector<GroupId> TxnBatch::groups() const {
  std::vector<GroupId> all;
  for (const auto& [group, participant] : participants_) all.push_back(group);
  return all;
}

kv::Misses TxnBatch::named_by(const TxnJob& job) const {
  kv::BatchData none;
  kv::name_keys(job.program->request, work_->setting, none);
  return none.take_misses();
}

bool TxnBatch::needs_silent_group(const TxnJob& job) const {
  const kv::Misses named = named_by(job);
  return !named.ranges.empty() || std::ranges::any_of(named.keys, [&](const auto& each) {
    const auto participant = participants_.find(placement_->owner_of(each.key));
    return participant != participants_.end() && participant->second.unanswered > 0;
  });
}

bool TxnBatch::needs_one_of(const TxnJob& job, std::span<const std::string_view> keys) const {
  const kv::Misses named = named_by(job);
  return !named.ranges.empty() || std::ranges::any_of(named.keys, [&](const auto& each) {
    return std::ranges::binary_search(keys, std::string_view(each.key));
  });
}

bool TxnBatch::conflicts_with(const TxnJob& job) const {
  const kv::Misses named = named_by(job);
  return !named.ranges.empty() ||
         std::ranges::any_of(named.keys, [&](const auto& each) { return has_locked(each.key); });
}

// --- The commit ------------------------------------------------------------------------------------------------------

Result<TxnBatch::Commit> TxnBatch::make_commit(TxnRun& run, std::vector<kv::BatchId> forgotten) const {
  kv::Decide decide{.id = id_, .decision = {.time = work_->setting.time}, .forgotten = std::move(forgotten)};
  for (const auto& [group, participant] : participants_) {
    const ConfigNum born = group == id_.group ? id_.born : placement_->born_of(group);
    decide.decision.shares.push_back({group, born, participant.lock_version, participant.writer->share()});
  }
  Commit commit;
  FLUX_TRY(commit.replies, make_replies(run, decide.decision.time));
  size_t reply_bytes = 0;
  for (const Logged& logged : commit.replies) reply_bytes += logged.request.size();
  Result<std::string> request = kv::encode_step(std::move(decide));
  if (!request.ok() || reply_bytes + request->size() > api::kRequestBytesMax) {
    return beyond_limit("return (and before cluster version 3, also write)", api::kRequestBytesMax);
  }
  commit.decide = *std::move(request);
  return commit;
}

void TxnBatch::divide_effects(TxnRun& run, size_t prepare_bytes) {
  size_t bytes = run.effect_bytes;
  for (const TxnRun::Answer& answer : run.answers) bytes += bytes_of(answer.reply);
  for (auto& [group, participant] : participants_)
    participant.writer.emplace(bytes > prepare_bytes ? std::min(prepare_bytes, kPrepareBytesMax) : 0);
  const auto add = [&](GroupId group, kv::Effect effect) {
    const auto participant = participants_.find(group);
    FLUX_CHECK(participant != participants_.end(), "a batch has changed a key that it has not locked");
    participant->second.effects.push_back(std::move(effect));
  };
  for (kv::Effect& effect : std::exchange(run.effects, {})) {
    if (effect.kind != kv::Effect::Kind::kClear) {
      const GroupId owner = placement_->owner_of(effect.key);
      add(owner, std::move(effect));
      continue;
    }
    for (const Placement::Piece& piece : placement_->pieces_of({effect.key, effect.name})) {
      effect.key = piece.range.start;
      effect.name = piece.range.end;
      add(piece.group, effect);
    }
  }
}

// Effects are encoded only when they are sent, so their memory goes as that of the groups grows.
Result<std::optional<std::string>> TxnBatch::next_prepare(GroupId group) {
  Participant& participant = participants_.at(group);
  kv::ShareWriter& writer = *participant.writer;
  for (; !participant.effects.empty() && writer.piece_count() < 2; participant.effects.pop_front()) {
    kv::Effect& effect = participant.effects.front();
    if (!effect.shared_value.empty()) effect.value = effect.shared_value.view();
    writer.add(effect);
  }
  if (writer.piece_count() == 0) return std::optional<std::string>();
  const std::string piece = writer.take_piece();
  FLUX_TRY(std::string request,
           kv::encode_step(kv::Prepare{id_, participant.lock_version, participant.prepares++, piece}));
  return std::optional(std::move(request));
}

// Also advances `time` to the last request that has succeeded.
Result<std::vector<TxnBatch::Logged>> TxnBatch::make_replies(TxnRun& run, kv::CommitTime& time) const {
  std::vector<api::Position> positions;
  for (const auto& [group, participant] : participants_) positions.push_back(participant.position);
  std::vector<Logged> all;
  size_t effects_before = 0;
  for (size_t i = 0; i < run.answers.size(); ++i) {
    api::WriteReply& reply = run.answers[i].reply;
    const bool has_effects = std::exchange(effects_before, run.answers[i].effects_end) != run.answers[i].effects_end;
    if (!run.answers[i].awaits_commit()) continue;
    if (reply.status.ok()) time.last = reply.position.version;
    const api::SessionRef session = reply.status.ok() ? jobs[i].session : api::SessionRef();
    const std::optional<api::Origin>& origin = jobs[i].origin;
    const bool is_awaited = session.client != 0 || !reply.status.ok() ||
                            (origin && (has_effects || bytes_of(reply) <= kLoggedReadBytesMax));
    const bool logs_results =
        is_awaited && (work_->setting.version < kVersion3 || bytes_of(reply) <= kv::kLoggedResultBytesMax);
    Logged& logged = all.emplace_back();
    logged.has_failed = !reply.status.ok();
    if (!logs_results) logged.reply = {.results = std::exchange(reply.results, {})};
    std::string results;
    api::encode_results(results, reply);
    api::append_lineage(results, reply.position, positions);
    Result<std::string> request = kv::encode_step(kv::Reply{results, session});
    if (!request.ok()) return beyond_limit("return", api::kRequestBytesMax);
    if (is_awaited && origin) {
      api::append_with_origin(logged.request, *request, *origin);
    } else {
      logged.request = *std::move(request);
    }
  }
  return all;
}

}  // namespace flux::node
