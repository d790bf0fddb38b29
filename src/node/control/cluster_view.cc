#include "node/control/cluster_view.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/overloaded.h"
#include "node/control/options.h"

namespace flux::node {
namespace {

template <typename Enum>
struct Word {
  Enum value;
  std::string_view word;
};

template <typename Enum, size_t N>
Result<Enum> parse(const Word<Enum> (&words)[N], std::string_view what, const std::string& text) {
  std::string allowed;
  for (const Word<Enum>& each : words) {
    if (each.word == text) return each.value;
    allowed += fmt::format("{}{}", allowed.empty() ? "" : ", ", each.word);
  }
  return Status(ErrorCode::kInvalidArgument, fmt::format("'{}' is not a {}; use one of {}", text, what, allowed));
}

template <typename Enum, size_t N>
std::string spell(const Word<Enum> (&words)[N], Enum value) {
  for (const Word<Enum>& each : words) {
    if (each.value == value) return std::string(each.word);
  }
  return "unknown";
}

constexpr Word<ctrl::NodeState> kNodeStates[] = {{ctrl::NodeState::kActive, "active"},
                                                 {ctrl::NodeState::kDraining, "draining"},
                                                 {ctrl::NodeState::kRemoved, "removed"}};
constexpr Word<ctrl::GroupState> kGroupStates[] = {{ctrl::GroupState::kCreating, "creating"},
                                                   {ctrl::GroupState::kServing, "serving"},
                                                   {ctrl::GroupState::kDraining, "draining"},
                                                   {ctrl::GroupState::kGone, "gone"}};
constexpr Word<ctrl::KeyspaceKind> kKinds[] = {{ctrl::KeyspaceKind::kHash, "hash"},
                                               {ctrl::KeyspaceKind::kRange, "range"}};
constexpr Word<ctrl::BalanceMode> kModes[] = {
    {ctrl::BalanceMode::kOff, "off"}, {ctrl::BalanceMode::kShards, "shards"}, {ctrl::BalanceMode::kLoad, "load"}};
constexpr Word<ctrl::PlanVerb> kVerbs[] = {
    {ctrl::PlanVerb::kPause, "pause"}, {ctrl::PlanVerb::kResume, "resume"}, {ctrl::PlanVerb::kCancel, "cancel"}};

// That of the default keyspace, unless no group has so many voters, as after a failover to one standby.
uint32_t default_replication(const ClusterState& cluster_state) {
  const ctrl::Keyspace* keyspace = cluster_state.config->keyspace(api::kDefaultKeyspaceName);
  size_t voters_max = 1;
  for (const auto& [id, group] : cluster_state.config->groups) {
    if (group.state == ctrl::GroupState::kServing) voters_max = std::max(voters_max, group.voters.size());
  }
  return keyspace != nullptr ? std::min(keyspace->replication, static_cast<uint32_t>(voters_max)) : 1;
}

// Returns the number of shards of a new keyspace. By default each group gets as many as of the default keyspace.
uint32_t shards_of(const api::CreateKeyspace& create, const ClusterState& cluster_state) {
  if (create.shards != 0) return create.shards;
  const auto groups = std::count_if(cluster_state.config->groups.begin(), cluster_state.config->groups.end(),
                                    [](const auto& each) { return each.second.alive(); });
  return std::min<uint32_t>(kShardsPerGroup * static_cast<uint32_t>(groups), api::kSlotCount);
}

std::string describe_task(const ctrl::Task& task) {
  return std::visit(Overloaded{
                        [](const ctrl::MoveShard& move) {
                          return fmt::format("shard {}: group {} -> {}", move.shard, move.from, move.to);
                        },
                        [](const ctrl::ChangeReplica& change) {
                          std::string text = fmt::format("group {}:", change.group);
                          if (change.add != kNobody) text += fmt::format(" +node {}", change.add);
                          if (change.remove != kNobody) text += fmt::format(" -node {}", change.remove);
                          return text;
                        },
                        [](const ctrl::SwitchVoters& exchange) {
                          return fmt::format("group {}: voters {}", exchange.group, fmt::join(exchange.voters, ","));
                        },
                    },
                    task);
}

api::PlanView describe_plan(const ctrl::Plan& plan) {
  api::PlanView view{.id = plan.id.value(),
                     .kind = std::string(ctrl::to_string(plan.kind)),
                     .state = std::string(ctrl::to_string(plan.state)),
                     .steps = {}};
  for (const ctrl::Step& step : plan.steps) {
    const auto* move = std::get_if<ctrl::MoveShard>(&step.task);
    const auto* change = std::get_if<ctrl::ChangeReplica>(&step.task);
    view.steps.push_back({.what = describe_task(step.task),
                          .shard = move != nullptr ? move->shard : ShardId(),
                          .group = change != nullptr && change->add != kNobody ? change->group : GroupId(),
                          .phase = std::string(ctrl::to_string(step.phase)),
                          .bytes_done = step.bytes_done,
                          .bytes_total = step.bytes_total,
                          .keys_done = step.keys_done,
                          .reason = step.reason,
                          .added = change != nullptr ? change->add : kNobody});
  }
  return view;
}

Result<ctrl::CommandBody> to_promote(const api::Promote& promote, const api::Topology& topology) {
  ctrl::Promote command{.nodes = {promote.nodes.begin(), promote.nodes.end()}};
  if (promote.region.empty()) return ctrl::CommandBody(command);
  std::set<std::string> regions;
  for (const NodeId id : topology.standbys_of(kControlGroup)) {
    const std::string& region = topology.site_of(id).region;
    if (region == promote.region) command.nodes.insert(id);
    if (!region.empty()) regions.insert(region);
  }
  if (regions.contains(promote.region)) return ctrl::CommandBody(command);
  return Status(ErrorCode::kNotFound,
                fmt::format("no standby is in that region; {}",
                            regions.empty() ? "name the nodes, or start them with --region"
                                            : fmt::format("there are standbys in {}", fmt::join(regions, ", "))));
}

}  // namespace

Result<ctrl::Command> to_command(const api::ClusterChange& change, const ClusterState& cluster_state) {
  using Body = Result<ctrl::CommandBody>;
  Body body = std::visit(
      Overloaded{
          [](const api::AddNode& c) -> Body {
            const ctrl::AddNode node{
                .record = {.id = kNobody, .name = c.name, .addresses = api::peer_only(c.peer_address)},
                .cores = c.cores};
            if (c.role == api::NodeRole::kVoter) return ctrl::CommandBody(node);
            return ctrl::CommandBody(ctrl::AddNodeAs{.node = node, .role = c.role});
          },
          [](const api::DrainNode& c) -> Body { return ctrl::CommandBody(ctrl::DrainNode{c.node}); },
          [](const api::UndrainNode& c) -> Body { return ctrl::CommandBody(ctrl::UndrainNode{c.node}); },
          [](const api::RemoveNode& c) -> Body { return ctrl::CommandBody(ctrl::RemoveNode{c.node}); },
          [](const api::ReplaceNode& c) -> Body {
            if (c.by == c.node) return ctrl::CommandBody(ctrl::RenewNode{c.node});
            return ctrl::CommandBody(ctrl::ReplaceNode{.node = c.node, .by = c.by});
          },
          [&](const api::AddGroup& c) -> Body {
            ctrl::GroupSpec spec{.id = c.id == kControlGroup ? ctrl::kAnyGroup : c.id, .weight = c.weight};
            spec.voters.insert(c.voters.begin(), c.voters.end());
            if (spec.voters.empty()) spec.replicas = c.replicas != 0 ? c.replicas : default_replication(cluster_state);
            return ctrl::CommandBody(ctrl::Join{{spec}});
          },
          [](const api::RemoveGroup& c) -> Body { return ctrl::CommandBody(ctrl::Leave{{c.group}}); },
          [](const api::MoveShard& c) -> Body {
            return ctrl::CommandBody(ctrl::Move{.shard = c.shard, .to = c.to, .pin = c.pin});
          },
          [](const api::SplitShard& c) -> Body { return ctrl::CommandBody(ctrl::Split{.shard = c.shard, .at = c.at}); },
          [](const api::MergeShards& c) -> Body {
            return ctrl::CommandBody(ctrl::Merge{.left = c.left, .right = c.right});
          },
          [&](const api::CreateKeyspace& c) -> Body {
            // The first keyspace gets the id that belongs to the default keyspace.
            if (cluster_state.config->keyspace(api::kDefaultKeyspaceId) == nullptr &&
                c.name != api::kDefaultKeyspaceName) {
              return Status(ErrorCode::kUnavailable, "the cluster is being set up: it has no keyspace yet");
            }
            if (c.name == "0") {
              return Status(ErrorCode::kInvalidArgument, "0 is another name of the default keyspace");
            }
            FLUX_TRY(const ctrl::KeyspaceKind kind, parse(kKinds, "kind of keyspace", c.kind));
            const bool hash = kind == ctrl::KeyspaceKind::kHash;
            return ctrl::CommandBody(ctrl::CreateKeyspace{
                .name = c.name,
                .kind = kind,
                .replication = c.replication != 0 ? c.replication : default_replication(cluster_state),
                .slot_ranges = hash ? shards_of(c, cluster_state) : 0,
                .split_at = c.split_at});
          },
          [](const api::DropKeyspace& c) -> Body {
            if (c.name == api::kDefaultKeyspaceName) {
              return Status(ErrorCode::kPrecondition, "the default keyspace cannot be dropped; FLUSHDB empties it");
            }
            return ctrl::CommandBody(ctrl::DropKeyspace{c.name});
          },
          [](const api::SetReplication& c) -> Body {
            return ctrl::CommandBody(ctrl::SetReplication{.keyspace = c.keyspace, .replication = c.replication});
          },
          [](const api::SetFeed& c) -> Body {
            return ctrl::CommandBody(ctrl::SetFeed{.keyspace = c.keyspace, .limits = c.limits});
          },
          [](const api::SetEviction& c) -> Body {
            return ctrl::CommandBody(ctrl::SetEviction{.keyspace = c.keyspace, .policy = c.policy});
          },
          [](const api::SetQuota& c) -> Body { return ctrl::CommandBody(ctrl::SetQuota{c}); },
          [](const api::SetSetting& c) -> Body {
            return ctrl::CommandBody(api::SettingChange{c.node, c.name, c.value});
          },
          [](const api::ResetSetting& c) -> Body { return ctrl::CommandBody(api::SettingChange{c.node, c.name, {}}); },
          [](const api::Rebalance&) -> Body { return ctrl::CommandBody(ctrl::Rebalance{}); },
          [](const api::SetBalance& c) -> Body {
            FLUX_TRY(const ctrl::BalanceMode mode, parse(kModes, "mode of balance", c.mode));
            return ctrl::CommandBody(ctrl::SetBalance{mode});
          },
          [](const api::SetGroups& c) -> Body { return ctrl::CommandBody(ctrl::SetGroups{.by_cores = c.by_cores}); },
          [](const api::SetLimits& c) -> Body {
            return ctrl::CommandBody(ctrl::SetLimits{{.moves_max = c.limits.moves,
                                                      .moves_per_group_max = c.limits.moves_per_group,
                                                      .changes_max = c.limits.member_changes}});
          },
          [](const api::ControlPlan& c) -> Body {
            FLUX_TRY(const ctrl::PlanVerb verb, parse(kVerbs, "verb for a plan", c.verb));
            return ctrl::CommandBody(ctrl::ControlPlan{.plan = ctrl::PlanId(c.plan), .verb = verb});
          },
          [](const api::ForgetBackups& c) -> Body {
            return ctrl::CommandBody(ctrl::ForgetBackups{api::RepositoryId(c.repository)});
          },
          [](const api::SetScrub& c) -> Body { return ctrl::CommandBody(ctrl::SetScrub{c.every_ms}); },
          [](const api::RequestScrub& c) -> Body {
            return ctrl::CommandBody(ctrl::RequestScrub{c.group == kNoGroup ? std::nullopt : std::optional(c.group)});
          },
          [](const api::TrustReplica& c) -> Body {
            return ctrl::CommandBody(ctrl::TrustReplica{.group = c.group, .node = c.node});
          },
          [](const api::SetRole& c) -> Body {
            return ctrl::CommandBody(ctrl::SetRole{.node = c.node, .role = c.role});
          },
          [](const api::SetMode& c) -> Body {
            return ctrl::CommandBody(
                ctrl::SetMode{.mode = c.mode, .fence_after_ms = c.fence_after_ms, .is_forced = c.is_forced});
          },
          [](const api::SetStandbyCopies& c) -> Body { return ctrl::CommandBody(ctrl::SetStandbyCopies{c.copies}); },
          [](const api::PreferLeaders& c) -> Body { return ctrl::CommandBody(ctrl::PreferLeaders{c.regions}); },
          [&](const api::Promote& c) -> Body { return to_promote(c, *cluster_state.topology); },
      },
      change.request);
  if (!body.ok()) return body.status();
  return ctrl::Command{.expected = change.expected, .body = std::move(body).value()};
}

ctrl::Command to_command(const api::MemberChange& change) {
  switch (change.kind) {
    case api::MemberChange::Kind::kPromote:
      return {.expected = {}, .body = ctrl::PromoteMember{change.node}};
    case api::MemberChange::Kind::kRemove:
      return {.expected = {}, .body = ctrl::RemoveMember{change.node}};
    case api::MemberChange::Kind::kLead:
      break;
  }
  return {.expected = {}, .body = ctrl::ChooseLeader{change.group, change.node}};
}

Result<ctrl::Command> command_to_enroll(const api::AddNode& node, const ClusterState& cluster_state) {
  for (const auto& [id, added] : cluster_state.config->nodes) {
    if (added.state != ctrl::NodeState::kRemoved && added.record.name == api::unstarted_name(node.peer_address))
      return ctrl::Command{.expected = {}, .body = ctrl::StartMember{id, node.name}};
  }
  return to_command({.request = node, .expected = {}}, cluster_state);
}

api::ClusterReply to_reply(ctrl::Outcome outcome) {
  return {.status = std::move(outcome.status),
          .config = outcome.config,
          .plan = outcome.plan.value(),
          .node = outcome.node,
          .group = outcome.group,
          .note = std::move(outcome.note)};
}

api::ClusterView describe(const ctrl::Config& config, const ClusterState& cluster_state) {
  api::ClusterView view;
  view.config = config.num;
  view.balance = spell(kModes, cluster_state.balance);
  view.groups_by_cores = cluster_state.groups_by_cores;
  view.limits = {.moves = cluster_state.limits.moves_max,
                 .moves_per_group = cluster_state.limits.moves_per_group_max,
                 .member_changes = cluster_state.limits.changes_max};
  const api::Topology& topology = *cluster_state.topology;
  view.mode = topology.mode;
  view.fence_after_ms = topology.fence_after_ms;
  view.standby_copies = topology.standby_copies;
  view.leader_regions = topology.leader_regions;
  for (const auto& [id, node] : config.nodes) {
    api::NodeView& each = view.nodes.emplace_back();
    each = {.record = node.record, .state = spell(kNodeStates, node.state), .cores = node.cores};
    each.silent = cluster_state.silent.contains(id);
    each.lost = cluster_state.lost.contains(id);
    each.role = topology.role_of(id);
    each.site = topology.site_of(id);
    for (const auto& [number, group] : config.groups) {
      each.replicas += group.has(id) ? 1U : 0U;
      each.leaders += group.leader == id && !each.silent ? 1U : 0U;
    }
  }
  for (const auto& [id, group] : config.groups) {
    api::GroupView& each = view.groups.emplace_back();
    each = {.id = id, .state = spell(kGroupStates, group.state), .weight = group.weight};
    // A node that is silent has lost the leadership; only the group's members know to whom.
    if (!cluster_state.silent.contains(group.leader)) each.leader = group.leader;
    each.voters.assign(group.voters.begin(), group.voters.end());
    each.learners.assign(group.learners.begin(), group.learners.end());
    each.shards = config.owned_by(id);
    if (const auto progress = cluster_state.progress.find(id); progress != cluster_state.progress.end()) {
      each.settled = progress->second.settled;
      each.changed = progress->second.changed;
    }
  }
  for (const auto& [id, keyspace] : config.keyspaces) {
    view.keyspaces.push_back({.id = id,
                              .name = keyspace.name,
                              .kind = spell(kKinds, keyspace.kind),
                              .replication = keyspace.replication,
                              .shards = keyspace.shards.size(),
                              .feed = {}});
    const auto feed = cluster_state.feeds.find(id);
    if (feed != cluster_state.feeds.end()) view.keyspaces.back().feed = feed->second;
    const auto policy = cluster_state.eviction.find(id);
    if (policy != cluster_state.eviction.end()) view.keyspaces.back().eviction = policy->second;
    for (size_t at = 0; at < keyspace.shards.size(); ++at) {
      const ctrl::Shard& shard = keyspace.shards[at];
      view.shards.push_back({.id = shard.id,
                             .keyspace = keyspace.name,
                             .start = shard.start,
                             .end = std::string(keyspace.end_of(at)),
                             .group = shard.group,
                             .pinned = cluster_state.pins.contains(shard.id)});
    }
  }
  if (config.num == cluster_state.config->num) {
    for (const auto& [id, plan] : cluster_state.plans) view.plans.push_back(describe_plan(plan));
  }
  return view;
}

void add_waits(api::ClusterView& view, const ctrl::State& state) {
  for (api::PlanView& each : view.plans) {
    const ctrl::Plan* plan = state.plan(ctrl::PlanId(each.id));
    if (plan == nullptr || !plan->active() || plan->steps.size() != each.steps.size()) continue;
    for (size_t at = 0; at < plan->steps.size(); ++at) {
      if (plan->steps[at].final()) continue;
      const Status waits = ctrl::awaits(state, plan->steps[at]);
      if (!waits.ok()) each.steps[at].reason = "waits: " + waits.message();
    }
  }
}

}  // namespace flux::node
