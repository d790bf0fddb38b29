#include "node/replica/coordinator.h"

#include <algorithm>
#include <set>

#include "api/dropped_keyspace.h"
#include "api/elements.h"
#include "api/errors.h"
#include "api/limits.h"
#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"

namespace flux::node {
namespace {

using CatchUp = TxnJob::CatchUp;
using Phase = TxnBatch::Phase;

constexpr size_t kBatchJobsMax = 1'024;
// It holds about 20 of BullMQ's scripts. Larger batches work a backlog off faster, but let a short queue run empty,
// after which that worker fetches its jobs one by one.
constexpr size_t kBatchBytesTarget = 768_KiB;
constexpr Micros kCoordinatorTick = Millis(20);
// After this time the next batch no longer waits.
constexpr Micros kSlowBatchAfter = Millis(100);
// The pause grows by this with each failure of a batch, up to kSlowBatchAfter.
constexpr Micros kFailurePause = Millis(10);
// After so many runs, the requests before the first miss commit without the others.
constexpr uint32_t kSharedRunsMax = 8;
// Earlier runs have too few examples, and most scripts need no more.
constexpr uint32_t kFirstGuessingRun = 3;
// Beside those that are slow. More would make batches smaller, and each request dearer.
constexpr size_t kOverlappingBatchesMax = 2;
// A larger request is not searched for conflicts, and waits for the batches before it.
constexpr size_t kOverlappingBytesMax = 16_KiB;
// A keyspace that stays unknown for so many attempts is not new, but gone.
constexpr uint32_t kUnownedAttemptsMax = 8;

// Whether another attempt of the same request may succeed.
bool is_passing(const Status& why) {
  const ErrorCode code = why.code();
  return code != ErrorCode::kTooLarge && code != ErrorCode::kOutOfMemory && code != ErrorCode::kNoSpace &&
         code != ErrorCode::kCorruption && code != ErrorCode::kIo && code != ErrorCode::kNotFound &&
         !api::is_loading(why) && !api::is_no_replicas(why);
}

// The text of a script may be far longer than its keys.
size_t bytes_beside_scripts(const TxnJob& job) {
  size_t bytes = job.program->bytes.size();
  for (const api::Command& command : job.program->request.commands) {
    if (const auto* const script = std::get_if<api::Script>(&command)) bytes -= script->bytes.size();
  }
  return bytes;
}

bool may_overlap(const TxnJob& job, std::span<const TxnBatch* const> ahead) {
  return !job.is_alone && bytes_beside_scripts(job) <= kOverlappingBytesMax &&
         std::ranges::none_of(ahead, [&](const TxnBatch* batch) { return batch->conflicts_with(job); });
}

Status why_late(const TxnJob& job) {
  if (job.catch_up != CatchUp::kDone) return keyspaces_not_known();
  if (!job.has_run_late) return locked_for_too_long();
  return {ErrorCode::kTimeout,
          "the transaction did not get all its keys and elements from the groups, or its writes to them, in time "
          "(--request-timeout); nothing was written"};
}

}  // namespace

MonoTime end_of_patience(const WriteWaiter& waiter, TxnHost& host) {
  return host.admission().grace().end_of(waiter.deadline) - host.replica_options().request_timeout.get() / 10;
}

// It leaves time for the commit.
MonoTime end_of_slow_run(const WriteWaiter& waiter, TxnHost& host) {
  return host.admission().grace().end_of(waiter.deadline) - host.replica_options().request_timeout.get() / 5;
}

Status locked_for_too_long() {
  return {ErrorCode::kTimeout,
          "a key is locked by a transaction, or its group has no quorum; nothing was written. See 'fluxctl txn list' "
          "and 'fluxctl status'"};
}

Coordinator::Coordinator(TxnHost& host, ReplicaContext& replica, Resolver& resolver, QuotaGuard& quotas, Writes writes)
    : host_(host),
      replica_(replica),
      resolver_(resolver),
      quotas_(quotas),
      rng_(replica.rng()),
      writes_(std::move(writes)),
      batch_jobs_max_(kBatchJobsMax) {}

Coordinator::~Coordinator() {
  lifetime_.end();
  for (const auto& [number, batch] : batches_) batch->work()->is_killed = true;
}

// --- Requests --------------------------------------------------------------------------------------------------------

void Coordinator::add(WaitingWrite write) {
  auto program = std::make_shared<TxnJob::Program>();
  program->asked = SharedBytes(std::move(write.request));
  program->bytes = program->asked.view();
  if (api::is_txn_step(program->bytes)) {
    program->bytes = std::get<kv::Run>(kv::step_of(program->bytes).value()).request;
  } else if (write.waiter.script_head != nullptr) {
    program->bytes = program->with_head = with_script_head(program->bytes, write.waiter.script_head);
  }
  program->time = host_.wall_now();
  program->seed = rng_.next();
  Status status = api::decode_one_request(program->bytes, program->request);
  if (status.ok() && !host_.scripting().make_engine)
    status = {ErrorCode::kUnsupported, "this node runs no transactions"};
  const api::SessionRef session = std::exchange(program->request.session, {});
  program->client = session.client;
  if (bytes_ >= host_.admission().queue_bytes_max())
    status = {ErrorCode::kOverloaded, "too many transactions are waiting"};
  std::string_view outer = program->asked.view();
  const std::optional<api::Origin> origin = api::take_origin(outer);
  TxnJob job{.waiter = std::move(write.waiter),
             .program = std::move(program),
             .origin = origin,
             .session = session,
             .age = replica_.state_machine().transactions().next_age()};
  ++count_;
  bytes_ += api::queued_bytes(job.program->bytes.size());
  job.waiter.allow_time_for(job.program->bytes.size(), host_.replica_options().request_timeout);
  if (job.lane() != 0) ++lanes_[job.lane()];
  job.waiter.waits.set(api::Wait::kLock, host_.loop().now());
  if (!status.ok()) return fail(job, status);
  if (flushes_all(job.program->request.commands)) job.catch_up = CatchUp::kWanted;
  queue_.push_back(std::move(job));
  queue_.back().catch_up == CatchUp::kWanted ? catch_up() : start_soon();
  if (!std::exchange(is_ticking_, true)) timer_.start(kCoordinatorTick, [this] { tick(); });
}

void Coordinator::catch_up() {
  if (is_catching_up_) return;
  for (TxnJob& job : queue_) {
    if (job.catch_up == CatchUp::kWanted) job.catch_up = CatchUp::kBegun, is_catching_up_ = true;
  }
  if (!is_catching_up_) return;
  host_.catch_up(lifetime_.guard([this](const Status& status) {
    is_catching_up_ = false;
    for (TxnJob& job : queue_) {
      if (job.catch_up == CatchUp::kBegun) job.catch_up = status.ok() ? CatchUp::kDone : CatchUp::kWanted;
    }
    if (!status.ok()) return;  // the next tick tries again
    catch_up();
    start_soon();
  }));
}

WriteWaiter Coordinator::release(TxnJob& job) {
  --count_;
  bytes_ -= api::queued_bytes(job.program->bytes.size());
  if (job.lane() != 0 && --lanes_.at(job.lane()) == 0) lanes_.erase(job.lane());
  return std::move(job.waiter);
}

WaitingWrite Coordinator::release_as_write(TxnJob& job) {
  return {.request = std::string(job.program->asked.view()), .waiter = release(job)};
}

void Coordinator::fail(TxnJob& job, const Status& why) {
  ++counts_.failed;
  job.waiter.slot.free();
  if (why.code() == ErrorCode::kWrongShard && job.waiter.may_reroute)
    return writes_.send_elsewhere(release_as_write(job));
  WriteWaiter waiter = release(job);
  answer_later(host_.loop(), std::move(waiter.done), {.status = why, .stages = {.wait = count_wait(waiter, host_)}});
}

void Coordinator::put_back(std::vector<TxnJob>& jobs, size_t from) {
  for (; jobs.size() > from; jobs.pop_back()) queue_.push_front(std::move(jobs.back()));
  start_soon();
}

// The data of the jobs that are put back was fetched in vain. With large values, each batch of a long queue would fetch
// far more than it commits.
void Coordinator::keep_first(TxnBatch& batch, size_t count) {
  const bool is_large = batch.work()->data.bytes() >= portion(kv::kFetchedBytesTarget);
  if (count == batch.jobs.size()) {
    batch_jobs_max_ = std::min(is_large ? batch_jobs_max_ + 1 : 2 * batch_jobs_max_, kBatchJobsMax);
  } else if (is_large) {
    FLUX_PROBE("batches get smaller, because their values are large");
    batch_jobs_max_ = std::max(count, batch.jobs.size() / 4);
  }
  put_back(batch.jobs, count);
}

std::vector<WaitingWrite> Coordinator::take_all() {
  while (!batches_.empty()) {
    for (TxnJob& job : abort(*batches_.begin()->second)) queue_.push_back(std::move(job));
  }
  std::vector<WaitingWrite> all;
  for (TxnJob& job : std::exchange(queue_, {})) all.push_back(release_as_write(job));
  std::ranges::sort(all, {}, [](const WaitingWrite& write) { return write.waiter.number; });
  return all;
}

// --- Locking ---------------------------------------------------------------------------------------------------------

TxnBatch* Coordinator::find(uint64_t number) {
  const auto found = batches_.find(number);
  return found != batches_.end() ? found->second.get() : nullptr;
}

// In another turn, so that the requests of this one share a batch.
void Coordinator::start_soon() {
  if (queue_.empty() || std::exchange(is_starting_, true)) return;
  host_.loop().post(lifetime_.guard([this] { is_starting_ = false, start_next(); }));
}

void Coordinator::start_next() {
  if (queue_.empty() || !replica_.leads_with_newest_state()) return;
  std::set<uint64_t> busy_lanes;
  std::vector<const TxnBatch*> ahead;
  for (const auto& [number, batch] : batches_) {
    if (!batch->is_slow && (!batch->jobs.empty() || is_near_quota_)) ahead.push_back(batch.get());
  }
  if (ahead.size() >= (is_near_quota_ || quotas_.has_quotas() ? 1 : kOverlappingBatchesMax)) return;
  for (const auto& [number, batch] : batches_) {
    for (const TxnJob& job : batch->jobs) busy_lanes.insert(job.lane());
  }
  std::vector<TxnJob> jobs, passed;
  std::set<std::pair<uint64_t, uint64_t>> in_sessions;
  for (size_t bytes = 0; !queue_.empty() && jobs.size() < batch_jobs_max_; queue_.pop_front()) {
    TxnJob& job = queue_.front();
    const bool awaits_controller = job.catch_up != CatchUp::kDone;
    if (awaits_controller) busy_lanes.insert(job.lane());
    const bool is_behind = awaits_controller || (job.lane() != 0 && busy_lanes.contains(job.lane()));
    // No request passes one that waits for a batch ahead, so none starves.
    if (!ahead.empty() && (is_behind || !may_overlap(job, ahead))) break;
    if (!is_behind) bytes += job.program->bytes.size();
    if (!is_behind && !jobs.empty() && (job.is_alone || jobs.front().is_alone || bytes > portion(kBatchBytesTarget)))
      break;
    // A repeated request must find the reply of its first copy.
    if (!is_behind && job.session.client != 0 && !in_sessions.emplace(job.session.client, job.session.sequence).second)
      break;
    // The quotas judge a request only now, when they have counted the batches before it.
    if (!is_behind && quotas_.has_quotas() && api::is_txn_step(job.program->asked.view())) {
      if (!jobs.empty() && quotas_.is_ahead_of_measure()) break;
      if (const Status room = quotas_.check_transaction(job.program->request.view()); !room.ok()) {
        fail(job, room);
        continue;
      }
    }
    (is_behind ? passed : jobs).push_back(std::move(job));
  }
  for (; !passed.empty(); passed.pop_back()) queue_.push_front(std::move(passed.back()));
  is_near_quota_ = quotas_.is_near_step();
  if (jobs.empty()) return;
  if (!ahead.empty()) FLUX_PROBE("batches with different keys overlap");
  start(std::move(jobs), {});
}

void Coordinator::start(std::vector<TxnJob> jobs, Attempt attempt) {
  const kv::StateMachine& machine = replica_.state_machine();
  const bool has_shards = std::ranges::any_of(machine.shards(), &kv::ShardInfo::served);
  for (TxnJob& job : std::exchange(jobs, {})) {
    if (!has_shards) {
      fail(job, {ErrorCode::kWrongShard, "the group serves no keys"});
    } else {
      is_late(job) ? fail(job, why_late(job)) : jobs.push_back(std::move(job));
    }
  }
  if (jobs.empty()) return start_soon();
  const kv::BatchId id{.group = replica_.id(),
                       .born = replica_.born(),
                       .recoveries = machine.epoch().recoveries,
                       .term = replica_.term(),
                       .number = next_number_++};
  TxnBatch& batch = *(batches_[id.number] = std::make_unique<TxnBatch>(id, std::move(jobs), host_.placement()));
  batch.work()->setting.imports = replica_.state_machine().epoch().imports;
  batch.work()->setting.version = std::max(kVersion2, machine.cluster_version());
  batch.is_slow = attempt.is_slow;
  batch.is_patient = attempt.is_patient;
  batch.failures = attempt.failures;
  ask(batch);
}

void Coordinator::ask(TxnBatch& batch) {
  batch.phase = Phase::kLocking;
  batch.since = host_.loop().now();
  batch.first_answer_after.reset();
  for (TxnJob& job : batch.jobs) job.waiter.waits.set(api::Wait::kLock, batch.since);
  Result<std::vector<TxnBatch::Question>> questions = batch.take_questions();
  if (!questions.ok()) {
    // A node that has just started may lead before it knows any keyspace. Such attempts prove nothing.
    if (host_.placement()->flushed_ranges().empty()) batch.failures = 0;
    const bool gives_up = questions.status().code() == ErrorCode::kWrongShard && batch.failures >= kUnownedAttemptsMax;
    return on_failure(batch, gives_up ? api::dropped_keyspace() : questions.status());
  }
  for (TxnBatch::Question& question : *questions) {
    host_.send_step(
        question.group, std::move(question.request),
        lifetime_.guard([this, number = batch.id().number, group = question.group, is_lock = question.is_lock](
                            const api::WriteReply& reply) { on_answer(number, group, is_lock, reply); }));
  }
}

void Coordinator::on_answer(uint64_t number, GroupId group, bool is_lock, const api::WriteReply& reply) {
  TxnBatch* const batch = find(number);
  if (batch == nullptr || batch->phase != Phase::kLocking) return;
  if (is_lock && reply.status.ok() && reply.results.front().code == ErrorCode::kTimeout) {
    FLUX_PROBE("a batch meets a key that stays locked");
    Result<api::Strings> keys = api::read_strings(reply.results.front().value, SIZE_MAX);
    if (keys.ok()) std::ranges::sort(*keys);
    if (keys.ok() && split(*batch, [&](const TxnJob& job) { return batch->needs_one_of(job, *keys); })) return;
    batch->is_patient = true;
    return restart(*batch);
  }
  if (const Status status = batch->take_answer(group, is_lock, reply); !status.ok()) return on_failure(*batch, status);
  replica_.state_machine().transactions().note_age({.time = batch->newest_age});
  // A short request, such as RENAME, may have as much to do as a large one.
  const size_t fetched = batch->work()->data.bytes();
  for (TxnJob& job : batch->jobs) job.waiter.allow_time_for(fetched, host_.replica_options().request_timeout);
  if (!batch->first_answer_after) batch->first_answer_after = host_.loop().now() - batch->since;
  if (!batch->is_waiting()) return batch->needs_more() ? ask(*batch) : run(*batch);
  if (batch->may_run_ahead()) run_ahead(*batch);
}

// --- Running ---------------------------------------------------------------------------------------------------------

// The lock of the request's key keeps its other copies out, and its session in this group.
bool Coordinator::answer_from_session(TxnJob& job) {
  if (job.session.client == 0) return false;
  kv::StateMachine& machine = replica_.state_machine();
  const api::DecodedRequest& request = job.program->request;
  const api::CommandScope scope = request.commands.empty() ? api::CommandScope() : api::scope_of(request.commands[0]);
  if (scope.keys().empty()) return fail(job, invalid_argument("a request of a session must begin with its key")), true;
  if (!machine.serves(api::encoded_key(request.keyspace, scope.keys().front().key)))
    return fail(job, {ErrorCode::kWrongShard, "the session has moved with its key"}), true;
  api::WriteReply reply;
  const Result<bool> is_answered = machine.has_answered(job.session, reply);
  if (!is_answered.ok()) return fail(job, is_answered.status()), true;
  if (!*is_answered) return false;
  WriteWaiter waiter = release(job);
  waiter.slot.free();
  answer_later(host_.loop(), std::move(waiter.done), std::move(reply));
  return true;
}

void Coordinator::run(TxnBatch& batch) {
  for (TxnJob& job : std::exchange(batch.jobs, {})) {
    if (!answer_from_session(job)) batch.jobs.push_back(std::move(job));
  }
  if (batch.jobs.empty()) return restart(batch);
  batch.phase = Phase::kRunning;
  ++batch.runs;
  TxnWork& work = *batch.work();
  work.programs.clear();
  for (TxnJob& job : batch.jobs) {
    work.programs.push_back(job.program);
    job.waiter.waits.set(api::Wait::kNone, host_.loop().now());
  }
  if (batch.jobs.front().slow_runs >= kRunsOnLoop) return run_on_thread(batch, limits_of(batch));
  const env::ScopedActivity activity(host_.loop(), {"running transactions", replica_.id()});
  on_run(batch, work.run(host_.loop(), limits_of(batch), host_.script_engine(), replica_.engine()));
}

// The batch stays in its phase, because only the misses of this run count.
void Coordinator::run_ahead(TxnBatch& batch) {
  FLUX_PROBE("a batch runs ahead of its Locks");
  const env::ScopedActivity activity(host_.loop(), {"running transactions", replica_.id()});
  if (batch.work()->run(host_.loop(), limits_of(batch), host_.script_engine(), replica_.engine()).has_missed)
    ask(batch);
}

TxnWork::Limits Coordinator::limits_of(const TxnBatch& batch) const {
  return {.until = host_.loop().precise_now() + kEntryOnLoopMax,
          .time_max = kScriptOnLoopMax,
          .steps_max = host_.replica_options().script_steps_on_loop_max,
          .is_out_of_memory = !replica_.may_grow(),
          .copies = commit_copies(),
          .waits_for_keyspaces = batch.failures < kUnownedAttemptsMax,
          .guesses = batch.runs >= kFirstGuessingRun && batch.jobs.front().may_guess};
}

void Coordinator::run_on_thread(TxnBatch& batch, TxnWork::Limits limits) {
  FLUX_PROBE("a slow transaction runs on the thread");
  batch.is_slow = true;
  start_soon();
  const ReplicaOptions& options = host_.replica_options();
  limits.is_on_thread = true;
  limits.room = host_.admission().room();
  limits.steps_max = options.script_steps_max;
  const MonoTime until = end_of_slow_run(batch.jobs.front().waiter, host_);
  const auto ran = std::make_shared<TxnRun>();
  auto task = [ran, limits, until, work = batch.work(), &loop = host_.loop(), &engine = replica_.engine(),
               make_engine = host_.scripting().make_engine]() mutable {
    limits.time_max = until - loop.precise_now();
    *ran = work->run(loop, limits, *make_engine(), engine);
  };
  auto done = [this, alive = lifetime_.watch(), ran, number = batch.id().number] {
    TxnBatch* const same = *alive ? find(number) : nullptr;
    if (same == nullptr) return;
    const bool is_killed = same->work()->is_killed;
    if (!is_killed && !ran->lack_of_memory.ok()) {
      // The memory of other batches will be freed.
      return on_failure(*same, batches_.size() > 1 ? Status(ErrorCode::kOverloaded, "") : ran->lack_of_memory);
    }
    if (!is_killed && (!ran->has_stopped || ran->has_missed)) return on_run(*same, std::move(*ran));
    for (TxnJob& job : abort(*same)) fail(job, is_killed ? script_was_killed() : script_took_too_long());
    start_soon();
  };
  host_.scripting().thread->submit(host_.loop(), std::move(task), [] {}, std::move(done));
}

void Coordinator::on_run(TxnBatch& batch, TxnRun ran) {
  const bool has_run_often = batch.runs >= kSharedRunsMax;
  if (ran.has_missed && !(has_run_often && !ran.answers.empty())) {
    FLUX_PROBE("a batch lacks keys or parts, and runs again");
    if (has_run_often) batch.is_slow = true, keep_first(batch, 1);
    return ask(batch);
  }
  if (!ran.answers.empty()) return decide(batch, std::move(ran));
  if (ran.lacks_keyspace) {  // the node of its client may have a newer configuration
    batch.is_slow = true;
    put_back(batch.jobs, 1);
    return on_failure(batch, {ErrorCode::kWrongShard, "a keyspace is not known"});
  }
  TxnJob& slow = batch.jobs.front();
  slow.is_alone = ++slow.slow_runs >= kRunsOnLoop;
  if (!slow.is_alone || batch.jobs.size() == 1) return run(batch);
  std::vector<TxnJob> jobs = abort(batch);  // it must not keep the keys of the others
  put_back(jobs, 0);
}

// --- Deciding --------------------------------------------------------------------------------------------------------

void Coordinator::decide(TxnBatch& batch, TxnRun ran) {
  keep_first(batch, ran.answers.size());
  if (batch.groups().size() > 1 && !ran.answers.empty()) {  // one request is the sample for all
    const size_t sample = batch.id().number % ran.answers.size();
    const size_t begin = sample == 0 ? 0 : ran.answers[sample - 1].effects_end;
    crossing_.note(batch.jobs[sample].program->request,
                   std::span(ran.effects).first(ran.answers[sample].effects_end).subspan(begin), batch.placement(),
                   batch.jobs.size(), host_.loop().now());
  }
  const bool has_prepare = replica_.state_machine().cluster_version() >= kVersion3;
  batch.divide_effects(ran, has_prepare ? host_.replica_options().prepare_bytes : 0);
  batch.phase = Phase::kPreparing;
  batch.since = host_.loop().now();
  batch.ran = std::move(ran);
  prepare(batch, batch.groups());
}

void Coordinator::prepare(TxnBatch& batch, std::span<const GroupId> groups) {
  for (const GroupId group : groups) {
    Result<std::optional<std::string>> request = batch.next_prepare(group);
    if (!request.ok()) return on_failure(batch, request.status());
    if (!*request) continue;
    FLUX_PROBE("a large transaction sends its effects ahead");
    ++batch.preparing_groups;
    host_.send_step(group, std::move(**request),
                    lifetime_.guard([this, number = batch.id().number, group](const api::WriteReply& reply) {
                      on_prepared(number, group, reply);
                    }));
  }
  if (batch.preparing_groups == 0) propose(batch, std::move(batch.ran));
}

void Coordinator::on_prepared(uint64_t number, GroupId group, const api::WriteReply& reply) {
  TxnBatch* const batch = find(number);
  if (batch == nullptr || batch->phase != Phase::kPreparing) return;
  if (!reply.status.ok()) return on_failure(*batch, reply.status);
  const api::CommandResult& result = reply.results.front();
  if (!result.applied) return on_failure(*batch, {result.code, result.value});
  batch->note_prepared(group, reply.position.index);
  --batch->preparing_groups;
  prepare(*batch, {&group, 1});
}

void Coordinator::propose(TxnBatch& batch, TxnRun ran) {
  Result<TxnBatch::Commit> commit = batch.make_commit(ran, resolver_.take_finished());
  if (!commit.ok()) return on_failure(batch, commit.status());
  std::vector<TxnJob> committed;
  for (size_t i = 0; i < batch.jobs.size(); ++i) {
    const TxnRun::Answer& answer = ran.answers[i];
    answer.awaits_commit() ? committed.push_back(std::move(batch.jobs[i])) : fail(batch.jobs[i], answer.reply.status);
  }
  batch.jobs = std::move(committed);
  if (batch.jobs.empty()) return restart(batch);
  batch.phase = Phase::kDeciding;
  batch.replies = std::move(commit->replies);
  // It has no deadline: until its outcome is known, a Push must find the batch.
  WriteWaiter waiter{.deadline = MonoTime::infinite(), .only_in = batch.id().term, .may_reroute = false};
  waiter.done = [this, alive = lifetime_.watch(), &loop = host_.loop(),
                 number = batch.id().number](api::WriteReply reply) {
    loop.post([this, alive, number, reply = std::move(reply)] {
      if (*alive) on_decided(number, reply);
    });
  };
  writes_.submit({.request = std::move(commit->decide), .waiter = std::move(waiter)});
}

std::optional<size_t> Coordinator::decided_bytes(const kv::BatchId& id) const {
  const auto found = batches_.find(id.number);
  if (found == batches_.end() || found->second->id() != id || found->second->replies.empty()) return std::nullopt;
  size_t bytes = 0;
  for (const TxnBatch::Logged& each : found->second->replies) bytes += each.request.size();
  return bytes;
}

std::vector<Coordinator::Decided> Coordinator::take_decided(const kv::BatchId& id) {
  TxnBatch& batch = *find(id.number);
  std::vector<Decided> decided;
  for (size_t i = 0; i < batch.jobs.size(); ++i) {
    batch.jobs[i].waiter.request_apart = batch.jobs[i].program->asked;
    decided.push_back({.waiter = release(batch.jobs[i]), .logged = std::move(batch.replies[i])});
  }
  batch.jobs.clear();
  batch.replies.clear();
  ++counts_.batches;
  for (const Decided& each : decided) ++(each.logged.has_failed ? counts_.failed : counts_.committed);
  // Waiting in a queue that moves is no fault.
  const MonoTime deadline = host_.loop().now() + host_.replica_options().request_timeout.get();
  const uint64_t served = decided.front().waiter.number;
  for (TxnJob& job : queue_) {
    WriteWaiter& waiter = job.waiter;
    if (job.lane() != 0 && waiter.number > served) waiter.deadline = std::max(waiter.deadline, deadline);
  }
  start_soon();
  return decided;
}

void Coordinator::on_decided(uint64_t number, const api::WriteReply& reply) {
  TxnBatch* const batch = find(number);
  if (batch == nullptr) return;
  if (!batch->jobs.empty()) return on_failure(*batch, reply.status);  // it was not proposed
  // The state has the decision, or the participants learn from the next leader.
  batches_.erase(number);
  if (is_near_quota_) start_soon();
}

bool Coordinator::is_aborted(const kv::Push& push) {
  const kv::BatchId& id = push.id;
  if (id.born != replica_.born()) return id.born < replica_.born();
  // Only such a leader has applied every Decide that an earlier one could commit.
  if (!replica_.leads_with_newest_state()) return false;
  const kv::StateMachine& machine = replica_.state_machine();
  if (id.term > replica_.term() && id.recoveries >= machine.epoch().recoveries) return false;
  if (machine.transactions().decisions().contains(id)) return false;
  TxnBatch* const batch = find(id.number);
  if (batch == nullptr || batch->id() != id || batch->phase == Phase::kPausing) return true;
  // A batch that has all its locks waits for nobody.
  if (!push.wounds || (batch->phase != Phase::kLocking && !is_planted("wound_after_decide"))) return false;
  FLUX_PROBE("an older request wounds a batch");
  ++counts_.wounds;
  restart(*batch);
  return true;
}

// --- Other ends of a batch -------------------------------------------------------------------------------------------

// If a Finish is lost, its group asks.
void Coordinator::unlock(const TxnBatch& batch) {
  const std::string finish = kv::encode_step(kv::Finish{.id = batch.id()}).value();
  for (const GroupId group : batch.groups()) host_.send_step(group, finish, [](const api::WriteReply&) {});
}

std::vector<TxnJob> Coordinator::abort(TxnBatch& batch) {
  const bool may_commit = batch.phase == Phase::kDeciding && batch.jobs.empty();
  if (!may_commit && batch.phase != Phase::kPausing) unlock(batch);
  batch.work()->is_killed = true;
  std::vector<TxnJob> jobs = std::move(batch.jobs);
  batches_.erase(batch.id().number);
  return jobs;
}

void Coordinator::restart(TxnBatch& batch) {
  const Attempt attempt{.is_slow = batch.is_slow, .is_patient = batch.is_patient, .failures = batch.failures};
  std::vector<TxnJob> jobs = abort(batch);
  // Through the queue, it takes in the requests that have come meanwhile.
  attempt.is_slow || attempt.failures > 0 ? start(std::move(jobs), attempt) : put_back(jobs, 0);
}

void Coordinator::on_failure(TxnBatch& batch, const Status& why) {
  if (is_passing(why)) {
    unlock(batch);
    batch.phase = Phase::kPausing;
    batch.replies.clear();
    batch.since = host_.loop().now();
    ++batch.failures;
    return;
  }
  // Only one of the requests may be the cause, or the keys of a wrong guess.
  const bool has_guessed = batch.work()->has_guessed;
  std::vector<TxnJob> jobs = abort(batch);
  if (jobs.size() == 1 && !has_guessed) return fail(jobs.front(), why), start_soon();
  for (TxnJob& job : jobs) job.is_alone = true, job.may_guess = jobs.size() > 1;
  put_back(jobs, 0);
}

bool Coordinator::split(TxnBatch& batch, absl::FunctionRef<bool(const TxnJob&)> is_delayed) {
  std::vector<bool> delays;
  std::set<uint64_t> delayed_lanes;
  for (const TxnJob& job : batch.jobs) {
    delays.push_back(is_delayed(job) || delayed_lanes.contains(job.lane()));
    if (delays.back() && job.lane() != 0) delayed_lanes.insert(job.lane());
  }
  const auto count = static_cast<size_t>(std::count(delays.begin(), delays.end(), true));
  if (count == 0 || count == delays.size()) return false;
  FLUX_PROBE("a batch that waits is split");
  std::vector<TxnJob> jobs = abort(batch), delayed, others;
  // A lane may be in one batch only, so its delayed jobs take the earlier ones along.
  for (size_t i = 0; i < jobs.size(); ++i) {
    (delays[i] || delayed_lanes.contains(jobs[i].lane()) ? delayed : others).push_back(std::move(jobs[i]));
  }
  start(std::move(delayed), {.is_slow = true, .is_patient = true});
  start(std::move(others), {.is_slow = true});
  return true;
}

bool Coordinator::kill_scripts() {
  const auto is_lua = [](const api::Command& command) {
    const auto* const script = std::get_if<api::Script>(&command);
    return script != nullptr && !script->bytes.empty();
  };
  bool has_killed = false;
  for (const auto& [number, batch] : batches_) {
    if (batch->phase == Phase::kRunning && std::ranges::any_of(batch->jobs.front().program->request.commands, is_lua))
      batch->work()->is_killed = has_killed = true;
  }
  return has_killed;
}

// --- Time ------------------------------------------------------------------------------------------------------------

bool Coordinator::is_late(const TxnJob& job) const { return host_.loop().now() >= end_of_patience(job.waiter, host_); }

void Coordinator::tick() {
  const MonoTime now = host_.loop().now();
  for (TxnJob& job : std::exchange(queue_, {})) {
    is_late(job) ? fail(job, why_late(job)) : queue_.push_back(std::move(job));
  }
  std::vector<uint64_t> numbers;
  for (const auto& [number, batch] : batches_) numbers.push_back(number);
  for (const uint64_t number : numbers) {
    if (TxnBatch* const batch = find(number)) look_at(*batch, now);
  }
  catch_up();
  start_soon();
  is_ticking_ = count_ > 0;
  if (is_ticking_) timer_.start(kCoordinatorTick, [this] { tick(); });
}

void Coordinator::look_at(TxnBatch& batch, MonoTime now) {
  const Micros waited = now - batch.since;
  const bool has_late_job = std::ranges::any_of(batch.jobs, [this](const TxnJob& job) { return is_late(job); });
  if (batch.phase == Phase::kPausing) {
    batch.is_slow = batch.is_slow || batch.failures > 2;
    if (waited >= std::min(kFailurePause * batch.failures, kSlowBatchAfter)) restart(batch);
  } else if (batch.phase != Phase::kRunning && has_late_job) {
    batch.jobs.front().has_run_late = batch.runs > 1 || batch.phase == Phase::kPreparing;
    restart(batch);
  } else if (batch.phase == Phase::kPreparing && waited >= kSlowBatchAfter) {
    batch.is_slow = true;
  } else if (batch.phase == Phase::kLocking && waited >= kSlowBatchAfter) {
    batch.is_slow = true;
    // A group counts as silent only if it is much slower than the first that answered.
    const bool has_silent_group = batch.first_answer_after && waited >= kSlowBatchAfter + 2 * *batch.first_answer_after;
    if (has_silent_group && !batch.is_patient)
      split(batch, [&](const TxnJob& job) { return batch.needs_silent_group(job); });
  }
}

}  // namespace flux::node
