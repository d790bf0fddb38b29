// Decides from the answers to two rounds of messages whether they make a cut (docs/design/0023-backup.md).
//
// In the first round each leader names its last entry, and commits nothing beyond it for a while. The second round
// begins when all leaders have answered. It shows that no group had committed more at that moment: the leader has not,
// and a quorum knows no later term in which another one could have.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "api/backup_calls.h"

namespace flux::node {

struct ReplicaPosition {
  api::GroupLife life;
  Term term;
  bool leads = false;
  // Only of a leader.
  EntryId last;
  Index commit;
  std::set<NodeId> voters;
  std::set<NodeId> outgoing;
  static void fields(auto& self, auto& io) {
    io(self.life, self.term, self.leads, self.last, self.commit, self.voters, self.outgoing);
  }
};
using NodePositions = std::vector<ReplicaPosition>;

class CutJudge {
 public:
  explicit CutJudge(const std::set<api::GroupLife>& groups);

  void add_first(NodeId node, const NodePositions& survey);
  // The groups whose leader has not answered the first round.
  std::vector<api::GroupLife> leaderless() const;
  void leave_out(api::GroupLife life) { groups_.erase(life); }

  // REQUIRES: the round was sent when leaderless() was empty.
  void add_second(NodeId node, const NodePositions& survey);
  // Returns the last entry of each group. kUnavailable says why the answers so far make no cut.
  Result<std::map<api::GroupLife, EntryId>> verdict() const;

 private:
  struct Group {
    NodeId leader;
    Term term;
    EntryId last;
    std::optional<ReplicaPosition> afterwards;  // of the leader
    std::set<NodeId> still_in_term;
  };
  std::map<api::GroupLife, Group> groups_;
};

}  // namespace flux::node
