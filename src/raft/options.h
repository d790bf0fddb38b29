// Settings of one core. All replicas of a group must agree on the timeouts, check_quorum and leader_lease.
#pragma once

#include <cstdint>

#include "base/status.h"
#include "base/types.h"

namespace flux::raft {

struct Options {
  NodeId id;

  // A leader sends every peer a heartbeat this often.
  Micros heartbeat_interval{50'000};
  // A follower starts an election after a silence of this length. The length is drawn between min and max anew for
  // every term. With check_quorum, a voter that has heard a leader within election_timeout_min does not help to replace
  // it, and a leader that has not heard a quorum for election_timeout_max steps down.
  Micros election_timeout_min{300'000};
  Micros election_timeout_max{600'000};
  // In low-traffic mode (Core::set_low_traffic), a leader becomes idle if it has had nothing to do for idle_after and
  // its followers have its whole log. It then sends heartbeats this rarely, and asks its followers to wait. 0: never.
  Micros idle_heartbeat_interval{0};
  Micros idle_after{2'000'000};
  // After LeaderGone, an election starts after a random delay of at most this. On long links the voters take turns.
  Micros leader_gone_delay_max{25'000};

  // Tell followers of each commit at once. Otherwise they hear of most with the next append or heartbeat, which costs
  // less. The first commit of a term, and what Applied::announce or a follower's read asks for, is always told at once.
  bool announce_commits = true;
  // Ask before raising the term, so that a node that cannot win does not disturb others (dissertation, section 9.6).
  bool pre_vote = true;
  // Leaders without a quorum step down; voters keep a leader that they hear (dissertation, sections 6.2 and 4.2.3).
  bool check_quorum = true;

  // Serve ReadMode::kLease without a round of messages, as long as a quorum has promised not to elect another leader.
  // Needs check_quorum, and a limit on how much any replica's monotonic clock may run faster or slower than true time.
  bool leader_lease = false;
  uint32_t clock_drift_ppm_max = 0;  // 0: not declared

  // A read that is not confirmed within this time, and some round trips, is answered kUnavailable.
  Micros read_timeout{1'000'000};
  size_t reads_pending_max = 100'000;
  // A leadership transfer that takes longer is given up.
  Micros transfer_timeout{600'000};

  // One Append carries at most this much payload (or one larger entry).
  size_t append_bytes_max = 1_MiB;
  // Limits of the appends sent to one peer and not yet answered.
  size_t inflight_messages_max = 128;
  size_t inflight_bytes_max = 8_MiB;

  // The largest data of one proposal.
  size_t entry_bytes_max = 32_MiB;
  // Proposals are refused with kOverloaded while more than this is uncommitted.
  size_t uncommitted_bytes_max = 64_MiB;
  // One Update::committed carries at most this much payload (or one larger entry).
  size_t committed_bytes_max = 1_MiB;
  // Limit of the entries kept in memory for followers and for applying. Entries that are not committed and durable yet
  // are kept even above this limit.
  size_t tail_bytes_max = 8_MiB;
  size_t tail_bytes_max_low_traffic = 64_KiB;  // in low-traffic mode (Core::set_low_traffic)

  // A learner that no commit waits for gets appends at most this often, or every eighth of a round trip. 0: at once.
  Micros learner_gather{0};

  // A peer has caught up if it still answers, and lacks at most this many entries or only those of three round trips.
  uint64_t learner_promote_lag = 1'000;

  // Run the invariant checker after every step. Builds with FLUX_DCHECK_ON always do.
  bool check_invariants = false;

  // kInvalidArgument, with the reason, if these settings contradict each other.
  Status validate() const;
};

}  // namespace flux::raft
