#include "node/snapshots.h"

#include <algorithm>

#include "base/log.h"

namespace flux::node {
namespace {

// After a failure, the disk needs time: a snapshot that finds no space fills the disk until it fails.
constexpr Micros kSnapshotRetryPause = Millis(2'000);

// At the usual size of a segment, this is 256 of them.
constexpr uint64_t kLogGrowthMax = 16_GiB;

// A single backup that has not reported for so long was given up.
constexpr uint64_t kBackupSilenceMaxMs = 3'600'000;

// About as long as saving or loading the state of the memory engine takes.
Micros load_time_of(const Replica& replica) {
  constexpr uint64_t kBytesInMicro = 200;
  return Micros(replica.engine().memory_used() / kBytesInMicro);
}

}  // namespace

uint64_t stored_bytes(engine::Engine& engine) {
  uint64_t bytes = 0;
  for (const engine::Family family : engine::kFamilies) bytes += engine.approximate_bytes(family, "", "");
  return bytes;
}

void Snapshots::end_saving(GroupId id, const Status& status) {
  saving_.erase(id);
  Replica* replica = parts_.replicas.find(id);
  if (replica == nullptr) return;
  if (!status.ok()) replica->record().shorten_not_before = parts_.loop.now() + kSnapshotRetryPause;
  if (replica->install()) parts_.replicas.wake(*replica);
}

void Snapshots::take(Replica& replica, Done done, LogLength log) {
  if (replica.has_paused_entry()) {
    return replica.between_entries(
        [this, &replica, log, done = std::move(done)]() mutable { take(replica, std::move(done), log); });
  }
  if (!replica.running()) return done(Status(ErrorCode::kUnavailable, "the replica has stopped"));
  const std::optional<raft::SnapshotMeta> present = replica.snapshot_meta();
  if (!present) return done(Status(ErrorCode::kUnavailable, "the replica is installing a snapshot"));
  if (saving_.contains(replica.id())) {
    return done(Status(ErrorCode::kOverloaded, "another snapshot of the group is being taken"));
  }
  if (!parts_.is_in_memory()) {
    if (Status fits = parts_.shared.disk.check_fits(stored_bytes(replica.engine())); !fits.ok())
      return done(std::move(fits));
  }
  saving_.insert(replica.id());
  ++replica.record().snapshots_taken;
  struct Save {
    std::unique_ptr<engine::SnapshotSource> snapshot;
    Result<SavedSnapshot> saved = Status(ErrorCode::kCancelled, "not saved");
  };
  auto save = std::make_shared<Save>();
  save->snapshot = replica.engine().snapshot_to_save(parts_.shared.admission.kept_for_saves());
  const raft::SnapshotMeta& meta = *present;
  log::info("group {}: taking a snapshot at {}", replica.id(), meta.last);
  // The reserve has room for one more snapshot, and that of another group may be next in the queue.
  const bool lacks_room =
      parts_.shared.disk.is_watched() && (parts_.shared.admission.is_disk_short() || parts_.shared.wal.must_shrink());
  parts_.shared.world.background.submit(
      parts_.loop,
      [this, save, meta, id = replica.id()] { save->saved = parts_.shared.snapshots.save(id, *save->snapshot, meta); },
      [this, save, lacks_room, id = replica.id()] {
        save->snapshot.reset();
        // After an error, the DiskKeeper tries again and reports it.
        if (lacks_room && save->saved.ok()) static_cast<void>(parts_.shared.snapshots.drop_fallback(id).ok());
      },
      lifetime_.guard([this, save, id = replica.id(), log, done = std::move(done)]() mutable {
        end_saving(id, save->saved.status());
        if (!save->saved.ok()) {
          log::error("group {}: cannot save a snapshot: {}", id, save->saved.status().to_string());
        } else if (Replica* saved = parts_.replicas.find(id); saved != nullptr && parts_.is_in_memory()) {
          saved->record().snapshot_bytes = save->saved->bytes;
          cut_log(*saved, save->saved->meta.last, log);
        }
        done(std::move(save->saved));
      }));
}

void Snapshots::take_all(GroupId first, api::AdminDone done) {
  const auto next =
      std::find_if(parts_.replicas.all().lower_bound(first), parts_.replicas.all().end(), [](const auto& each) {
        return !each.second->running() ||
               each.second->state_machine().applied().index > each.second->log().last_snapshot().index;
      });
  if (next == parts_.replicas.all().end()) return done({});
  const GroupId id = next->first;
  if (next->second->has_paused_entry()) {
    return next->second->between_entries(
        [this, id, done = std::move(done)]() mutable { take_all(id, std::move(done)); });
  }
  if (is_saving(id)) {
    constexpr Micros kRetryPause = Millis(50);
    parts_.loop.call_after(
        kRetryPause, lifetime_.guard([this, id, done = std::move(done)]() mutable { take_all(id, std::move(done)); }));
    return;
  }
  take(*next->second, [this, id, done = std::move(done)](const Result<SavedSnapshot>& saved) mutable {
    saved.ok() ? take_all(GroupId(id.value() + 1), std::move(done)) : done(saved.status());
  });
}

void Snapshots::shorten_log(Replica& replica, LogLength log) {
  if (saving_.contains(replica.id()) || !replica.running() || replica.install()) return;
  if (parts_.loop.now() < replica.record().shorten_not_before) return;
  if (replica.has_paused_entry()) return replica.between_entries([this, &replica, log] { shorten_log(replica, log); });
  // If nothing was applied since the last snapshot, only the entries that were kept for followers are left. If
  // followers lack older ones, another snapshot would free nothing.
  const EntryId last = replica.log().last_snapshot();
  // The entries that the last snapshot has can go at once, even if there is no space for another one.
  if (log == LogLength::kTooLong) cut_log(replica, last, log);
  const bool for_followers = log == LogLength::kLong && replica.log().followers_have() <= last.index;
  if (for_followers || replica.state_machine().applied().index <= last.index) {
    return cut_log(replica, replica.log().last_snapshot(), log);
  }
  if (parts_.is_in_memory()) {
    return take(replica, [](const Result<SavedSnapshot>&) {}, log);
  }
  // RocksDB's own files serve as the snapshot: flushed data needs no log.
  if (!parts_.shared.disk.check_flush_fits().ok()) return;
  saving_.insert(replica.id());
  struct Flush {
    Status status;
    std::string applied;
    bool found = false;
  };
  auto flush = std::make_shared<Flush>();
  engine::Engine& engine = replica.engine();
  engine.seal();
  parts_.shared.world.background.submit(
      parts_.loop, [flush, &engine] { flush->status = engine.flush(); },
      [flush, &engine] {
        if (!flush->status.ok()) return;
        const Result<bool> found = engine.get_durable(engine::Family::kMeta, kv::kAppliedKey, flush->applied);
        flush->status = found.status();
        flush->found = found.ok() && *found;
      },
      lifetime_.guard([this, flush, id = replica.id(), log] {
        end_saving(id, flush->status);
        Replica* flushed = parts_.replicas.find(id);
        if (!flush->status.ok()) return log::error("group {}: cannot flush: {}", id, flush->status.to_string());
        if (flushed == nullptr || !flush->found) return;
        const Result<kv::Applied> applied = kv::decode_applied(flush->applied);
        if (applied.ok()) cut_log(*flushed, applied->id, log);
      }));
}

void Snapshots::cut_log(Replica& replica, EntryId last, LogLength log) {
  if (replica.facts().keeps_log_for_silent && !replica.install()) {
    constexpr uint64_t kSentBytesInMicro = 10;  // a snapshot may have to cross a slow line
    const Micros sending(stored_bytes(replica.engine()) / kSentBytesInMicro);
    replica.facts().silent_replay_max = std::max(8 * parts_.options().snapshot_work, sending);
  }
  replica.log().snapshot_saved(last, log);
  // Cutting the log has added a record to it, and a replica may wait until all records so far are durable. Write the
  // record now. It cannot wait for the next entry, because a replica that is about to install a snapshot appends none.
  parts_.shared.persister.kick(parts_.loop);
}

// A snapshot has the whole state. If the log grew by the same length between all of them, a large state would be saved
// all the time. But the log must leave room for the next snapshot, and each of its segments is an open file.
uint64_t Snapshots::log_growth(uint64_t state_bytes) const {
  return parts_.shared.wal.free_bytes() < 2 * state_bytes ? 0 : std::min(state_bytes / 2, kLogGrowthMax);
}

// Saving should take at most a tenth of the time, as far as a replay then stays short.
Micros Snapshots::work_max(const Replica& replica) const {
  const Micros most = 5 * parts_.options().snapshot_work;
  if (!parts_.is_in_memory()) return most;
  return std::max(load_time_of(replica), std::min(10 * load_time_of(replica), most));
}

// RocksDB saves everything when it is closed.
void Snapshots::spare_replay() {
  constexpr Micros kNoticed = Millis(100);
  if (!parts_.is_in_memory()) return;
  for (const auto& [id, replica] : parts_.replicas.all()) {
    if (!replica->install() && replica->log().work_since_snapshot() > std::max(kNoticed, 2 * load_time_of(*replica)))
      shorten_log(*replica, LogLength::kUsual);
  }
}

void Snapshots::keep_log(const ClusterState& cluster_state) {
  const auto& backups = cluster_state.upkeep->backups;
  const bool for_silent = cluster_state.topology->is_in_use();
  if (backups.empty() && !for_silent && !keeps_log_) return;
  const uint64_t usual = parts_.is_in_memory() ? log_growth(parts_.shared.admission.memory_used()) : 0;
  const uint64_t bytes = parts_.shared.wal.stats().segments_live * parts_.options().wal_segment_bytes;
  const bool has_room =
      bytes <= parts_.options().log_keep_bytes + std::max(usual, parts_.options().snapshot_log_bytes.get());
  keeps_log_ = for_silent;
  for (const auto& [id, replica] : parts_.replicas.all()) {
    replica->facts().keeps_log_for_silent = for_silent && has_room;
    replica->facts().backups_need_after.clear();
    for (const auto& [repository, report] : backups) {
      const bool is_alive = report.is_continuous || parts_.loop.wall_now() < report.reported + kBackupSilenceMaxMs;
      const auto need = report.needs_after.find(id);
      if (!has_room || !is_alive || need == report.needs_after.end()) continue;
      replica->facts().backups_need_after.push_back(need->second);
      keeps_log_ = true;
    }
  }
}

void Snapshots::allow_segments(const ClusterState& cluster_state) {
  uint64_t more = parts_.is_in_memory() ? log_growth(parts_.shared.admission.memory_used()) : 0;
  if (!cluster_state.upkeep->backups.empty() || cluster_state.topology->is_in_use())
    more += parts_.options().log_keep_bytes;
  parts_.shared.wal.allow_more_segments(more / parts_.options().wal_segment_bytes);
}

void Snapshots::free_old_segments() {
  const LogLength log = parts_.shared.wal.must_shrink() ? LogLength::kTooLong : LogLength::kLong;
  for (const GroupId pinning : parts_.shared.wal.pinning_groups()) {
    if (Replica* replica = parts_.replicas.find(pinning); replica != nullptr) shorten_log(*replica, log);
  }
}

// Only a log that is larger than its data is cut, because a follower that is away then needs a snapshot.
void Snapshots::free_disk_if_quiet() {
  const uint64_t segment_bytes = parts_.options().wal_segment_bytes;
  const wal::Stats stats = parts_.shared.wal.stats();
  const bool is_quiet =
      stats.bytes_appended - std::exchange(appended_bytes_, stats.bytes_appended) < segment_bytes / 64;
  if (parts_.is_first()) parts_.shared.wal.set_quiet(is_quiet);
  if (!is_quiet) return;
  const auto data_bytes = [this](Replica& replica) {
    return parts_.is_in_memory() ? parts_.shared.admission.memory_used() : stored_bytes(replica.engine());
  };
  for (const GroupId id : parts_.shared.wal.groups_in_old_segments()) {
    Replica* const replica = parts_.replicas.find(id);
    if (replica == nullptr || !replica->running() || replica->install()) continue;
    if (data_bytes(*replica) < (stats.segments_live - 1) * segment_bytes) shorten_log(*replica, LogLength::kLong);
  }
  for (const auto& [id, replica] : parts_.replicas.all()) {
    if (!parts_.is_in_memory()) break;
    if (replica->record().snapshot_bytes > segment_bytes + 2 * data_bytes(*replica))
      shorten_log(*replica, LogLength::kUsual);
  }
  if (parts_.shared.wal.wants_maintenance()) parts_.shared.persister.kick(parts_.loop);
}

}  // namespace flux::node
