#include "node/replica/replica_log.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/log.h"
#include "base/probe.h"

namespace flux::node {

Result<raft::Restore> ReplicaLog::open(const raft::SnapshotMeta& base, bool promised, Term last_term_of_version_0) {
  last_term_of_version_0_ = last_term_of_version_0;
  unpersisted_.clear();
  bytes_since_snapshot_ = 0;
  HardState hard_state;
  EntryId log_last;
  bool continues = true;  // the log continues the state
  if (wal_.has_group(replica_.id())) {
    const wal::GroupLogState state = wal_.state(replica_.id());
    hard_state = state.hard_state;
    log_last = state.last;
    if (state.damage.any()) {
      FLUX_PROBE("a log has lost entries or votes");
      replica_.halt(
          Status(ErrorCode::kDataLoss,
                 fmt::format("the log has lost {} that this node had promised; it must not vote. Replace "
                             "this node by a new one with 'fluxctl node replace'",
                             state.damage.entries_lost ? fmt::format("entries from {} on", state.damage.lost_first)
                                                       : std::string("a vote"))));
    }
    if (state.base.index > base.last.index) {
      FLUX_PROBE("a log begins after the newest snapshot that can be read");
      continues = false;
      replica_.halt(
          Status(ErrorCode::kDataLoss,
                 fmt::format("the log begins after {}, but the newest state that can be read is at {}: a snapshot is "
                             "missing or damaged. Replace this node",
                             state.base, base.last)));
    }
  }
  // Tables do not have the members until these change.
  if (base.last.index > Index(0) && base.membership.voters.empty()) {
    FLUX_PROBE("a replica has lost its members with its snapshot");
    replica_.halt(Status(ErrorCode::kDataLoss,
                         "the snapshot that names the members of the group is missing or damaged. Replace this node"));
  }
  if (promised && !wal_.has_group(replica_.id()) && wal_.recovery().new_groups_lost) {
    replica_.halt(
        Status(ErrorCode::kDataLoss,
               "the log is damaged and has lost the votes and entries of this replica; it must not vote. Replace this "
               "node"));
  }
  // A log that does not continue the state stays as it is, so that the next start finds the same damage.
  raft::RestoreBuilder builder(hard_state, base);
  if (wal_.has_group(replica_.id()) && continues) {
    FLUX_RETURN_IF_ERROR(wal_.for_each(replica_.id(), [&](const Entry& entry) {
      return builder.add(entry.index, entry.term, entry.type, entry.data.view());
    }));
  }
  FLUX_TRY(raft::Restore restore, std::move(builder).build(base.last.index));
  if (continues && restore.last_id() != log_last) {
    // The process ended after it had stored a snapshot and before it had reset the log. So the log ends before the
    // snapshot, or it belongs to a history that the snapshot has replaced. In the second case it may end at the same
    // index, but with an entry of another term.
    FLUX_PROBE("a crash came between a snapshot and the log");
    FLUX_RETURN_IF_ERROR(wal_.reset(replica_.id(), base.last));
  }
  // The snapshot of a repair may have a term that this replica has not seen.
  if (continues && restore.hard_state != hard_state)
    FLUX_RETURN_IF_ERROR(wal_.set_hard_state(replica_.id(), restore.hard_state));
  last_snapshot_ = base.last;
  log::info("group {} starts at {} applied={} log-last={} {}", replica_.id(), hard_state.term, base.last, restore.last,
            raft::to_string(base.membership));
  return restore;
}

Result<std::vector<Entry>> ReplicaLog::read_entries(Index first, Index last, size_t bytes_max) {
  FLUX_TRY(std::vector<Entry> entries, wal_.read(replica_.id(), first, last, bytes_max));
  for (Entry& entry : entries) {
    if (entry.term <= last_term_of_version_0_) kv::mark_version_0(entry);
  }
  return entries;
}

bool ReplicaLog::has_room(uint64_t bytes, uint64_t divisor) const {
  const std::optional<uint64_t> room = wal_.last_room();
  if (!room || (replica_.is_control() && replica_.leads())) return true;
  // The controller's entries are few, but they never end. Without room for a record, no snapshot could be installed.
  return bytes + wal_.entry_bytes_max() / (replica_.is_control() ? 2 * kRoomForVotes : divisor) <= *room;
}

bool ReplicaLog::persist(std::span<raft::Update> updates) {
  bool must_write = false;
  for (raft::Update& update : updates) {
    Status status;
    if (update.hard_state) status = wal_.set_hard_state(replica_.id(), *update.hard_state);
    if (status.ok() && !update.append.empty()) status = wal_.append(replica_.id(), update.append);
    if (!status.ok()) {
      replica_.halt(std::move(status).with("the log refused an append"));
      return must_write;
    }
    must_write = must_write || update.needs_persist();
    if (update.needs_persist() || !update.send_after_persist.empty() || update.install_snapshot) {
      const wal::Lsn lsn = wal_.appended_through();
      FLUX_CHECK(unpersisted_.empty() || unpersisted_.back().lsn <= lsn);
      unpersisted_.push_back({.number = update.number,
                              .lsn = lsn,
                              .since = host_.loop().now(),
                              .last = replica_.core().last_index(),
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

bool ReplicaLog::awaits_install() const {
  return std::ranges::any_of(unpersisted_, [](const Unpersisted& each) { return each.install.has_value(); });
}

// All followers that answer have the log up to this index, or get it with a snapshot.
Index ReplicaLog::followers_have() const {
  Index all_have = replica_.core().last_index();
  for (const raft::PeerStatus& peer : replica_.core().peers(host_.loop().now())) {
    if (!peer.recently_active) {
      // The log of a peer that has not answered this leader is unknown.
      const bool may_resume = peer.match >= replica_.core().base_id().index || peer.match == Index();
      const Index after = std::max(peer.match, replica_.core().base_id().index);
      const bool is_faster = work_between(after, replica_.core().last_index()) <= replica_.facts.silent_replay_max;
      if (replica_.facts.keeps_log_for_silent && may_resume && is_faster) all_have = std::min(all_have, peer.match);
      continue;
    }
    Index has = peer.state == raft::ProgressState::kProbe ? peer.next - 1 : peer.match;
    // A follower that receives a snapshot will need everything that is appended meanwhile.
    if (peer.state == raft::ProgressState::kSnapshot) has = replica_.core().base_id().index;
    all_have = std::min(all_have, has);
  }
  for (const Index needed : replica_.facts.backups_need_after) {
    if (wal_.has_group(replica_.id()) && needed >= wal_.state(replica_.id()).base.index)
      all_have = std::min(all_have, needed);
  }
  return all_have;
}

void ReplicaLog::mark_work() {
  work_marks_.mark(replica_.state_machine().applied().index + (replica_.has_paused_entry ? 1 : 0));
}

void ReplicaLog::snapshot_saved(EntryId last, LogLength log) {
  if (!replica_.running() || last.index < last_snapshot_.index) return;
  FLUX_CHECK(last.index <= replica_.state_machine().applied().index);
  // An installed snapshot has emptied the log. The core learns of it only when that is durable.
  if (last.index > replica_.core().applied_index()) return;
  // Keep at most a quarter of the entries since the last snapshot, because they may be large.
  const uint64_t kept = std::min(host_.replica_options().log_entries_kept, (last.index - last_snapshot_.index) / 4);
  if (last.index > last_snapshot_.index) bytes_since_snapshot_ = 0, work_since_snapshot_ = {};
  last_snapshot_ = last;
  const Index base = replica_.core().base_id().index;
  Index upto = last.index;
  if (log == LogLength::kUsual) upto = last.index.value() > kept ? last.index - kept : Index(0);
  if (log != LogLength::kTooLong) upto = std::min(upto, followers_have());
  if (upto <= base) return;
  const EntryId id = replica_.core().snapshot_meta(upto).last;
  if (Status status = wal_.compact(replica_.id(), id); !status.ok()) return replica_.halt(std::move(status));
  replica_.step(raft::Compacted{.last = id});
}

void ReplicaLog::snapshot_installed(const raft::SnapshotMeta& meta) {
  last_snapshot_ = meta.last;
  bytes_since_snapshot_ = 0;
  work_since_snapshot_ = {};
  // The core may rely on the snapshot once the log's new beginning is durable.
  unpersisted_.push_front({.number = 0,
                           .lsn = wal_.appended_through(),
                           .since = host_.loop().now(),
                           .last = {},
                           .messages = {},
                           .install = {},
                           .installed = meta});
}

void ReplicaLog::check_invariants() const {
  for (size_t i = 1; i < unpersisted_.size(); ++i) {
    // The reset of the log for a loaded snapshot comes first, although other records may be older.
    FLUX_CHECK(unpersisted_[i - 1].lsn <= unpersisted_[i].lsn || unpersisted_[i - 1].installed);
  }
}

}  // namespace flux::node
