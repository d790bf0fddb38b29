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
// The versions between the stamps of two entries in one millisecond; see spaced().
constexpr uint64_t kStampSpacing = 1'024;
// Less than this is applied too fast to be worth a look at the clock.
constexpr size_t kTimedWork = 256_KiB;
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

// Whether the outcomes of some requests must be remembered for the nodes that sent them.
bool has_writes_of_blind_nodes(const Entry& entry) {
  const std::string_view data = entry.data.view();
  if (entry.type != EntryType::kCommand || data.size() <= kv::kEntryHeaderBytes) return false;
  for (std::string_view left = data.substr(kv::kEntryHeaderBytes); !left.empty();) {
    const std::optional<api::Origin> origin = api::take_origin(left);
    if (origin && !origin->sees_log) return true;
  }
  return false;
}

// Leaves the version before an entry's first one unused. A reader of a feed may have been told that it has all up to
// the last entry, and needs that version for an expiry (client::set_expiries_apart).
Version spaced(Version now, Version last) {
  const Version next = last + kStampSpacing;
  return wall_of(last) == wall_of(now) && wall_of(next) == wall_of(now) ? next : now;
}

}  // namespace

Replica::Replica(ReplicaHost& host, GroupId id, wal::Wal& wal, std::unique_ptr<engine::Engine> engine, Rng rng,
                 kv::SystemStateMachine* system)
    : host_(host),
      id_(id),
      wal_(wal),
      engine_(std::move(engine)),
      system_(system),
      state_machine_(id, *engine_, host.replica_options().limits, system,
                     system != nullptr ? kv::Sharding::kOff : kv::Sharding::kOn),
      rng_(rng),
      next_ticket_(rng_.next() / 2),
      sweeper_(
          host.loop(), [this] { return host_.wall_now(); }, state_machine_, [this] { host_.wake(*this); },
          [this](const std::vector<kv::Overdue>& overdue, absl::AnyInvocable<void(bool)> done) {
            const std::vector<api::Command> commands = expire_commands(overdue);
            write({.commands = commands},
                  [this, alive = lifetime_.watch(), done = std::move(done)](const api::WriteReply& reply) mutable {
                    if (*alive) expired_keys_ += count_expired(reply);
                    if (*alive) done(reply.status.ok());
                  });
          }),
      scripts_(host, state_machine_, writes_, coordinator_, resolver_, [this] { host_.wake(*this); }) {}

Replica::~Replica() {
  lifetime_.end();
  host_.loop().cancel(timer);
  write_rhythm_.count(write_load_, {});
  read_rhythm_.count(read_load_, {});
}

Status Replica::start(NodeId self, const raft::Membership& founding, bool promised, Term last_term_of_version_0) {
  last_term_of_version_0_ = last_term_of_version_0;
  FLUX_RETURN_IF_ERROR(state_machine_.load());
  outcomes_.forget_through(state_machine_.applied().index);
  raft::SnapshotMeta base{.last = state_machine_.applied(), .membership = founding};
  FLUX_TRY(const std::optional<std::string> stored, state_machine_.get_system(kMembershipName));
  if (stored) {
    Decoder decoder(*stored);
    base.membership = raft::decode_membership(decoder);
    FLUX_RETURN_IF_ERROR(decoder.finish("the stored membership"));
  }
  HardState hard_state;
  EntryId log_last;
  bool continues = true;  // the log continues the state
  if (wal_.has_group(id_)) {
    const wal::GroupLogState state = wal_.state(id_);
    hard_state = state.hard_state;
    log_last = state.last;
    if (state.damage.any()) {
      FLUX_PROBE("a log has lost entries or votes");
      halt(Status(ErrorCode::kDataLoss,
                  fmt::format("the log has lost {} that this node had promised; it must not vote. Replace "
                              "this node by a new one with 'fluxctl node replace'",
                              state.damage.entries_lost ? fmt::format("entries from {} on", state.damage.lost_first)
                                                        : std::string("a vote"))));
    }
    if (state.base.index > base.last.index) {
      FLUX_PROBE("a log begins after the newest snapshot that can be read");
      continues = false;
      halt(Status(ErrorCode::kDataLoss,
                  fmt::format("the log begins after {}, but the newest state that can be read is at {}: a snapshot is "
                              "missing or damaged. Replace this node",
                              state.base, base.last)));
    }
  }
  if (promised && !wal_.has_group(id_) && wal_.recovery().new_groups_lost) {
    halt(Status(ErrorCode::kDataLoss,
                "the log is damaged and has lost the votes and entries of this replica; it must not vote. Replace this "
                "node"));
  }
  // A log that does not continue the state stays as it is, so that the next start finds the same damage.
  raft::RestoreBuilder builder(hard_state, base);
  if (wal_.has_group(id_) && continues) {
    FLUX_RETURN_IF_ERROR(wal_.for_each(
        id_, [&](const Entry& entry) { return builder.add(entry.index, entry.term, entry.type, entry.data.view()); }));
  }
  FLUX_TRY(raft::Restore restore, std::move(builder).build(base.last.index));
  if (continues && restore.last_id() != log_last) {
    // The process ended after it had stored a snapshot and before it had reset the log. So the log ends before the
    // snapshot, or it belongs to a history that the snapshot has replaced. In the second case it may end at the same
    // index, but with an entry of another term.
    FLUX_PROBE("a crash came between a snapshot and the log");
    FLUX_RETURN_IF_ERROR(wal_.reset(id_, base.last));
  }
  // The snapshot of a repair may have a term that this replica has not seen.
  if (continues && restore.hard_state != hard_state) FLUX_RETURN_IF_ERROR(wal_.set_hard_state(id_, restore.hard_state));
  last_snapshot_ = base.last;
  replayed_through_ = restore.last;
  ++starts_;
  const raft::Options options = raft_options(host_.replica_options(), self, system_ != nullptr);
  FLUX_RETURN_IF_ERROR(options.validate());
  log::info("group {} starts at {} applied={} log-last={} {}", id_, hard_state.term, base.last, restore.last,
            raft::to_string(base.membership));
  core_ = std::make_unique<raft::Core>(options, std::move(restore), *this, rng_.fork(), host_.loop().now(), &g_tracer);
  host_.wake(*this);
  return {};
}

Result<std::vector<Entry>> Replica::read_entries(Index first, Index last, size_t bytes_max) {
  FLUX_TRY(std::vector<Entry> entries, wal_.read(id_, first, last, bytes_max));
  for (Entry& entry : entries) {
    if (entry.term <= last_term_of_version_0_) kv::mark_version_0(entry);
  }
  return entries;
}

// --- Inputs ----------------------------------------------------------------------------------------------------------

void Replica::step(raft::Event event) {
  if (!running()) return;
  // After a message from a leader this node does not vote for another one for an election timeout. That time must begin
  // now, not at the start of the turn: the process may have been paused since then, and the promise would end before
  // the leader's lease.
  const bool heard = std::holds_alternative<raft::Received>(event);
  core_->step(clock(heard ? host_.loop().precise_now() : host_.loop().now()), std::move(event));
  // Many messages only confirm what the core knows already.
  if (core_->has_update() || reads_.has_watching() || next_deadline() < timer_at) host_.wake(*this);
}

// The time that the core is given must never go back.
MonoTime Replica::clock(MonoTime now) {
  clock_ = std::max(clock_, now);
  return clock_;
}

void Replica::receive(raft::Message message) {
  if (apart_) return;
  if (std::holds_alternative<raft::TimeoutNow>(message.body) && is_disk_late(host_.loop().now())) {
    FLUX_PROBE("a node with a late disk is asked to lead");
    return;
  }
  // The leader sends them again. An empty entry gets in, because reads depend on the first one of a term.
  if (const auto* const append = std::get_if<raft::Append>(&message.body); append != nullptr && wal_.last_room()) {
    uint64_t bytes = 0;
    for (const Entry& entry : append->entries) bytes += entry.data.size();
    if (bytes > 0 && !log_has_room(bytes, kRoomForVotes)) {
      FLUX_PROBE("a follower has no room for entries");
      return;
    }
  }
  step(raft::Received{.message = std::move(message)});
}

void Replica::send(const raft::Message& message) {
  FLUX_CHECK(message.to != core_->id());
  if (!apart_) host_.send(id_, message);
}

void Replica::change_config(raft::ConfigChange change, api::AdminDone done) {
  if (!running()) return done(halted_);
  const uint64_t ticket = next_ticket_++;
  admin_.emplace(ticket, std::move(done));
  step(raft::ConfigProposed{.ticket = ticket, .change = std::move(change)});
}

void Replica::offer(OfferedSnapshot snapshot) {
  if (apart_ || offered_ || install_ || !running()) {
    host_.wake(*this);
    return;
  }
  offered_ = std::move(snapshot);
  step(raft::Received{.message = {.from = offered_->from,
                                  .to = core_->id(),
                                  .term = offered_->term,
                                  .body = raft::SnapshotOffer{.meta = offered_->meta}}});
}

void Replica::expire_requests(MonoTime now) {
  const std::string refusal = host_.refusal();
  const Status unavailable(ErrorCode::kUnavailable,
                           refusal.empty() ? "no leader could be reached in time; a quorum of nodes is needed"
                                           : "no leader could be reached in time. " + refusal);
  writes_.extend_deadlines(now + host_.replica_options().request_timeout);
  fail(writes_.take_late_pending(now), unavailable);
  scripts_.retry_locked();
  if (!has_room_for_next()) {
    fail(writes_.take_late_gathered(now),
         Status(ErrorCode::kOverloaded, "too much was waiting for a quorum, for too long; nothing was done"));
  }
  for (WaitingRead& read : reads_.take_late_unconfirmed(now)) read.done({.status = unavailable});
  for (WaitingRead& read : reads_.take_late_confirmed(now, install_ ? Index() : state_machine_.applied().index)) {
    if (read.feed() != nullptr) {
      end_feed_wait(std::move(read));
      continue;
    }
    read.done({.status = Status(ErrorCode::kUnavailable,
                                "this node did not apply the log in time; its disk may be full or slow, or the node is "
                                "catching up")});
  }
  fail(writes_.take_late_forwarded(now), Status(ErrorCode::kOutcomeUnknown, "the leader did not answer in time"));
  // The leader cannot commit: its disk is full, or a majority is away or has full disks.
  for (api::WriteDone& done : writes_.appended().take_late(now)) {
    done({.status = Status(ErrorCode::kOutcomeUnknown, "the write was not committed in time, but may be later")});
  }
  retry_pending();
  const bool has_changed = requests() != write_load_.requests;
  if (has_changed || has_room_for_next() || reads_.has_new() || reads_.has_watching() || reads_.has_locked())
    host_.wake(*this);
}

// --- The steps of a round --------------------------------------------------------------------------------------------

// Entries for which there is no room wait until earlier ones are committed. A replica that does not lead proposes them
// all the same: the core refuses them, and their requests find another way.
bool Replica::has_room_for_next() const {
  // Programs that are being confirmed may have to run again, and must not see later writes then.
  if (!writes_.has_gathered() || is_confirming_scripts_) return false;
  // Scripts read the state that their entry will find.
  const bool has_room = scripts_.wants_next() ? is_readable() && core_->applied_index() == core_->last_index()
                                              : core_->has_room_for(writes_.next_entry_bytes());
  // On a short disk, only deletions are gathered.
  const uint64_t kept = host_.admission().is_disk_short() ? kRoomForOtherLeaders : kRoomForDeletions;
  const bool waits =
      engine_wait_ || (evictor_.is_behind() && waits_for_eviction()) || !log_has_room(writes_.next_entry_bytes(), kept);
  return (has_room && !waits) || !core_->may_propose().ok();
}

bool Replica::may_propose_next() const {
  if (!writes_.has_gathered()) return false;
  return (write_rhythm_.is_beat() || writes_.is_next_entry_full() || !core_->may_propose().ok()) && has_room_for_next();
}

// Reads by lease need not wait for anybody.
bool Replica::may_confirm_reads() const {
  return reads_.has_new() && (read_rhythm_.is_beat() || reads_.has_new_by_lease());
}

void Replica::count_loads() {
  const size_t writes = writes_.has_gathered() && running() && has_room_for_next() ? writes_.next_entry_writes() : 0;
  write_rhythm_.count(write_load_, {writes, writes_.has_proposed(), requests()});
  read_rhythm_.count(read_load_, {reads_.new_count(), reads_.has_asked(), requests()});
}

MonoTime Replica::next_deadline() const {
  const MonoTime next = core_->next_deadline();
  return engine_wait_ ? std::min(next, engine_wait_->next_look) : next;
}

void Replica::propose(MonoTime now, ProposedEntry asked, SharedBytes entry) {
  write_rhythm_.begun(host_.loop().now());
  const uint64_t ticket = next_ticket_++;
  asked.stages.asked = host_.loop().now();
  writes_.add_proposed(ticket, std::move(asked));
  core_->step(now, raft::Proposal{.ticket = ticket, .data = std::move(entry)});
}

void Replica::begin_round() {
  if (reads_.has_fetching()) {
    // While a snapshot is installed, the engine belongs to another thread.
    const uint64_t fetched = install_ ? ahead_.skip_reads() : ahead_.fetch_for_reads();
    for (WaitingRead& read : reads_.take_fetched(fetched)) queue(std::move(read));
  }
  count_loads();
}

void Replica::step_inputs() {
  if (!running()) return;
  // The core decides by this time whether the lease is valid, or the fence is closed, so it must not be older than the
  // reads: the process may have been paused since the turn began.
  const bool by_lease = reads_.has_new() && reads_.lease_is_enough();
  const bool is_timed = by_lease || core_->membership().rule.fence_after > Micros(0);
  const MonoTime now = clock(is_timed ? host_.loop().precise_now() : host_.loop().now());
  if (writes_.has_latched() && !core_->may_propose().ok()) scripts_.abandon();
  while (may_propose_next()) {
    if (evictor_.is_behind() && !is_eviction_next()) evictor_.note_proposed(writes_.next_entry_bytes());
    const Version now_stamp = version_at(host_.wall_now());
    const Version stamp = last_stamp_ = state_machine_.feeds().listens() ? spaced(now_stamp, last_stamp_) : now_stamp;
    if (scripts_.wants_next() && core_->may_propose().ok()) {
      stage_scripts(now, stamp);
      break;  // scripts take time, so the next ones wait for another turn
    }
    EntryDraft draft = writes_.take_gathered();
    kv::stamp_entry(draft.bytes, stamp);
    const SharedBytes data(std::move(draft.bytes));
    propose(now, {.data = data, .waiters = std::move(draft.waiters)}, data);
  }
  if (may_confirm_reads()) {
    // All new reads share one confirmation, and the strictest read decides which.
    read_rhythm_.begun(host_.loop().now());
    const auto mode = by_lease && reads_.lease_is_enough() ? raft::ReadMode::kLease : raft::ReadMode::kLinearizable;
    const uint64_t ticket = next_ticket_++;
    reads_.ask(ticket, now);
    core_->step(now, raft::ReadRequested{.ticket = ticket, .mode = mode});
  }
  if (core_->next_deadline() <= now) core_->step(now, raft::Tick{});
  take_updates();
  is_busy_round_ =
      !updates_.empty() || !committed_.empty() || engine_wait_ || write_rhythm_.is_beat() || read_rhythm_.is_beat();
  if (is_busy_round_ && has_gathered()) count_loads();
}

void Replica::take_updates() {
  // Takes at most one batch of committed entries in a round, so that a replica that has much to apply still answers its
  // peers.
  while (core_->has_update()) {
    updates_.push_back(core_->take_update());
    if (!updates_.back().committed.empty()) break;
  }
}

void Replica::send_now() {
  if (!running()) return;
  for (const raft::Update& update : updates_) {
    for (const raft::Message& message : update.send_now) send(message);
  }
}

bool Replica::persist() {
  if (!running()) return false;
  bool must_write = false;
  for (raft::Update& update : updates_) {
    Status status;
    if (update.hard_state) status = wal_.set_hard_state(id_, *update.hard_state);
    if (status.ok() && !update.append.empty()) status = wal_.append(id_, update.append);
    if (!status.ok()) {
      halt(std::move(status).with("the log refused an append"));
      return must_write;
    }
    must_write = must_write || update.needs_persist();
    if (update.needs_persist() || !update.send_after_persist.empty() || update.install_snapshot) {
      const wal::Lsn lsn = wal_.appended_through();
      FLUX_CHECK(unpersisted_.empty() || unpersisted_.back().lsn <= lsn);
      unpersisted_.push_back({.number = update.number,
                              .lsn = lsn,
                              .since = host_.loop().now(),
                              .last = core_->last_index(),
                              .messages = std::move(update.send_after_persist),
                              .install = std::move(update.install_snapshot),
                              .installed = {}});
      // The messages may wait for records that something else has appended, such as a compaction.
      must_write = must_write || wal_.written_through() < lsn;
    }
    if (update.fatal) break;
  }
  return must_write;
}

void Replica::take_results() {
  std::vector<raft::Update> updates = std::exchange(updates_, {});
  if (!running()) return;
  for (raft::Update& update : updates) {
    for (raft::ProposalResult& result : update.proposals) on_proposal_result(result);
    for (raft::ReadResult& result : update.reads) on_read_result(result);
    for (raft::TransferResult& result : update.transfers) {
      if (auto node = admin_.extract(result.ticket)) node.mapped()(result.status);
    }
    for (const raft::SnapshotRequest& request : update.send_snapshots) host_.send_snapshot(*this, request);
    std::move(update.committed.begin(), update.committed.end(), std::back_inserter(committed_));
    if (update.role_change) on_role_change(*update.role_change);
    if (update.fatal) return halt(*update.fatal);
  }
  // The core has seen the offered snapshot. If it does not install the snapshot, it has no use for it.
  if (offered_ && !updates.empty() && !install_) {
    const bool taken = std::any_of(unpersisted_.begin(), unpersisted_.end(),
                                   [](const Unpersisted& each) { return each.install.has_value(); });
    if (!taken) offered_.reset();
  }
}

void Replica::send_after_persist(wal::Lsn durable) {
  if (!running()) return;
  uint64_t persisted = 0;
  while (!unpersisted_.empty() && unpersisted_.front().lsn <= durable && !install_) {
    Unpersisted& front = unpersisted_.front();
    for (const raft::Message& message : front.messages) send(message);
    if (front.installed) core_->step(clock(host_.loop().now()), raft::SnapshotPersisted{.meta = *front.installed});
    FLUX_CHECK(front.number == 0 || front.number > persisted);
    if (front.number != 0) persisted = front.number;
    install_ = std::move(front.install);
    writes_.appended().note_synced(front.last, host_.loop().now());
    unpersisted_.pop_front();
  }
  if (persisted != 0) core_->step(clock(host_.loop().now()), raft::Persisted{.number = persisted});
}

void Replica::apply() {
  if (!running() || committed_.empty() || install_) return engine_wait_.reset();
  const auto end = committed_.begin() + static_cast<ptrdiff_t>(entries_for_engine());
  if (end == committed_.begin()) return;
  size_t work = 0;
  auto next = committed_.begin();
  while (next != end && work < host_.replica_options().apply_bytes_max) {
    if (must_announce_first(*next)) break;
    apply_entry(*next++);
    if (!running()) return;
    work += state_machine_.work_bytes();
  }
  committed_.erase(committed_.begin(), next);
  core_->set_apply_behind(!committed_.empty());
  if (work >= kMuchWritten) host_.wrote_much();
  if (Status status = state_machine_.write_changes(); !status.ok())
    return halt(std::move(status).with("the engine failed"));
  if (work >= kTimedWork) {
    const Micros pause = host_.loop().precise_now() - host_.loop().now();
    if (pause >= host_.replica_options().election_timeout_min / 4) host_.has_paused(pause);
  }
  // Other nodes act on changes of shards as soon as their replicas have them.
  const bool shards_changed = state_machine_.take_shards_changed();
  if (shards_changed) state_changed_ = true, state_machine_.watched().touch_all();
  core_->step(clock(host_.loop().now()),
              raft::Applied{.index = state_machine_.applied().index, .announce = shards_changed});
}

// The loop goes on meanwhile, so the replica keeps its role unless the wait is long.
size_t Replica::entries_for_engine() {
  constexpr Micros kLookPause = Millis(2);
  const size_t entries = engine_->is_behind() ? 0
                         : ahead_.is_needed() ? ahead_.fetch_for(committed_)
                                              : committed_.size();
  if (entries > 0) return engine_wait_.reset(), entries;
  const MonoTime now = host_.loop().now();
  engine_wait_ = {.since = engine_wait_ ? engine_wait_->since : now, .next_look = now + kLookPause};
  core_->set_apply_behind(true);
  return 0;
}

// A long entry silences its leader. So the followers must learn of its commit first, and be busy for the same time.
bool Replica::must_announce_first(const Entry& entry) {
  if (writes_.appended().work_bytes_of(entry.id()) <= api::kEntryWorkTarget) return false;
  if (rounds_announced_ == 0) core_->announce_commit();
  // The next round sends the message, which leaves at the end of that turn.
  if (++rounds_announced_ <= 2) return true;
  rounds_announced_ = 0;
  return false;
}

void Replica::apply_entry(const Entry& entry) {
  const bool awaited = writes_.appended().waits_for(entry.id()) || writes_.has_forwarded();
  const bool remembered = has_writes_of_blind_nodes(entry);
  replies_.clear();
  const NodeId reader = writes_.appended().waits_for(entry.id()) ? kNobody : core_->id();
  if (Status status = state_machine_.apply(entry, awaited || remembered ? &replies_ : nullptr, reader); !status.ok()) {
    return halt(std::move(status).with(
        fmt::format("at cluster version {}, an entry cannot be applied", state_machine_.cluster_version())));
  }
  if (Observer* observer = host_.observer()) observer->applied(*this, entry);
  bytes_since_snapshot_ += entry.data.size() + 64;
  if (entry.type == EntryType::kConfig) apply_membership(entry);
  // When a leader has applied the first entry of its own term, it has also applied all that earlier leaders committed.
  if (entry.type == EntryType::kNoop) state_changed_ = true;
  if (remembered && running()) remember_outcomes(entry);
  if (awaited && running()) answer_writes(entry);
  if (state_machine_.has_check() && running()) on_check();
}

void Replica::remember_outcomes(const Entry& entry) {
  std::string_view requests = entry.data.view().substr(kv::kEntryHeaderBytes);
  for (const api::WriteReply& reply : replies_) {
    const std::optional<api::Origin> origin = api::take_origin(requests);
    if (origin && !origin->sees_log) outcomes_.add(*origin, entry.index, reply);
  }
}

void Replica::apply_membership(const Entry& entry) {
  const Result<raft::Membership> membership = store_membership(state_machine_, entry);
  if (!membership.ok()) return halt(membership.status());
  state_changed_ = true;
  log::info("group {}: {} is committed at {}", id_, raft::to_string(*membership), entry.id());
}

// The entry shows the outcome of its own writes, and of those that it has replaced.
void Replica::answer_writes(const Entry& entry) {
  auto [asked, waiters, stages, prepared] = take_decided(entry);
  stages.decided = host_.loop().now();
  // A change of the membership has no commands, so its reply is empty.
  if (entry.type == EntryType::kConfig) replies_.resize(waiters.size());
  FLUX_CHECK(waiters.empty() || waiters.size() == replies_.size());
  if (!waiters.empty()) {
    write_rhythm_.answered(host_.loop().now(), waiters.size());
    if (entry.type == EntryType::kCommand) writes_.note_served(waiters.front().number);
  }
  for (auto& [place, reply] : prepared) {
    if (replies_[place].status.ok()) replies_[place].results = std::move(reply.results);
  }
  if (answers_.empty()) answers_.reserve(waiters.size());
  size_t at = kv::kEntryHeaderBytes;
  for (size_t i = 0; i < waiters.size(); ++i) {
    const size_t begin = std::exchange(at, at + waiters[i].bytes);
    if (!waiters[i].done) continue;
    if (replies_[i].status.code() == ErrorCode::kWrongShard && waiters[i].may_reroute) {
      FLUX_PROBE("a shard moved away before a write to it was applied");
      std::string request(asked.view().substr(begin, waiters[i].bytes));
      send_elsewhere({.request = std::move(request), .waiter = std::move(waiters[i])});
      continue;
    }
    replies_[i].stages = stages;
    stamp(replies_[i]);
    answers_.emplace_back(std::move(waiters[i].done), std::move(replies_[i]));
  }
}

// Returns the waiters of the entry. Answers the forwarded writes in it, and sends again those that are lost now.
ProposedEntry Replica::take_decided(const Entry& entry) {
  const bool held_back = holds_writes_back();
  std::vector<WaitingWrite> lost;
  ProposedEntry resolved = writes_.appended().resolve(entry.id(), lost);
  answer_forwarded(entry);
  take_lost_forwarded(entry.term, lost);
  if (!lost.empty()) repeat(std::move(lost));
  // New writes may go on only after the lost ones.
  if (held_back && !holds_writes_back()) retry_pending();
  return resolved;
}

// The leader of a term proposes forwarded writes in that term or not at all, and terms never go back in the log.
void Replica::take_lost_forwarded(Term applied, std::vector<WaitingWrite>& lost) {
  if (!writes_.has_forwarded() || writes_.forwarded_in() >= applied) return;
  std::vector<WriteWaiter> unknown;
  for (WaitingWrite& write : writes_.take_lost_forwarded(unknown)) lost.push_back(std::move(write));
  fail_unknown(std::move(unknown));
}

// Answers the writes in an entry that this node has forwarded. The leader's own answer may come later, or never.
void Replica::answer_forwarded(const Entry& entry) {
  if (!writes_.has_forwarded() || entry.type != EntryType::kCommand) return;
  std::string_view requests = entry.data.view().substr(kv::kEntryHeaderBytes);
  for (api::WriteReply& reply : replies_) {
    const std::optional<api::Origin> origin = api::take_origin(requests);
    if (!origin || origin->node != core_->id()) continue;
    std::optional<WaitingWrite> write = writes_.take_forwarded(entry.term, origin->number);
    if (!write) continue;
    if (reply.status.code() == ErrorCode::kWrongShard && write->waiter.may_reroute) {
      send_elsewhere(std::move(*write));
    } else {
      if (reply.status.ok()) writes_.note_forwarded_served(write->waiter);
      stamp(reply);
      answers_.push_back({.done = std::move(write->waiter.done), .reply = std::move(reply)});
    }
  }
}

void Replica::answer() {
  for (Answer& answer : std::exchange(answers_, {})) answer.done(std::move(answer.reply));
  answer_reads();
  maintain_engine();
  if (leads()) {
    if (!state_machine_.locks().empty() || !state_machine_.decisions().empty()) resolver_.watch();
    if (Status status = sweeper_.sweep(); !status.ok()) halt(std::move(status));
    if (evictor_.has_work() && is_readable()) evict();
  }
  const bool shards_changed = state_machine_.take_shards_changed();
  if (std::exchange(state_changed_, false) || shards_changed || (system_ != nullptr && system_->changed())) {
    host_.state_changed(*this);
  }
  if (is_busy_round_ || requests() != write_load_.requests) count_loads();
}

bool Replica::more_to_do() const {
  return running() && (core_->has_update() || (!committed_.empty() && !install_ && !engine_wait_) ||
                       may_propose_next() || may_confirm_reads());
}

// --- Changes of state ------------------------------------------------------------------------------------------------

void Replica::on_role_change(const raft::RoleChange& change) {
  log::info("group {} t{}: now {}, leader {}", id_, change.term, raft::to_string(change.role), change.leader);
  // Proposed writes keep waiting, because the log will show their outcome, whichever node leads.
  if (change.role != raft::Role::kLeader) sweeper_.stop();
  scripts_.abandon();
  stop_transactions();
  state_changed_ = true;
  retry_pending();
}

void Replica::halt(Status why) {
  if (!running()) return;
  why = with_known_versions(std::move(why));
  log::error("group {}: {} -> this replica stops", id_, why.to_string());
  halted_ = std::move(why);
  // The core will not answer these requests any more.
  fail_all(Status(ErrorCode::kUnavailable, "the replica has stopped"));
  host_.halted(*this, halted_);
}

void Replica::fail_all(const Status& why) {
  const Status unknown(ErrorCode::kOutcomeUnknown, "the replica has stopped before the outcome was known");
  scripts_.abandon();
  stop_transactions();
  std::vector<WriteWaiter> proposed = writes_.take_all_proposed();
  std::vector<WaitingWrite> unproposed = writes_.take_all_unproposed();
  fail(std::move(proposed), unknown);
  for (WaitingWrite& write : unproposed) {
    write.waiter.slot.free();
    write.waiter.done({.status = why});
  }
  for (WaitingRead& read : reads_.take_all()) read.done({.status = why});
  waits_.dismiss_all();
  renewals_.clear();
  for (auto& [ticket, done] : std::exchange(admin_, {})) done(unknown);
}

void Replica::retire() {
  if (!running() || std::exchange(retiring_, true)) return;
  scripts_.abandon();
  stop_transactions();
  for (WaitingWrite& write : writes_.take_all_unproposed()) send_elsewhere(std::move(write));
  for (WaitingRead& read : reads_.take_all()) send_elsewhere(std::move(read));
}

void Replica::end() {
  retire();
  ended_ = true;
  if (!running()) return;
  halted_ = Status(ErrorCode::kUnavailable, "this node no longer has a replica of the group");
  fail_all(halted_);
}

// --- Snapshots -------------------------------------------------------------------------------------------------------

void Replica::installed(const raft::SnapshotMeta& meta, Status status) {
  FLUX_CHECK(install_ == meta);
  install_.reset();
  offered_.reset();
  committed_.clear();  // the snapshot includes them
  core_->set_apply_behind(false);
  if (status.ok()) status = state_machine_.load();
  if (!status.ok()) return halt(std::move(status).with("a snapshot could not be installed"));
  FLUX_CHECK(state_machine_.applied() == meta.last);
  log::info("group {}: installed snapshot {}", id_, meta.last);
  last_snapshot_ = meta.last;
  bytes_since_snapshot_ = 0;
  state_changed_ = true;
  outcomes_.forget_through(meta.last.index);
  fail_unknown(writes_.appended().take_through(meta.last.index));
  // Entries that this node has appended after that, as the leader of an earlier term, will never be committed.
  std::vector<WaitingWrite> replaced;
  const ProposedEntry included = writes_.appended().resolve(meta.last, replaced);
  FLUX_CHECK(included.waiters.empty());
  writes_.hide_forwarded();
  std::vector<WaitingWrite> lost;
  take_lost_forwarded(meta.last.term, lost);
  FLUX_CHECK(lost.empty(), "the snapshot may include them");
  repeat(std::move(replaced));
  // The core may rely on the snapshot once the log's new beginning is durable.
  unpersisted_.push_front({.number = 0,
                           .lsn = wal_.appended_through(),
                           .since = host_.loop().now(),
                           .last = {},
                           .messages = {},
                           .install = {},
                           .installed = meta});
  host_.wake(*this);
}

void Replica::install_declined(const raft::SnapshotMeta& meta, const Status& why) {
  FLUX_CHECK(install_ == meta);
  log::info("group {}: snapshot {} is not installed: {}", id_, meta.last, why.to_string());
  install_.reset();
  offered_.reset();
  step(raft::SnapshotRefused{.meta = meta});
  if (!committed_.empty()) host_.wake(*this);
}

// All followers that answer have the log up to this index, or get it with a snapshot.
Index Replica::followers_have() const {
  Index all_have = core_->last_index();
  for (const raft::PeerStatus& peer : core_->peers(host_.loop().now())) {
    if (!peer.recently_active) {
      // Of a peer that has not answered this leader, nothing is known.
      const bool may_resume = peer.match >= core_->base_id().index || peer.match == Index();
      if (facts.keeps_log_for_silent && may_resume) all_have = std::min(all_have, peer.match);
      continue;
    }
    Index has = peer.state == raft::ProgressState::kProbe ? peer.next - 1 : peer.match;
    // A follower that receives a snapshot will need everything that is appended meanwhile.
    if (peer.state == raft::ProgressState::kSnapshot) has = core_->base_id().index;
    all_have = std::min(all_have, has);
  }
  for (const Index needed : backups_need_after) {
    if (wal_.has_group(id_) && needed >= wal_.state(id_).base.index) all_have = std::min(all_have, needed);
  }
  return all_have;
}

void Replica::snapshot_saved(EntryId last, LogLength log) {
  if (!running() || last.index < last_snapshot_.index) return;
  FLUX_CHECK(last.index <= state_machine_.applied().index);
  // Keep at most a quarter of the entries since the last snapshot, because they may be large.
  const uint64_t kept = std::min(host_.replica_options().log_entries_kept, (last.index - last_snapshot_.index) / 4);
  if (last.index > last_snapshot_.index) bytes_since_snapshot_ = 0;
  last_snapshot_ = last;
  const Index base = core_->base_id().index;
  Index upto = last.index;
  if (log == LogLength::kUsual) upto = last.index.value() > kept ? last.index - kept : Index(0);
  if (log != LogLength::kTooLong) upto = std::min(upto, followers_have());
  if (upto <= base) return;
  const EntryId id = core_->snapshot_meta(upto).last;
  if (Status status = wal_.compact(id_, id); !status.ok()) return halt(std::move(status));
  step(raft::Compacted{.last = id});
}

}  // namespace flux::node
