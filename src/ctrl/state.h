// The whole state of the controller, as the log of group 0 has made it. A value type; not thread-safe. Replicas that
// have applied the same log encode it to the same bytes.
//
// The rule of moves: a command that changes the shards of a group is refused until the group has settled the change
// before. So a group has at most one unsettled change of its shards, however long it was away.
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "api/eviction.h"
#include "api/feed.h"
#include "api/index.h"
#include "api/topology.h"
#include "api/upkeep.h"
#include "api/users.h"
#include "base/cluster_version.h"
#include "ctrl/history.h"
#include "ctrl/plan.h"

namespace flux::ctrl {

// Finished plans are kept to be looked at, up to this many plans and this many steps in all; the oldest are dropped
// first.
inline constexpr size_t kFinishedPlansMax = 64;
inline constexpr size_t kFinishedStepsMax = 10'000;
inline constexpr size_t kActivePlansMax = 1'024;

// How far a group has followed the configurations.
struct GroupProgress {
  ConfigNum changed;  // the newest configuration that changed its set of shards or their bounds
  ConfigNum settled;  // the newest configuration that it has reported as settled
  Index entry;        // the log index of the membership that the configuration shows, in the group's own log

  bool busy() const { return settled < changed; }
  static void fields(auto& self, auto& io) { io(self.changed, self.settled, self.entry); }
  bool operator==(const GroupProgress&) const = default;
};

enum class BalanceMode : uint8_t {
  kOff = 1,
  kShards = 2,  // by count: each group gets its share of shards by weight, through Rebalance
  kLoad = 3,    // by measured load and size, through advise()
};
constexpr BalanceMode last_of(BalanceMode) { return BalanceMode::kLoad; }

// Limits on concurrent work.
struct PlanLimits {
  uint32_t moves_max = 8;            // moves of shards
  uint32_t moves_per_group_max = 2;  // moves in which the same group is source or destination
  uint32_t changes_max = 4;          // groups that change their members; each makes one change at a time

  static void fields(auto& self, auto& io) { io(self.moves_max, self.moves_per_group_max, self.changes_max); }
  bool operator==(const PlanLimits&) const = default;
};
inline constexpr uint32_t kPlanLimitMax = 1'000;

struct State {
  History history;
  std::map<GroupId, GroupProgress> progress;  // of every group that is not gone
  std::map<ShardId, GroupId> pins;            // shards that rebalancing leaves in this group
  std::map<PlanId, Plan> plans;
  BalanceMode balance = BalanceMode::kShards;
  // Unless balance is kOff, next_actions() proposes more groups as the cluster gets more cores.
  bool groups_by_cores = false;
  KeyspaceId last_keyspace;
  ShardId last_shard;
  PlanId last_plan;
  std::set<NodeId> silent;  // not heard from for a while: they get nothing new, but keep what they have
  std::set<NodeId> lost;    // the silent nodes whose replicas move to other nodes, as they were silent for too long
  PlanLimits limits;
  // These are stored apart from the other fields: see encode_state().
  api::Users users;
  std::map<KeyspaceId, api::FeedLimits> feeds;  // the keyspaces whose groups keep a change feed
  ClusterVersion version = kVersion1;
  api::Upkeep upkeep;
  api::Topology topology;
  api::IndexDefinitions indexes;
  api::EvictionPolicies eviction;
  std::map<api::TimelineId, ConfigNum> kept_configs;  // the newest before each recovery, from cluster version 3 on
  std::map<KeyspaceId, api::KeyspaceQuota> quotas;
  api::StoredSettings settings;

  const Config& config() const { return history.newest(); }
  const Plan* plan(PlanId id) const;
  // REQUIRES: the group is not gone.
  const GroupProgress& progress_of(GroupId group) const;
  // Whether a quorum of the group's voters is not silent.
  bool has_quorum(const Group& group) const;
  // The switchover that is under way; null if there is none.
  const Plan* switchover() const;
  // Whether the step may still change something. A failed step may, as long as its plan can be resumed.
  static bool is_open(const Plan& plan, const Step& step) {
    return !step.final() || (step.phase == StepPhase::kFailed && plan.active());
  }

  static void fields(auto& self, auto& io) {
    io(self.history, self.progress, self.pins, self.plans, self.balance, self.groups_by_cores, self.last_keyspace,
       self.last_shard, self.last_plan, self.silent, self.lost, self.limits);
  }
};

// The content of a snapshot of group 0.
std::string encode_state(const State& state);
// kCorruption unless the bytes are a state in which every id refers to something that exists.
Result<State> decode_state(std::string_view bytes);

}  // namespace flux::ctrl
