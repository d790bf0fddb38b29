// The members of a group and how they change (Ongaro's dissertation, chapter 4; joint consensus, section 4.3).
//
// A kConfig entry contains the complete new membership, so a restart needs only the newest one. A replica uses a
// membership from the moment it appends the entry, and returns to the one before if the entry is truncated.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/codec.h"
#include "base/log_entry.h"
#include "base/status.h"
#include "raft/commit_rule.h"
#include "raft/node_set.h"

namespace flux::raft {

// Larger groups are refused. This limits messages, quorum arithmetic and what a decoder accepts.
inline constexpr size_t kMembersMax = 1'024;
// Before cluster version 3, a decoder takes only so many members.
inline constexpr size_t kVotersMax = 64;
inline constexpr size_t kConfigContextBytesMax = 64_KiB;

struct Membership {
  // Every decision needs a majority of these. Invariant: not empty in a group that can elect a leader.
  NodeSet voters;
  // The voters before a joint change, while the change is under way. Every decision then needs a majority of these too.
  // Empty at other times.
  NodeSet outgoing;
  // They receive the log, but do not count for any decision. Invariant: disjoint from voters and outgoing.
  NodeSet learners;
  // Outgoing voters that become learners when the joint change ends. Invariant: within outgoing, disjoint from voters.
  NodeSet learners_next;
  // Learners that the leader makes voters as soon as they have caught up. Invariant: within learners.
  NodeSet promote_when_ready;
  // For each member that joined after the group was created: an index that tells its stay in the group from earlier
  // ones. (A stay lasts from being added to being removed.) The member's log starts with a snapshot at or after this
  // index, never with older entries: there its own id could appear as an earlier member, whose promises it does not
  // know. Invariant: keys within members(), indexes above 0.
  std::map<NodeId, Index> since;
  // Invariant: its standbys are within learners and learners_next, and disjoint from promote_when_ready.
  CommitRule rule;
  // The rule before a change, while the change is under way; both rules hold then. So a standby that was needed learns
  // of the change before it takes effect. Invariant: its standbys are members.
  std::optional<CommitRule> outgoing_rule;
  // The rule was changed by force: the membership before this one may never have been committed.
  bool is_forced = false;

  bool joint() const { return !outgoing.empty(); }
  // Whether the leader appends left_joint() once this membership is committed.
  bool is_changing() const { return joint() || outgoing_rule.has_value(); }
  // Whether a decision may have to wait for a standby.
  bool is_bound() const { return rule.binds() || outgoing_rule.has_value(); }
  // Whether every decision waits for a set of nodes that has this one.
  bool waits_for(NodeId node) const;
  bool is_voter(NodeId node) const { return voters.contains(node) || outgoing.contains(node); }
  bool is_learner(NodeId node) const { return learners.contains(node); }
  bool contains(NodeId node) const { return is_voter(node) || is_learner(node); }
  // 0 for the first members of the group.
  Index since_of(NodeId node) const;
  // Voters, outgoing voters and learners, ascending.
  NodeSet members() const;
  // The membership after the change has ended. REQUIRES: is_changing().
  Membership left_joint() const;
  // OK if the invariants above hold and the sizes are within limits.
  Status validate() const;

  bool operator==(const Membership&) const = default;
};

// "voters=1,2,3", followed by "&&1,2" for outgoing voters, "learners=4", "learners_next=2", "promoting=4",
// "semi=4,5" if any.
std::string to_string(const Membership& membership);

// No step makes a node a voter before it has the log. Such a voter would count for the quorum but could not help, and a
// group that lost its leader at that moment might never elect another.
enum class ConfigStepKind : uint8_t {
  kAddVoter = 1,    // joins as a learner, unless it is one; becomes a voter when it has caught up
  kAddLearner = 2,  // joins as a learner; a voter becomes one
  kRemove = 3,
  kPromote = 4,  // a learner becomes a voter now; refused if it has not caught up
};

struct ConfigStep {
  ConfigStepKind kind;
  NodeId node;
  bool operator==(const ConfigStep&) const = default;
};

// All steps take effect together: in one entry if at most one voter changes, otherwise through a joint membership.
struct ConfigChange {
  std::vector<ConfigStep> steps;
  SharedBytes context;                  // opaque; stored in the entry, see decode_config()
  std::optional<CommitRule> rule = {};  // none: the rule stays
  // The change does not wait for the standbys of the old rule, nor for an earlier change. It must have no steps.
  bool is_forced = false;
};

// Returns the membership after `change`. kInvalidArgument for a malformed change, kAlreadyExists if nothing would
// change, kPrecondition if the change is not possible now (joint already, last voter, not a learner). Does not check
// whether a learner has caught up; the leader must. `since` becomes Membership::since of new members: a committed index
// above 0, at or after the one of `current`.
Result<Membership> apply_change(const Membership& current, const ConfigChange& change, Index since);

// The decoded data of a kConfig entry.
struct ConfigRecord {
  Membership membership;
  std::string context;
  bool operator==(const ConfigRecord&) const = default;
};

void encode(Encoder& encoder, const Membership& membership);
// Fails the decoder on malformed input. The caller must validate() the result.
Membership decode_membership(Decoder& decoder);

SharedBytes encode_config(const Membership& membership, std::string_view context);
// kCorruption unless the bytes are one valid record.
Result<ConfigRecord> decode_config(std::string_view data);

// Describes a snapshot: the log up to `last`, and the membership in effect there.
struct SnapshotMeta {
  EntryId last;
  Membership membership;
  bool operator==(const SnapshotMeta&) const = default;
};

void encode(Encoder& encoder, const SnapshotMeta& meta);
SnapshotMeta decode_snapshot_meta(Decoder& decoder);

}  // namespace flux::raft
