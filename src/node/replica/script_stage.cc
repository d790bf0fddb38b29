#include "node/replica/script_stage.h"

#include <fmt/core.h>

#include <atomic>
#include <utility>

#include "api/command_scope.h"
#include "api/errors.h"
#include "base/log.h"
#include "base/planted.h"
#include "base/probe.h"
#include "node/replica/work_clock.h"
#include "node/replica/work_estimate.h"

namespace flux::node {
namespace {

constexpr uint8_t kRunsMax = kRunsOnLoop + 16;
// If so many calls of a script wait for the thread, the next ones are not tried on the loop.
constexpr size_t kSlowCallsMax = 4;

// Runs a request until `until`, for at most `steps` steps, or until `is_killed` is set.
struct ScriptRun {
  const env::Loop& loop;
  Version stamp;
  MonoTime stamped;
  MonoTime until;
  uint64_t steps = 0;
  bool is_out_of_memory = false;
  api::CommitCopies copies;
  const std::atomic<bool>* is_killed = nullptr;
  MemoryRoom::Watch memory{};

  Result<kv::Evaluation> evaluate(kv::Speculation& speculation, const api::DecodedRequest& request,
                                  api::ScriptEngine& engine) {
    const auto stops = [this] { return must_stop(); };
    const auto wall_now = [this] {
      return wall_of(stamp) + static_cast<uint64_t>((loop.precise_now() - stamped) / Millis(1));
    };
    return speculation.evaluate(request, {engine, stops, wall_now, is_out_of_memory, copies});
  }
  Status try_out(kv::Speculation& speculation, const api::DecodedRequest& request) {
    struct Watch final : types::WorkMeter::Supervisor {
      explicit Watch(ScriptRun& of) : run(of) {}
      bool may_go_on(uint64_t) override { return !run.must_stop(); }
      ScriptRun& run;
    } watch(*this);
    const types::WorkMeter::Supervision supervision(speculation.meter(), watch);
    return speculation.try_out(request);
  }
  bool must_stop() {
    if (steps-- == 0) return true;
    const MonoTime now = loop.precise_now();
    return now >= until || (is_killed != nullptr && *is_killed) || memory.must_stop(now);
  }
};

// Calls `visit` with each encoded key that the request names. Returns whether it also deletes a range.
bool for_each_named_key(const api::DecodedRequest& request, absl::FunctionRef<void(std::string)> visit) {
  bool has_range = false;
  for (const api::Command& command : request.commands) {
    if (std::holds_alternative<api::Script>(command)) continue;  // its key only finds the group
    const api::CommandScope scope = api::scope_of(command);
    has_range = has_range || scope.kind == api::CommandScope::Kind::kRange;
    for (const api::KeyAccess& each : scope.keys()) visit(api::encoded_key(request.keyspace, each.key));
  }
  return has_range;
}

// Whether the request that was evaluated last may have seen a locked key. REQUIRES: there are locks.
bool has_met(const kv::Speculation& speculation, absl::FunctionRef<bool(std::string_view key)> is_locked) {
  return speculation.has_listed_keys() || speculation.has_touched(is_locked);
}

void decode_checked(std::string_view bytes, api::DecodedRequest& request) {
  const Status status = api::decode_one_request(bytes, request);
  FLUX_CHECK(status.ok(), "{}", status.to_string());
}

// The request points into `bytes` and at `head`.
void decode_with_head(std::string_view bytes, const api::SharedText& head, api::DecodedRequest& request) {
  decode_checked(bytes, request);
  if (head != nullptr) std::get<api::Script>(request.commands.back()).head = &head;
}

}  // namespace

bool ScriptStage::Batch::add(std::string_view bytes, WriteWaiter& waiter, std::string_view logged) {
  if (staged.entry.size() + logged.size() > api::kEntryBytesMax) return false;
  asked.append(bytes);
  waiter.bytes = bytes.size();  // the request of a transaction was never gathered
  staged.entry.append(logged);
  staged.asked.waiters.push_back(std::move(waiter));
  return true;
}

bool ScriptStage::Batch::add(std::string_view bytes, WriteWaiter& waiter, kv::Evaluation evaluation) {
  if (!add(bytes, waiter, evaluation.program)) return false;
  has_effects = has_effects || evaluation.has_effects;
  if (!evaluation.reply) return true;
  for (const api::CommandResult& result : evaluation.reply->results) reply_bytes += result.value.size();
  staged.asked.replies.emplace_back(staged.asked.waiters.size() - 1, *std::move(evaluation.reply));
  return true;
}

bool ScriptStage::Batch::add_unchanged(std::string_view bytes, WriteWaiter& waiter) {
  unfollowed.push_back(bytes);
  return add(bytes, waiter, bytes);
}

bool ScriptStage::Batch::catch_up(env::Loop& loop) {
  if (unfollowed.empty()) return speculation.is_exact();
  const WorkLimit limit(loop, speculation.meter(), kScriptOnLoopMax);
  api::DecodedRequest request;
  for (const std::string_view bytes : std::exchange(unfollowed, {})) {
    if (!speculation.is_exact()) break;
    decode_checked(bytes, request);
    speculation.follow(request);
  }
  return speculation.is_exact();
}

bool ScriptStage::Batch::is_full(MonoTime now) const {
  return staged.entry.size() + reply_bytes >= api::kEntryBytesTarget || now - began >= kEntryOnLoopMax;
}

std::string ScriptStage::text_id_of(const api::DecodedRequest& request) {
  for (const api::Command& command : request.commands) {
    const auto* const script = std::get_if<api::Script>(&command);
    if (script != nullptr) return std::string((script->head != nullptr ? **script->head : script->bytes).substr(0, 32));
  }
  return {};
}

struct ScriptStage::SlowScript {
  uint64_t number = 0;       // of its waiter
  bool has_scripts = false;  // otherwise it is only tried
  bool latches_all = false;
  std::atomic<bool> is_killed = false;
  bool is_abandoned = false;                         // only for the loop
  std::optional<Result<kv::Evaluation>> evaluation;  // only for the thread, until that has finished
  Status tried;                                      // likewise
  bool has_met_lock = false;                         // likewise
};

ScriptStage::ScriptStage(TxnHost& host, kv::StateMachine& state_machine, WriteQueue& writes, Coordinator& coordinator,
                         Resolver& resolver, std::function<void()> wake)
    : host_(host),
      state_machine_(state_machine),
      writes_(writes),
      coordinator_(coordinator),
      resolver_(resolver),
      wake_(std::move(wake)) {}

ScriptStage::~ScriptStage() { abandon(); }

ScriptStage::Staged ScriptStage::take_next(Version stamp) {
  EntryDraft draft = writes_.take_gathered();
  Batch batch{.stamp = stamp,
              .began = host_.loop().precise_now(),
              .speculation = kv::Speculation(state_machine_, stamp, kv::Speculation::View::kLive),
              .finished = std::move(finished_)};
  if (api::fits_log(draft.bytes.size())) batch.asked.reserve(draft.bytes.size());
  batch.staged.asked.waiters.reserve(draft.waiters.size());
  kv::begin_entry(batch.asked);
  kv::begin_entry(batch.staged.entry);
  kv::stamp_entry(batch.staged.entry, stamp);
  locks_.begin_entry();
  is_locking_ = is_locking_ || state_machine_.indexes().has_unique();
  std::vector<WaitingWrite> later, steps;
  bool is_open = true, begins_index = false;
  std::string_view unfetched = std::string_view(draft.bytes).substr(kv::kEntryHeaderBytes);
  for_each_request(draft.bytes, draft.waiters, [&](std::string_view bytes, WriteWaiter waiter) {
    if (is_open && bytes.data() == unfetched.data() && draft.waiters.size() > 1) prefetch_keys(unfetched);
    if (api::is_txn_step(bytes)) return steps.push_back({.request = std::string(bytes), .waiter = std::move(waiter)});
    const bool is_staged = waiter.work.is_staged;
    const bool is_taken = is_open && stage(batch, bytes, waiter);
    // No other change of the group asks for the stage.
    if (is_taken && is_staged) begins_index = std::holds_alternative<api::ShardChange>(request_.commands.front());
    if (!is_taken) later.push_back({.request = std::string(bytes), .waiter = std::move(waiter)});
    is_open = is_taken && !begins_index && !batch.is_full(host_.loop().precise_now());
  });
  writes_.gather_first(std::move(later));
  if (is_locking_ || !steps.empty()) writes_.gather_first(stage_steps(batch, std::move(steps)));
  // The next writes must wait until the index is applied. If it refused one of them, later ones would pass that one.
  is_locking_ = is_locking_ || begins_index;
  batch.staged.asked.data = SharedBytes(std::move(batch.asked));
  // If a script may have seen a key expire, the log's clock must get there, too.
  batch.staged.only_reads = !batch.has_effects &&
                            batch.staged.asked.replies.size() == batch.staged.asked.waiters.size() &&
                            state_machine_.next_deadline() > std::max(wall_of(stamp), state_machine_.clock() + 1);
  return std::move(batch.staged);
}

void ScriptStage::prefetch_keys(std::string_view& requests) {
  std::array<std::string_view, kv::kWindow> keys;
  size_t count = 0;
  for (size_t seen = 0; seen < keys.size() && !requests.empty(); ++seen) {
    const Status status = api::take_request(requests, request_);
    FLUX_CHECK(status.ok(), "{}", status.to_string());
    const auto* const declared = request_.commands.empty() ? nullptr : std::get_if<api::Compare>(&request_.commands[0]);
    if (declared != nullptr) keys[count++] = declared->key;
  }
  state_machine_.prefetch(request_.keyspace, std::span(keys).first(count));  // a wrong keyspace only spoils the hint
}

bool ScriptStage::stage(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  const bool is_plain = !api::has_scripts(bytes) && !waiter.work.is_staged && !waiter.work.is_link;
  if (running_ == nullptr && is_plain && !is_locking_) return batch.add_unchanged(bytes, waiter);
  waiter.allow_time_for(bytes.size(), host_.replica_options().request_timeout);
  head_ = waiter.script_head;
  decode_with_head(bytes, head_, request_);
  return request_.link ? stage_link(batch, bytes, waiter) : stage_decoded(batch, bytes, waiter);
}

// The next link is expected only once this one is in the entry, and will not be refused there as a whole.
bool ScriptStage::stage_link(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  const api::ChainLink link = *request_.link;
  const uint64_t lane = waiter.order.lane;
  const size_t work_bytes = waiter.work.bytes;
  const bool will_wait = (running_ != nullptr || is_locking_) && latched_lanes_.contains(lane);
  if (will_wait) return stage_decoded(batch, bytes, waiter);
  if (!chains_.admits(lane, link, work_bytes) && !is_planted("link_passes_refused_link")) {
    FLUX_PROBE("a link of a chain is out of turn");
    return refuse(waiter, api::out_of_turn());
  }
  if (!batch.catch_up(host_.loop())) return false;
  const bool is_served = batch.speculation.admits(request_);
  const size_t taken = batch.staged.asked.waiters.size();
  if (!stage_decoded(batch, bytes, waiter)) return false;
  if (is_served && batch.staged.asked.waiters.size() > taken) chains_.note_taken(lane, link, work_bytes);
  return true;
}

bool ScriptStage::stage_decoded(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  const bool is_looked_at = request_.has_scripts || waiter.work.is_staged;
  const bool kills = request_.commands.size() == 1 && std::holds_alternative<api::KillScript>(request_.commands[0]);
  const bool is_behind = !kills && latched_lanes_.contains(waiter.order.lane);
  if (running_ != nullptr && (is_behind || is_latched(request_))) return keep_latched(bytes, waiter);
  if (!is_behind && needs_claims(request_)) return pass_to_coordinator(bytes, waiter);
  if (is_locking_ && !kills && wait_for_locks(Footprint::of(request_), bytes, waiter)) return true;
  if (is_looked_at && (!fits_log(bytes) || needs_coordinator(request_))) return pass_to_coordinator(bytes, waiter);
  if (is_looked_at && !batch.catch_up(host_.loop())) return false;
  // The state machine refuses keys that have moved, and their request is routed again.
  if (!is_looked_at || !batch.speculation.serves(request_)) return batch.add_unchanged(bytes, waiter);
  if (batch.speculation.has_missed_change(request_)) {
    FLUX_PROBE("a watched key has come and gone");
    api::WriteReply unmet;
    unmet.results.resize(request_.commands.size());
    batch.speculation.follow({});
    return batch.add(bytes, waiter, kv::Evaluation::without_effects(std::move(unmet), request_.origin));
  }
  if (!request_.has_scripts) return try_out(batch, bytes, waiter);
  if (!host_.scripting().make_engine) return refuse(waiter, {ErrorCode::kUnsupported, "this node runs no scripts"});
  if (kills) {
    const bool runs_script = running_ != nullptr && running_->has_scripts;
    if (runs_script) running_->is_killed = true;
    const bool has_killed = coordinator_.kill_scripts() || runs_script;
    batch.speculation.follow({});
    return batch.add(bytes, waiter,
                     kv::Evaluation::without_effects({.results = {{.applied = has_killed}}}, request_.origin));
  }
  if (batch.finished != nullptr && batch.finished->number == waiter.number) return take_finished(batch, bytes, waiter);
  if (host_.admission().grace().end_of(waiter.deadline) <= batch.began) {
    return refuse(waiter,
                  {ErrorCode::kOverloaded, "the request has waited too long for other scripts; nothing was done"});
  }
  if (running_ != nullptr && slow_texts_.count(text_id_of(request_)) >= kSlowCallsMax)
    return keep_latched(bytes, waiter);
  return waiter.runs < kRunsOnLoop ? run_on_loop(batch, bytes, waiter) : run_on_thread(batch, bytes, waiter);
}

// A feed keeps all changes of a request in one record. A coordinator refuses a request whose changes do not fit.
bool ScriptStage::fits_log(std::string_view bytes) const {
  constexpr size_t kChangeBytes = 32;  // beside its key and value
  constexpr size_t kChangesUncounted = 65'536;
  if (!state_machine_.feeds().listens()) return api::fits_log(bytes.size());
  size_t changes = 0;
  for (const api::Command& command : request_.commands) changes += api::scope_of(command).key_count;
  return api::fits_log(bytes.size() + (changes - std::min(changes, kChangesUncounted)) * kChangeBytes);
}

bool ScriptStage::try_out(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  if (waiter.work.bytes < kTriedWorkMin) return batch.add_unchanged(bytes, waiter);
  if (!batch.staged.asked.waiters.empty()) return false;  // the limits are those of an entry
  if (batch.finished != nullptr && batch.finished->number == waiter.number) return take_tried(batch, bytes, waiter);
  if (waiter.runs > 0) return run_on_thread(batch, bytes, waiter);
  const WorkLimit limit(host_.loop(), batch.speculation.meter(), host_.replica_options().work_slice);
  Status whole = batch.speculation.try_out(request_);
  if (limit.is_reached()) return ++waiter.runs, false;
  return whole.ok() ? batch.add(bytes, waiter, bytes) : refuse(waiter, std::move(whole));
}

// The keys of the request have been latched since its snapshot.
bool ScriptStage::take_tried(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  const Status& tried = batch.finished->tried;
  if (!tried.ok()) return refuse(waiter, tried.code() == ErrorCode::kCancelled ? script_took_too_long() : tried);
  batch.speculation.give_up();
  return batch.add(bytes, waiter, bytes);
}

bool ScriptStage::run_on_loop(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  api::ScriptEngine& engine = host_.script_engine();
  ScriptRun run{.loop = host_.loop(),
                .stamp = batch.stamp,
                .stamped = batch.began,
                .until = host_.loop().precise_now() + kScriptOnLoopMax,
                .steps = host_.replica_options().script_steps_on_loop_max,
                .is_out_of_memory = !coordinator_.may_grow(),
                .copies = coordinator_.commit_copies()};
  Result<kv::Evaluation> evaluation = run.evaluate(batch.speculation, request_, engine);
  const auto has_latch = [&](std::string_view key) {
    return latches_all_ || latches_.contains(api::encoded_key(request_.keyspace, key));
  };
  if (running_ != nullptr && batch.speculation.has_touched(has_latch)) {  // a key that it has not declared
    batch.speculation.give_up();
    return keep_latched(bytes, waiter);
  }
  const auto is_locked = [&](std::string_view key) {
    return locks_.holder_of(api::encoded_key(request_.keyspace, key)) != nullptr;
  };
  const bool leaves_group = evaluation.status().code() == ErrorCode::kCrossShard;
  if (leaves_group || (is_locking_ && locks_.has_locks() && has_met(batch.speculation, is_locked)) ||
      (evaluation.ok() && needs_claims(*evaluation))) {
    if (leaves_group) note_crossing_script();
    batch.speculation.give_up();
    return pass_to_coordinator(bytes, waiter);
  }
  if (evaluation.ok()) return batch.add(bytes, waiter, *std::move(evaluation));
  if (evaluation.status().code() != ErrorCode::kCancelled) return refuse(waiter, evaluation.status());
  ++waiter.runs;
  return false;
}

bool ScriptStage::run_on_thread(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  if (running_ != nullptr) {
    if (std::string id = text_id_of(request_); !id.empty()) slow_texts_.insert(std::move(id));
    return keep_latched(bytes, waiter);
  }
  if (!batch.staged.asked.waiters.empty()) return false;  // the snapshot must include them
  FLUX_PROBE("a slow script runs on the thread");
  ++waiter.runs;
  running_ = std::make_shared<SlowScript>();
  running_->number = waiter.number;
  running_->has_scripts = request_.has_scripts;
  const ReplicaOptions& options = host_.replica_options();
  const ScriptRun limits{.loop = host_.loop(),
                         .stamp = batch.stamp,
                         .stamped = batch.began,
                         .until = end_of_slow_run(waiter, host_),
                         .steps = options.script_steps_max,
                         .is_out_of_memory = !coordinator_.may_grow(),
                         .copies = coordinator_.commit_copies(),
                         .is_killed = &running_->is_killed,
                         .memory = MemoryRoom::Watch(host_.admission().room())};
  auto locks = std::make_unique<kv::Locks>();
  for (const auto& [id, lock] : state_machine_.locks().all()) locks->add(lock);
  auto work = [script = running_, locks = std::move(locks), run = limits, copy = std::string(bytes), head = head_,
               make_engine = host_.scripting().make_engine,
               speculation = std::make_unique<kv::Speculation>(state_machine_, batch.stamp,
                                                               kv::Speculation::View::kSnapshot)]() mutable {
    api::DecodedRequest request;
    decode_with_head(copy, head, request);
    if (!script->has_scripts) script->tried = run.try_out(*speculation, request);
    if (script->has_scripts) script->evaluation = run.evaluate(*speculation, request, *make_engine());
    if (run.memory.has_stopped()) script->evaluation = script->tried = run.memory.refusal();
    script->has_met_lock = !locks->empty() && has_met(*speculation, [&](std::string_view key) {
      return locks->holder_of(api::encoded_key(request.keyspace, key)) != nullptr;
    });
    speculation.reset();
  };
  auto done = [this, script = running_] {
    if (script->is_abandoned) return;
    finished_ = std::move(running_);
    release_latches();
    wake_();
  };
  host_.scripting().thread->submit(host_.loop(), std::move(work), [] {}, std::move(done));
  return keep_latched(bytes, waiter);
}

bool ScriptStage::take_finished(Batch& batch, std::string_view bytes, WriteWaiter& waiter) {
  Result<kv::Evaluation>& evaluation = *batch.finished->evaluation;
  if (batch.finished->is_killed) return refuse(waiter, script_was_killed());
  if (batch.finished->has_met_lock || evaluation.status().code() == ErrorCode::kCrossShard) {
    return pass_to_coordinator(bytes, waiter);
  }
  if (evaluation.status().code() == ErrorCode::kCancelled) {
    log::warn("a script did not end within its request's time -> stopped, without effects");
    return refuse(waiter, script_took_too_long());
  }
  if (!evaluation.ok()) return refuse(waiter, evaluation.status());
  api::DecodedRequest program;
  decode_checked(evaluation->program, program);
  if (needs_claims(program) ||
      (locks_.has_locks() &&
       (evaluation->lacks_guards || locks_.conflicts_of(Footprint::of(program), waiter.number).any))) {
    return pass_to_coordinator(bytes, waiter);
  }
  const bool is_guarded = (!evaluation->lacks_guards || batch.finished->latches_all) &&
                          std::max(wall_of(batch.stamp), state_machine_.clock()) < evaluation->valid_until;
  if (is_guarded && batch.speculation.holds(program)) return batch.add(bytes, waiter, *std::move(evaluation));
  FLUX_PROBE("a key has changed while a slow script ran");
  batch.speculation.give_up();  // it has counted a request that the entry will not have
  if (waiter.runs >= kRunsMax) {
    return refuse(waiter, {ErrorCode::kOverloaded, "the keys of the script kept changing while it ran; declare them"});
  }
  if (!run_on_thread(batch, bytes, waiter)) return false;
  latch(program);
  if (evaluation->lacks_guards) running_->latches_all = latches_all_ = true;
  return true;
}

bool ScriptStage::needs_claims(const api::DecodedRequest& request) const {
  return state_machine_.indexes().has_unique() && state_machine_.indexes().needs_claims(request);
}

bool ScriptStage::needs_claims(const kv::Evaluation& evaluation) const {
  if (!state_machine_.indexes().has_unique()) return false;
  api::DecodedRequest program;
  decode_checked(evaluation.program, program);
  return needs_claims(program);
}

bool ScriptStage::refuse(WriteWaiter& waiter, Status why) {
  waiter.slot.free();
  answer_later(host_.loop(), std::move(waiter.done),
               {.status = std::move(why), .stages = {.wait = count_wait(waiter, host_)}});
  return true;
}

// --- Latches ---------------------------------------------------------------------------------------------------------

// A request that waits latches all of its keys and its lane, so that the writes of each keep their order.
bool ScriptStage::keep_latched(std::string_view bytes, WriteWaiter& waiter) {
  latch(request_);
  if (waiter.order.lane != 0) latched_lanes_.insert(waiter.order.lane);
  waiter.waits.set(api::Wait::kSlowScript, host_.loop().now());
  writes_.add_latched({.request = std::string(bytes), .waiter = std::move(waiter)});
  return true;
}

void ScriptStage::latch(const api::DecodedRequest& request) {
  latches_all_ |= for_each_named_key(request, [&](std::string key) { latches_.insert(std::move(key)); });
}

bool ScriptStage::is_latched(const api::DecodedRequest& request) const {
  bool found = false;
  const auto look_up = [&](const std::string& key) { found = found || latches_all_ || latches_.contains(key); };
  return for_each_named_key(request, look_up) || found;
}

void ScriptStage::release_latches() {
  latches_.clear();
  latched_lanes_.clear();
  slow_texts_.clear();
  latches_all_ = false;
  locks_.forget_footprints();
  writes_.gather_latched();
}

void ScriptStage::abandon() {
  finished_.reset();
  if (running_ != nullptr) running_->is_killed = running_->is_abandoned = true;
  running_.reset();
  chains_.forget_all();
  release_latches();
}

}  // namespace flux::node
