// The messages between the cores of one group. The transport knows which group a message belongs to.
//
// Every message carries the term in which it was sent. Pre-votes and their grants are the exception: they carry the
// term that the candidate would run in. Messages may be lost, delayed, repeated or reordered. Cores drop invalid ones.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/log_entry.h"
#include "base/types.h"
#include "raft/membership.h"

namespace flux::raft {

// Leader to follower: entries after `prev`.
struct Append {
  EntryId prev;                // the entry before entries[0]; 0^0 at the start of the log
  Index commit;                // the leader's commit index
  uint64_t round = 0;          // the newest leadership round that the leader has started; echoed
  Index since;                 // Membership::since of the receiver; echoed
  std::vector<Entry> entries;  // consecutive from prev.index + 1, terms ascending, none above the message's term
  bool operator==(const Append&) const = default;
};

// Follower to leader.
// Accepted: the follower's log is durable and equal to the leader's up to `index`.
// Rejected: the follower has no entry `index` (= prev.index) of term prev.term. `hint` is a guess where the logs agree.
struct AppendResult {
  bool accepted = false;
  Index index;
  EntryId hint;  // rejected only: the follower's newest entry up to `index` whose term is not above prev.term
                 // (beyond `index`: its newest committed entry, because the append contradicts that log)
  uint64_t round = 0;
  Index since;
  Index applied = {};  // 0: not told
  bool operator==(const AppendResult&) const = default;
};

// Candidate to voter.
struct Vote {
  bool pre = false;       // a pre-vote: asks, but commits the voter to nothing
  bool transfer = false;  // the leader asked for this election: vote although you hear a leader
  EntryId last;           // the candidate's last entry
  bool operator==(const Vote&) const = default;
};

struct VoteResult {
  bool pre = false;
  bool granted = false;
  bool operator==(const VoteResult&) const = default;
};

// The largest Heartbeat::patience.
inline constexpr Micros kPatienceMax{60'000'000};

// Leader to follower: I still lead. Small. Sent to idle peers, for read rounds, and to spread the commit index.
struct Heartbeat {
  Index commit;  // never above the last entry that both logs are known to share
  uint64_t round = 0;
  Index since;
  bool wants_reply = true;  // false: only spreads the commit index
  Micros patience{0};       // how much longer than usual to wait for the next message
  bool operator==(const Heartbeat&) const = default;
};

struct HeartbeatResult {
  uint64_t round = 0;
  Index since;
  Index applied = {};  // 0: not told
  bool operator==(const HeartbeatResult&) const = default;
};

// Leader to follower: the complete, verified snapshot is on the follower's node. Cores never send this. The follower's
// driver makes it, with from = the leader that streamed and term = SnapshotRequest::term.
struct SnapshotOffer {
  SnapshotMeta meta;
  bool operator==(const SnapshotOffer&) const = default;
};

// Leader to the voter that shall lead next: start an election now.
struct TimeoutNow {
  bool operator==(const TimeoutNow&) const = default;
};

// Follower to leader: from which index on may I read?
struct ReadIndex {
  uint64_t context = 0;  // the follower's number for a batch of reads; echoed
  bool operator==(const ReadIndex&) const = default;
};

struct ReadIndexResult {
  uint64_t context = 0;
  bool ok = false;
  Index index;                  // ok only
  bool lacks_standbys = false;  // why it is not ok
  bool operator==(const ReadIndexResult&) const = default;
};

using MessageBody = std::variant<Append, AppendResult, Vote, VoteResult, Heartbeat, HeartbeatResult, SnapshotOffer,
                                 TimeoutNow, ReadIndex, ReadIndexResult>;

struct Message {
  NodeId from;
  NodeId to;
  Term term;
  MessageBody body;
  bool operator==(const Message&) const = default;
};

// The message's name, for metrics: "append", "append_result", ...
std::string_view name_of(const MessageBody& body);
// One line: "1->2 t3 append prev=4^2 commit=3 entries=[5^3 6^3]".
std::string to_string(const Message& message);

}  // namespace flux::raft
