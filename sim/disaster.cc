#include "disaster.h"

#include <fmt/format.h>

#include "faults.h"

namespace flux::sim {
namespace {

bool may_lose_writes(const backup::RecoveryReport& report) {
  return std::ranges::any_of(report.groups, [](const auto& each) {
    if (each.second.kind == backup::GroupFate::Kind::kDropped) return true;
    return each.second.kind == backup::GroupFate::Kind::kForked && each.second.fork.verdict != api::Verdict::kNoLoss;
  });
}

// Leaves out the groups that the examination could only announce as possible ones.
backup::RecoveryReport as_far_as_examined(backup::RecoveryReport report, const backup::RecoveryReport& examined) {
  if (!examined.knows_cluster)
    std::erase_if(report.groups, [&](const auto& each) { return !examined.groups.contains(each.first); });
  return report;
}

}  // namespace

bool Disaster::strike() {
  // A verdict does not cover a force of which the standbys cannot know.
  if (stage_.hands.has_asked_force()) pass(Millis(8'000), Millis(9'000));
  if (rng_.chance(0.3)) begin_moves();
  backup::RecoveryOptions options = choose_survivors();
  if (options.keep.empty() || lost_.empty()) return true;
  if (rng_.chance(0.6)) fall_apart();
  // An old primary that is only cut off still has its clients.
  const bool lives_on = options.promotes && rng_.chance(0.5);
  stage_.world.say("hosts {} are {}", fmt::join(lost_, ","), lives_on ? "cut off" : "lost");
  cut_off(lost_);
  for (const size_t host : lost_)
    lives_on ? cluster_.expect_failure(host) : cluster_.power_cut(host, draw_policy(rng_));
  for (const env::Address& survivor : options.endpoints) {
    if (rng_.chance(0.2)) cluster_.kill(survivor.port), cluster_.start(survivor.port);
  }

  return recover(std::move(options));
}

Result<backup::RecoveryReport> Disaster::examine(backup::RecoveryOptions& options) {
  FLUX_TRY(const backup::RecoveryReport report,
           tool_.emplace(std::bind_front(&Disaster::dial, this), options).examine());
  bool drops_more = false;
  for (const auto& [group, fate] : report.groups) {
    if (fate.kind == backup::GroupFate::Kind::kLost && options.drop.insert(group).second) drops_more = true;
  }
  return drops_more ? examine(options) : report;
}

bool Disaster::recover(backup::RecoveryOptions options) {
  const Result<backup::RecoveryReport> examined = examine(options);
  stage_.world.say("the recovery is examined: {}", examined.status().to_string());
  if (!examined.ok()) {
    if (stage_.truth.is_forked()) cluster_.report("a recovery cannot go on: " + examined.status().to_string());
    stage_.world.heal();
    for (const size_t host : lost_) cluster_.forgive(host), cluster_.start(host);
    return true;
  }
  stage_.truth.fork();
  if (may_lose_writes(*examined) && !cluster_.may_have_lost()) accept_loss_();
  const Result<backup::RecoveryReport> report = tool_->carry_out();
  // The controller's log may name groups that no survivor had heard of.
  const bool lacks_group = report.status().message().find("--drop-group") != std::string::npos;
  if (lacks_group && !std::exchange(is_repeated_, true)) return recover(std::move(options));
  if (leave_out_removed(report.status(), options)) return !options.endpoints.empty() && recover(std::move(options));
  const bool has_all_standbys = options.promotes && options.drop.empty() && !has_lost_standby_;
  if (report.status().code() == ErrorCode::kDataLoss && cluster_.may_have_lost() && !has_all_standbys) {
    FLUX_PROBE("act: a recovery finds that the groups contradict each other");
    return false;
  }
  if (!report.ok())
    return cluster_.report("a recovery fails: " + report.status().to_string() + cluster_.describe()), false;
  if (may_lose_writes(as_far_as_examined(*report, *examined)) && !cluster_.may_have_lost())
    cluster_.report("a recovery loses writes, and has not said so before");
  note(*report);
  return true;
}

bool Disaster::leave_out_removed(const Status& failure, backup::RecoveryOptions& options) {
  const auto removed = std::ranges::find_if(options.endpoints, [&](const env::Address& each) {
    return failure.message().starts_with(fmt::format("'{}' was removed", Cluster::name_of(each.port)));
  });
  if (removed == options.endpoints.end()) return false;
  const size_t host = removed->port;
  stage_.world.say("n{} is stopped, because it was removed", host + 1);
  cluster_.kill(host);
  lost_.insert(host);
  options.endpoints.erase(removed);
  options.keep.erase(Cluster::name_of(host));
  if (options.keep.empty() && !options.endpoints.empty()) options.keep = {Cluster::name_of(options.endpoints[0].port)};
  return true;
}

// The port of an endpoint is the number of its host.
std::unique_ptr<backup::Connection> Disaster::dial(const env::Address& endpoint) {
  auto connection = std::make_unique<ToolConnection<Cluster>>(
      stage_.world, cluster_, [this] { return cluster_.hosts(); }, wait_, rng_.fork());
  connection->asked = endpoint.port;
  connection->keeps_to_node = true;
  connection->before = [this](std::string_view) {
    return cluster_.problem().empty() ? Status() : Status(ErrorCode::kIo, "killed");
  };
  return connection;
}

backup::RecoveryOptions Disaster::choose_survivors() {
  const ctrl::State& state = stage_.truth.of(kControlGroup).replay().control();
  backup::RecoveryOptions options{.promotes = !state.topology.roles.empty() && rng_.chance(0.9), .accepts_loss = true};
  for (size_t host = 0; host < cluster_.hosts(); ++host) {
    if (cluster_.retired(host)) continue;
    const NodeId node = cluster_.node_id(host);
    const bool is_member = cluster_.up(host) && state.config().node(node) != nullptr &&
                           state.config().node(node)->state != ctrl::NodeState::kRemoved;
    if (!is_member || (options.promotes ? state.topology.votes(node) || rng_.chance(0.1) : rng_.chance(0.6))) {
      lost_.insert(host);
      has_lost_standby_ = has_lost_standby_ || !state.topology.votes(node);
      continue;
    }
    options.endpoints.push_back({.host = "node", .port = static_cast<uint16_t>(host)});
    if (!options.promotes || options.keep.empty() || rng_.chance(0.3)) options.keep.insert(Cluster::name_of(host));
  }
  return options;
}

// A move that the loss interrupts may leave two groups with different ideas of a shard.
void Disaster::begin_moves() {
  const std::optional<size_t> leader = cluster_.leader(kControlGroup);
  if (!leader) return;
  const std::vector<GroupId> groups = cluster_.all_groups();
  const api::ClusterRequest request =
      groups.size() > 2 ? api::ClusterRequest(api::RemoveGroup{groups.back()}) : api::AddGroup{};
  stage_.world.at(stage_.world.now(), cluster_.loop(*leader), [&node = cluster_.node(*leader), request] {
    node.admin(0).change_cluster({.request = request, .expected = {}}, [](const api::ClusterReply&) {});
  });
  pass(Millis(0), Millis(2'000));
}

// A site rarely fails at one moment. The survivors may be left with a leader whom the others depose.
void Disaster::fall_apart() {
  std::set<size_t> gone = lost_;
  const std::vector<GroupId> groups = cluster_.all_groups();
  const std::optional<size_t> leader = cluster_.leader(groups[rng_.below(groups.size())]);
  if (leader && rng_.chance(0.7)) gone.erase(*leader);
  cut_off(gone);
  pass(Millis(0), Millis(3'000));
  stage_.world.heal();
}

void Disaster::cut_off(const std::set<size_t>& hosts) {
  for (const size_t one : hosts) {
    for (size_t other = 0; other < cluster_.hosts(); ++other) {
      if (hosts.contains(other)) continue;
      stage_.world.cut(Cluster::host_id(one), Cluster::host_id(other));
      stage_.world.cut(Cluster::host_id(other), Cluster::host_id(one));
    }
  }
}

void Disaster::pass(Millis least, Millis most) {
  wait_(least + Millis(rng_.below(static_cast<uint64_t>((most - least).count()))), [] { return false; });
}

void Disaster::note(const backup::RecoveryReport& report) {
  if (cluster_.may_have_lost()) FLUX_PROBE("act: a recovery or a failover may lose writes");
  if (!cluster_.may_have_lost()) FLUX_PROBE("act: a recovery or a failover loses nothing");
  for (const NodeId node : report.lost) {
    if (const std::optional<size_t> host = cluster_.host_of(node)) lost_.insert(*host);
  }
  Aftermath& after = stage_.aftermath.emplace(Aftermath{.serves_since = stage_.world.now(), .lost_hosts = lost_});
  for (const auto& [group, fate] : report.groups) {
    if (fate.kind == backup::GroupFate::Kind::kHasQuorum) after.verdicts[group] = api::Verdict::kNoLoss;
    if (fate.kind != backup::GroupFate::Kind::kForked) continue;
    after.verdicts[group] = fate.fork.verdict;
    if (fate.fork.verdict == api::Verdict::kNoLoss) FLUX_PROBE("check: the verdict no_loss");
    if (fate.fork.verdict == api::Verdict::kFenced) FLUX_PROBE("check: the verdict fenced");
    stage_.world.say("group {} is forked at {}: {}", group, fate.fork.last, name_of(fate.fork.verdict));
  }
  pass(Millis(0), Millis(3'000));
  for (const size_t host : lost_) cluster_.retire(host);
}

}  // namespace flux::sim
