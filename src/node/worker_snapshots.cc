// How a worker takes snapshots to shorten the log, sends them to peers that need them, and installs those of peers.
#include <fmt/core.h>

#include "base/log.h"
#include "base/probe.h"
#include "node/upkeep/scrub_repairs.h"
#include "node/worker.h"

namespace flux::node {
namespace {

// After a failure, the disk needs time: a snapshot that finds no space fills the disk until it fails.
constexpr Micros kSnapshotRetryPause = Millis(2'000);

// At the usual size of a segment, this is 256 of them.
constexpr uint64_t kLogGrowthMax = 16_GiB;

// Sends one snapshot to a peer: announces it, then sends its chunks, a few of them at a time.
class Sending : public std::enable_shared_from_this<Sending> {
 public:
  struct Sender {
    GroupId group;
    uint64_t starts = 0;  // Replica::starts()
  };
  using Ended = std::function<void(Index, const Status&)>;

  Sending(Worker& worker, Lifetime::Watch alive, Sender sender, const raft::SnapshotRequest& request, env::Fs& fs,
          SavedSnapshot snapshot, Ended ended)
      : worker_(worker),
        alive_(std::move(alive)),
        group_(sender.group),
        starts_(sender.starts),
        to_(request.to),
        term_(request.term),
        chunk_bytes_(worker.options().snapshot_chunk_bytes),
        fs_(fs),
        snapshot_(std::move(snapshot)),
        ended_(std::move(ended)) {}

  void start() {
    if (Status status = check_sender(); !status.ok()) return finish(status);
    Result<std::unique_ptr<env::File>> file = fs_.open(snapshot_.path, env::OpenMode::kRead);
    if (!file.ok()) return finish(file.status());
    file_ = std::move(file).value();
    const SnapshotOpen open{.group = group_, .term = term_, .last = snapshot_.meta.last, .bytes = snapshot_.bytes};
    call(PeerMessage::kSnapshotOpen, write_fields(open), [this](std::string_view body) {
      Decoder decoder(body);
      next_ = acked_ = decoder.varint();
      if (Status status = decoder.finish("the answer to a snapshot announcement"); !status.ok()) return finish(status);
      log::info("group {}: sending snapshot {} to node {} from byte {} of {}", group_, snapshot_.meta.last, to_, next_,
                snapshot_.bytes);
      worker_.snapshot_sent(group_, to_, acked_, snapshot_.bytes);
      send_more();
    });
  }

 private:
  // On a long link more chunks are under way, but each call adds at most this many, so that it does not hold the loop.
  static constexpr size_t kChunksAtOnce = 4;

  // A replica that has stopped may have a wrong state, which must not spread (etcd#14828).
  Status check_sender() const {
    const Replica* const replica = worker_.find(group_);
    if (replica != nullptr && replica->running() && replica->starts() == starts_) return {};
    return {ErrorCode::kUnavailable, "the replica has stopped"};
  }

  void send_more() {
    if (done_) return;
    if (acked_ >= snapshot_.bytes) return finish({});
    if (Status status = check_sender(); !status.ok()) return finish(status);
    const uint64_t window = raft::window_bytes(worker_.distances().to(to_), kChunksAtOnce * chunk_bytes_);
    for (size_t sent = 0; sent < kChunksAtOnce && next_ - acked_ < window && next_ < snapshot_.bytes; ++sent) {
      const Result<std::string> bytes =
          file_->read_at(next_, std::min<uint64_t>(chunk_bytes_, snapshot_.bytes - next_));
      if (!bytes.ok() || bytes->empty()) {
        return finish(bytes.ok() ? Status(ErrorCode::kCorruption, "the snapshot file has become shorter")
                                 : bytes.status());
      }
      const SnapshotChunk chunk{.group = group_, .last = snapshot_.meta.last, .offset = next_, .bytes = *bytes};
      next_ += bytes->size();
      call(PeerMessage::kSnapshotChunk, write_fields(chunk), [this, size = bytes->size()](std::string_view) {
        acked_ += size;
        worker_.snapshot_sent(group_, to_, acked_, snapshot_.bytes);
        send_more();
      });
    }
  }

  void call(PeerMessage type, const std::string& body, std::function<void(std::string_view)> on_ok) {
    worker_.call(to_, type, body,
                 [self = shared_from_this(), on_ok = std::move(on_ok)](Result<std::string_view> answer) {
                   if (!*self->alive_ || self->done_) return;
                   if (!answer.ok()) return self->finish(answer.status());
                   std::string_view body_left = *answer;
                   if (Status status = take_status(body_left); !status.ok()) return self->finish(status);
                   on_ok(body_left);
                 });
  }

  void finish(const Status& status) {
    if (std::exchange(done_, true)) return;
    log::info("group {}: sending snapshot {} to node {} ended: {}", group_, snapshot_.meta.last, to_,
              status.to_string());
    ended_(snapshot_.meta.last.index, status);
  }

  Worker& worker_;
  const Lifetime::Watch alive_;
  const GroupId group_;
  const uint64_t starts_;
  const NodeId to_;
  const Term term_;
  const uint64_t chunk_bytes_;
  env::Fs& fs_;
  const SavedSnapshot snapshot_;
  const Ended ended_;
  std::unique_ptr<env::File> file_;
  uint64_t next_ = 0;
  uint64_t acked_ = 0;
  bool done_ = false;
};

}  // namespace

// A snapshot has the whole state. If the log grew by the same length between all of them, a large state would be saved
// all the time. But the log must leave room for the next snapshot, and each of its segments is an open file.
uint64_t Worker::log_growth(uint64_t state_bytes) const {
  return shared_.wal.free_bytes() < 2 * state_bytes ? 0 : std::min(state_bytes / 2, kLogGrowthMax);
}

void Worker::maybe_snapshot(Replica& replica) {
  const uint64_t applied = replica.bytes_since_snapshot();
  if (applied < options().snapshot_log_bytes || applied < log_growth(replica.snapshot_bytes)) return;
  if (replica.running()) shorten_log(replica, LogLength::kUsual);
}

// Only a log that is larger than its data is cut, because a follower that is away then needs a snapshot.
void Worker::free_disk_if_quiet() {
  const uint64_t segment_bytes = options().wal_segment_bytes;
  const wal::Stats stats = shared_.wal.stats();
  const bool is_quiet =
      stats.bytes_appended - std::exchange(appended_bytes_, stats.bytes_appended) < segment_bytes / 64;
  if (is_first_) shared_.wal.set_quiet(is_quiet);
  if (!is_quiet) return;
  const auto data_bytes = [this](Replica& replica) {
    return options().engine == EngineKind::kMemory ? shared_.admission.memory_used() : stored_bytes(replica.engine());
  };
  for (const GroupId id : shared_.wal.groups_in_old_segments()) {
    Replica* const replica = find(id);
    if (replica == nullptr || !replica->running() || replica->install()) continue;
    if (data_bytes(*replica) < (stats.segments_live - 1) * segment_bytes) shorten_log(*replica, LogLength::kLong);
  }
  for (const auto& [id, replica] : replicas_) {
    if (options().engine != EngineKind::kMemory) break;
    if (replica->snapshot_bytes > segment_bytes + 2 * data_bytes(*replica)) shorten_log(*replica, LogLength::kUsual);
  }
  if (shared_.wal.wants_maintenance()) shared_.persister.kick(loop_);
}

void Worker::shorten_log(Replica& replica, LogLength log) {
  if (saving_.contains(replica.id()) || !replica.running() || replica.install()) return;
  if (loop_.now() < replica.shorten_not_before) return;
  // If nothing was applied since the last snapshot, only the entries that were kept for followers are left. If
  // followers lack older ones, another snapshot would free nothing.
  const EntryId last = replica.last_snapshot();
  // The entries that the last snapshot has can go at once, even if there is no space for another one.
  if (log == LogLength::kTooLong) snapshot_saved(replica, last, log);
  const bool for_followers = log == LogLength::kLong && replica.followers_have() <= last.index;
  if (for_followers || replica.state_machine().applied().index <= last.index) {
    return snapshot_saved(replica, replica.last_snapshot(), log);
  }
  if (options().engine == EngineKind::kMemory) {
    return take_snapshot(replica, [](const Result<SavedSnapshot>&) {}, log);
  }
  // RocksDB's own files serve as the snapshot: flushed data needs no log.
  if (!shared_.disk.check_flush_fits().ok()) return;
  saving_.insert(replica.id());
  struct Flush {
    Status status;
    std::string applied;
    bool found = false;
  };
  auto flush = std::make_shared<Flush>();
  engine::Engine& engine = replica.engine();
  engine.seal();
  shared_.world.background.submit(
      loop_, [flush, &engine] { flush->status = engine.flush(); },
      [flush, &engine] {
        if (!flush->status.ok()) return;
        const Result<bool> found = engine.get_durable(engine::Family::kMeta, kv::kAppliedKey, flush->applied);
        flush->status = found.status();
        flush->found = found.ok() && *found;
      },
      lifetime_.guard([this, flush, id = replica.id(), log] {
        end_saving(id, flush->status);
        Replica* flushed = find(id);
        if (!flush->status.ok()) return log::error("group {}: cannot flush: {}", id, flush->status.to_string());
        if (flushed == nullptr || !flush->found) return;
        const Result<kv::Applied> applied = kv::decode_applied(flush->applied);
        if (applied.ok()) snapshot_saved(*flushed, applied->id, log);
      }));
}

void Worker::save_snapshots(GroupId first, api::AdminDone done) {
  const auto next = std::find_if(replicas_.lower_bound(first), replicas_.end(), [](const auto& each) {
    return !each.second->running() || each.second->state_machine().applied().index > each.second->last_snapshot().index;
  });
  if (next == replicas_.end()) return done({});
  const GroupId id = next->first;
  if (is_saving(id)) {
    constexpr Micros kRetryPause = Millis(50);
    loop_.call_after(kRetryPause, lifetime_.guard([this, id, done = std::move(done)]() mutable {
      save_snapshots(id, std::move(done));
    }));
    return;
  }
  take_snapshot(*next->second, [this, id, done = std::move(done)](const Result<SavedSnapshot>& saved) mutable {
    saved.ok() ? save_snapshots(GroupId(id.value() + 1), std::move(done)) : done(saved.status());
  });
}

void Worker::take_snapshot(Replica& replica, SnapshotDone done, LogLength log) {
  if (!replica.running()) return done(Status(ErrorCode::kUnavailable, "the replica has stopped"));
  const std::optional<raft::SnapshotMeta> present = replica.snapshot_meta();
  if (!present) return done(Status(ErrorCode::kUnavailable, "the replica is installing a snapshot"));
  if (saving_.contains(replica.id())) {
    return done(Status(ErrorCode::kOverloaded, "another snapshot of the group is being taken"));
  }
  if (options().engine == EngineKind::kRocksDb) {
    if (Status fits = shared_.disk.check_fits(stored_bytes(replica.engine())); !fits.ok()) return done(std::move(fits));
  }
  saving_.insert(replica.id());
  struct Save {
    std::unique_ptr<engine::Snapshot> snapshot;
    Result<SavedSnapshot> saved = Status(ErrorCode::kCancelled, "not saved");
  };
  auto save = std::make_shared<Save>();
  save->snapshot = replica.engine().snapshot();
  const raft::SnapshotMeta meta = *present;
  log::info("group {}: taking a snapshot at {}", replica.id(), meta.last);
  shared_.world.background.submit(
      loop_, [this, save, meta, id = replica.id()] { save->saved = shared_.snapshots.save(id, *save->snapshot, meta); },
      [save] { save->snapshot.reset(); },
      lifetime_.guard([this, save, id = replica.id(), log, done = std::move(done)]() mutable {
        end_saving(id, save->saved.status());
        if (!save->saved.ok()) {
          log::error("group {}: cannot save a snapshot: {}", id, save->saved.status().to_string());
        } else if (Replica* saved = find(id); saved != nullptr && options().engine == EngineKind::kMemory) {
          saved->snapshot_bytes = save->saved->bytes;
          snapshot_saved(*saved, save->saved->meta.last, log);
        }
        done(std::move(save->saved));
      }));
}

void Worker::snapshot_saved(Replica& replica, EntryId last, LogLength log) {
  replica.snapshot_saved(last, log);
  // Cutting the log has added a record to it, and a replica may wait until all records so far are durable. Write the
  // record now. It cannot wait for the next entry, because a replica that is about to install a snapshot appends none.
  shared_.persister.kick(loop_);
}

void Worker::send_snapshot(Replica& replica, const raft::SnapshotRequest& request) {
  const auto report = [this, id = replica.id(), starts = replica.starts(), to = request.to](Index index,
                                                                                            const Status& status) {
    if (!status.ok()) snapshot_failed(id, to, status);
    Replica* const sender = find(id);
    if (sender == nullptr || sender->starts() != starts) return;
    sender->step(raft::SnapshotSent{.to = to, .index = index, .ok = status.ok()});
  };
  send_snapshot(replica, request, report);
}

void Worker::send_snapshot(Replica& replica, const raft::SnapshotRequest& request, const SnapshotSent& done) {
  const auto send = [this, id = replica.id(), starts = replica.starts(), request, done](Result<SavedSnapshot> found) {
    if (!found.ok()) {
      log::warn("group {}: cannot send a snapshot to node {}: {}", id, request.to, found.status().to_string());
      return done(request.index_min, found.status());
    }
    std::make_shared<Sending>(*this, lifetime_.watch(), Sending::Sender{id, starts}, request, shared_.world.fs,
                              std::move(found).value(), done)
        ->start();
  };
  find_snapshot(replica, request.index_min, send);
}

void Worker::find_snapshot(Replica& replica, Index index_min, SnapshotDone done) {
  // This verifies the whole file. On the loop it would keep the leader from its heartbeats.
  auto search = std::make_shared<Result<std::optional<SavedSnapshot>>>(std::optional<SavedSnapshot>());
  shared_.world.background.submit(
      loop_, [this, search, id = replica.id()] { *search = shared_.snapshots.newest(id); }, [] {},
      lifetime_.guard([this, search, id = replica.id(), index_min, done = std::move(done)]() mutable {
        Replica* const found = find(id);
        if (found == nullptr) return done(Status(ErrorCode::kUnavailable, "the replica was removed"));
        Result<std::optional<SavedSnapshot>>& newest = *search;
        if (!newest.ok()) log::error("{} -> taking a new snapshot", newest.status().to_string());
        if (newest.ok() && newest->has_value() && (*newest)->meta.last.index >= index_min) {
          return done(std::move(**newest));
        }
        take_snapshot(*found, std::move(done));
      }));
}

void Worker::snapshot_sent(GroupId group, NodeId to, uint64_t bytes, uint64_t bytes_total) {
  const auto reconciler = reconcilers_.find(group);
  if (reconciler != reconcilers_.end()) reconciler->second->snapshot_sent(to, bytes, bytes_total);
}

void Worker::snapshot_failed(GroupId group, NodeId to, const Status& why) {
  const auto reconciler = reconcilers_.find(group);
  if (reconciler != reconcilers_.end()) reconciler->second->snapshot_failed(to, why);
}

void Worker::on_snapshot_complete(GroupId id, EntryId last, SnapshotVerdict done) {
  struct Verify {
    Result<ReceivedSnapshot> received = Status(ErrorCode::kCancelled, "not verified");
  };
  auto verify = std::make_shared<Verify>();
  shared_.world.background.submit(
      loop_, [this, verify, id, last] { verify->received = shared_.snapshots.verify_incoming(id, last); }, [] {},
      lifetime_.guard([this, verify, id, last, done = std::move(done)]() mutable {
        Replica* replica = find(id);
        Status status = verify->received.status();
        if (status.ok() && replica == nullptr) status = Status(ErrorCode::kNotLeader, "no such group here");
        if (status.ok() && verify->received->term == Term(0)) {
          status = repairs_->on_received(*replica, verify->received->meta);
        } else if (status.ok()) {
          const ReceivedSnapshot& received = *verify->received;
          replica->offer({.meta = received.meta, .from = received.from, .term = received.term});
        } else {
          log::warn("group {}: the received snapshot {} is not used: {}", id, last, status.to_string());
        }
        done(status);
      }));
}

// Loading may take long, so it runs in the background. Until then the replica neither applies nor reads anything, so
// nothing else uses its engine.
void Worker::install_snapshot(Replica& replica) {
  if (!saving_.insert(replica.id()).second) return;  // it is being installed, or comes when a snapshot is saved
  struct Install {
    raft::SnapshotMeta meta;
    Status adopted;
    Result<uint64_t> loaded = uint64_t{0};  // the size
  };
  auto install = std::make_shared<Install>();
  install->meta = *replica.install();
  engine::Engine& engine = replica.engine();
  shared_.world.background.submit(
      loop_,
      [this, install, &engine, id = replica.id()] {
        // First make the file ours and durable. From then on a restart finds the new state, with or without the old
        // log.
        const Result<SavedSnapshot> saved = shared_.snapshots.adopt(id, install->meta.last);
        install->adopted = saved.status();
        if (saved.ok()) install->loaded = shared_.snapshots.load(saved->path, engine);
        if (!saved.ok() || !install->loaded.ok()) return;
        if (Status flushed = engine.flush(); !flushed.ok()) install->loaded = std::move(flushed);
      },
      [] {}, lifetime_.guard([this, install, id = replica.id()] {
        saving_.erase(id);
        Replica* found = find(id);
        if (found == nullptr || !found->running()) return;
        // A newer snapshot has begun to arrive since this one was verified.
        if (install->adopted.code() == ErrorCode::kPrecondition) {
          FLUX_PROBE("a newer snapshot overtakes an installation");
          return found->install_declined(install->meta, install->adopted);
        }
        Status status = install->adopted.ok() ? install->loaded.status() : install->adopted;
        if (status.ok()) found->snapshot_bytes = *install->loaded;
        if (status.ok()) status = shared_.wal.reset(id, install->meta.last);
        if (status.ok()) shared_.persister.kick(loop_);
        found->installed(install->meta, std::move(status));
      }));
}

void Worker::end_saving(GroupId id, const Status& status) {
  saving_.erase(id);
  Replica* replica = find(id);
  if (replica == nullptr) return;
  if (!status.ok()) replica->shorten_not_before = loop_.now() + kSnapshotRetryPause;
  if (replica->install()) wake(*replica);
}

}  // namespace flux::node
