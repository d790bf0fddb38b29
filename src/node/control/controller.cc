#include "node/control/controller.h"

#include <algorithm>

#include "api/request_codec.h"
#include "base/log.h"
#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"
#include "ctrl/placement.h"
#include "ctrl/spread.h"
#include "ctrl/standbys.h"
#include "node/control/member_changer.h"
#include "node/control/standby_changes.h"

namespace flux::node {
namespace {

// How often the controller looks for work that no event announces.
constexpr Micros kTick = Millis(100);
// Pause after a refused command. Its reason may disappear without an event.
constexpr Micros kPauseAfterRefusal = Millis(300);
// Pause between two attempts to transfer the leadership of group 0, because its changes wait during each.
constexpr Micros kLeadershipPause = Millis(5'000);
constexpr size_t kLargeConfig = 128;  // nodes and groups
constexpr size_t kVotersFewest = 3;
static_assert(ctrl::kPresentNodesMax <= raft::kMembersMax, "every node must fit into group 0");

// The number of measurements to wait for after a new configuration, before shards are balanced by load.
constexpr int kMeasuresAwaited = 3;
// A node is silent if it was not heard from for this many election timeouts.
constexpr int kSilentAfter = 5;

bool takes_part(const ctrl::Node& node) { return node.state != ctrl::NodeState::kRemoved; }
bool stays(const ctrl::Node& node) { return node.state == ctrl::NodeState::kActive; }

// Every node logs these changes, so the log of one node is enough to see them.
void log_who_is_silent(const ClusterState& before, const ClusterState& now) {
  for (const NodeId id : now.silent) {
    if (!before.silent.contains(id))
      log::warn("node {} is silent: the controller has not heard from it for a while", id);
    if (now.lost.contains(id) && !before.lost.contains(id)) {
      log::warn("node {} is lost: it was silent for so long that its replicas move to other nodes, if balance is on",
                id);
    }
  }
  for (const NodeId id : before.silent) {
    if (!now.silent.contains(id)) log::info("node {} is no longer silent, or was removed", id);
  }
}

ctrl::Join join_of(uint32_t groups, uint32_t replicas) {
  return {std::vector<ctrl::GroupSpec>(groups, {.id = ctrl::kAnyGroup, .replicas = replicas})};
}

}  // namespace

Controller::Controller(const Identity& identity, const KnownPeers& known_peers, VersionPin& pin,
                       const ControlOptions& options, std::string peer_address, env::Loop& loop, Replica& replica,
                       ControlMachine& machine, std::function<void(ClusterStatePtr)> published)
    : identity_(identity),
      known_peers_(known_peers),
      pin_(pin),
      options_(options),
      peer_address_(std::move(peer_address)),
      loop_(loop),
      replica_(replica),
      machine_(machine),
      published_(std::move(published)) {}

Controller::~Controller() {
  lifetime_.end();
  loop_.cancel(timer_);
}

void Controller::start(bool has_data) {
  has_data_ = has_data;
  on_changed();
  timer_ = loop_.call_after(kTick, [this] { on_tick(); });
}

void Controller::on_tick() {
  timer_ = loop_.call_after(kTick, [this] { on_tick(); });
  publish();
  answer_seen();
  announce();
  note_who_is_heard();
  lead();
}

// Records when each node was last heard from, while this node leads group 0.
void Controller::note_who_is_heard() {
  if (!replica_.leads()) {
    heard_.clear();
    silent_since_.clear();
    return forget_loads();
  }
  const MonoTime now = loop_.now();
  for (const raft::PeerStatus& peer : replica_.core().peers(now)) {
    // A node that was silent under the last leader stays silent until it is heard from. The others get the full time
    // again.
    const auto [since, fresh] = heard_.emplace(peer.id, cluster_state_->silent.contains(peer.id) ? MonoTime() : now);
    if (peer.recently_active) since->second = now;
  }
}

// Each cluster state costs time for all nodes and groups, and these report in bursts. So the followers of a large
// cluster publish such reports at the next tick, as if the log had reached them later.
void Controller::on_changed() {
  has_news_ = machine_.take_changed() || has_news_;
  const bool is_large = state().config().nodes.size() + state().config().groups.size() > portion(kLargeConfig, 4);
  if (!machine_.take_urgency() && has_news_ && is_large && !replica_.leads()) return;
  publish();
  announce();
  lead();
}

void Controller::publish() {
  if (!std::exchange(has_news_, false)) return;
  const ClusterStatePtr before = cluster_state_;
  cluster_state_ = make_cluster_state(machine_.state(), replica_.state_machine().applied().index, *cluster_state_);
  published_(cluster_state_);
  refused_until_ = MonoTime();
  log_who_is_silent(*before, *cluster_state_);
  if (cluster_state_->config->num != before->config->num || cluster_state_->balance != before->balance) forget_loads();
  answer_seen();
}

void Controller::propose(const ctrl::Command& command, Placed done) {
  const std::string bytes = ctrl::encode_command(command);
  const api::Command commands[] = {api::Control{.bytes = bytes}};
  auto answered = std::make_shared<Placed>(std::move(done));
  replica_.write({.commands = commands}, [answered](api::WriteReply reply) {
    if (!reply.status.ok()) return (*answered)({.status = std::move(reply.status)}, Index());
    Result<ctrl::Outcome> outcome = ctrl::decode_outcome(reply.results.at(0).value);
    if (!outcome.ok()) return (*answered)({.status = outcome.status()}, Index());
    (*answered)(std::move(*outcome), reply.position.index);
  });
}

void Controller::submit(const ctrl::Command& command, Submitted done) {
  propose(command, [done = std::move(done)](ctrl::Outcome outcome, Index) mutable { done(std::move(outcome)); });
}

void Controller::submit_and_see(const ctrl::Command& command, Submitted done) {
  propose(command, [this, alive = lifetime_.watch(), done = std::move(done)](ctrl::Outcome outcome, Index at) mutable {
    if (!*alive || !outcome.status.ok()) return done(std::move(outcome));
    unseen_.emplace(at, Unseen{.until = loop_.now() + options_.request_timeout.get(),
                               .outcome = std::move(outcome),
                               .done = std::move(done)});
    answer_seen();
  });
}

void Controller::catch_up(api::AdminDone done) {
  // The replica answers reads before it reports its new state, so `done` waits for the next turn.
  auto answered = [this, alive = lifetime_.watch(), &loop = loop_,
                   done = std::move(done)](const api::ReadReply& reply) mutable {
    loop.post([this, alive, done = std::move(done), status = reply.status]() mutable {
      if (*alive) publish();
      const bool is_stuck = status.code() == ErrorCode::kNotLeader;
      done(is_stuck
               ? Status(ErrorCode::kUnavailable, "this node cannot follow the controller; its disk may be full or slow")
               : status);
    });
  };
  WaitingRead read({.what = api::GetRequest{}, .consistency = api::Consistency::kLinearizable}, std::move(answered),
                   loop_.now() + options_.request_timeout.get());
  read.may_reroute = false;  // the answer of another replica says nothing about this one
  replica_.reads().submit(std::move(read));
}

void Controller::answer_seen() {
  const MonoTime now = loop_.now();
  std::vector<Unseen> ready;
  for (auto it = unseen_.begin(); it != unseen_.end();) {
    const bool over = it->first <= cluster_state_->at || it->second.until <= now;
    if (over) ready.push_back(std::move(it->second));
    it = over ? unseen_.erase(it) : std::next(it);
  }
  for (Unseen& each : ready) each.done(std::move(each.outcome));
}

std::optional<ctrl::CommandBody> Controller::next_announcement() const {
  const ctrl::Node* known = cluster_state_->config->node(identity_.node);
  if (known == nullptr || !takes_part(*known)) return std::nullopt;
  // The site comes first, because a node gets replicas as soon as it has announced the rest.
  if (cluster_state_->version >= kVersion2 && cluster_state_->topology->site_of(identity_.node) != options_.site) {
    return ctrl::AnnounceSite{.node = identity_.node, .site = options_.site};
  }
  api::Addresses addresses = options_.advertise;
  addresses.insert_or_assign(std::string(api::protocol::kPeer), peer_address_);
  ctrl::AnnounceNode words{.record = {.id = identity_.node, .name = identity_.name, .addresses = std::move(addresses)},
                           .cores = options_.cores};
  if (known->announced && words.record == known->record && words.cores == known->cores) return std::nullopt;
  return words;
}

void Controller::announce() {
  if (announcing_ || quiet_ || !replica_.running() || replica_.core().leader() == kNobody) return;
  std::optional<ctrl::CommandBody> words = next_announcement();
  if (!words) return;
  announcing_ = true;
  submit({.expected = {}, .body = std::move(*words)}, lifetime_.guard([this](const ctrl::Outcome& outcome) {
    announcing_ = false;
    if (!outcome.status.ok()) log::debug("this node could not announce itself: {}", outcome.status.to_string());
  }));
}

void Controller::lead() {
  if (!replica_.leads_with_newest_state() || loop_.now() < refused_until_) return;
  if (known_peers_.fence() != state().upkeep.recovery) return;  // a recovery relies on a state that stands still
  if (has_data_ && state().config().groups.empty()) {
    return replica_.halt({ErrorCode::kDataLoss,
                          "the controller knows no group, but this node has data; a new cluster would replace it. "
                          "Restore the data directories from a copy"});
  }
  if (!changing_) change_members();
  if (!changing_ && !is_planted("controller_ignores_regions")) move_to_preferred_region();
  if (submitting_ || replica_.core().lacks_standbys(loop_.now())) return;
  std::optional<ctrl::CommandBody> body = next_command();
  if (!body) return;
  // An old founder that connects later must not get this command. Without space for the pin, the next tick tries again.
  if (const auto* set = std::get_if<ctrl::SetVersion>(&*body); set != nullptr && !pin_.raise(set->version).ok()) return;
  submitting_ = true;
  // The cluster state may not show the last command yet, and groups must not be created twice.
  const ConfigNum expected = std::holds_alternative<ctrl::Join>(*body) ? cluster_state_->config->num : ConfigNum();
  const ctrl::Command command{.expected = expected, .body = std::move(*body)};
  log::info("controller: proposes {}", ctrl::name_of(command));
  submit(command, lifetime_.guard([this, name = std::string(ctrl::name_of(command))](const ctrl::Outcome& outcome) {
    submitting_ = false;
    if (outcome.status.ok()) return;  // the new cluster state says what comes next
    log::info("controller: {} was refused: {}", name, outcome.status.to_string());
    advice_.clear();
    refused_until_ = loop_.now() + kPauseAfterRefusal;
  }));
}

// After a failover, no group may know a hand-over that the controller has lost.
bool Controller::may_hand_over() {
  if (hand_over_after_ == Index()) hand_over_after_ = replica_.core().commit_index();
  if (standby_behind(replica_.core(), kControlGroup, *cluster_state_, hand_over_after_, loop_.now()) != kNobody)
    return false;
  hand_over_after_ = {};
  return true;
}

std::optional<ctrl::CommandBody> Controller::next_command() {
  if (auto command = bootstrap()) return command;
  const ctrl::ReportSilent silent = who_is_silent();
  if (silent.nodes != cluster_state_->silent || silent.lost != cluster_state_->lost) return silent;
  const raft::Core& core = replica_.core();
  if (core.membership_index() <= core.commit_index()) {
    if (auto report = next_standby_work(core, kControlGroup, *cluster_state_, replica_.admission(), loop_.now()).report)
      return *report;
  }
  for (const ctrl::Action& action : cluster_state_->actions) {
    if (const auto* over = std::get_if<ctrl::ProposeHandOver>(&action)) {
      if (!may_hand_over()) continue;
      return ctrl::HandOver{.plan = over->plan, .step = over->step};
    }
    if (const auto* groups = std::get_if<ctrl::ProposeGroups>(&action)) {
      return join_of(groups->count, groups->replicas);
    }
    if (const auto* uneven = std::get_if<ctrl::ProposeRebalance>(&action)) {
      return ctrl::Rebalance{.shards = uneven->shards, .replicas = uneven->replicas};
    }
  }
  return next_advice();
}

ctrl::ReportSilent Controller::who_is_silent() {
  const MonoTime now = loop_.now();
  ctrl::ReportSilent silent;
  for (const auto& [id, node] : cluster_state_->config->nodes) {
    if (!takes_part(node)) continue;
    const auto heard = heard_.find(id);
    const bool over = heard == heard_.end() ? cluster_state_->silent.contains(id)
                                            : now >= heard->second + kSilentAfter * options_.election_timeout_max;
    if (!over || id == identity_.node) {
      silent_since_.erase(id);
      continue;
    }
    silent.nodes.insert(id);
    // This leader does not know how long the node was silent before. But a node that was lost stays lost.
    const MonoTime since = silent_since_.emplace(id, now).first->second;
    const Micros lost_after = options_.lost_after;
    const bool too_long = lost_after > Micros() && now >= since + lost_after;
    if (too_long || cluster_state_->lost.contains(id)) silent.lost.insert(id);
  }
  return silent;
}

// --- Balance by load ---

void Controller::on_load(const LoadReport& report) {
  if (!replica_.leads() || cluster_state_->balance != ctrl::BalanceMode::kLoad) return;
  if (owners_.empty()) {
    for (const auto& [id, keyspace] : cluster_state_->config->keyspaces) {
      for (const ctrl::Shard& shard : keyspace.shards) owners_[shard.id] = shard.group;
    }
  }
  for (const auto& [shard, measured] : report.shards) {
    const auto owner = owners_.find(shard);
    if (owner == owners_.end() || owner->second != report.group) continue;
    const auto [load, fresh] = loads_.emplace(shard, measured);
    if (fresh) continue;
    // A burst of a second or two is no reason to move anything.
    const uint64_t before = load->second.operations_per_second;
    load->second = measured;
    load->second.operations_per_second = (3 * before + measured.operations_per_second) / 4;
  }
}

void Controller::forget_loads() {
  loads_.clear();
  owners_.clear();
  advice_.clear();
  advice_not_before_ = loop_.now() + kMeasuresAwaited * options_.measure_interval;
}

std::optional<ctrl::CommandBody> Controller::next_advice() {
  if (cluster_state_->balance != ctrl::BalanceMode::kLoad) return std::nullopt;
  const MonoTime now = loop_.now();
  if (advice_.empty() && now >= advice_not_before_) {
    advice_not_before_ = now + options_.measure_interval;
    const std::vector<ctrl::Command> advice = ctrl::advise(machine_.state(), loads_,
                                                           {.split_bytes = options_.split_bytes,
                                                            .split_operations = options_.split_operations,
                                                            .merge_bytes = options_.split_bytes / 10,
                                                            .merge_operations = options_.split_operations / 50,
                                                            .cost_min = options_.balance_cost_min});
    advice_.assign(advice.begin(), advice.end());
  }
  if (advice_.empty()) return std::nullopt;
  FLUX_PROBE("shards are balanced by load");
  ctrl::CommandBody body = std::move(advice_.front().body);
  advice_.pop_front();
  return body;
}

// Returns the next command that a new cluster needs. In this order it gets its version, its nodes, its groups and the
// default keyspace.
std::optional<ctrl::CommandBody> Controller::bootstrap() const {
  const ctrl::Config& config = *cluster_state_->config;
  if (config.nodes.empty() && cluster_state_->version < pin_.newest_in_common()) {
    return ctrl::SetVersion{.version = pin_.newest_in_common()};
  }
  for (const FounderRecord& founder : identity_.founders) {
    if (identity_.joined || config.node(founder.id) != nullptr) continue;
    return ctrl::AddNode{
        .record = {.id = founder.id, .name = founder.name, .addresses = api::peer_only(founder.address)}};
  }
  const api::Users& users = *cluster_state_->users;
  if (options_.default_user_rules != api::kOpenRules && !users.records.contains(std::string(api::kDefaultUser))) {
    return ctrl::ChangeUsers{.seen = users.revision,
                             .rules = {{std::string(api::kDefaultUser), options_.default_user_rules}}};
  }
  if (config.keyspace(api::kDefaultKeyspaceName) != nullptr) return std::nullopt;
  const auto nodes = static_cast<uint32_t>(std::count_if(config.nodes.begin(), config.nodes.end(),
                                                         [](const auto& node) { return takes_part(node.second); }));
  const uint32_t replication =
      std::min(nodes, options_.replication != 0 ? options_.replication : kReplicationMostByDefault);
  const bool by_cores = options_.groups == 0;
  const bool spreads = options_.spreads_keys || options_.shards != 0;
  const uint32_t groups = !by_cores ? options_.groups
                          : spreads ? ctrl::groups_for(nodes * options_.cores, replication)
                                    : 1;
  if (config.groups.empty()) {
    if (by_cores != cluster_state_->groups_by_cores) return ctrl::SetGroups{.by_cores = by_cores};
    return join_of(groups, replication);
  }
  const bool all_serve = std::all_of(config.groups.begin(), config.groups.end(), [](const auto& group) {
    return group.second.state == ctrl::GroupState::kServing;
  });
  if (!all_serve) return std::nullopt;
  return ctrl::CreateKeyspace{.name = std::string(api::kDefaultKeyspaceName),
                              .replication = replication,
                              .slot_ranges = options_.shards != 0 ? options_.shards : kShardsPerGroup * groups};
}

// --- The controller's own members ---

void Controller::change_members() {
  const raft::Core& core = replica_.core();
  if (auto forced = forced_change(core, kControlGroup, state().topology, loop_.now()))
    return change_config(*std::move(forced));
  if (core.membership().joint() || core.membership_index() > core.commit_index()) return;
  StandbyWork work = next_standby_work(core, kControlGroup, *cluster_state_, replica_.admission(), loop_.now());
  if (work.change) return change_config(*std::move(work.change));
  if (work.is_switching) return;
  // After a failover, the standby with the longest log is the voter, and the mode waits for the promoted node.
  for (const NodeId node : core.membership().rule.standbys) {
    if (!state().topology.votes(node)) continue;
    auto change = exchange_with_standby(core, node, state().topology.standbys_of(kControlGroup), loop_.now());
    if (change) return change_config(*std::move(change));
  }
  const std::optional<raft::ConfigStep> step = next_member_change();
  if (!step) return;
  const bool loses_vote = step->kind == raft::ConfigStepKind::kRemove ||
                          (step->kind == raft::ConfigStepKind::kAddLearner && core.membership().is_voter(step->node));
  if (loses_vote && step->node == core.id()) {
    if (loop_.now() >= transfer_not_before_) transfer(kNobody);  // the next leader removes this node
    return;
  }
  // A removed node should see its removal in the log of group 0. Once it is not a member, it gets no more of that log,
  // so wait for a few heartbeats first.
  if (step->kind == raft::ConfigStepKind::kRemove) {
    const MonoTime since = leaving_.emplace(step->node, loop_.now()).first->second;
    if (loop_.now() < since + 4 * options_.heartbeat_interval) return;
  }
  // A node that has died a moment ago still counts as recently active. The entry that asks for this change is newer.
  if (loses_vote && !can_do_without(replica_, step->node, loop_.now(), kNobody, core.commit_index())) return;
  change_config({.steps = {*step}, .context = {}});
}

void Controller::transfer(NodeId target) {
  changing_ = true;
  replica_.leadership().transfer(target, lifetime_.guard([this](const Status& status) {
    changing_ = false;
    if (status.code() == ErrorCode::kTimeout) transfer_not_before_ = loop_.now() + kLeadershipPause;
  }));
}

void Controller::move_to_preferred_region() {
  const raft::Core& core = replica_.core();
  if (state().topology.leader_regions.empty() || loop_.now() < transfer_not_before_) return;
  const std::set<NodeId> voters(core.membership().voters.begin(), core.membership().voters.end());
  const std::set<NodeId> best = ctrl::preferred_leaders(state().topology, voters, state().silent);
  if (best.contains(core.id())) return;
  for (const raft::PeerStatus& peer : core.peers(loop_.now())) {
    if (!best.contains(peer.id) || !peer.has_caught_up()) continue;
    transfer_not_before_ = loop_.now() + kLeadershipPause;
    return transfer(peer.id);
  }
}

void Controller::change_config(raft::ConfigChange change) {
  changing_ = true;
  replica_.writes().change_config(std::move(change), lifetime_.guard([this](const Status& status) {
    changing_ = false;
    if (!status.ok()) log::info("controller: a change of its members was refused: {}", status.to_string());
  }));
}

std::optional<raft::ConfigStep> Controller::next_member_change() const {
  using Kind = raft::ConfigStepKind;
  const raft::Membership& membership = replica_.core().membership();
  const ctrl::Config& config = *cluster_state_->config;
  const api::Topology& topology = state().topology;
  const auto decides = [&](NodeId id) {
    // A member that is not in the configuration is a founder that has yet to be added to it.
    const ctrl::Node* node = config.node(id);
    return node == nullptr || (stays(*node) && !cluster_state_->lost.contains(id) && topology.votes(id));
  };
  const auto deciding = static_cast<size_t>(std::count_if(membership.voters.begin(), membership.voters.end(), decides));
  std::set<NodeId> present(membership.voters.begin(), membership.voters.end());
  present.insert(membership.promote_when_ready.begin(), membership.promote_when_ready.end());
  const std::set<NodeId> wanted = ctrl::control_voters(state(), present);
  for (const auto& [id, node] : config.nodes) {
    if (!stays(node) || membership.is_voter(id) || membership.rule.standbys.contains(id)) continue;
    if (wanted.contains(id) && !present.contains(id)) return raft::ConfigStep{.kind = Kind::kAddVoter, .node = id};
    if (!membership.contains(id) || (present.contains(id) && !wanted.contains(id))) {
      return raft::ConfigStep{.kind = Kind::kAddLearner, .node = id};
    }
  }
  const bool has_wanted = std::ranges::all_of(wanted, [&](NodeId id) { return membership.is_voter(id); });
  for (const NodeId member : membership.members()) {
    const ctrl::Node* const node = config.node(member);
    if (node == nullptr || wanted.contains(member) || membership.rule.standbys.contains(member)) continue;
    if (!takes_part(*node)) return raft::ConfigStep{.kind = Kind::kRemove, .node = member};
    // A node that is to leave loses its vote as soon as another node can decide. A lost node loses it only if enough
    // others remain to survive one more loss, and one that crowds its site only once the better ones vote.
    const bool may_yield =
        decides(member) ? has_wanted : deciding >= (stays(*node) && topology.votes(member) ? kVotersFewest : 1);
    if (membership.is_voter(member) && may_yield) return raft::ConfigStep{.kind = Kind::kAddLearner, .node = member};
  }
  return std::nullopt;
}

}  // namespace flux::node
