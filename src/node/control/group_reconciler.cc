#include "node/control/group_reconciler.h"

#include <absl/container/flat_hash_set.h>
#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/log.h"
#include "base/probe.h"
#include "kv/config_cuts.h"
#include "node/control/standby_changes.h"

namespace flux::node {
namespace {

// The shortest time between two transfers of leadership: each one costs a short pause of writes.
constexpr Micros kTransferPause = Millis(5'000);

}  // namespace

GroupReconciler::GroupReconciler(ReconcilerHost& host, Replica& replica)
    : host_(host),
      replica_(replica),
      actions_(host, replica, [this] { reconcile(); }),
      members_(host, replica, actions_),
      mover_(host, replica, actions_) {}

void GroupReconciler::reconcile() {
  if (host_.is_recovering()) return members_.stop(), mover_.stop();
  const ctrl::Group* known = host_.cluster_state()->config->group(replica_.id());
  const bool is_known = known != nullptr && known->alive();
  if (is_known && replica_.leads()) members_.follow_force();
  if (!actions_.leads()) {
    configuring_ = {};
    members_.stop();
    mover_.stop();
    if (is_known) ask_to_lead(*known);
    return;
  }
  // A replica that is being removed must not speak for a new group with the same id.
  if (!is_known || replica_.retiring() || actions_.waits_for_entry()) return;
  if (follow_version() && follow_epoch() && follow_feeds() && follow_indexes()) follow_configuration();
  build_indexes();
  mover_.reconcile();
  if (!actions_.may_report()) return;
  members_.reconcile(*known);
  report_load();
}

// --- Version, feeds and indexes --------------------------------------------------------------------------------------

bool GroupReconciler::propose(const kv::ShardCommand& command) {
  applying_ = true;
  actions_.propose(command, [this](const Status& status, bool) {
    applying_ = false;
    if (status.ok()) reconcile();
  });
  return false;
}

bool GroupReconciler::follow_version() {
  const ClusterVersion wanted = host_.cluster_state()->version;
  if (replica_.state_machine().cluster_version() >= wanted) return true;
  return !applying_ && propose(kv::SetVersion{wanted});
}

bool GroupReconciler::may_have_lost_writes(const api::Upkeep& upkeep) const {
  if (replica_.state_machine().epoch().recoveries >= upkeep.recoveries) return false;
  const auto timeline = std::ranges::find(upkeep.timelines, upkeep.recovery, &api::Timeline::id);
  return timeline == upkeep.timelines.end() || std::ranges::any_of(timeline->forks, [&](const api::Fork& fork) {
           return fork.group == replica_.id() && fork.verdict != api::Verdict::kNoLoss;
         });
}

bool GroupReconciler::follow_epoch() {
  const api::Upkeep& upkeep = *host_.cluster_state()->upkeep;
  const kv::SetEpoch wanted = kv::SetEpoch::of(upkeep);
  if (replica_.state_machine().epoch() >= wanted) return true;
  // A copy may have writes that this group has lost. Without the migration log, it starts over.
  for (const kv::ShardInfo& shard : replica_.state_machine().shards()) {
    if (!shard.migration_log || shard.state != kv::ShardState::kServing || !may_have_lost_writes(upkeep)) continue;
    const kv::MigrationLog& open = *shard.migration_log;
    return !applying_ && propose(kv::EndMigrationLog{.shard = shard.shard, .plan = open.plan, .step = open.step});
  }
  if (applying_) return false;
  // The epoch ends the feeds with values. Caches that follow the names of keys must hear of the gap, too.
  if (wanted.recoveries > replica_.state_machine().epoch().recoveries) {
    for (const KeyspaceId keyspace : replica_.state_machine().feeds().key_feeds()) {
      actions_.propose(kv::SetKeyFeed{.keyspace = keyspace, .bytes_max = 0}, [](const Status&, bool) {});
    }
  }
  return propose(wanted);
}

// A group begins a feed before it applies a later configuration. So it has the changes of all shards that come to it.
bool GroupReconciler::follow_feeds() {
  const std::map<KeyspaceId, api::FeedLimits>& wanted = host_.cluster_state()->feeds;
  const std::map<KeyspaceId, api::FeedLimits> present = replica_.state_machine().feeds().limits();
  if (wanted == present) return true;
  if (applying_) return false;
  // After a restart, the cluster state may be older than a feed. Following it would erase the changes.
  if (!present.empty() && !actions_.has_caught_up()) return false;
  for (const auto& [keyspace, limits] : wanted) {
    const auto found = present.find(keyspace);
    if (found == present.end() || found->second != limits) {
      return propose(kv::BeginFeed{.keyspace = keyspace, .limits = limits});
    }
  }
  for (const auto& [keyspace, limits] : present) {
    if (!wanted.contains(keyspace)) return propose(kv::EndFeed{.keyspace = keyspace});
  }
  return true;
}

// As with feeds, a group has its indexes before it applies a later configuration.
bool GroupReconciler::follow_indexes() {
  const api::IndexDefinitions& wanted = *host_.cluster_state()->indexes;
  const kv::Indexes& present = replica_.state_machine().indexes();
  for (const auto& [id, state] : present.all()) {
    if (!wanted.contains(id)) return !applying_ && actions_.has_caught_up() && propose(kv::EndIndex{id});
  }
  for (const auto& [id, index] : wanted) {
    if (present.find(id) == nullptr) return !applying_ && actions_.has_caught_up() && propose(kv::BeginIndex{index});
  }
  return true;
}

// One command at a time, so the writes of clients come in between.
void GroupReconciler::build_indexes() {
  if (building_ || !replica_.may_grow()) return;
  for (const auto& [id, state] : replica_.state_machine().indexes().all()) {
    if (replica_.state_machine().unbuilt_of(state).empty()) continue;
    building_ = true;
    return actions_.propose(kv::BuildIndex{id}, [this](const Status& status, bool) {
      building_ = false;
      if (status.ok() && actions_.leads()) build_indexes();
    });
  }
}

// --- Configurations --------------------------------------------------------------------------------------------------

void GroupReconciler::follow_configuration() {
  const ClusterState& cluster_state = *host_.cluster_state();
  const auto progress = cluster_state.progress.find(replica_.id());
  if (progress == cluster_state.progress.end()) return;
  const ConfigNum wanted = progress->second.changed;
  const kv::StateMachine& machine = replica_.state_machine();
  if (machine.config_num() < wanted) {
    mover_.report_unapplied(wanted, configuring_);
    if (applying_) return note_configuring(wanted, Status(ErrorCode::kUnavailable, "too few of its nodes answer"));
    if (!machine.settled()) return;
    applying_ = true;
    std::optional<kv::AddShards> added = only_added(wanted);
    const kv::ShardCommand next = added ? kv::ShardCommand(*std::move(added)) : next_configuration(wanted);
    log::info("group {}: applying configuration {}", replica_.id(), wanted);
    actions_.propose(next, [this, wanted](const Status& status, bool) {
      applying_ = false;
      note_configuring(wanted, status);
    });
    return;
  }
  // A new group gets shards once it has settled. It must not take writes in a weaker mode than the cluster's.
  const bool lacks_mode = cluster_state.config->group(replica_.id())->state == ctrl::GroupState::kCreating &&
                          cluster_state.topology->binds() && !replica_.core().membership().rule.binds();
  // A group that has settled without shards may be removed, and its decisions with it. A lock may yet become one.
  const bool keeps_decisions = (!machine.transactions().decisions().empty() || !machine.locks().empty()) &&
                               std::ranges::none_of(machine.shards(), &kv::ShardInfo::served);
  if (progress->second.busy() && machine.settled() && !keeps_decisions && !lacks_mode && have_standbys_settled(wanted))
    actions_.report(ctrl::Settled{.group = replica_.id(), .num = wanted});
}

// After a failover, the controller must not know more of a group than the group does. Only a move waits for a standby
// that is away.
bool GroupReconciler::have_standbys_settled(ConfigNum num) {
  if (std::exchange(settled_num_, num) != num) settled_at_ = replica_.state_machine().applied().index;
  const ClusterState& cluster_state = *host_.cluster_state();
  const MonoTime now = host_.loop().now();
  const auto is_its_move = [&](const ctrl::Step& step) {
    return step.handed_over == num && step.touches(replica_.id());
  };
  if (cluster_state.open_step(is_its_move).step == nullptr) {
    return streaming_standbys_have(replica_.core(), settled_at_, now);
  }
  return standby_behind(replica_.core(), replica_.id(), cluster_state, settled_at_, now) == kNobody;
}

void GroupReconciler::note_configuring(ConfigNum num, const Status& status) {
  const GroupId id = replica_.id();
  const std::string task = fmt::format("group {}: configuration {}", id, num);
  if (status.ok()) return configuring_.goes_on(task);
  const std::string what = fmt::format("group {} cannot apply configuration {}", id, num);
  configuring_.blocked(host_.loop().now(), task, cause_of(what, status, id));
}

// Returns the group's part of the newest configuration: the shards that it owns, and those that it gives away. There is
// no later change of its shards, because the controller waits until the group has settled this one.
//
// After a failover the group may lack earlier configurations, and with them a shard that it is to give away. Then this
// returns the group's part before the hand-over.
kv::ApplyConfig GroupReconciler::next_configuration(ConfigNum num) const {
  const ClusterState& cluster_state = *host_.cluster_state();
  const GroupId self = replica_.id();
  kv::ApplyConfig next{.num = num, .cuts = {}};
  // The shards that this configuration hands over to the group or takes from it. Moves of an earlier configuration may
  // still be open, because the other group has not settled it.
  std::map<ShardId, const ctrl::MoveShard*> moves;
  cluster_state.for_each_open_step([&](const ctrl::Plan&, const ctrl::Step& step) {
    const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
    const bool ours = move != nullptr && (move->from == self || move->to == self);
    if (ours && step.phase == ctrl::StepPhase::kSettling && step.handed_over == num) moves.emplace(move->shard, move);
  });
  const auto handed_over = [&](ShardId shard, GroupId ctrl::MoveShard::* side) {
    const auto found = moves.find(shard);
    return found != moves.end() && found->second->*side == self ? found->second : nullptr;
  };
  const ConfigNum settled = cluster_state.progress.at(self).settled;
  const bool is_behind = !moves.empty() && replica_.state_machine().config_num() < settled;
  if (is_behind) {
    FLUX_PROBE("a group makes up for lost configurations before a hand-over");
    next.num = settled;
  }
  std::set<ShardId> owned;
  for (const auto& [id, keyspace] : cluster_state.config->keyspaces) {
    for (size_t at = 0; at < keyspace.shards.size(); ++at) {
      const ctrl::Shard& shard = keyspace.shards[at];
      const auto moved = moves.find(shard.id);
      if ((is_behind && moved != moves.end() ? moved->second->from : shard.group) != self) continue;
      owned.insert(shard.id);
      const ctrl::MoveShard* move = handed_over(shard.id, &ctrl::MoveShard::to);
      api::KeyRange range = keyspace.encoded_range(at);
      next.cuts.push_back({.kind = kv::ShardCut::Kind::kOwn,
                           .shard = shard.id,
                           .start = std::move(range.start),
                           .end = std::move(range.end),
                           .peer = move != nullptr ? move->from : kNoGroup});
    }
  }
  for (const kv::ShardInfo& info : replica_.state_machine().shards()) {
    if (owned.contains(info.shard) || info.state != kv::ShardState::kServing) continue;
    const ctrl::MoveShard* move = handed_over(info.shard, &ctrl::MoveShard::from);
    // A shard that no keyspace has any more was either dropped or merged into its neighbour, which now covers its
    // range.
    const bool merged = move == nullptr && std::any_of(next.cuts.begin(), next.cuts.end(), [&](const auto& cut) {
                          return cut.start <= info.start && (cut.end.empty() || cut.end > info.start);
                        });
    if (merged) continue;
    next.cuts.push_back({.kind = move != nullptr ? kv::ShardCut::Kind::kGive : kv::ShardCut::Kind::kDrop,
                         .shard = info.shard,
                         .start = info.start,
                         .end = info.end,
                         .peer = move != nullptr ? move->to : kNoGroup});
  }
  std::sort(next.cuts.begin(), next.cuts.end(), [](const auto& a, const auto& b) { return a.start < b.start; });
  return next;
}

// Each split or merge makes an id, or ends one. So shards whose ids have stayed are the same, unless one was split, and
// then its new half has keys that the group serves.
std::optional<kv::AddShards> GroupReconciler::only_added(ConfigNum num) const {
  const ClusterState& cluster_state = *host_.cluster_state();
  const kv::StateMachine& machine = replica_.state_machine();
  const GroupId self = replica_.id();
  const auto is_its_move = [&](const ctrl::Step& step) { return step.handed_over == num && step.touches(self); };
  if (machine.cluster_version() < kVersion3 || machine.config_num() != cluster_state.progress.at(self).settled ||
      cluster_state.open_step(is_its_move).step != nullptr) {
    return std::nullopt;
  }
  absl::flat_hash_set<uint64_t> served(machine.shards().size());
  for (const kv::ShardInfo& info : machine.shards()) {
    if (info.served()) served.insert(info.shard.value());
  }
  kv::AddShards added{.num = num, .before = machine.config_num(), .shards = {}};
  for (const auto& [id, keyspace] : cluster_state.config->keyspaces) {
    for (size_t at = 0; at < keyspace.shards.size(); ++at) {
      const ctrl::Shard& shard = keyspace.shards[at];
      if (shard.group != self || served.erase(shard.id.value()) > 0) continue;
      added.shards.push_back({.shard = shard.id, .range = keyspace.encoded_range(at)});
    }
  }
  if (!served.empty() || !kv::new_shards(machine.shards(), added).ok()) return std::nullopt;
  return added;
}

// --- Leadership and load ---------------------------------------------------------------------------------------------

// The controller chooses a leader for each group, so that leaders are spread over the nodes. The chosen node asks for
// its role, because only that node knows whether its state machine and its disk keep up.
void GroupReconciler::ask_to_lead(const ctrl::Group& known) {
  const raft::Core& core = replica_.core();
  const MonoTime now = host_.loop().now();
  if (core.term() != term_) {
    term_ = core.term();
    ask_not_before_ = now + kTransferPause;
  }
  if (known.leader != core.id() || asking_ || now < ask_not_before_) return;
  if (core.leader() == kNobody || core.leader() == core.id() || !core.membership().is_voter(core.id())) return;
  if (!replica_.leadership().is_fit(now)) return;
  asking_ = true;
  ask_not_before_ = now + kTransferPause;
  log::info("group {}: asking node {} for the leadership, as the controller wants", replica_.id(), core.leader());
  host_.ask_to_lead(replica_.id(), core.leader(), lifetime_.guard([this](const Status& status) {
    asking_ = false;
    if (!status.ok()) log::info("group {}: not leading yet: {}", replica_.id(), status.to_string());
  }));
}

void GroupReconciler::report_load() {
  const MonoTime now = host_.loop().now();
  if (host_.cluster_state()->balance != ctrl::BalanceMode::kLoad || now < measure_not_before_) return;
  const ControlOptions& options = host_.control_options();
  measure_not_before_ = now + options.measure_interval;
  std::map<ShardId, const kv::ShardInfo*> served;
  for (const kv::ShardInfo& shard : replica_.state_machine().shards()) {
    if (shard.state == kv::ShardState::kServing) served[shard.shard] = &shard;
  }
  if (served.empty()) return;
  LoadReport report{.group = replica_.id(), .shards = {}};
  auto next = served.upper_bound(measured_last_);
  for (size_t i = 0; i < std::min(served.size(), kLoadReportShardsMax); ++i, ++next) {
    if (next == served.end()) next = served.begin();
    report.shards[next->first] =
        measure(replica_, *next->second, {.bytes = options.split_bytes, .operations = options.split_operations});
    measured_last_ = next->first;
  }
  host_.report_load(std::move(report));
}

}  // namespace flux::node
