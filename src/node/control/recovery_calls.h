// The calls of `fluxctl recover` to a survivor, and their answers (docs/design/0025-recovery.md). Value types. Every
// call may be repeated.
#pragma once

#include <map>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "ctrl/command.h"
#include "kv/shards.h"
#include "node/storage/identity.h"

namespace flux::node {

// See raft::CommitRule.
struct RuleSurvey {
  ReplicationMode mode = ReplicationMode::kAsync;
  std::set<NodeId> standbys;
  uint64_t fence_after_ms = 0;
  static void fields(auto& self, auto& io) { io(self.mode, self.standbys, self.fence_after_ms); }
};

struct MembershipSurvey {
  std::set<NodeId> voters;
  RuleSurvey rule;
  RuleSurvey outgoing_rule;
  static void fields(auto& self, auto& io) { io(self.voters, self.rule, self.outgoing_rule); }
};

struct ReplicaSurvey {
  ConfigNum born;
  bool runs = false;
  bool is_installing = false;  // a snapshot is about to replace the log
  bool is_leading = false;     // it has applied an entry of its term, and its membership is committed and not joint
  Term term;
  EntryId last;
  EntryId commit;
  Index applied;
  std::vector<EntryId> term_ends;  // after `commit`: the last entry of each term, ascending
  WallMillis newest_write;         // in the log, whether committed or not; 0: there is none

  // The newest membership in the log. Without voters, the replica waits for its first snapshot.
  std::set<NodeId> voters;
  std::set<NodeId> outgoing;
  std::set<NodeId> learners;
  Index membership_index;
  std::vector<MembershipSurvey> possible;  // see raft::Core::possible_memberships(); the newest is last

  WallMillis last_contact;  // with a leader; 0: none since the start
  Index leader_commit;      // the highest that a leader has named
  uint64_t lease_ms = 0;    // the longest lease, by any clock
  uint32_t drift_ppm = 0;

  // The applied state.
  ConfigNum config_num;
  std::map<ShardId, kv::ShardInfo> shards;
  uint64_t recoveries = 0;

  bool has_member(NodeId node) const {
    return voters.contains(node) || outgoing.contains(node) || learners.contains(node);
  }
  static void fields(auto& self, auto& io) {
    io(self.born, flags(self.runs, self.is_installing, self.is_leading), self.term, self.last, self.commit,
       self.applied, self.term_ends, self.newest_write, self.voters, self.outgoing, self.learners,
       self.membership_index, self.config_num, self.shards, self.recoveries, self.possible, self.last_contact,
       self.leader_commit, self.lease_ms, self.drift_ppm);
  }
};

struct NodeSurvey {
  net::ClusterId cluster;
  NodeId id;
  std::string name;
  Fence fence;
  std::vector<api::NodeRecord> nodes;  // all that this node knows
  std::set<NodeId> heard;              // those of them that have just answered it; see SurveyCall
  std::string controller;              // ctrl::encode_state() of the applied state, without the users
  std::map<GroupId, ReplicaSurvey> replicas;
  static void fields(auto& self, auto& io) {
    io(fixed(self.cluster), self.id, self.name, self.fence, self.nodes, self.heard, self.controller, self.replicas);
  }
};

// Answered with a NodeSurvey. The answers to all other calls are empty.
struct SurveyCall {
  bool calls_peers = false;  // fills in NodeSurvey::heard, which may take a second
  static void fields(auto& self, auto& io) { io(self.calls_peers); }
};

// Stores the fence, pins the newest cluster version, and closes the node to clients.
struct FenceCall {
  net::ClusterId cluster;
  Fence fence;
  static void fields(auto& self, auto& io) { io(fixed(self.cluster), self.fence); }
};

// Makes the node the only voter of a group. kUnavailable unless its log ends at the group's fork in its fence.
struct ForceCall {
  api::TimelineId fence;
  GroupId group;
  Term above;                 // the highest term of the survivors
  std::set<NodeId> learners;  // the survivors that stay, if they are members
  static void fields(auto& self, auto& io) { io(fixed(self.fence), self.group, self.above, self.learners); }
};

// Raises the cluster version to the one that the survivors have pinned.
struct RaiseVersionCall {
  api::TimelineId fence;
  static void fields(auto& self, auto& io) { io(fixed(self.fence)); }
};

// Proposes the command, with the node's time. kUnavailable if the configuration is no longer `expected`.
struct FinishCall {
  ConfigNum expected;
  ctrl::Recover command;
  static void fields(auto& self, auto& io) { io(self.expected, self.command); }
};

// The same from cluster version 4 on, if groups are ahead of the controller.
struct FinishBehindGroupsCall {
  ConfigNum expected;
  ctrl::RecoverBehindGroups command;
  static void fields(auto& self, auto& io) { io(self.expected, self.command); }
};

// The order is the format.
using RecoveryCall =
    std::variant<SurveyCall, FenceCall, ForceCall, RaiseVersionCall, FinishCall, FinishBehindGroupsCall>;

}  // namespace flux::node
