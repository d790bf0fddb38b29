// What one node knows of a cluster, and what the others have told that node.
#pragma once

#include <string>
#include <vector>

#include "api/cluster.h"
#include "api/survey.h"
#include "api/upkeep.h"

namespace flux::doctor {

// A stream of `fluxkv cdc`.
struct Stream {
  std::string name;
  bool has_owner = false;
  bool is_paused = false;
  bool has_problem = false;
  WallMillis delivered;  // every sink has the changes up to this time; 0: not known
};

struct Facts {
  WallMillis now;
  NodeId self;  // the node that has collected the facts
  ClusterVersion version = kNewestVersion;
  api::ClusterView cluster;  // its shards are not needed
  std::vector<api::NodeAnswer> nodes;
  api::Upkeep upkeep;
  std::vector<Stream> streams;
  std::vector<api::QuotaUse> quotas;
  std::vector<std::string> function_writers;  // users who may replace functions, and are no administrators
  std::string function_grantor;               // whose main rules give one of them that right; empty: selectors do
  bool is_being_founded = false;              // `self` has never seen a leader

  bool answers(NodeId node) const;
  std::string name_of(NodeId node) const;
  // The leader by its own word, or else one that `self` knows and that answers without a report. kNobody: none.
  NodeId leader_of(const api::GroupView& group) const;
};

// Every agent must keep up. Of single backups, the newest one counts.
struct BackupAge {
  const api::BackupReport* report = nullptr;              // decides the age; null: no moment can be restored
  std::vector<const api::BackupReport*> incomplete = {};  // of the agents that have no such moment
};
// The result points into `upkeep`.
BackupAge backup_age_of(const api::Upkeep& upkeep);

// The learners of a group that are standbys.
std::vector<NodeId> standbys_of(const api::ClusterView& cluster, const api::GroupView& group);
inline bool is_alive(const api::GroupView& group) { return group.state != "gone" && !group.voters.empty(); }

}  // namespace flux::doctor
