#include "node/control/shard_mover.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "base/log.h"
#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"
#include "node/control/standby_changes.h"

namespace flux::node {
namespace {

// After each chunk a copy pauses for this many times the duration of the chunk. So it uses a fifth of the machine, and
// less while the machine is busy.
constexpr int64_t kRests = 4;
constexpr Micros kRestMost = Millis(1'000);
// How often a copy that has caught up asks for changes, until the shard is handed over.
constexpr Micros kFollow = Millis(20);
// The pause before the next request to a source that could not be reached, or has not applied the configuration yet. It
// doubles up to kRetryMost. After a hand-over the first kQuickRetries pauses stay short, because clients are waiting.
constexpr Micros kRetry = Millis(4);
constexpr Micros kRetryMost = Millis(500);
constexpr uint32_t kQuickRetries = 16;
constexpr Micros kProgressEvery = Millis(500);
// However small a shard is, its copy may try to catch up for this many full chunks.
constexpr uint64_t kCatchUpChunksMin = 16;

// One chunk is under way at a time, so on long links its size decides the speed.
constexpr uint64_t kChunkBytesPerMicro = 32;
constexpr uint64_t kChunkBytesMax = 4_MiB;
constexpr uint64_t kChasingChunkBytes = 12_MiB;
// A generation has a version and a count.
constexpr size_t kGenerationBytesMin = 9;

struct ChunkBytes {
  uint64_t first_pass = 0;
  uint64_t changes = 0;
  uint64_t first_parts = 0;   // the number of parts in the first pass
  uint64_t erased_parts = 0;  // the same among the changes
  uint64_t all() const { return first_pass + changes; }
};

ChunkBytes bytes_of(const kv::ShardChunk& chunk) {
  ChunkBytes bytes;
  for (const kv::ChunkItem& item : chunk.items) {
    const bool is_change = chunk.from.has_passed(item.key, item.is_part);
    (is_change ? bytes.changes : bytes.first_pass) += item.key.size() + (item.record ? item.record->size() : 0);
    if (item.is_part && !is_change) ++bytes.first_parts;
    if (item.is_part && is_change && !item.record) ++bytes.erased_parts;
  }
  return bytes;
}

// Returns the home (types/record.h) of the value whose parts were being copied, if the chunk says that it was replaced.
// The new parts lie ahead, so a copy that is slower than the writer would never get past them.
std::optional<std::string> replaced_under(const kv::ShardChunk& chunk) {
  for (const kv::ChunkItem& item : chunk.items) {
    if (!item.is_prefix || !chunk.from.copies_parts || item.key.size() < kGenerationBytesMin) continue;
    std::string home = item.key.substr(0, item.key.size() - kGenerationBytesMin);
    if (chunk.from.copied_through.starts_with(home)) return home;
  }
  return std::nullopt;
}

// Returns the bytes of a chunk that count towards the rate. A queue adds parts ahead of the copy as fast as it erases
// them behind it, and would outrun the rate for ever. So each erased part lets another one pass for free.
uint64_t take_limited(const ChunkBytes& bytes, uint64_t& free_parts) {
  free_parts += bytes.erased_parts;
  const uint64_t free = std::min(free_parts, bytes.first_parts);
  free_parts -= free;
  return free == 0 ? bytes.first_pass : bytes.first_pass * (bytes.first_parts - free) / bytes.first_parts;
}

}  // namespace

void ShardMover::stop() {
  if (jobs_.empty()) return;
  jobs_.clear();
  ++leadership_;
}

ShardMover::Job* ShardMover::idle_job(ShardId shard) {
  Job& job = jobs_[shard];
  // A call ends when its connection is lost. So the connection is up, but the answer has not come in time.
  if (job.busy && host_.loop().now() >= job.call_until) {
    FLUX_PROBE("a call about a moving shard is not answered in time");
    job.busy = false;
    job.call_until = MonoTime::infinite();
  }
  return job.busy || host_.loop().now() < job.not_before ? nullptr : &job;
}

uint64_t ShardMover::begin_call(Job& job, GroupId asked) {
  job.busy = true;
  job.asked = asked;
  job.call = ++calls_;
  job.called_at = host_.loop().now();
  job.call_until = job.called_at + host_.control_options().request_timeout.get();
  return job.call;
}

bool ShardMover::end_call(ShardId shard, uint64_t call) {
  const auto job = jobs_.find(shard);
  if (job == jobs_.end() || job->second.call != call || !job->second.busy) return false;
  job->second.call_until = MonoTime::infinite();
  job->second.busy = false;
  return true;
}

Micros ShardMover::pause_after_failure(Job& job) {
  const uint32_t quick = job.num == ConfigNum(0) ? 0 : kQuickRetries;
  const uint32_t failures = job.failures++;
  const uint32_t doublings = failures < quick ? 0 : std::min(failures - quick, 8u);
  return std::min(Micros(kRetry.count() << doublings), kRetryMost);
}

void ShardMover::retry_after(ShardId shard, Micros pause) {
  env::Loop& loop = host_.loop();
  jobs_[shard].not_before = loop.now() + pause;
  loop.call_after(pause, [this, alive = lifetime_.watch()] {
    if (*alive && actions_.leads()) reconcile();
  });
}

const ctrl::CopyShard* ShardMover::copy_action(ShardId shard) const {
  for (const ctrl::Action& action : host_.cluster_state()->actions) {
    const auto* copy = std::get_if<ctrl::CopyShard>(&action);
    if (copy != nullptr && copy->move.shard == shard && copy->move.to == replica_.id()) return copy;
  }
  return nullptr;
}

void ShardMover::reconcile() {
  if (actions_.waits_for_entry()) return;
  const GroupId self = replica_.id();
  const ClusterStatePtr cluster_state = host_.cluster_state();
  std::set<ShardId> copied;
  for (const ctrl::Action& action : cluster_state->actions) {
    if (const auto* copy = std::get_if<ctrl::CopyShard>(&action)) copied.insert(copy->move.shard);
  }
  // Most shards are only served.
  std::vector<kv::ShardInfo> shards;
  std::ranges::copy_if(replica_.state_machine().shards(), std::back_inserter(shards), [&](const kv::ShardInfo& each) {
    return each.state != kv::ShardState::kServing || each.migration_log || jobs_.contains(each.shard) ||
           copied.contains(each.shard);
  });
  for (const kv::ShardInfo& shard : shards) reconcile_shard(shard);
  for (const ctrl::Action& action : cluster_state->actions) {
    const auto* copy = std::get_if<ctrl::CopyShard>(&action);
    if (copy == nullptr || copy->move.to != self) continue;
    const bool staged = std::any_of(shards.begin(), shards.end(),
                                    [&](const kv::ShardInfo& shard) { return shard.shard == copy->move.shard; });
    if (!staged) stage(*copy);
  }
  std::erase_if(jobs_, [&](const auto& job) {
    const bool known =
        std::any_of(shards.begin(), shards.end(), [&](const kv::ShardInfo& shard) { return shard.shard == job.first; });
    return !known && !job.second.busy && copy_action(job.first) == nullptr;
  });
}

void ShardMover::reconcile_shard(const kv::ShardInfo& shard) {
  if (const auto job = jobs_.find(shard.shard); job != jobs_.end() && job->second.busy) {
    // Operators are told only if this lasts (Trouble). The work below goes on, because idle_job() ends a call that
    // takes too long.
    const GroupId asked = job->second.asked;
    const bool own = asked == replica_.id();
    const std::string what = own ? fmt::format("group {} cannot store shard {}", asked, shard.shard)
                                 : fmt::format("shard {} waits for group {}", shard.shard, asked);
    const char* const why = own ? "too few of its nodes can write their logs" : "it does not answer";
    blocked(shard.shard, cause_of(what, Status(ErrorCode::kUnavailable, why), asked));
  }
  switch (shard.state) {
    case kv::ShardState::kServing:
      return keep_migration_log(shard);
    case kv::ShardState::kPulling:
      return pull(shard, shard.since);
    case kv::ShardState::kGcing:
      return release(shard);
    case kv::ShardState::kStaged: {
      const ctrl::CopyShard* action = copy_action(shard.shard);
      if (action != nullptr && action->plan.value() == shard.plan && action->step == shard.step) {
        return pull(shard, ConfigNum(0));
      }
      // Keep the copy if its step is only paused, or was handed over in a configuration that this group has yet to
      // apply.
      const ClusterState::Found open = host_.cluster_state()->open_step([&](const ctrl::Step& step) {
        const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
        return move != nullptr && move->shard == shard.shard && move->to == replica_.id();
      });
      if (open.plan != nullptr && open.plan->id.value() == shard.plan) return;
      return propose(shard.shard, kv::EndStaging{.shard = shard.shard, .plan = shard.plan, .step = shard.step},
                     kRetryMost);
    }
    case kv::ShardState::kErasing:
      return propose(shard.shard,
                     kv::EraseSome{.shard = shard.shard, .keys_max = host_.control_options().shard_erase_keys},
                     kRetryMost);
    case kv::ShardState::kBePulling: {
      // The destination settles only after the release, so a failover has lost that.
      const auto& progress = host_.cluster_state()->progress;
      if (!progress.contains(shard.peer) ||
          (progress.at(shard.peer).settled < shard.since && !is_planted("shard_let_go_too_early")))
        return;
      return propose(shard.shard, kv::Release{.shard = shard.shard, .num = shard.since}, kRetryMost);
    }
  }
}

// The source keeps a migration log for as long as a destination copies from it.
void ShardMover::keep_migration_log(const kv::ShardInfo& shard) {
  const GroupId self = replica_.id();
  // A configuration that is still to be applied may split the shard, which a migration log would forbid for ever.
  const auto progress = host_.cluster_state()->progress.find(self);
  const bool is_behind = progress != host_.cluster_state()->progress.end() &&
                         replica_.state_machine().config_num() < progress->second.changed;
  bool is_superseded = false;
  for (const ctrl::Action& action : host_.cluster_state()->actions) {
    const auto* copy = std::get_if<ctrl::CopyShard>(&action);
    if (copy == nullptr || copy->move.shard != shard.shard || copy->move.from != self) continue;
    if (shard.migration_log && shard.migration_log->plan == copy->plan.value() &&
        shard.migration_log->step == copy->step)
      return;
    is_superseded = true;
    if (is_behind) break;
    return propose(shard.shard,
                   kv::BeginMigrationLog{.shard = shard.shard, .plan = copy->plan.value(), .step = copy->step}, kRetry);
  }
  if (!shard.migration_log) return;
  bool is_open = false;
  host_.cluster_state()->for_each_open_step([&](const ctrl::Plan& plan, const ctrl::Step& step) {
    const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
    const bool is_its_move = move != nullptr && move->shard == shard.shard && move->from == self;
    is_open = is_open || (is_its_move && plan.id.value() == shard.migration_log->plan);
  });
  if (is_open && !is_superseded) return;  // paused, or about to be handed over
  propose(
      shard.shard,
      kv::EndMigrationLog{.shard = shard.shard, .plan = shard.migration_log->plan, .step = shard.migration_log->step},
      kRetryMost);
}

void ShardMover::stage(const ctrl::CopyShard& action) {
  Job* job = idle_job(action.move.shard);
  if (job == nullptr) return;
  const ctrl::Config::Place place = host_.cluster_state()->config->place(action.move.shard);
  if (place.shard == nullptr) return;
  const auto at = static_cast<size_t>(place.shard - place.keyspace->shards.data());
  api::KeyRange range = place.keyspace->encoded_range(at);
  *job = {.trouble = std::move(job->trouble)};
  propose(action.move.shard,
          kv::BeginStaging{.shard = action.move.shard,
                           .start = std::move(range.start),
                           .end = std::move(range.end),
                           .from = action.move.from,
                           .plan = action.plan.value(),
                           .step = action.step},
          Millis(50));
  report(action.move.shard, action.plan, action.step, true);
}

void ShardMover::propose(ShardId shard, const kv::ShardCommand& command, Micros pause_if_refused) {
  Job* job = idle_job(shard);
  if (job == nullptr) return;
  job->busy = true;
  job->asked = replica_.id();
  actions_.propose(command, [this, shard, pause_if_refused, led = leadership_](const Status& status, bool) {
    if (led != leadership_) return;
    jobs_[shard].busy = false;
    if (!status.ok()) {
      blocked(shard,
              cause_of(fmt::format("group {} cannot change shard {}", replica_.id(), shard), status, replica_.id()));
      return retry_after(shard, pause_if_refused);
    }
    goes_on(shard);
    if (actions_.leads()) reconcile();
  });
}

// --- Copying ---------------------------------------------------------------------------------------------------------

void ShardMover::pull(const kv::ShardInfo& shard, ConfigNum num) {
  if (Job& known = jobs_[shard.shard]; known.num != num) {
    // The shard was just handed over: do not wait for the next attempt.
    known.num = num;
    known.complete_at = {};
    known.not_before = {};
    known.failures = 0;
  }
  Job* job = idle_job(shard.shard);
  if (job == nullptr) return;
  // The limit applies only to the first pass over the records. If it also delayed changes, a copy would never catch up
  // with a busy source.
  const Micros held_back = host_.copies_resume_at() - host_.loop().now();
  if (num == ConfigNum(0) && !shard.cursor.copied_all && !job->chased && held_back > Micros(0)) {
    return retry_after(shard.shard, held_back);
  }
  const uint64_t call = begin_call(*job, shard.peer);
  job->travel = travel_time(shard.peer);
  const uint64_t for_links = std::min(static_cast<uint64_t>(job->travel.count()) * kChunkBytesPerMicro, kChunkBytesMax);
  // A chunk becomes one entry, and the source may exceed what is asked for.
  const uint64_t wanted =
      std::min(job->chased ? portion(kChasingChunkBytes) : for_links, replica_.log().entry_bytes_max() / 3);
  const kv::ExportRequest request{.shard = shard.shard,
                                  .num = num,
                                  .plan = shard.plan,
                                  .step = shard.step,
                                  .from = shard.cursor,
                                  .bytes_max = std::max(host_.control_options().shard_chunk_bytes, wanted)};
  host_.pull_shard(shard.peer, request,
                   [this, alive = lifetime_.watch(), led = leadership_, call, shard](Result<kv::ShardChunk> chunk) {
                     if (!*alive || led != leadership_ || !end_call(shard.shard, call)) return;
                     pulled(shard, std::move(chunk));
                   });
}

void ShardMover::pulled(const kv::ShardInfo& shard, Result<kv::ShardChunk> chunk) {
  Job& job = jobs_[shard.shard];
  if (!chunk.ok()) {
    blocked(shard.shard, cause_of(fmt::format("group {} does not hand out shard {}", shard.peer, shard.shard),
                                  chunk.status(), shard.peer));
    return retry_after(shard.shard, pause_after_failure(job));
  }
  job.failures = 0;
  const bool nothing_new = chunk->from == chunk->next && !chunk->start_over;
  if (nothing_new && !chunk->frozen()) {
    goes_on(shard.shard);
    if (chunk->caught_up) {
      const bool first = !std::exchange(job.ready, true);
      report(shard.shard, ctrl::PlanId(shard.plan), shard.step, first);
    }
    return retry_after(shard.shard, kFollow);
  }
  job.busy = true;
  job.asked = replica_.id();
  import(shard.shard, shard.plan, shard.step, std::move(*chunk));
}

void ShardMover::import(ShardId shard, uint64_t plan, uint32_t step, kv::ShardChunk chunk) {
  // Nobody serves a frozen shard, so its last chunks may use the reserve.
  if (const Status space = replica_.check_space(chunk.frozen()); !space.ok())
    return imported(shard, space, chunk, false);
  auto kept =
      std::make_shared<kv::Import>(kv::Import{.shard = shard, .plan = plan, .step = step, .chunk = std::move(chunk)});
  actions_.propose(*kept, [this, kept, shard, led = leadership_](const Status& status, bool applied) {
    if (led == leadership_) imported(shard, status, kept->chunk, applied);
  });
}

void ShardMover::imported(ShardId shard, const Status& status, const kv::ShardChunk& chunk, bool applied) {
  Job& job = jobs_[shard];
  job.busy = false;
  if (!status.ok()) {
    blocked(shard,
            cause_of(fmt::format("group {} cannot store shard {}", replica_.id(), shard), status, replica_.id()));
    return retry_after(shard, kRetryMost);
  }
  goes_on(shard);
  const ChunkBytes bytes = bytes_of(chunk);
  const uint64_t limited = job.chased ? 0 : take_limited(bytes, job.free_parts);
  if (std::optional<std::string> home = replaced_under(chunk)) job.chased = std::move(home);
  if (job.chased && !(chunk.next.copies_parts && chunk.next.copied_through.starts_with(*job.chased)))
    job.chased.reset();
  if (applied) {
    job.keys += chunk.items.size();
    job.bytes += bytes.all();
    job.first_pass_bytes = chunk.start_over ? 0 : job.first_pass_bytes + bytes.first_pass;
    if (chunk.from.copied_all) job.catch_up_bytes += bytes.changes;
    if (!chunk.frozen()) host_.count_copied(limited);
  }
  if (const ctrl::CopyShard* action = copy_action(shard); action != nullptr) {
    const bool is_ready = chunk.caught_up || (chunk.next.copied_all && is_outrun(job));
    const bool first = is_ready && !std::exchange(job.ready, true);
    report(shard, action->plan, action->step, first);
    if (chunk.caught_up) return retry_after(shard, kFollow);
  }
  const bool may_rest = host_.control_options().move_bytes_per_second != 0;
  if (may_rest && !job.chased && !chunk.frozen() && !chunk.next.copied_all && !chunk.start_over) {
    // The time that the changes took earns no rest, or the migration log of a busy shard would overflow.
    const auto percent = static_cast<int64_t>(limited == bytes.all() ? 100 : 100 * limited / bytes.all());
    // On the links, the chunk has left the machines at rest.
    const Micros work = host_.loop().now() - job.called_at - job.travel;
    return retry_after(shard, std::clamp(work * kRests * percent / 100 - job.travel, Micros(0), kRestMost));
  }
  if (actions_.leads()) reconcile();
}

Micros ShardMover::travel_time(GroupId source) const {
  const ctrl::Group* const group = host_.cluster_state()->config->group(source);
  const bool is_here = group == nullptr || group->has(replica_.core().id());
  return replica_.core().commit_round_trip() + (is_here ? Micros(0) : host_.distances().to(group->leader));
}

// Once the changes have cost as much as the whole shard, more of them would not shorten the pause of the hand-over.
bool ShardMover::is_outrun(const Job& job) const {
  return job.catch_up_bytes >
         std::max(job.first_pass_bytes, kCatchUpChunksMin * host_.control_options().shard_chunk_bytes);
}

void ShardMover::report(ShardId shard, ctrl::PlanId plan, uint32_t step, bool phase_changed) {
  Job& job = jobs_[shard];
  const MonoTime now = host_.loop().now();
  const ClusterState& cluster_state = *host_.cluster_state();
  const auto found = cluster_state.plans.find(plan);
  if (found == cluster_state.plans.end() || step >= found->second.steps.size()) return;
  const ctrl::Step& known = found->second.steps[step];
  const std::string& reason = job.trouble.reason(known.reason);
  const bool says_new = reason != known.reason;
  if (known.phase == ctrl::StepPhase::kSettling) {
    if (says_new)
      actions_.report(ctrl::ReportProgress{.plan = plan, .step = step, .phase = known.phase, .reason = reason});
    return;
  }
  const ctrl::StepPhase phase = job.ready ? ctrl::StepPhase::kReady : ctrl::StepPhase::kCopying;
  const bool is_due = now >= job.report_after && job.keys != job.keys_reported;
  if (!phase_changed && known.phase == phase && !says_new && !is_due) return;
  job.report_after = now + kProgressEvery;
  job.keys_reported = job.keys;
  actions_.report(
      ctrl::ReportProgress{.plan = plan,
                           .step = step,
                           .phase = phase,
                           .bytes_done = job.bytes,
                           .bytes_total = job.ready ? job.bytes : 0,  // only the source knows how much is left
                           .keys_done = job.keys,
                           .reason = reason});
}

// --- Trouble ---

std::string ShardMover::name_of(ShardId shard) const {
  return fmt::format("group {}: the work on shard {}", replica_.id(), shard);
}

void ShardMover::blocked(ShardId shard, std::string cause) {
  jobs_[shard].trouble.blocked(host_.loop().now(), name_of(shard), std::move(cause));
  report_reason(shard);
}

void ShardMover::goes_on(ShardId shard) {
  jobs_[shard].trouble.goes_on(name_of(shard));
  report_reason(shard);
}

// Compares with what the controller has, not with the last report: that one may be lost, or an older one may overtake
// it.
void ShardMover::report_reason(ShardId shard) {
  const ClusterState::Found move = host_.cluster_state()->open_step([&](const ctrl::Step& step) {
    const auto* task = std::get_if<ctrl::MoveShard>(&step.task);
    return task != nullptr && task->shard == shard && task->to == replica_.id();
  });
  if (move.step == nullptr || jobs_[shard].trouble.reason(move.step->reason) == move.step->reason) return;
  report(shard, move.plan->id, static_cast<uint32_t>(move.step - move.plan->steps.data()), false);
}

void ShardMover::report_unapplied(ConfigNum num, const Trouble& trouble) {
  const ClusterStatePtr cluster_state = host_.cluster_state();
  cluster_state->for_each_open_step([&](const ctrl::Plan& plan, const ctrl::Step& step) {
    const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
    if (move == nullptr || move->to != replica_.id() || step.handed_over != num) return;
    const std::string& reason = trouble.reason(step.reason);
    if (reason == step.reason) return;
    actions_.report(ctrl::ReportProgress{.plan = plan.id,
                                         .step = static_cast<uint32_t>(&step - plan.steps.data()),
                                         .phase = step.phase,
                                         .reason = reason});
  });
}

// --- After the hand-over ---

void ShardMover::release(const kv::ShardInfo& shard) {
  Job* job = idle_job(shard.shard);
  if (job == nullptr) return;
  // After a failover the source's standbys might have the release, and those of this group only a part of the shard.
  if (job->complete_at == Index()) job->complete_at = replica_.state_machine().applied().index;
  const NodeId behind =
      standby_behind(replica_.core(), replica_.id(), *host_.cluster_state(), job->complete_at, host_.loop().now());
  if (behind != kNobody) {
    blocked(shard.shard,
            fmt::format("shard {} has moved, but its old copy stays until node {}, a standby, has the new one. "
                        "Start that node, or remove it.",
                        shard.shard, behind));
    return retry_after(shard.shard, kFollow);
  }
  const uint64_t call = begin_call(*job, shard.peer);
  host_.release_shard(
      shard.peer, shard.shard, shard.since,
      [this, alive = lifetime_.watch(), led = leadership_, call, id = shard.shard, num = shard.since,
       source = shard.peer](const Status& status) {
        if (!*alive || led != leadership_ || !end_call(id, call)) return;
        Job& at = jobs_[id];
        if (!status.ok()) {
          blocked(id, cause_of(fmt::format("shard {} has moved, but group {} cannot release it", id, source), status,
                               source));
          return retry_after(id, pause_after_failure(at));
        }
        at.failures = 0;
        propose(id, kv::Confirm{.shard = id, .num = num}, kRetry);
      });
}

}  // namespace flux::node
