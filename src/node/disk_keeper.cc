#include "node/disk_keeper.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/probe.h"
#include "kv/record_format.h"
#include "node/replica/stored_membership.h"

namespace flux::node {
namespace {

constexpr Micros kStuckAfter = Millis(3'000);
// Each attempt costs a snapshot, and a quota defeats them all. So the pause between them doubles.
constexpr Micros kRescuePauseMin = Millis(5'000);
constexpr Micros kRescuePauseMax = Millis(300'000);

// Whether the engine's own files have all that the log lacks: the state up to `log_base`, and the members. Slow.
Result<bool> starts_without_snapshot(const engine::Engine& engine, Index log_base, bool is_founder) {
  std::string value;
  FLUX_TRY(const bool has_state, engine.get_durable(engine::Family::kMeta, kv::kAppliedKey, value));
  if (!has_state) return false;
  FLUX_TRY(const kv::Applied applied, kv::decode_applied(value));
  if (applied.id.index < log_base) return false;
  if (is_founder) return true;
  return engine.get_durable(engine::Family::kMeta, std::string(kv::kSystemPrefix).append(kMembershipName), value);
}

}  // namespace

void DiskKeeper::judge() {
  DiskBudget& disk = parts_.shared.disk;
  if (disk.is_watched() && parts_.is_in_memory()) {
    DiskBudget::Load load;
    for (const auto& [id, replica] : parts_.replicas.all()) {
      // While a snapshot is installed, the engine belongs to another thread.
      const uint64_t bytes = replica->install() ? replica->record().snapshot_bytes : replica->engine().data_bytes();
      load.state_bytes += std::max(bytes, replica->record().snapshot_bytes);
      load.largest_bytes = std::max(load.largest_bytes, bytes);
    }
    disk.set_load(parts_.number, load);
  }
  const bool was_short = parts_.shared.admission.is_disk_short();
  parts_.shared.admission.set_disk(disk.judge(parts_.loop.now()));
  if (was_short != parts_.shared.admission.is_disk_short()) announce();
}

void DiskKeeper::maintain() {
  if (parts_.is_first()) parts_.shared.disk.survey(parts_.loop, parts_.shared.admission.memory_used());
  if (parts_.is_first() && parts_.shared.admission.is_disk_short()) announce();
  if (parts_.shared.disk.is_watched()) free_space();
  watch_followers();
}

// A lost notice does no harm: it is repeated, and ends by itself.
void DiskKeeper::announce() {
  const std::string notice = write_fields(DiskNotice{.is_short = parts_.shared.admission.is_disk_short(),
                                                     .free_bytes = parts_.shared.disk.room_for_snapshot()});
  for (const NodeId node : parts_.shared.registry.concerned(parts_.shared.options.mesh_nodes_max)) {
    if (node != parts_.shared.identity.node) parts_.peers.call(node, PeerMessage::kDisk, notice, [](const auto&) {});
  }
}

void DiskKeeper::free_space() {
  const bool is_short = parts_.shared.admission.is_disk_short();
  if (!is_short && !parts_.shared.wal.must_shrink() && !parts_.shared.disk.wants_layers_saved()) return;
  std::erase_if(without_spares_, [this](const auto& each) { return !parts_.replicas.all().contains(each.first); });
  for (const auto& [id, replica] : parts_.replicas.all()) {
    if (!replica->is_readable() || snapshots_.is_saving(id)) continue;
    if (parts_.shared.disk.wants_layers_saved()) replica->engine().seal();
    if (const auto done = without_spares_.find(id);
        done == without_spares_.end() || done->second != saved_by(*replica)) {
      drop_spare_snapshots(*replica);
    } else if (is_short && parts_.is_in_memory()) {
      const uint64_t freed =
          replica->record().snapshot_bytes - std::min(replica->record().snapshot_bytes, replica->engine().data_bytes());
      if (freed > replica->record().snapshot_bytes / 8) snapshots_.shorten_log(*replica, LogLength::kTooLong);
    }
  }
}

void DiskKeeper::drop_spare_snapshots(Replica& replica) {
  without_spares_[replica.id()] = saved_by(replica);
  snapshots_.begin_saving(replica.id());
  parts_.shared.world.background.submit(
      parts_.loop,
      [&snapshots = parts_.shared.snapshots, &engine = replica.engine(), id = replica.id(),
       log_base = replica.log().last_snapshot().index, is_founder = replica.record().is_founder] {
        const Result<bool> needs_none = starts_without_snapshot(engine, log_base, is_founder);
        const Status status = needs_none.ok() && *needs_none ? snapshots.drop_all(id) : snapshots.drop_fallback(id);
        if (!status.ok()) log::warn("group {}: an old snapshot stays: {}", id, status.to_string());
      },
      [] {}, lifetime_.guard([this, id = replica.id()] { snapshots_.end_saving(id, {}); }));
}

// A follower without room for the entries that it lacks never reaches the deletions among them. A snapshot skips them.
void DiskKeeper::watch_followers() {
  const MonoTime now = parts_.loop.now();
  const auto known = std::exchange(followers_, {});
  if (!parts_.shared.admission.is_some_peer_short(now)) return;
  for (const auto& [id, replica] : parts_.replicas.all()) {
    if (!replica->leads() || !replica->is_readable()) continue;
    for (const raft::PeerStatus& peer : replica->core().peers(now)) {
      const std::optional<uint64_t> free = parts_.shared.admission.free_bytes_of_short_peer(peer.id, now);
      // Its notice shows that the node runs. It does not answer the probes of a new leader, which carry entries.
      if (!free || peer.match >= replica->state_machine().applied().index) continue;
      const auto old = known.find({id, peer.id});
      const bool has_moved = old == known.end() || old->second.match != peer.match;
      Follower& follower = followers_[{id, peer.id}] =
          has_moved ? Follower{peer.match, now + kStuckAfter, kRescuePauseMin} : old->second;
      if (now < follower.stuck_at || snapshots_.is_saving(id)) continue;
      // The follower needs room for the file, and for the tables or the next snapshot that it makes of it.
      if (2 * (parts_.is_in_memory() ? replica->engine().data_bytes() : stored_bytes(replica->engine())) >= *free)
        continue;
      follower.stuck_at = MonoTime::infinite();
      rescue(*replica, peer);
    }
  }
}

void DiskKeeper::rescue(Replica& replica, const raft::PeerStatus& peer) {
  FLUX_PROBE("a follower with a full disk gets a snapshot");
  log::info("group {}: node {} has no space for the entries that it lacks -> sending a snapshot", replica.id(),
            peer.id);
  const auto ended = [this, key = std::pair(replica.id(), peer.id)](const auto&...) {
    const auto found = followers_.find(key);
    if (found == followers_.end()) return;
    Follower& follower = found->second;
    follower.stuck_at = parts_.loop.now() + follower.pause;
    follower.pause = std::min(2 * follower.pause, kRescuePauseMax);
  };
  // The core is trying an older snapshot, which may be too large. It tries the newest one next.
  if (peer.state == raft::ProgressState::kSnapshot) return snapshots_.take(replica, ended, LogLength::kUsual);
  const Index applied = replica.state_machine().applied().index;
  transfers_.send(replica, {.to = peer.id, .term = replica.core().term(), .index_min = applied}, ended);
}

}  // namespace flux::node
