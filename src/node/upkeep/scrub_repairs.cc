#include "node/upkeep/scrub_repairs.h"

#include <fmt/core.h>

#include "base/log.h"
#include "base/probe.h"
#include "engine/snapshot_file.h"

namespace flux::node::scrub {
namespace {

using Stage = RepairProgress::Stage;

// Saves the state as the only evidence of its group, and returns the path. Slow.
Result<std::string> write_evidence(const WorkerParts& parts, GroupId group, Index checked, engine::Engine& engine,
                                   const raft::SnapshotMeta& meta) {
  env::Fs& fs = parts.shared.world.fs;
  const std::string dir = parts.options().data_dir + "/diverged";
  const std::string prefix = fmt::format("group-{}-", group);
  const std::string name = fmt::format("{}{}.snap", prefix, checked);
  FLUX_RETURN_IF_ERROR(fs.create_dirs(dir));
  // After a crash in the middle of a repair, the engine may have the right state already.
  FLUX_TRY(const bool exists, fs.exists(dir + "/" + name));
  if (exists) return dir + "/" + name;
  FLUX_TRY(const std::vector<std::string> names, fs.list(dir));
  for (const std::string& old : names) {
    if (old.starts_with(prefix)) FLUX_RETURN_IF_ERROR(fs.remove(dir + "/" + old));
  }
  const uint64_t bytes = stored_bytes(engine);
  // The new state, later snapshots and the log need the room more.
  FLUX_TRY(const uint64_t free, fs.free_bytes(dir));
  if (free < 4 * bytes + 2 * parts.options().wal_segment_bytes) return Status(ErrorCode::kNoSpace, "the disk is short");
  std::string encoded;
  Encoder encoder(encoded);
  raft::encode(encoder, meta);
  FLUX_RETURN_IF_ERROR(engine::save_snapshot(*engine.snapshot(), fs, dir, name, encoded).status());
  return dir + "/" + name;
}

bool is_needed_for_quorum(const Replica& replica) {
  const raft::Membership& membership = replica.core().membership();
  return membership.voters.size() <= 2 && membership.is_voter(replica.core().id());
}

// Returns the size of the file. Slow.
Result<uint64_t> load_received(const WorkerParts& parts, GroupId group, EntryId last, engine::Engine& engine) {
  FLUX_TRY(const SavedSnapshot saved, parts.shared.snapshots.adopt(group, last, SnapshotStore::Others::kRemove));
  if (parts.is_in_memory()) FLUX_RETURN_IF_ERROR(engine.clear());  // or it would hold both
  FLUX_TRY(const uint64_t bytes, parts.shared.snapshots.load(saved.path, engine));
  FLUX_RETURN_IF_ERROR(engine.flush());
  return bytes;
}

}  // namespace

RepairProgress* Repairs::find(GroupId group) {
  const auto found = repairs_.find(group);
  return found == repairs_.end() ? nullptr : &found->second;
}

void Repairs::forget(GroupId group) { repairs_.erase(group); }

Result<RepairProgress> Repairs::advance(Replica& replica, Index checked) {
  const GroupId group = replica.id();
  if (replica.ended() || (find(group) == nullptr && !replica.running())) {
    return Status(ErrorCode::kPrecondition, "the replica has stopped");
  }
  // After a restart, the source knows what is committed only once there is a leader.
  const bool is_led = replica.core().leader() != kNobody && replica.core().commit_index() >= checked;
  if (find(group) == nullptr && !is_led && is_needed_for_quorum(replica)) {
    return Status(ErrorCode::kUnavailable, "the group needs this replica for an election");
  }
  if (repairs_.try_emplace(group).second) {
    // Without a transfer, the group would have no leader for an election timeout.
    const auto then_stop = [this, alive = lifetime_.watch(), group, checked](const Status&) {
      parts_.loop.post([this, alive, group, checked] {
        if (*alive && find(group) != nullptr) stop(*parts_.replicas.find(group), checked);
      });
    };
    replica.leads() ? replica.leadership().transfer(kNobody, then_stop) : then_stop({});
  }
  if (find(group)->stage == Stage::kStopped && !snapshots_.is_saving(group)) save_evidence(replica, checked);
  const RepairProgress progress = *find(group);
  if (progress.stage == Stage::kDone) forget(group);
  return progress;
}

void Repairs::stop(Replica& replica, Index checked) {
  if (replica.has_paused_entry()) {
    return replica.between_entries([this, &replica, checked] {
      if (find(replica.id()) != nullptr) stop(replica, checked);
    });
  }
  const std::optional<raft::SnapshotMeta> present = replica.snapshot_meta();
  if (!present) {
    FLUX_PROBE("a repair meets the installation of a snapshot");
    return forget(replica.id());  // the next advance() begins anew
  }
  // A replica that has stopped cuts its log no more, so the log continues every state from its last snapshot on.
  *find(replica.id()) = {.stage = Stage::kStopped,
                         .index_min = std::max(checked, replica.log().last_snapshot().index),
                         .applied = replica.state_machine().applied().index,
                         .membership = present->membership};
  replica.stop_for_repair(
      {ErrorCode::kDataLoss,
       fmt::format("the state differed from that of other replicas at index {}, and is being replaced", checked)});
  parts_.shared.persister.kick(parts_.loop);
}

void Repairs::save_evidence(Replica& replica, Index checked) {
  const GroupId group = replica.id();
  find(group)->stage = Stage::kSavingEvidence;
  snapshots_.begin_saving(group);
  parts_.shared.world.background.submit(
      parts_.loop,
      [this, &engine = replica.engine(), group, checked, meta = *replica.install()] {
        const Result<std::string> path = write_evidence(parts_, group, checked, engine, meta);
        if (!path.ok()) return log::warn("group {}: {} -> no evidence is kept", group, path.status().to_string());
        log::warn("group {}: the state that differs is kept as {}; see 'fluxctl snapshot diff'", group, *path);
      },
      [] {}, lifetime_.guard([this, group] {
        snapshots_.end_saving(group, {});
        if (RepairProgress* const progress = find(group)) progress->stage = Stage::kNeedsState;
      }));
}

void Repairs::resume_if_needed(Replica& replica) {
  const RepairProgress* const progress = find(replica.id());
  if (progress == nullptr || progress->stage != Stage::kNeedsState || !progress->membership) return;
  if (replica.ended() || !is_needed_for_quorum(replica) ||
      replica.log().has_unsynced_records(parts_.shared.persister.durable()))
    return;
  if (!replica.restart(*progress->membership).ok()) return;
  FLUX_PROBE("a replica that awaits its repair takes part again");
  log::warn("group {}: the source of the repair needs a leader to catch up -> taking part until there is one",
            replica.id());
  forget(replica.id());
  restarted_(replica);
}

Status Repairs::on_received(Replica& replica, const raft::SnapshotMeta& meta) {
  const GroupId group = replica.id();
  RepairProgress* const progress = find(group);
  if (progress == nullptr || progress->stage != Stage::kNeedsState || meta.last.index < progress->index_min ||
      replica.ended()) {
    parts_.shared.snapshots.discard_incoming(group, meta.last);
    return {ErrorCode::kPrecondition, "the replica does not wait for this state"};
  }
  progress->stage = Stage::kLoading;
  progress->membership.reset();
  snapshots_.begin_saving(group);
  const auto loaded = std::make_shared<Result<uint64_t>>(uint64_t{0});
  parts_.shared.world.background.submit(
      parts_.loop,
      [this, &engine = replica.engine(), group, last = meta.last, loaded] {
        *loaded = load_received(parts_, group, last, engine);
      },
      [] {}, lifetime_.guard([this, group, meta, loaded] { on_loaded(group, meta, *loaded); }));
  return {};
}

void Repairs::on_loaded(GroupId group, const raft::SnapshotMeta& meta, const Result<uint64_t>& bytes) {
  constexpr Micros kLogPause = Millis(20);
  snapshots_.end_saving(group, {});
  Replica* const replica = parts_.replicas.find(group);
  RepairProgress* const progress = find(group);
  if (progress == nullptr || replica->ended()) return;
  // A replica that starts takes its whole log for durable.
  if (replica->log().has_unsynced_records(parts_.shared.persister.durable())) {
    parts_.loop.call_after(kLogPause, lifetime_.guard([this, group, meta, bytes] { on_loaded(group, meta, bytes); }));
    return;
  }
  const Status status = bytes.ok() ? replica->restart(meta.membership) : bytes.status();
  if (!status.ok()) {
    log::error("group {}: the repair has failed: {} -> trying again", group, status.to_string());
    progress->stage = Stage::kNeedsState;
    return;
  }
  log::warn("group {}: this replica was repaired with snapshot {}", group, meta.last);
  *progress = {.stage = Stage::kDone, .applied = meta.last.index};
  replica->record().snapshot_bytes = *bytes;
  restarted_(*replica);
}

Status Repairs::send_state(Replica& replica, NodeId to, Index index_min) {
  const std::pair key(replica.id(), to);
  if (const auto found = sending_.find(key); found != sending_.end()) {
    return found->second.ok() ? Status() : sending_.extract(found).mapped();
  }
  if (find(replica.id()) != nullptr) return {ErrorCode::kUnavailable, "this replica is being repaired, too"};
  if (replica.state_machine().applied().index < index_min) return {ErrorCode::kUnavailable, std::string(kSourceLags)};
  sending_[key] = {};
  transfers_.send(replica, {.to = to, .term = Term(0), .index_min = index_min},
                  [this, key](Index, const Status& status) {
                    sending_[key] = status;
                    if (status.ok()) sending_.erase(key);
                  });
  return {};
}

}  // namespace flux::node::scrub
