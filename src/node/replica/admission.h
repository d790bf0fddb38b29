// Decides whether new writes are accepted. Those that add data are refused while the disk is short, or while the
// process uses more memory than its limit. A node that can evict keys has a higher one. Above the limit, there is some
// headroom for large requests and replies. Thread-safe.
#pragma once

#include <fmt/core.h>

#include <algorithm>
#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>

#include "api/request_memory.h"
#include "base/byte_budget.h"
#include "base/memory_room.h"
#include "base/status.h"
#include "base/types.h"
#include "engine/memory/memory_meter.h"
#include "node/replica/grace.h"
#include "node/replica/quota_account.h"
#include "node/replica/wait_counts.h"
#include "node/storage/disk_budget.h"

namespace flux::node {

class Admission {
 public:
  // `system_bytes_max`: the system ends a process that uses more; 0: it does not.
  // `measure` returns the memory of the process. `waiting_bytes` may be null.
  explicit Admission(uint64_t memory_bytes_max, uint64_t system_bytes_max = 0, std::function<uint64_t()> measure = {},
                     ByteBudget* waiting_bytes = nullptr)
      : system_bytes_max_(system_bytes_max == 0 ? UINT64_MAX : system_bytes_max),
        waiting_bytes_(waiting_bytes),
        memory_bytes_max_(memory_bytes_max),
        room_(std::make_shared<MemoryRoom>(
            measure ? std::move(measure) : [] { return uint64_t{0}; }, system_bytes_max != 0)) {
    set_ceiling();
  }

  void set_memory_used(uint64_t bytes, MonoTime now = {}) {
    memory_used_ = bytes;
    set_ceiling();
    const uint64_t saves = kept_for_saves_->bytes(), waiting = waiting_bytes_ != nullptr ? waiting_bytes_->used() : 0;
    room_->note_measured(bytes, saves + waiting, now);
    const uint64_t headroom = room_->ceiling() - std::min(room_->ceiling(), refusal_bytes());
    lasting_bytes_ = bytes - std::min(bytes, saves + std::min(room_->granted() + waiting, headroom));
    if (waiting_bytes_ == nullptr || !room_->is_enforced()) return;
    const uint64_t data = bytes - std::min(bytes, saves + room_->granted() + waiting);
    waiting_bytes_->fit_into(std::max(room_->ceiling() - std::min(room_->ceiling(), data), kWaitingBytesMin));
  }
  void set_disk(DiskLevel level) { disk_ = level; }
  // The disk of another node is short, and that holds until `until`.
  void note_short_peer(NodeId peer, MonoTime until, uint64_t free_bytes) {
    const std::lock_guard lock(mutex_);
    short_peers_[peer] = {until, free_bytes};
    if (until > some_peer_short_until_.load()) some_peer_short_until_ = until;
  }
  void set_can_evict(bool can) { can_evict_ = can; }
  // The node's replica of group 0 has stopped, so the node learns no decision of the controller.
  void set_lacks_controller(bool lacks) { lacks_controller_ = lacks; }
  // The node knows no leader of the controller, so its map may be of any age.
  void set_may_miss_moves(bool may) { may_miss_moves_ = may; }

  WaitCounts& waits() { return waits_; }
  Grace& grace() { return grace_; }
  Quotas& quotas() { return quotas_; }
  const Quotas& quotas() const { return quotas_; }
  uint64_t memory_used() const { return memory_used_; }
  uint64_t lasting_memory() const { return lasting_bytes_; }
  // 0: no limit.
  uint64_t memory_bytes_max() const { return memory_bytes_max_; }
  void set_memory_bytes_max(uint64_t bytes) { memory_bytes_max_ = bytes, set_ceiling(); }
  const std::shared_ptr<MemoryRoom>& room() const { return room_; }
  // Caches must keep to this limit. It is lower while a large request waits, if their bytes can make room for that.
  uint64_t eviction_bytes_max(uint64_t evictable_bytes) const {
    const uint64_t max = memory_bytes_max_, ceiling = room_->ceiling(), wanted = room_->wanted();
    const uint64_t others = lasting_bytes_ - std::min<uint64_t>(lasting_bytes_, evictable_bytes);
    const bool helps = wanted != 0 && std::max(others, max / 4) + wanted <= ceiling;
    return helps ? std::min(max, ceiling - wanted) : max;
  }
  // The bytes of writes that may wait in a queue. Each door holds its clients back, but a group may hear from many.
  uint64_t queue_bytes_max() const {
    const uint64_t used = memory_used_, ceiling = room_->ceiling();
    const uint64_t free = used == 0 ? 0 : ceiling - std::min(ceiling, used);  // 0: nobody measures
    return std::clamp<uint64_t>(free / 4, api::kGroupQueuedBytesMax, kQueueBytesMax);
  }
  bool is_disk_short() const { return disk_ != DiskLevel::kRoomy; }
  bool log_full() const { return disk_ == DiskLevel::kFull; }
  bool is_some_peer_short(MonoTime now) const { return now < some_peer_short_until_.load(); }
  bool is_peer_short(NodeId peer, MonoTime now) const { return free_bytes_of_short_peer(peer, now).has_value(); }
  std::optional<uint64_t> free_bytes_of_short_peer(NodeId peer, MonoTime now) const {
    const std::lock_guard lock(mutex_);
    const auto found = short_peers_.find(peer);
    if (found == short_peers_.end() || now >= found->second.until) return std::nullopt;
    return found->second.free_bytes;
  }
  bool can_evict() const { return can_evict_; }
  bool lacks_controller() const { return lacks_controller_; }
  bool may_miss_moves() const { return may_miss_moves_; }
  // Writes are refused above this; 0: never. Eviction keeps the data below the limit, but a backup may copy all of it
  // for a moment, and large requests have several copies. Neither must stop the writes of a cache.
  uint64_t refusal_bytes() const {
    const uint64_t max = memory_bytes_max_;
    return can_evict_ ? std::max(max, std::min(2 * max + kBufferBytes, system_bytes_max_ / 10 * 9)) : max;
  }
  bool over_memory() const {
    const uint64_t max = memory_bytes_max_;
    return max != 0 && lasting_bytes_ > max && lasting_bytes_ > refusal_bytes();
  }
  // Counts the old values that snapshots keep until they have saved them. They refuse no write.
  const std::shared_ptr<engine::MemoryMeter>& kept_for_saves() const { return kept_for_saves_; }
  // Whether leaders must wait with their next entries until a snapshot has saved some of those values.
  bool proposals_wait_for_saves() const { return saves_exceed(kShareOfSaves); }
  // The same for committed entries. That holds up reads, too, so only a follower should ever get there.
  bool applies_wait_for_saves() const { return saves_exceed(kShareOfSavesAtFollowers); }

  // Errors of these are definite: the write was not proposed.
  Status check_disk(bool erases_only) const {
    if (log_full()) return {ErrorCode::kNoSpace, "no space left on the disk of the log"};
    if (erases_only || !is_disk_short()) return {};
    return {ErrorCode::kNoSpace, "no space left on the disk of the log, except for a reserve: delete some data"};
  }
  // Writes that only erase are accepted above the limit.
  Status check_memory(bool erases_only) const {
    if (!erases_only && over_memory()) {
      return Status(ErrorCode::kOutOfMemory,
                    fmt::format("command not allowed when used memory ({} bytes) > 'max-memory' ({} bytes); a database "
                                "evicts keys only if it has a maxmemory-policy of its own",
                                memory_used_.load(), memory_bytes_max_.load()));
    }
    return {};
  }
  // The same for writes that copy so many bytes of stored values.
  Status check_memory_for_copies(uint64_t bytes) const {
    FLUX_RETURN_IF_ERROR(check_memory(false));
    const uint64_t needed = api::kCopiesOfValue * bytes;
    // A copy cannot wait for claims, whose requests may be behind it. So only a large one gives way to them.
    const uint64_t claimed = bytes > api::kRequestBytesMax ? room_->granted() : 0;
    const bool fits = !room_->is_enforced() || lasting_bytes_ + claimed + needed <= room_->ceiling();
    return fits ? Status() : MemoryRoom::refusal(needed);
  }

 private:
  struct ShortPeer {
    MonoTime until;
    uint64_t free_bytes = 0;
  };
  static constexpr uint64_t kWaitingBytesMin = uint64_t{48} << 20;
  static constexpr uint64_t kQueueBytesMax = uint64_t{1} << 30;
  static constexpr uint64_t kBufferBytes = uint64_t{256} << 20;
  // Snapshots may keep this part of the limit also on a full node, so that its deletions go on.
  static constexpr uint64_t kShareOfSaves = 32;
  static constexpr uint64_t kShareOfSavesAtFollowers = 8;

  static constexpr uint64_t kProgramBytes = uint64_t{48} << 20;
  static constexpr uint64_t kHeadroomBytesMin = uint64_t{96} << 20;

  // The default limit is three quarters of a container. Some of the rest is kept for the program and its allocator.
  void set_ceiling() {
    const uint64_t max = memory_bytes_max_;
    const uint64_t kept = std::max(system_bytes_max_ / 16, std::min(kProgramBytes, system_bytes_max_ / 8));
    const uint64_t of_system = room_->is_enforced() ? system_bytes_max_ - kept : UINT64_MAX;
    const uint64_t headroom = std::max(max / 4, kHeadroomBytesMin);
    const uint64_t refusal = std::min(refusal_bytes(), UINT64_MAX - headroom);
    room_->set_ceiling(max == 0 ? of_system : std::max(refusal, std::min(refusal + headroom, of_system)));
  }

  // Whether old values take more than `1 / share` of the limit, on a node that they push over it. A larger part
  // allows as much more memory, so that a leader's proposals wait before its applies do.
  bool saves_exceed(uint64_t share) const {
    const uint64_t kept = kept_for_saves_->bytes(), max = memory_bytes_max_;
    if (max == 0 || kept <= max / share) return false;
    return lasting_bytes_ + kept > refusal_bytes() + max / share - max / kShareOfSaves;
  }

  const uint64_t system_bytes_max_;
  ByteBudget* const waiting_bytes_;
  std::atomic<uint64_t> memory_bytes_max_;
  const std::shared_ptr<MemoryRoom> room_;
  std::atomic<uint64_t> memory_used_ = 0;
  std::atomic<uint64_t> lasting_bytes_ = 0;  // memory_used_ without saves, large requests and unread replies
  const std::shared_ptr<engine::MemoryMeter> kept_for_saves_ = std::make_shared<engine::MemoryMeter>();
  std::atomic<DiskLevel> disk_ = DiskLevel::kRoomy;
  std::atomic<bool> can_evict_ = false;
  std::atomic<bool> lacks_controller_ = false;
  std::atomic<bool> may_miss_moves_ = true;
  std::atomic<MonoTime> some_peer_short_until_ = MonoTime();
  mutable std::mutex mutex_;
  std::map<NodeId, ShortPeer> short_peers_;  // guarded by mutex_
  WaitCounts waits_;
  Grace grace_;
  Quotas quotas_;
};

}  // namespace flux::node
