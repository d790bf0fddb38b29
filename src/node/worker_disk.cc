// How a worker keeps the node within its disk (node/storage/disk_budget.h).
#include <algorithm>
#include <utility>

#include "base/log.h"
#include "node/worker.h"

namespace flux::node {

void Worker::judge_disk() {
  DiskBudget& disk = shared_.disk;
  if (disk.is_watched() && options().engine == EngineKind::kMemory) {
    DiskBudget::Load load;
    for (const auto& [id, replica] : replicas_) {
      // While a snapshot is installed, the engine belongs to another thread.
      const uint64_t bytes = replica->install() ? replica->snapshot_bytes : replica->engine().data_bytes();
      load.state_bytes += std::max(bytes, replica->snapshot_bytes);
      load.largest_bytes = std::max(load.largest_bytes, bytes);
    }
    disk.set_load(number_, load);
  }
  const bool was_short = shared_.admission.is_disk_short();
  shared_.admission.set_disk(disk.judge(loop_.now()));
  if (was_short != shared_.admission.is_disk_short()) announce_disk();
}

// A lost notice does no harm: it is repeated, and ends by itself.
void Worker::announce_disk() {
  const std::string notice = write_fields(DiskNotice{.is_short = shared_.admission.is_disk_short()});
  for (const api::NodeRecord& node : shared_.registry.all()) {
    if (node.id != shared_.identity.node) call(node.id, PeerMessage::kDisk, notice, [](const auto&) {});
  }
}

void Worker::free_disk_if_cramped() {
  if (is_first_) shared_.disk.survey(loop_, shared_.admission.memory_used());
  const bool is_short = shared_.admission.is_disk_short();
  if (is_first_ && is_short) announce_disk();
  if (!shared_.disk.is_watched() || !(is_short || shared_.wal.must_shrink() || shared_.disk.wants_layers_saved()))
    return;
  for (const auto& [id, replica] : replicas_) {
    if (!replica->is_readable() || is_saving(id)) continue;
    if (shared_.disk.wants_layers_saved()) replica->engine().seal();
    if (replica->has_no_fallback_at != replica->last_snapshot()) {
      drop_fallback(*replica);
    } else if (is_short && options().engine == EngineKind::kMemory) {
      const uint64_t freed =
          replica->snapshot_bytes - std::min(replica->snapshot_bytes, replica->engine().data_bytes());
      if (freed > replica->snapshot_bytes / 8) shorten_log(*replica, LogLength::kTooLong);
    }
  }
}

void Worker::drop_fallback(Replica& replica) {
  replica.has_no_fallback_at = replica.last_snapshot();
  saving_.insert(replica.id());
  shared_.world.background.submit(
      loop_,
      [this, id = replica.id()] {
        const Status status = shared_.snapshots.drop_fallback(id);
        if (!status.ok()) log::warn("group {}: an old snapshot stays: {}", id, status.to_string());
      },
      [] {},
      [this, alive = alive_, id = replica.id()] {
        if (*alive) end_saving(id, {});
      });
}

}  // namespace flux::node
