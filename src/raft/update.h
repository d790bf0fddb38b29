// All outputs of a core. raft/core.h says in which order the driver carries them out.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "base/log_entry.h"
#include "base/status.h"
#include "base/types.h"
#include "raft/membership.h"
#include "raft/message.h"

namespace flux::raft {

enum class Role : uint8_t { kFollower, kPreCandidate, kCandidate, kLeader };

// "follower", "pre_candidate", "candidate", "leader".
std::string_view to_string(Role role);

struct RoleChange {
  Role role;
  Term term;
  NodeId leader;  // kNobody: not known
  bool operator==(const RoleChange&) const = default;
};

// If status is OK, the state machine can answer the read once it has applied `index`. Otherwise the read was not served
// and will not be.
struct ReadResult {
  uint64_t ticket;
  Status status;
  Index index;
  bool lacks_standbys = false;  // see Core::lacks_standbys()
};

// If status is OK, the proposal was appended as `id`. It has succeeded when Update::committed shows an entry with this
// id, and has failed when it shows another term at this index. Otherwise it was definitely not proposed.
struct ProposalResult {
  uint64_t ticket;
  Status status;
  EntryId id;
};

// If status is OK, the target leads.
struct TransferResult {
  uint64_t ticket;
  Status status;
};

// The peer needs entries that the log no longer has: stream it a snapshot, then report SnapshotSent. A core makes at
// most one such request for a peer at a time.
struct SnapshotRequest {
  NodeId to;
  Term term;  // for the message that carries the SnapshotOffer
  // The oldest snapshot that helps. The state machine has applied this index, so if the newest snapshot is older, the
  // driver can make a new one.
  Index index_min;
};

struct Update {
  // Increases by one with every update. The driver returns it in Persisted.
  uint64_t number = 0;

  std::optional<HardState> hard_state;
  // Replaces the log from append[0].index on. All older entries at and after this index are gone.
  std::vector<Entry> append;

  std::vector<Message> send_now;
  // Send these only after the writes of this update, and of all updates before it, are durable.
  std::vector<Message> send_after_persist;

  // Install the offered snapshot with this meta after the writes above, then step SnapshotPersisted or SnapshotRefused.
  // If the next update after an offer does not have this, the core has declined the offer: delete the snapshot.
  std::optional<SnapshotMeta> install_snapshot;

  // Committed and locally durable entries, in order. A core returns each entry exactly once.
  std::vector<Entry> committed;

  std::vector<ReadResult> reads;
  std::vector<ProposalResult> proposals;
  std::vector<TransferResult> transfers;
  std::vector<SnapshotRequest> send_snapshots;
  std::optional<RoleChange> role_change;

  // The core could not read its log and has stopped: it ignores all events. Close the replica and report the error.
  std::optional<Status> fatal;

  bool needs_persist() const { return hard_state.has_value() || !append.empty(); }
};

}  // namespace flux::raft
