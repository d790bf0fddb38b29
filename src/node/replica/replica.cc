#include "node/replica/replica.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/limits.h"
#include "base/log.h"
#include "base/probe.h"
#include "node/replica/stored_membership.h"

namespace flux::node {
namespace {

// See ReplicaHost::wrote_much().
constexpr size_t kMuchWritten = 8_MiB;
// A request that waits behind a long entry has at least this part of its time left afterwards.
constexpr int kGraceShare = 5;
// See raft::Options::learner_gather.
constexpr Micros kLearnerGather = Millis(1);

raft::Options raft_options(const ReplicaOptions& options, NodeId self, bool is_control) {
  raft::Options raft;
  raft.id = self;
  raft.heartbeat_interval = options.heartbeat_interval;
  raft.idle_heartbeat_interval = options.idle_heartbeat_interval;
  raft.idle_after = options.idle_after;
  raft.election_timeout_min = options.election_timeout_min;
  raft.election_timeout_max = options.election_timeout_max;
  raft.leader_lease = options.read_consistency == api::Consistency::kLease;
  raft.clock_drift_ppm_max = raft.leader_lease ? options.clock_drift_ppm_max : 0;
  raft.entry_bytes_max = api::kEntryBytesMax;
  raft.append_bytes_max = options.append_bytes_max;
  raft.inflight_messages_max = options.appends_under_way_max;
  // Nodes act on the cluster's state, which their replicas of the control group have.
  raft.announce_commits = is_control;
  if (!is_control) raft.learner_gather = kLearnerGather;
  raft.check_invariants = options.check_invariants;
  return raft;
}

// Writes the core's decisions to the debug log.
class LogTracer final : public raft::Tracer {
 public:
  bool listens() const override { return log::enabled(log::Level::kDebug); }
  void trace(std::string_view line) override { log::debug("{}", line); }
};
LogTracer g_tracer;  // stateless

}  // namespace

Replica::Replica(ReplicaHost& host, ReplicaContext::Origin origin, wal::Wal& wal,
                 std::unique_ptr<engine::Engine> engine, Rng rng)
    : born(origin.born),
      host_(host),
      context_(host, origin, std::move(engine), rng,
               {.wake = [this] { host_.wake(*this); },
                .holds_requests = [this] { host_.holds_requests(*this); },
                .step = std::bind_front(&Replica::step, this),
                .halted = std::bind_front(&Replica::on_halted, this)}),
      log_(context_, wal),
      ahead_(host, context_.state_machine(), [this] { context_.wake(); }),
      evictor_(state_machine(), context_.rng(), std::bind_front(&WritePath::propose_eviction, &writes_)),
      writes_({.replica = context_,
               .log = log_,
               .committed = committed_,
               .ahead = ahead_,
               .leadership = leadership_,
               .evictor = evictor_,
               .waits = waits_},
              {.submit = std::bind_front(&ReadPath::submit, &reads_),
               .retry_pending = std::bind_front(&ReadPath::retry_pending, &reads_)}),
      sweeper_(
          host.loop(), [this] { return host_.wall_now(); }, state_machine(), [this] { context_.wake(); },
          [this](const std::vector<kv::Overdue>& overdue, absl::AnyInvocable<void(bool)> done) {
            writes_.expire(overdue, [done = std::move(done)](const Status& status) mutable { done(status.ok()); });
          }) {}

Replica::~Replica() { host_.loop().cancel(context_.record.timer); }

Status Replica::start(NodeId self, const raft::Membership& founding, bool promised, Term last_term_of_version_0) {
  FLUX_RETURN_IF_ERROR(state_machine().load());
  writes_.on_start();
  raft::SnapshotMeta base{.last = state_machine().applied(), .membership = founding};
  FLUX_TRY(const std::optional<std::string> stored, state_machine().get_system(kMembershipName));
  if (stored) {
    Decoder decoder(*stored);
    base.membership = raft::decode_membership(decoder);
    FLUX_RETURN_IF_ERROR(decoder.finish("the stored membership"));
  }
  FLUX_TRY(raft::Restore restore, log_.open(base, promised, last_term_of_version_0));
  context_.replayed_through = restore.last;
  ++starts_;
  const raft::Options options = raft_options(host_.replica_options(), self, context_.is_control());
  FLUX_RETURN_IF_ERROR(options.validate());
  context_.set_core(std::make_unique<raft::Core>(options, std::move(restore), log_, context_.rng().fork(),
                                                 host_.loop().now(), &g_tracer));
  host_.wake(*this);
  return {};
}

// --- Inputs ----------------------------------------------------------------------------------------------------------

void Replica::read(const api::ReadRequest& request, api::ReadDone done) {
  const MonoTime limit = host_.loop().now() + host_.replica_options().request_timeout.get();
  reads_.submit(WaitingRead(request, std::move(done), std::min(request.deadline, limit)));
}

void Replica::step(raft::Event event) {
  if (!running()) return;
  // After a message from a leader this node does not vote for another one for an election timeout. That time must begin
  // now, not at the start of the turn: the process may have been paused since then, and the promise would end before
  // the leader's lease.
  const bool heard = std::holds_alternative<raft::Received>(event) || std::holds_alternative<raft::Busy>(event);
  context_.core().step(context_.clock(heard ? host_.loop().precise_now() : host_.loop().now()), std::move(event));
  // Many messages only confirm what the core knows already.
  if (core().has_update() || reads_.queue().has_watching() || next_deadline() < context_.record.timer_at)
    host_.wake(*this);
}

void Replica::receive(raft::Message message) {
  if (apart_) return;
  if (std::holds_alternative<raft::TimeoutNow>(message.body) && leadership_.should_not_lead(host_.loop().now())) {
    FLUX_PROBE("a node with a late disk is asked to lead");
    return;
  }
  // The leader sends them again. An empty entry gets in, because reads depend on the first one of a term.
  if (const auto* const append = std::get_if<raft::Append>(&message.body);
      append != nullptr && log_.is_in_last_segment()) {
    uint64_t bytes = 0;
    for (const Entry& entry : append->entries) bytes += entry.data.size();
    if (bytes > 0 && !log_.has_room(bytes, kRoomForVotes)) {
      FLUX_PROBE("a follower has no room for entries");
      return;
    }
  }
  step(raft::Received{.message = std::move(message)});
}

void Replica::send(const raft::Message& message) {
  FLUX_CHECK(message.to != core().id());
  if (!apart_) host_.send(id(), message);
}

void Replica::offer(OfferedSnapshot snapshot) {
  if (apart_ || offered_ || context_.install || !running()) {
    host_.wake(*this);
    return;
  }
  offered_ = std::move(snapshot);
  step(raft::Received{.message = {.from = offered_->from,
                                  .to = core().id(),
                                  .term = offered_->term,
                                  .body = raft::SnapshotOffer{.meta = offered_->meta}}});
}

void Replica::expire_requests(MonoTime now) {
  const Micros for_own_entry = host_.replica_options().request_timeout.get() / kGraceShare;
  if (const MonoTime earliest = host_.admission().grace().end_of(context_.has_paused_entry ? now + for_own_entry : now);
      earliest > now) {
    const std::optional<MonoTime> paused = context_.has_paused_entry ? std::optional(now) : std::nullopt;
    writes_.put_off_deadlines(earliest, paused);
    reads_.put_off_deadlines(earliest, paused);
  }
  const std::string refusal = host_.refusal();
  const Status unavailable(ErrorCode::kUnavailable,
                           refusal.empty() ? "no leader could be reached in time; a quorum of nodes is needed"
                                           : "no leader could be reached in time. " + refusal);
  writes_.fail_late_unproposed(now, unavailable);
  reads_.fail_late(now, unavailable);
  writes_.fail_late_proposed(now);
  writes_.retry_pending();
  const bool has_changed = requests() != writes_.load().requests;
  if (has_changed || writes_.has_room_for_next() || reads_.queue().has_new() || reads_.queue().has_watching() ||
      reads_.queue().has_locked())
    host_.wake(*this);
}

void Replica::give_way_if_unfit(MonoTime now) {
  if (!running() || !leadership_.should_not_lead(now)) return;
  if (leadership_.is_disk_late(now) && !takes_requests(now)) reads_.pass_by_disk();
  leadership_.give_way(now);
}

// --- The steps of a round --------------------------------------------------------------------------------------------

MonoTime Replica::next_deadline() const {
  const MonoTime next = core().next_deadline();
  if (writes_.waits_for_saves()) [[unlikely]]
    return std::min(next, host_.loop().now() + ApplyQueue::kLookPause);
  return committed_.engine_wait() ? std::min(next, committed_.engine_wait()->next_look) : next;
}

void Replica::begin_round() {
  if (reads_.queue().has_fetching()) reads_.take_fetched();
  count_loads();
}

void Replica::step_inputs() {
  if (!running()) return;
  // The core decides by this time whether the lease is valid, or the fence is closed, so it must not be older than the
  // reads: the process may have been paused since the turn began.
  const bool by_lease = reads_.needs_only_lease();
  const bool is_timed = by_lease || core().membership().rule.fence_after > Micros(0);
  const MonoTime now = context_.clock(is_timed ? host_.loop().precise_now() : host_.loop().now());
  writes_.propose_gathered(now);
  if (reads_.may_confirm()) reads_.confirm(now, by_lease);
  if (core().next_deadline() <= now) {
    // The notices that excuse a long turn (node/busy_notices.h) come in the next one.
    bool& is_put_off = context_.record.has_put_off_tick;
    is_put_off = !is_put_off && host_.loop().running_turn().length >= host_.replica_options().heartbeat_interval;
    is_put_off ? host_.wake(*this) : context_.core().step(now, raft::Tick{});
  }
  take_updates();
  is_busy_round_ =
      !updates_.empty() || !committed_.empty() || committed_.engine_wait() || writes_.is_beat() || reads_.is_beat();
  if (is_busy_round_ && has_gathered()) count_loads();
}

void Replica::take_updates() {
  // Takes at most one batch of committed entries in a round, so that a replica that has much to apply still answers its
  // peers.
  while (core().has_update()) {
    updates_.push_back(context_.core().take_update());
    if (!updates_.back().committed.empty()) break;
  }
}

void Replica::send_now() {
  if (!running()) return;
  for (const raft::Update& update : updates_) {
    for (const raft::Message& message : update.send_now) send(message);
  }
}

void Replica::take_results() {
  std::vector<raft::Update> updates = std::exchange(updates_, {});
  if (!running()) return;
  for (raft::Update& update : updates) {
    for (raft::ProposalResult& result : update.proposals) writes_.on_proposal_result(result);
    for (raft::ReadResult& result : update.reads) reads_.on_read_result(result);
    for (const raft::TransferResult& result : update.transfers) leadership_.on_result(result);
    for (const raft::SnapshotRequest& request : update.send_snapshots) host_.send_snapshot(*this, request);
    committed_.add(update.committed);
    if (update.role_change) on_role_change(*update.role_change);
    if (update.fatal) return halt(*update.fatal);
  }
  // The core has seen the offered snapshot. If it does not install the snapshot, it has no use for it.
  if (offered_ && !updates.empty() && !context_.install && !log_.awaits_install()) offered_.reset();
}

void Replica::send_after_persist(wal::Lsn durable) {
  if (!running()) return;
  uint64_t persisted = 0;
  while (log_.oldest() != nullptr && log_.oldest()->lsn <= durable && !context_.install) {
    ReplicaLog::Unpersisted& front = *log_.oldest();
    if (front.install && context_.has_paused_entry) break;
    for (const raft::Message& message : front.messages) send(message);
    if (front.installed) context_.tell_core(raft::SnapshotPersisted{.meta = *front.installed});
    FLUX_CHECK(front.number == 0 || front.number > persisted);
    if (front.number != 0) persisted = front.number;
    context_.install = std::move(front.install);
    writes_.note_synced(front.last);
    log_.drop_oldest();
  }
  if (persisted != 0) context_.tell_core(raft::Persisted{.number = persisted});
}

void Replica::apply() {
  if (!running() || committed_.empty() || context_.install) return committed_.end_engine_wait();
  const std::span<const Entry> ready = committed_.ready();
  if (ready.empty()) return;
  const env::ScopedActivity activity(host_.loop(), {"applying entries", id()});
  const bool was_paused = context_.has_paused_entry;
  size_t work = 0;
  size_t applied = 0;
  applier_.begin_slice();
  while (applied < ready.size() && work < host_.replica_options().apply_bytes_max && applier_.has_time() &&
         apply_entry(ready[applied])) {
    if (!running()) return;
    unmeasured_bytes_ += ready[applied++].data.size();
    work += state_machine().work_bytes();
  }
  log_.note_work(applier_.time_of_slice());
  committed_.drop_first(applied);
  context_.core().set_apply_behind(!committed_.empty());
  if ((unmeasured_bytes_ += work) >= kMuchWritten || context_.has_paused_entry) {
    unmeasured_bytes_ = 0;
    host_.wrote_much();
  }
  if (context_.has_paused_entry) return;
  if (was_paused) host_.wake(*this);  // for the steps of the round that have waited
  if (Status status = state_machine().write_changes(); !status.ok())
    return halt(std::move(status).with("the engine failed"));
  // Other nodes act on changes of shards as soon as their replicas have them.
  const bool shards_changed = state_machine().take_shards_changed();
  if (shards_changed) state_changed_ = true, state_machine().watched().touch_all();
  context_.tell_core(raft::Applied{.index = state_machine().applied().index, .announce = shards_changed});
}

bool Replica::apply_entry(const Entry& entry) {
  if (!context_.has_paused_entry) interest_ = writes_.interest_in(entry), replies_.clear();
  auto* const replies = interest_.is_awaited || interest_.is_remembered ? &replies_ : nullptr;
  std::optional<Status> status =
      context_.has_paused_entry ? applier_.resume() : applier_.start(entry, replies, interest_.reader);
  if (!status) return false;
  if (!status->ok()) {
    halt(std::move(*status).with(
        fmt::format("at cluster version {}, an entry cannot be applied", state_machine().cluster_version())));
    return true;
  }
  if (Observer* observer = host_.observer()) observer->applied(*this, entry);
  log_.note_applied(entry);
  if (entry.type == EntryType::kConfig) apply_membership(entry);
  // When a leader has applied the first entry of its own term, it has also applied all that earlier leaders committed.
  if (entry.type == EntryType::kNoop) state_changed_ = true;
  if (replies != nullptr && running()) writes_.on_applied(entry, interest_, replies_);
  if (state_machine().has_check() && running()) on_check();
  return true;
}

void Replica::apply_membership(const Entry& entry) {
  const Result<raft::Membership> membership = store_membership(state_machine(), entry);
  if (!membership.ok()) return halt(membership.status());
  state_changed_ = true;
  log::info("group {}: {} is committed at {}", id(), raft::to_string(*membership), entry.id());
}

void Replica::on_check() {
  if (state_machine().applied().index <= context_.replayed_through) return;
  if (Status status = state_machine().write_changes(); !status.ok()) {
    return halt(std::move(status).with("the engine failed"));
  }
  host_.checked(*this);
}

void Replica::answer() {
  const bool is_between_entries = !context_.has_paused_entry;
  writes_.send_answers();
  if (is_between_entries) context_.run_deferred();
  reads_.answer();
  maintain_engine();
  if (leads() && is_between_entries) {
    writes_.resolve_locks();
    if (Status status = sweeper_.sweep(); !status.ok()) halt(std::move(status));
    if (evictor_.has_work() && is_readable()) writes_.evict();
  }
  const bool shards_changed = is_between_entries && state_machine().take_shards_changed();
  if (std::exchange(state_changed_, false) || shards_changed || context_.has_controller_changed()) {
    host_.state_changed(*this);
  }
  if (is_busy_round_ || requests() != writes_.load().requests) count_loads();
}

bool Replica::more_to_do() const {
  return running() && (core().has_update() || (!committed_.empty() && !context_.install && !committed_.engine_wait()) ||
                       writes_.may_propose_next() || writes_.may_retry_deferred() || reads_.may_confirm());
}

// --- Changes of state ------------------------------------------------------------------------------------------------

void Replica::on_role_change(const raft::RoleChange& change) {
  log::info("group {} t{}: now {}, leader {}", id(), change.term, raft::to_string(change.role), change.leader);
  // Proposed writes keep waiting, because the log will show their outcome, whichever node leads.
  if (change.role != raft::Role::kLeader) sweeper_.stop();
  writes_.stop_programs();
  if (id() == kControlGroup) host_.admission().set_may_miss_moves(change.leader == kNobody);
  state_changed_ = true;
  writes_.retry_pending();
}

void Replica::on_halted() {
  applier_.abandon();
  reads_.retire();  // another replica can answer them
  // The core will not answer these requests any more.
  fail_all(Status(ErrorCode::kUnavailable, "the replica has stopped"));
  reads_.derived_indexes().drop_all(false);
  host_.halted(*this, context_.halted);
}

void Replica::fail_all(const Status& why) {
  const Status unknown(ErrorCode::kOutcomeUnknown, "the replica has stopped before the outcome was known");
  writes_.fail_all(why, unknown);
  reads_.fail_all(why);
  writes_.fail_config_changes(unknown);
  leadership_.fail_all(unknown);
}

void Replica::retire() {
  if (!running() || std::exchange(context_.is_retiring, true)) return;
  writes_.retire();
  reads_.retire();
}

void Replica::end() {
  retire();
  ended_ = true;
  if (running()) {
    context_.halted = Status(ErrorCode::kUnavailable, "this node no longer has a replica of the group");
    applier_.abandon();
    fail_all(context_.halted);
  }
  reads_.derived_indexes().drop_all(true);
  context_.run_deferred();
}

void Replica::stop_for_repair(Status why) {
  halt(std::move(why));
  context_.install = raft::SnapshotMeta{.last = state_machine().applied(), .membership = core().membership()};
  host_.state_changed(*this);
}

Status Replica::restart(const raft::Membership& membership) {
  FLUX_CHECK(!running());
  updates_.clear();
  committed_.clear();
  offered_.reset();
  reads_.forget_confirmation();
  sweeper_.stop();
  const Status stopped = std::exchange(context_.halted, Status());
  if (Status status = start(core().id(), membership, true, log_.last_term_of_version_0()); !status.ok()) {
    context_.halted = stopped;
    return status;
  }
  if (running()) context_.install.reset();
  state_changed_ = true;
  return context_.halted;
}

// --- Snapshots -------------------------------------------------------------------------------------------------------

void Replica::installed(const raft::SnapshotMeta& meta, Status status) {
  FLUX_CHECK(context_.install == meta);
  context_.install.reset();
  offered_.reset();
  committed_.clear();  // the snapshot includes them
  context_.core().set_apply_behind(false);
  if (status.ok()) status = state_machine().load();
  if (!status.ok()) return halt(std::move(status).with("a snapshot could not be installed"));
  FLUX_CHECK(state_machine().applied() == meta.last);
  log::info("group {}: installed snapshot {}", id(), meta.last);
  state_changed_ = true;
  writes_.on_installed(meta.last);
  log_.snapshot_installed(meta);
  host_.wake(*this);
}

void Replica::install_declined(const raft::SnapshotMeta& meta, const Status& why) {
  FLUX_CHECK(context_.install == meta);
  log::info("group {}: snapshot {} is not installed: {}", id(), meta.last, why.to_string());
  context_.install.reset();
  offered_.reset();
  step(raft::SnapshotRefused{.meta = meta});
  if (!committed_.empty()) host_.wake(*this);
}

}  // namespace flux::node
