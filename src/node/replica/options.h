// The options of replicas.
#pragma once

#include <cstddef>
#include <cstdint>

#include "api/kv_service.h"
#include "api/limits.h"
#include "base/published.h"
#include "base/types.h"

namespace flux::node {

// A node that is to lead a group may have to apply at most this many entries, because reads wait for them.
inline constexpr uint64_t kNewLeaderLagMax = 1'000;

// If the leader's answer to a forwarded write is lost, the write waits for its outcome for as long as this many
// elections can take.
inline constexpr int kElectionsAwaited = 4;

struct ReplicaOptions {
  api::Consistency read_consistency = api::Consistency::kLinearizable;
  // How far the clock of a node may deviate from true time, in parts per million. Lease reads rely on it.
  uint32_t clock_drift_ppm_max = 1000;

  Micros heartbeat_interval = Millis(50);
  Micros election_timeout_min = Millis(300);
  Micros election_timeout_max = Millis(600);
  // In low-traffic mode, a group that has had no requests for idle_after sends heartbeats only every
  // idle_heartbeat_interval; 0: as often as all others.
  Micros idle_heartbeat_interval = Millis(2000);
  Micros idle_after = Millis(2000);
  // A message to a follower carries at most append_bytes_max of the log, or one larger entry. At most
  // appends_under_way_max messages may be unanswered.
  uint64_t append_bytes_max = 1_MiB;
  size_t appends_under_way_max = 128;

  // How long a request waits for a leader or an answer.
  Live<Micros> request_timeout = Millis(5000);
  // Entries kept behind a snapshot, so that a follower that is a little late needs no snapshot.
  uint64_t log_entries_kept = 10'000;

  // A round applies no more entries once they have written and returned this many bytes.
  size_t apply_bytes_max = 8_MiB;
  // After this time an entry pauses until the next turn of the loop, and a read begins anew on another thread.
  Micros work_slice = Millis(4);
  // A larger transaction over groups sends its effects ahead of its Decide, in pieces of this size.
  size_t prepare_bytes = 4_MiB;

  // Scripts are limited by time. Where no time passes while they run, as in the simulator, these count their steps.
  uint64_t script_steps_on_loop_max = UINT64_MAX;
  uint64_t script_steps_max = UINT64_MAX;

  // These limits affect what commands do, so they must be the same on all nodes of a cluster.
  api::StateLimits limits;

  bool check_invariants = false;
};

}  // namespace flux::node
