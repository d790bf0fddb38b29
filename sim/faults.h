// The faults of a seed, and their times. Swarm testing: the seed decides for each kind of fault whether it occurs, and
// how often. A tenth of all seeds has no faults, and another tenth has one kind only.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cluster.h"
#include "operator.h"
#include "wire_faults.h"

namespace flux::sim {

enum class FaultKind : uint8_t {
  kPowerCut,      // of one host; each sector that was not synced is kept, dropped or torn
  kPowerCutDeep,  // during the next file operations
  kBlackout,      // power cut of all hosts at once
  kKill,          // ends a process; its page cache survives
  kKillAll,       // ends all processes at once
  kPause,         // a process stops for a while, without noticing
  kPartition,     // cuts off one or several hosts from the others
  kOneWay,        // cuts one direction of one link
  kSwizzle,       // cuts links one by one, and restores them in another order
  kSlowLink,
  kReset,      // connections break in the middle of a message
  kClockStep,  // a wall clock jumps
  kSlowDisk,
  kSyncFails,  // one sync fails and drops the data, as some disks do: the node must stop
  kDiskFull,   // for a while
  kTransfer,   // transfers leadership to any node
  kAddNode,
  kRemoveNode,
  kLoseMessages,  // loses messages of consensus, with a probability, for a while
  kDuplicateMessages,
  kReplayMessages,
  kReorderMessages,
  // These change what a disk holds, and the host must then be replaced. They damage no more hosts at a time than the
  // cluster can do without.
  kRot,          // bits or sectors of stored data change
  kStaleSector,  // a write was confirmed, but the disk still holds the old data
  kMisdirected,  // the same, and the new data was written to another place
  kWipe,         // the host restarts with an empty disk
  kRollback,     // the host restarts with its disk as it was before an earlier start
  kSwapDisks,    // two hosts have each other's disks for a while
  kWriteError,   // one write fails; the node may stop
  kReadError,
  kStall,         // a process stops in the middle of a turn, after it has read the clock
  kDrift,         // a monotonic clock runs at another rate, within the declared limit
  kReshape,       // moves, splits and merges shards, and adds and removes groups
  kRottenRecord,  // the state of one replica changes (rot.h)
  kMemoryFull,    // a node is above its limit for a while
};
inline constexpr size_t kFaultKinds = 35;
std::string_view to_string(FaultKind kind);
std::optional<FaultKind> fault_named(std::string_view name);

using FaultCounts = std::array<uint64_t, kFaultKinds>;

struct FaultPlan {
  // The mean time between two faults of a kind; 0: the kind does not occur.
  std::array<Micros, kFaultKinds> every{};
  int64_t clock_step_ms_max = 500;
  bool takes_drains_back = false;  // another operator undrains a node that is about to be removed

  static FaultPlan draw(Rng rng);
  bool has(FaultKind kind) const { return every[static_cast<size_t>(kind)].count() > 0; }
  bool any() const;
  std::string to_text() const;
};

Micros draw_micros(Rng& rng, uint64_t low, uint64_t high);
env::testing::CrashPolicy draw_policy(Rng& rng);

// Injects the faults of a plan into a cluster until stop().
class Faults {
 public:
  Faults(World& world, Cluster& cluster, const FaultPlan& plan, Rng rng);

  void start();
  // Injects one more fault of the plan, and then lets none begin or end until stop().
  void freeze(Rng rng);
  // Ends all faults and repairs their effects: hosts start, links and disks work again.
  void stop();
  const FaultCounts& counts() const { return counts_; }
  // The operator. It continues after stop(), until all damaged hosts are replaced.
  Operator& hands() { return operator_; }

 private:
  void schedule(FaultKind kind);
  // Returns whether the fault could be injected.
  bool inject(FaultKind kind, Rng& rng);
  bool power_cut(size_t victim, Rng& rng);
  bool deep_power_cut(size_t victim, Rng& rng);
  void watch_deep_cut(size_t victim, uint64_t policy, MonoTime until);
  bool kill(size_t victim, Rng& rng);
  bool pause(size_t victim, Rng& rng);
  bool partition(Rng& rng);
  bool swizzle(Rng& rng);
  bool slow_link(size_t victim, Rng& rng);
  bool slow_disk(size_t victim, Rng& rng);
  bool sync_fails(size_t victim, Rng& rng);
  bool disk_full(size_t victim, Rng& rng);
  bool write_error(size_t victim, Rng& rng);
  bool read_error(size_t victim, Rng& rng);
  bool damage(FaultKind kind, size_t victim, Rng& rng);
  bool wipe(size_t victim, Rng& rng);
  bool rollback(size_t victim, Rng& rng);
  bool swap_disks(size_t one, size_t other, Rng& rng);
  void swap_back();
  void forgive_when_heard(size_t victim, MonoTime disk_done);
  void supervise(size_t victim, Rng& rng);
  bool transfer(size_t through, Rng& rng);
  bool stall(size_t victim, Rng& rng);
  bool drift(size_t victim, Rng& rng);
  bool rotten_record(size_t victim, Rng& rng);
  bool memory_full(size_t victim, Rng& rng);
  void restore_memory(size_t i);
  bool wire(WireFault fault, size_t victim, Rng& rng);
  bool add_node(size_t through);
  bool remove_node(size_t through, size_t victim);
  void remove_when_drained(size_t victim, int tries);
  bool reshape(size_t through, Rng& rng);
  void ask(size_t through, const api::ClusterRequest& request);
  void restart_later(size_t victim, Rng& rng);
  void after(Micros delay, env::Task task);
  void cut_for(std::vector<std::pair<size_t, size_t>> ways, Micros length);
  std::vector<size_t> running() const;

  World& world_;
  Cluster& cluster_;
  const FaultPlan plan_;
  WireFaults wire_;
  Operator operator_;
  std::vector<std::pair<size_t, size_t>> swapped_;  // pairs of hosts that have each other's disks
  std::vector<Rng> rngs_;  // one for each kind, so that leaving out a kind does not change the draws of the others
  FaultCounts counts_{};
  bool stopped_ = false;
};

}  // namespace flux::sim
