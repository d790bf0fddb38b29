// All inputs of a core. Events from the driver (all except Received) are trusted; messages are not.
#pragma once

#include <cstdint>
#include <variant>

#include "base/bytes.h"
#include "base/log_entry.h"
#include "base/types.h"
#include "raft/membership.h"
#include "raft/message.h"

namespace flux::raft {

// Time has passed. Only this event fires timers. Needed from Core::next_deadline() on, harmless at any time.
struct Tick {};

struct Received {
  Message message;
};

// A ticket is the driver's number for a request. The core answers every ticket exactly once, in Update::proposals,
// reads or transfers. The driver must not use a ticket twice.
struct Proposal {
  uint64_t ticket = 0;
  SharedBytes data;
};

enum class ReadMode : uint8_t {
  kLinearizable,  // a quorum confirms the leadership after the request has arrived
  kLease,         // served under the leader's lease if it is valid, otherwise as kLinearizable
};

// A follower or learner asks the leader from which index on it may read.
struct ReadRequested {
  uint64_t ticket = 0;
  ReadMode mode = ReadMode::kLinearizable;
};

struct ConfigProposed {
  uint64_t ticket = 0;
  ConfigChange change;
};

struct TransferRequested {
  uint64_t ticket = 0;
  NodeId target;  // kNobody: the voter with the most entries
};

// The writes of update `number` and of all updates before it are durable. May come late, and one may stand for many.
struct Persisted {
  uint64_t number = 0;
};

// Committed entries up to `index` are applied. Only the highest matters. `announce`: the followers should apply them
// soon, too, so a leader tells them at once of the commit (see Options::announce_commits).
struct Applied {
  Index index;
  bool announce = false;
};

// The snapshot of Update::install_snapshot is installed and durable: the state machine stands at meta.last, and the log
// is empty and starts after it.
struct SnapshotPersisted {
  SnapshotMeta meta;
};
// The snapshot could not be installed. State machine and log are unchanged.
struct SnapshotRefused {
  SnapshotMeta meta;
};

// On the leader: the driver has finished or given up a stream of Update::send_snapshots. `index` is the snapshot's.
struct SnapshotSent {
  NodeId to;
  Index index;
  bool ok = false;
};

// The driver has a durable snapshot at `last` and has dropped the log up to it. REQUIRES: `last` is applied.
struct Compacted {
  EntryId last;
};

// The transport lost or regained its connection to a peer. Hints only.
struct PeerUnreachable {
  NodeId node;
};
struct PeerReachable {
  NodeId node;
};

// The process of `node` has certainly ended (connection refused, orderly shutdown); it is not merely silent. If it was
// the leader, the core forgets it, grants pre-votes at once, and starts an election after a short random delay. Nodes
// that still hear the leader refuse to vote, so a wrong report does no harm. Without pre_vote or check_quorum, and with
// leader_lease, the event only ends the patience that an idle leader asked for.
struct LeaderGone {
  NodeId node;
};

// The process of `node` works, but has sent and read nothing for `time`, because one step takes so long. It may be this
// node. That silence is no reason for an election. Only timing changes: no lease and no read relies on it.
struct Busy {
  NodeId node;
  Micros time{0};
};

// Start an election now, as if the election timeout had passed.
struct Campaign {};

// While `on`, a leader commits nothing beyond the entry that is its last one now. It still appends and replicates.
struct HoldCommit {
  bool on = false;
};

// The leader of entry.term has told the driver that it has committed its entry at this index.
struct Committed {
  EntryId entry;
};

// Makes this replica the only voter, in a term above `above`. Those of `learners` that are members stay as learners,
// and the commit rule stays if one of its standbys does.
// This breaks Raft's promises: entries that the other voters have committed may be lost. REQUIRES: the other voters
// never reach a member again, and the replica has a membership and installs no snapshot.
struct ForceMembership {
  Term above;
  NodeSet learners;
  SharedBytes context;  // as in ConfigChange
};

using Event = std::variant<Tick, Received, Proposal, ReadRequested, ConfigProposed, TransferRequested, Persisted,
                           Applied, SnapshotPersisted, SnapshotRefused, SnapshotSent, Compacted, PeerUnreachable,
                           PeerReachable, LeaderGone, Busy, Campaign, HoldCommit, Committed, ForceMembership>;

}  // namespace flux::raft
