#include "node/replica_set.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/probe.h"

namespace flux::node {
namespace {

// How long the node that should lead a new group waits for the other founders before it campaigns.
constexpr Micros kFirstCampaign = Millis(20);
// The pause before a delayed step of a removal is tried again.
constexpr Micros kAgain = Millis(20);
// A replica that is being removed waits at most this long for the outcomes of its requests. If the whole group is
// removed, each replica stays for kLastQuorum, so that the leader still has a quorum for its last requests.
constexpr Micros kLastAnswers = Millis(1'000);
constexpr Micros kLastQuorum = Millis(200);
// How long a replica waits for the answer of its group's leader before it stays, and the pause before it asks again.
constexpr Micros kAskWait = Millis(100);
constexpr Micros kAskAgain = Millis(200);
// The pause before a file is written again for which there was no space.
constexpr Micros kNoSpacePause = Millis(1'000);

// Whether the controller has ended an earlier group with the same id. A controller that never knew such a group has not
// decided to delete its data.
bool has_predecessor(const ctrl::History& history, const ctrl::Group& group) {
  const Result<ctrl::Config> before = history.query(group.born - 1);
  return !before.ok() || before->group(group.id) != nullptr;
}

}  // namespace

ReplicaSet::ReplicaSet(NodeShared& shared, Workers& workers, const std::vector<std::unique_ptr<Router>>& routers,
                       Engines& engines, Leaders& leaders, const ctrl::History& history, ReplicaList list)
    : shared_(shared),
      workers_(workers),
      routers_(routers),
      engines_(engines),
      leaders_(leaders),
      history_(history),
      list_(std::move(list)) {}

Status ReplicaSet::open() {
  for (const auto& [group, record] : list_.all()) {
    if (record.here()) {
      FLUX_RETURN_IF_ERROR(open_replica(group, record, true));
      present_.insert(group);
    } else {
      FLUX_RETURN_IF_ERROR(delete_leftovers(group));
      present_.insert(group);
      workers_.owner(group).loop().post([this, alive = lifetime_.watch(), id = group] {
        if (*alive) await_deleted(id, shared_.wal.appended_through());  // false if the start has failed
      });
    }
  }
  return {};
}

// On the loop of the group's worker.
Status ReplicaSet::open_replica(GroupId group, const ReplicaRecord& record, bool promised) {
  // This record becomes durable before the replica's first message leaves.
  if (record.last_hard_state.term > Term(0) && !shared_.wal.has_group(group)) {
    FLUX_RETURN_IF_ERROR(shared_.wal.set_hard_state(group, record.last_hard_state));
  }
  FLUX_TRY(std::unique_ptr<engine::Engine> engine, engines_.make(group));
  raft::Membership founding;
  for (const NodeId founder : record.founders) founding.voters.insert(founder);
  return workers_.owner(group).add_replica(
      group, {.engine = std::move(engine), .founding = std::move(founding), .promised = promised, .born = record.born});
}

void ReplicaSet::reconcile(ClusterStatePtr newest) {
  cluster_state_ = std::move(newest);
  const ClusterState& cluster_state = *cluster_state_;
  // During a recovery, a replica that should leave may have the newest log of its group.
  const bool may_remove = shared_.known_peers.fence() == cluster_state.upkeep->recovery;
  for (const auto& [id, group] : cluster_state.config->groups) {
    const ReplicaRecord* record = list_.find(id);
    const bool here = record != nullptr && record->here();
    const bool wanted = cluster_state.has_replica(id, shared_.identity.node);
    // An older cluster state than the one for which the replica was started may not have it yet.
    const bool is_known = cluster_state.at >= (here ? record->known_from : Index(0));
    const bool is_replaced = here && record->born < group.born;
    if (is_replaced && !has_predecessor(history_, group)) {
      return shared_.world.fatal(
          {ErrorCode::kDataLoss,
           fmt::format("the cluster was created again, and does not know this node's data of group {}. Nothing was "
                       "deleted. Restore the data directories from a copy, or replace this node",
                       id)});
    }
    if (here && is_known && (!wanted || is_replaced)) {
      if (may_remove) remove(id, !group.alive() || is_replaced);
    } else if (wanted && !here && !present_.contains(id)) {
      begin(group);
    }
  }
}

void ReplicaSet::begin(const ctrl::Group& group) {
  const ReplicaRecord* before = list_.find(group.id);
  ReplicaRecord record{.born = group.born, .known_from = cluster_state_->at, .founders = {}, .last_hard_state = {}};
  if (before != nullptr && before->born == group.born) {
    // The node was a member of this group before: the replica begins from a snapshot and keeps the last term and vote.
    FLUX_PROBE("a node gets a replica of a group again");
    record.last_hard_state = before->last_hard_state;
  } else if (group.founders.contains(shared_.identity.node)) {
    record.founders = group.founders;
  }
  if (Status status = list_.put(group.id, record); !status.ok()) {
    if (status.code() != ErrorCode::kNoSpace) return shared_.world.fatal(status.with("cannot write the replicas file"));
    FLUX_PROBE("a replica waits for space on the disk");
    if (std::exchange(waits_for_space_, true)) return;
    workers_.owner(kControlGroup).loop().call_after(kNoSpacePause, [this] {
      waits_for_space_ = false;
      reconcile(cluster_state_);
    });
    return;
  }
  present_.insert(group.id);
  log::info("group {}: starting a replica on this node", group.id);
  const bool leads = !record.founders.empty() && group.leader == shared_.identity.node;
  workers_.owner(group.id).loop().post([this, id = group.id, record, leads] {
    Status status = delete_leftovers(id);
    if (status.ok()) status = open_replica(id, record, false);
    if (!status.ok()) return shared_.world.fatal(status.with("cannot start a replica"));
    Worker& worker = workers_.owner(id);
    worker.wake(*worker.find(id));
    if (!leads) return;
    // A new group need not wait for its first election timeout. If the other founders do not have their replicas yet,
    // the timeout starts the next election.
    worker.loop().call_after(kFirstCampaign, [&worker, id] {
      Replica* fresh = worker.find(id);
      if (fresh != nullptr && fresh->core().leader() == kNobody) fresh->step(raft::Campaign{});
    });
  });
}

void ReplicaSet::remove(GroupId group, bool group_is_gone) {
  if (!removing_.insert(group).second) return;
  workers_.owner(group).loop().post([this, group, group_is_gone] {
    if (group_is_gone) return leave(group, workers_.owner(group).loop().now());
    ask_to_leave(group);
  });
}

// The controller learns the members of a group from reports, which may be late. Meanwhile the group may have added this
// node again, and may rely on its votes and entries. So the node asks the group's leader first. Until the answer
// arrives, the replica is cut off from its group, so that it promises nothing new. An answer from an older term than
// the replica's does not count.
void ReplicaSet::ask_to_leave(GroupId group) {
  Worker& worker = workers_.owner(group);
  Replica* replica = worker.find(group);
  if (replica == nullptr) return leave(group, worker.loop().now());
  if (replica->leads()) return stay(group);
  replica->set_apart(true);
  auto told = [this, group, term = replica->core().term(), first = true](const Result<Term>& left) mutable {
    if (!std::exchange(first, false)) return;
    Worker& here = workers_.owner(group);
    if (left.ok() && *left >= term) return leave(group, here.loop().now());
    log::debug("group {}: keeping this node's replica: {}", group,
               left.ok() ? "the answer is from an older term" : left.status().to_string());
    if (Replica* stays = here.find(group)) stays->set_apart(false);
    stay(group);
  };
  auto answered = std::make_shared<decltype(told)>(std::move(told));
  worker.loop().call_after(kAskWait + 2 * worker.distances().farthest(),
                           [answered] { (*answered)(Status(ErrorCode::kTimeout, "no answer in time")); });
  routers_[workers_.index_of(group)]->ask_to_leave(group, [answered](const Result<Term>& left) { (*answered)(left); });
}

void ReplicaSet::stay(GroupId group) {
  workers_.owner(group).loop().call_after(kAskAgain, [this, group] {
    workers_.owner(kControlGroup).loop().post([this, group] {
      removing_.erase(group);
      reconcile(cluster_state_);
    });
  });
}

// The replica takes no more requests. It stays for a while if requests wait for their outcome, or if the group may need
// it for a quorum.
void ReplicaSet::leave(GroupId group, MonoTime began) {
  Worker& worker = workers_.owner(group);
  bool stays = worker.snapshots().is_saving(group);
  if (stays) FLUX_PROBE("a replica ends while its snapshot is being saved");
  if (Replica* replica = worker.find(group)) {
    replica->retire();
    const Micros passed = worker.loop().now() - began;
    const bool takes_part = replica->core().membership().contains(shared_.identity.node);
    stays =
        stays || (takes_part && passed < kLastQuorum) || (replica->writes().awaits_outcomes() && passed < kLastAnswers);
  }
  if (stays) {
    worker.loop().call_after(kAgain, [this, group, began] { leave(group, began); });
    return;
  }
  const HardState last_hard_state = worker.silence(group);
  workers_.owner(kControlGroup).loop().post([this, group, last_hard_state] { note_removal(group, last_hard_state); });
}

void ReplicaSet::note_removal(GroupId group, const HardState& last_hard_state) {
  ReplicaRecord record = *list_.find(group);
  record.state = ReplicaState::kRemoved;
  record.founders.clear();
  record.last_hard_state = last_hard_state;
  const Status status = list_.put(group, std::move(record));
  if (status.code() == ErrorCode::kNoSpace) {
    workers_.owner(kControlGroup).loop().call_after(kNoSpacePause, [this, group, last_hard_state] {
      note_removal(group, last_hard_state);
    });
    return;
  }
  if (!status.ok()) return shared_.world.fatal(status.with("cannot write the replicas file"));
  workers_.owner(group).loop().post([this, group] { delete_replica(group); });
}

void ReplicaSet::delete_replica(GroupId group) {
  Worker& worker = workers_.owner(group);
  if (worker.snapshots().is_saving(group)) {
    worker.loop().call_after(kAgain, [this, group] { delete_replica(group); });
    return;
  }
  Status status = worker.remove_replica(group);
  leaders_.forget_replica(group);
  if (status.ok()) status = delete_leftovers(group);
  if (!status.ok()) return shared_.world.fatal(status.with("cannot remove a replica"));
  await_deleted(group, shared_.wal.appended_through());
}

// Waits until the deletion is durable. Only then may the node have a replica of the group again. Otherwise a power cut
// could bring back the log or the data of the old replica, and the new one would take them for its own.
void ReplicaSet::await_deleted(GroupId group, wal::Lsn removed) {
  env::Loop& loop = workers_.owner(group).loop();
  if (shared_.persister.durable() < removed) {
    shared_.persister.kick(loop);
    loop.call_after(kAgain, [this, group, removed] { await_deleted(group, removed); });
    return;
  }
  auto flushed = std::make_shared<Status>();
  shared_.world.background.submit(
      loop, [this, flushed] { *flushed = engines_.flush(); }, [] {},
      [this, &loop, group, removed, flushed] {
        if (flushed->code() == ErrorCode::kNoSpace) {
          loop.call_after(kNoSpacePause, [this, group, removed] { await_deleted(group, removed); });
          return;
        }
        if (!flushed->ok()) return shared_.world.fatal(flushed->with("cannot remove a replica"));
        workers_.owner(kControlGroup).loop().post([this, group] {
          present_.erase(group);
          removing_.erase(group);
          reconcile(cluster_state_);  // a replica may be wanted again by now
        });
      });
}

Status ReplicaSet::delete_leftovers(GroupId group) {
  FLUX_RETURN_IF_ERROR(shared_.snapshots.remove(group));
  if (shared_.wal.has_group(group)) FLUX_RETURN_IF_ERROR(shared_.wal.remove(group));
  return engines_.remove(group);
}

}  // namespace flux::node
