// Brings one group to the state that the controller wants, while this node leads the group: applies configurations,
// changes members (MemberChanger), moves shards (ShardMover), and reports the load. While another node leads, asks for
// the leadership if the controller wants it here.
//
// All this work follows from the cluster state and the group's own state. So the next leader continues it, and doing
// something twice does no harm. Owned by the group's worker; not thread-safe.
#pragma once

#include <memory>

#include "base/lifetime.h"
#include "kv/shard_command.h"
#include "node/control/group_actions.h"
#include "node/control/member_changer.h"
#include "node/control/reconciler_host.h"
#include "node/control/shard_mover.h"

namespace flux::node {

class GroupReconciler {
 public:
  GroupReconciler(ReconcilerHost& host, Replica& replica);

  // Does the work that is due. Call it after every change of the cluster state or of the group, and at intervals.
  void reconcile();

  Replica& replica() { return replica_; }
  // Records how much of a snapshot of the group a peer has received.
  void snapshot_sent(NodeId to, uint64_t bytes, uint64_t bytes_total) {
    members_.snapshot_sent(to, bytes, bytes_total);
  }
  // Records why a peer did not get a snapshot of the group.
  void snapshot_failed(NodeId to, const Status& why) { members_.snapshot_failed(to, why); }

 private:
  // Proposes a command of one of the next functions. Returns false: something is left to do.
  bool propose(const kv::ShardCommand& command);
  // Logs the cluster version in the group. Returns whether nothing is left to do.
  bool follow_version();
  // The same for recoveries and restores.
  bool follow_epoch();
  // In a recovery that the group has yet to follow.
  bool may_have_lost_writes(const api::Upkeep& upkeep) const;
  // Begins and ends change feeds as the cluster state says. Returns whether nothing is left to do.
  bool follow_feeds();
  // The same for indexes.
  bool follow_indexes();
  void build_indexes();
  void follow_configuration();
  // REQUIRES: the group has settled this configuration.
  bool have_standbys_settled(ConfigNum num);
  // Records whether the group could apply a configuration.
  void note_configuring(ConfigNum num, const Status& status);
  kv::ApplyConfig next_configuration(ConfigNum num) const;
  // The same in a short form, if the configuration only gives the group new shards, as that of a new keyspace does.
  std::optional<kv::AddShards> only_added(ConfigNum num) const;
  void ask_to_lead(const ctrl::Group& known);
  void report_load();

  ReconcilerHost& host_;
  Replica& replica_;
  GroupActions actions_;
  MemberChanger members_;
  ShardMover mover_;
  bool applying_ = false;  // a configuration, a version or a change of feeds is being proposed
  bool building_ = false;  // likewise, the next keys of an index
  Trouble configuring_;    // of the newest configuration that the group has yet to apply
  bool asking_ = false;    // to lead
  ConfigNum settled_num_;
  Index settled_at_;  // the log up to here settles settled_num_
  MonoTime ask_not_before_;
  Term term_;  // the newest one that ask_to_lead() has seen
  MonoTime measure_not_before_;
  ShardId measured_last_;  // the next report begins after this shard
  Lifetime lifetime_;
};

}  // namespace flux::node
