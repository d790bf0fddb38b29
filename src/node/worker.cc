#include "node/worker.h"

#include <fmt/core.h>

#include <algorithm>
#include <bit>

#include "api/errors.h"
#include "base/log.h"

namespace flux::node {
namespace {

// How often a worker checks the deadlines of waiting requests. At every fourth tick it also checks memory, groups and
// the size of the log.
constexpr Micros kTick = Millis(50);
constexpr uint64_t kSecondTicks = Millis(1'000) / kTick;
// After this many ticks the clocks of the nodes are compared again: they drift by seconds a day.
constexpr uint64_t kClockTicks = 200;
// Shorter pauses are a part of the load, which will need the log's files again.
constexpr uint64_t kQuietTicks = 100;

// RocksDB saves in the background, and a failure shows at the next write. An idle node would seem well until then.
void probe_engine(Replica& replica) {
  if (!replica.running() || replica.install() || replica.has_paused_entry()) return;
  if (Status status = replica.engine().write_part({}); !status.ok()) replica.halt(std::move(status));
}

// Entries in memory only spare reads of the log, so they get a small part of the memory limit.
size_t tail_bytes_max(const NodeShared& shared, size_t replicas_of_worker) {
  const uint64_t memory = shared.admission.memory_bytes_max();
  return memory == 0 ? SIZE_MAX : memory / 16 / (replicas_of_worker * shared.world.loops.size());
}

}  // namespace

Worker::Worker(NodeShared& shared, env::Loop& loop, uint64_t number)
    : shared_(shared),
      loop_(loop),
      rng_(shared.world.entropy + number * 0x9E3779B9),
      long_work_{.side_thread = *shared.world.side_threads.at(number),
                 .background = shared.world.background,
                 .search_threads = shared.search_threads,
                 .links = shared.links},
      parts_{.shared = shared, .loop = loop, .replicas = replicas_, .peers = peers_, .number = number},
      transfers_(parts_, snapshots_, distances_, transfer_events()),
      peers_(loop, shared.world.network, shared.identity, shared.options, shared.known_peers, shared.pin,
             shared.registry, rng_,
             {.up =
                  [this](NodeId peer) {
                    for (auto& [id, replica] : replicas()) replica->step(raft::PeerReachable{.node = peer});
                    if (parts_.is_first()) clocks_.ask(peer);
                  },
              .down =
                  [this](NodeId peer, bool gone) {
                    for (auto& [id, replica] : replicas()) {
                      replica->step(raft::PeerUnreachable{.node = peer});
                      if (gone) replica->step(raft::LeaderGone{.node = peer});
                    }
                  }}) {}

SnapshotTransfers::Events Worker::transfer_events() {
  return {.progressed =
              [this](GroupId group, NodeId to, uint64_t bytes, uint64_t bytes_total) {
                if (reconcilers_.contains(group)) reconcilers_.at(group)->snapshot_sent(to, bytes, bytes_total);
              },
          .failed =
              [this](GroupId group, NodeId to, const Status& why) {
                if (reconcilers_.contains(group)) reconcilers_.at(group)->snapshot_failed(to, why);
              },
          .received_for_repair = std::bind_front(&scrub::Repairs::on_received, &repairs_)};
}

Worker::~Worker() {
  lifetime_.end();
  loop_.set_turn_end(nullptr);
  loop_.cancel(tick_timer_);
}

Status Worker::add_replica(GroupId id, Opening opening) {
  auto replica =
      std::make_unique<Replica>(*this, ReplicaContext::Origin{.id = id, .born = opening.born, .system = opening.system},
                                shared_.wal, std::move(opening.engine), rng_.fork());
  Replica& added = *replica;
  FLUX_TRY(added.record().snapshot_bytes, shared_.snapshots.restore(id, added.engine()));
  raft::Membership first = std::move(opening.founding);
  added.record().is_founder = !first.voters.empty();
  if (!added.record().is_founder) {
    // A replica that joined a running group got its first membership with a snapshot. The state machine stores a
    // membership only when it changes, so it may have none.
    FLUX_TRY(const std::optional<SavedSnapshot> newest, shared_.snapshots.newest(id));
    if (newest) first = newest->meta.membership;
  }
  FLUX_RETURN_IF_ERROR(added.start(shared_.identity.node, first, opening.promised,
                                   shared_.identity.last_term_of_version_0(id, opening.born)));
  added.set_low_traffic(low_traffic_ && id != kControlGroup);
  added.set_distances(distances_);
  inform(added);
  replicas_.add(std::move(replica));
  added.limit_tail(tail_bytes_max(shared_, replicas().size()));
  if (opening.system == nullptr) reconcilers_.emplace(id, std::make_unique<GroupReconciler>(*this, added));
  return {};
}

HardState Worker::silence(GroupId id) {
  Replica* replica = find(id);
  if (replica == nullptr) return {};
  if (Observer* watcher = observer()) watcher->closed(*replica);
  replica->end();
  return replica->core().hard_state();
}

Status Worker::remove_replica(GroupId id) {
  Replica* const replica = find(id);
  if (replica == nullptr) return {};
  log::info("group {}: removing this node's replica", id);
  reconcilers_.erase(id);
  checks_.forget(id);
  repairs_.forget(id);
  std::erase(round_, replica);
  beats_.forget(*replica);
  std::erase(waiting_for_disk_, replica);
  std::erase(holding_requests_, replica);
  // To free all data in memory may take longer than an election timeout, so the last reference to it goes elsewhere.
  if (options().engine == EngineKind::kMemory && !replica->install()) {
    shared_.world.background.submit(
        loop_, [data = replica->engine().snapshot()]() mutable { data.reset(); }, [] {}, [] {});
  }
  replicas_.remove(id);
  FLUX_RETURN_IF_ERROR(shared_.snapshots.remove(id));
  if (shared_.wal.has_group(id)) FLUX_RETURN_IF_ERROR(shared_.wal.remove(id));
  shared_.persister.kick(loop_);
  return {};
}

void Worker::set_cluster_state(ClusterStatePtr cluster_state) {
  cluster_state_ = std::move(cluster_state);
  is_closed_ = cluster_state_->upkeep->restore || is_recovering();
  for (const auto& [id, replica] : replicas()) inform(*replica);
  snapshots_.keep_log(*cluster_state_);
  peers_.refresh();
  for (const auto& [id, reconciler] : reconcilers_) reconciler->reconcile();
  if (routing_ != nullptr) routing_->retry_waiting();
}

void Worker::inform(Replica& replica) const {
  const ClusterState& known = *cluster_state_;
  const auto progress = known.progress.find(replica.id());
  replica.facts().newest = known.version >= kVersion2 ? known.config->num : ConfigNum();
  replica.facts().changed = progress != known.progress.end() ? progress->second.changed : known.config->num;
  replica.facts().timeline = known.upkeep->recoveries;
  replica.facts().is_recovering = is_recovering();
  replica.facts().syncs_log = options().fsync == FsyncMode::kAlways;
  replica.set_tells_applied(!known.topology->votes(shared_.identity.node));
}

// Small changes are noise, and each change makes the followers draw a new election timeout.
void Worker::measure_distances() {
  constexpr int kNoiseShare = 8;
  const api::Topology& topology = *cluster_state_->topology;
  raft::Distances next;
  for (const auto& [peer, measured] : peers_.round_trips()) {
    const Micros known = distances_.to(peer);
    if (measured < raft::Distances::kRoundTripMin) continue;
    next.round_trips[peer] = std::chrono::abs(measured - known) * kNoiseShare < known ? known : measured;
  }
  for (const std::string& region : topology.leader_regions) {
    for (const auto& [node, site] : topology.sites) {
      if (site.region == region) next.preferred.push_back(node);
    }
  }
  if (next == distances_) return;
  distances_ = std::move(next);
  for (const auto& [id, replica] : replicas()) replica->set_distances(distances_);
}

Status Worker::why_closed() const {
  if (shared_.known_peers.is_superseded()) {
    return {
        ErrorCode::kUnavailable,
        "the cluster has gone on without this node, on a later timeline. Use the promoted nodes. 'fluxctl wal lost' "
        "shows the writes that only this data directory has"};
  }
  if (!is_recovering()) return api::loading();
  if (!shared_.known_peers.stored_fence().is_open()) return {ErrorCode::kUnavailable, "the node is catching up"};
  return {ErrorCode::kUnavailable, "a recovery has begun; repeat 'fluxctl recover' or 'promote' to end it"};
}

void Worker::transfer(GroupId id, NodeId target, api::AdminDone done) {
  Replica* replica = find(id);
  if (replica == nullptr) return done(Status(ErrorCode::kNotFound, fmt::format("there is no group {} here", id)));
  if (!replica->leads()) return done(Status(ErrorCode::kNotLeader, "leadership has moved; try again"));
  for (const raft::PeerStatus& peer : replica->core().peers(loop_.now())) {
    const uint64_t missing = replica->core().last_index() - peer.match;
    if (peer.id != target || peer.lacks_little) continue;
    return done(Status(
        ErrorCode::kPrecondition,
        fmt::format("node {} lacks {} entries of group {}; try again once it has caught up", target, missing, id)));
  }
  replica->leadership().transfer(target, std::move(done));
}

void Worker::call_transfer(NodeId leader, const TransferCall& transfer, api::AdminDone done) {
  call(leader, PeerMessage::kTransfer, write_fields(transfer),
       [done = std::move(done)](Result<std::string_view> answer) mutable {
         if (!answer.ok()) return done(answer.status());
         std::string_view body = *answer;
         done(take_status(body));
       });
}

void Worker::start() {
  shared_.persister.add_listener(loop_, [this] { wake_durable(); });
  loop_.set_turn_end([this] { run_once(); });
  // Opening a replica may have written to the log.
  loop_.post(lifetime_.guard([this] { shared_.persister.kick(loop_); }));
  peers_.refresh();
  if (parts_.is_first()) shared_.disk.start(shared_.admission.room()->measure());
  on_tick();
}

// --- The steps of a round --------------------------------------------------------------------------------------------

void Worker::run_once() {
  collect();
  step();
  send_now();
  persist();
  take_results();
  send_after_persist();
  apply();
  answer();
}

void Worker::collect() {
  replicas_.take_awake(round_);
  for (Replica* replica : round_) replica->begin_round();
  beats_.begin_round(round_);
  for (Replica* replica : round_) replica->record().is_awake = false;
}

void Worker::step() {
  // The cores first hear what is on disk. What that commits is applied and answered in this round.
  const wal::Lsn durable = shared_.persister.durable();
  for (Replica* replica : round_) {
    replica->send_after_persist(durable);
    replica->step_inputs();
  }
  beats_.end_beat();
}

void Worker::send_now() {
  for (Replica* replica : round_) replica->send_now();
  peers_.flush();
}

void Worker::persist() {
  for (Replica* replica : round_) must_write_ = replica->persist() || must_write_;
}

void Worker::take_results() {
  for (Replica* replica : round_) replica->take_results();
}

// Starts a write of the log if this round has appended to it. Then does what waited for earlier writes: sends messages
// and installs snapshots.
void Worker::send_after_persist() {
  if (std::exchange(must_write_, false)) shared_.persister.kick(loop_);
  const wal::Lsn durable = shared_.persister.durable();
  for (Replica* replica : round_) {
    replica->send_after_persist(durable);
    if (replica->running() && replica->install()) transfers_.install(*replica);
    if (replica->waits_for_disk() && !std::exchange(replica->record().waits_for_disk, true))
      waiting_for_disk_.push_back(replica);
  }
}

void Worker::wake_durable() {
  const wal::Lsn durable = shared_.persister.durable();
  std::erase_if(waiting_for_disk_, [&](Replica* replica) {
    if (!replica->log().has_newly_durable(durable)) return false;
    replica->record().waits_for_disk = false;
    wake(*replica);
    return true;
  });
}

void Worker::apply() {
  for (Replica* replica : round_) replica->apply();
}

void Worker::answer() {
  for (Replica* replica : round_) {
    replica->answer();
    rearm(*replica);
    if (replica->more_to_do()) wake(*replica);
    beats_.note(*replica);
    snapshots_.shorten_if_due(*replica);
    if (Observer* watcher = observer(); watcher != nullptr && !replica->ended()) watcher->stepped(*replica);
  }
  peers_.flush();
  if (beats_.end_round()) request_turn();
  if (replicas_.has_awake()) request_turn();  // they were woken during the round
}

// No other event may come.
void Worker::request_turn() {
  if (std::exchange(turn_requested_, true)) return;
  loop_.post(lifetime_.guard([this] { turn_requested_ = false; }));
}

void Worker::holds_requests(Replica& replica) {
  if (!std::exchange(replica.record().holds_requests, true)) holding_requests_.push_back(&replica);
}

void Worker::rearm(Replica& replica) {
  const MonoTime when = replica.halt_reason().ok() ? replica.next_deadline() : MonoTime::infinite();
  // A timer that fires early only sets itself again. That is cheaper than moving it at every message. Distant deadlines
  // are rounded down, so that the timers of many replicas fire together.
  if (when >= replica.record().timer_at) return;
  loop_.cancel(replica.record().timer);
  replica.record().timer_at = when - loop_.now() > 2 * kTick ? MonoTime(when.since_start() / kTick * kTick) : when;
  replica.record().timer = loop_.call_at(replica.record().timer_at, [this, &replica] {
    replica.record().timer_at = MonoTime::infinite();
    replica.next_deadline() <= loop_.now() ? wake(replica) : rearm(replica);
  });
}

// --- ReplicaHost, ReconcilerHost, timer ------------------------------------------------------------------------------

void Worker::send(GroupId group, const raft::Message& message) {
  if (Observer* watcher = observer()) watcher->sending(*find(group), message);
  peers_.send(group, message);
}

void Worker::forward_write(const WriteForward& write, PeerReply reply) {
  if (cluster_state_->version < kVersion3) {
    if (Status size = kv::check_size_for_version_2(write.request); !size.ok())
      return loop_.post([reply = std::move(reply), size = std::move(size)]() mutable { reply(size); });
  }
  const std::string whole = write.script_head != nullptr ? with_script_head(write.request, write.script_head) : "";
  const api::WithOrigin request(whole.empty() ? write.request : whole, write.origin);
  std::string head;
  Encoder encoder(head);
  encoder.id(write.group);
  encoder.id(write.term);
  const bool names_lane = write.lane != 0 && cluster_state_->version >= kVersion2;
  if (names_lane) encoder.varint(write.lane);
  encoder.raw(request.head);
  peers_.call_with_pieces(write.leader, names_lane ? PeerMessage::kWriteInLane : PeerMessage::kWrite,
                          {head, request.middle, request.tail}, std::move(reply));
}

// Both ways go through the loop, because the caller may be in the middle of an entry.
void Worker::send_step(GroupId group, std::string request, api::WriteDone done) {
  WriteWaiter waiter{.deadline = loop_.now() + options().request_timeout.get(), .may_reroute = false, .bound = group};
  waiter.done = [&loop = loop_, done = std::move(done)](api::WriteReply reply) mutable {
    if (reply.status.ok() && reply.results.size() != 1) reply.status = {ErrorCode::kUnavailable, "the group is gone"};
    loop.post([done = std::move(done), reply = std::move(reply)]() mutable { done(std::move(reply)); });
  };
  loop_.post(lifetime_.guard([this, group, write = WaitingWrite{std::move(request), std::move(waiter)}]() mutable {
    routing_->send(group, std::move(write));
  }));
}

void Worker::state_changed(Replica& replica) {
  shared_.state_changed(replica);
  if (const auto reconciler = reconcilers_.find(replica.id()); reconciler != reconcilers_.end()) {
    reconciler->second->reconcile();
    routing_->retry_waiting();
  }
}

void Worker::restarted(Replica& replica) {
  replica.set_low_traffic(low_traffic_ && replica.id() != kControlGroup);
  replica.set_distances(distances_);
  inform(replica);
  shared_.persister.kick(loop_);
}

void Worker::halted(Replica& replica, const Status& why) {
  checks_.forget(replica.id());
  wake(replica);
  // All replicas share the database, and only a new start replays the writes that it has missed.
  // After a failed write to a full disk, RocksDB may report any error of I/O.
  const bool is_of_disk = why.code() == ErrorCode::kNoSpace || why.code() == ErrorCode::kIo;
  if (options().engine == EngineKind::kRocksDb && is_of_disk) shared_.world.fatal(why);
}

void Worker::count_copied(uint64_t bytes) {
  const uint64_t rate = options().move_bytes_per_second;
  if (rate == 0) return;
  const uint64_t share = std::max<uint64_t>(rate / shared_.world.loops.size(), 1);
  const uint64_t micros = bytes * 1'000'000 / share;
  copies_from_ = std::max(copies_from_, loop_.now()) + Micros(static_cast<int64_t>(micros));
}

void Worker::measure_memory() {
  if (shared_.world.memory_used) shared_.admission.set_memory_used(shared_.admission.room()->measure(), loop_.now());
}

void Worker::on_tick() {
  const MonoTime now = loop_.now();
  const bool many = replicas().size() > shared_.options.idle_groups_min;
  if (std::exchange(low_traffic_, many) != many) {
    // Group 0 keeps its heartbeats: they tell the controller which nodes are silent.
    for (auto& [id, replica] : replicas()) replica->set_low_traffic(many && id != kControlGroup);
  }
  ++ticks_;
  // A link asks for the time when it comes up, but only a mesh has links from the start.
  const bool has_started = !peers_.is_mesh() && ticks_ < kClockTicks && std::has_single_bit(ticks_);
  if (parts_.is_first() && (ticks_ % kClockTicks == 0 || has_started)) clocks_.compare();
  if (ticks_ % kSecondTicks == 0) leader_search_.maintain();
  if (ticks_ % kQuietTicks == 0) snapshots_.free_disk_if_quiet();
  long_entries_.look();
  for (Replica* replica : std::exchange(holding_requests_, {})) {
    replica->record().holds_requests = false;
    if (replica->requests() == 0) continue;
    replica->expire_requests(now);
    if (replica->requests() != 0) holds_requests(*replica);
  }
  peers_.refresh();
  if (ticks_ % 4 == 0) {
    measure_memory();
    measure_distances();
    checks_.drop_unwanted();
    snapshots_.keep_log(*cluster_state_);
    snapshots_.allow_segments(*cluster_state_);
    uint64_t turn = ticks_ / 4;
    for (const auto& [id, reconciler] : reconcilers_) {
      const Replica& replica = reconciler->replica();
      const bool has_nothing_to_do = !replica.leads() || replica.core().idles();
      if (++turn % 5 != 0 && many && has_nothing_to_do) continue;
      reconciler->reconcile();
      reconciler->replica().shard_rates().count(replica.state_machine().shards(), now);
    }
    const uint64_t memory = shared_.admission.memory_bytes_max();
    for (const auto& [id, replica] : replicas()) {
      if (id == kControlGroup) shared_.admission.set_lacks_controller(!replica->halt_reason().ok());
      replica->give_way_if_unfit(now);
      replica->reads().end_idle_key_feeds(now);
      replica->maintain_engine();
      if (options().engine == EngineKind::kRocksDb) probe_engine(*replica);
      const size_t shares = replicas().size() * shared_.world.loops.size();
      replica->limit_tail(tail_bytes_max(shared_, replicas().size()));
      replica->writes().outcomes().limit_reads(now, (memory == 0 ? 256_MiB : memory / 16) / shares);
    }
    disk_.maintain();
    snapshots_.free_old_segments();
  }
  eviction_.pace(cluster_state_->eviction, ticks_ % 4 == 0);
  if (shared_.disk.is_watched() || (parts_.is_first() && ticks_ % 4 == 0)) disk_.judge();
  tick_timer_ = loop_.call_after(kTick, [this] { on_tick(); });
}

}  // namespace flux::node
