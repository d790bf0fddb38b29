#include "cluster.h"

#include <fmt/format.h>

#include <algorithm>

#include "layered_store.h"
#include "node/node_impl.h"
#include "search/kernels.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

constexpr size_t kImagesKept = 3;
constexpr size_t kSectorsKept = 400;
// The memory that every process claims to use: below each limit but that of the fault memory_full.
constexpr uint64_t kMemoryUsed = 1'000;

std::string ids(const std::vector<NodeId>& nodes) {
  return nodes.empty() ? "-" : fmt::format("{}", fmt::join(nodes, ","));
}

}  // namespace

Knobs Knobs::draw(Rng rng) {
  const auto micros = [&](uint64_t low, uint64_t high) { return Micros(static_cast<int64_t>(rng.between(low, high))); };
  Knobs knobs;
  constexpr size_t kSizes[] = {1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 5, 6, 7};
  knobs.size = kSizes[rng.below(std::size(kSizes))];
  node::NodeOptions& node = knobs.node;
  // Low limits, so that log rotation, snapshots and restores from snapshots happen within seconds.
  node.wal_segment_bytes = rng.between(8, 24) * 4096;  // must hold the largest entry that clients can cause
  node.wal_prefill = rng.chance(0.3);
  node.wal_spare_segments = static_cast<uint32_t>(rng.between(0, 3));
  node.wal_segments_max = static_cast<uint32_t>(rng.between(3, 12));
  node.snapshot_log_bytes = rng.chance(0.2) ? 1u << 20 : rng.between(4'000, 60'000);
  node.log_entries_kept = rng.chance(0.3) ? 0 : rng.between(1, 200);
  const uint64_t scale = rng.between(1, 4);
  node.heartbeat_interval = Millis(25 * scale);
  node.election_timeout_min = Millis(150 * scale);
  node.election_timeout_max = node.election_timeout_min + micros(100'000, 400'000);
  node.request_timeout = micros(500'000, 5'000'000);
  if (rng.chance(0.4)) {
    node.read_consistency = api::Consistency::kLease;
    node.clock_drift_ppm_max = static_cast<uint32_t>(rng.between(100, 50'000));
  }
  // Limits so low that they are reached all the time.
  if (rng.chance(0.25)) node.appends_under_way_max = rng.between(1, 3);
  if (rng.chance(0.2)) node.append_bytes_max = rng.between(1, 400);
  if (rng.chance(0.4)) node.snapshot_chunk_bytes = rng.between(256, 4096);
  if (rng.chance(0.1)) node.snapshot_log_bytes = rng.between(200, 2'000);
  node.shard_chunk_bytes = rng.chance(0.5) ? rng.between(100, 6'000) : rng.between(60, 300);
  if (rng.chance(0.2)) node.move_bytes_per_second = rng.between(4'000, 40'000);
  if (rng.chance(0.4)) node.prepare_bytes = rng.between(1, 200);
  node.check_invariants = true;
  node.script_steps_on_loop_max = 10;
  knobs.drift_ppm_max = node.clock_drift_ppm_max;
  knobs.chop = rng.chance(0.5) ? 0 : 0.1 * rng.unit();
  knobs.write_max = micros(50, 500);
  knobs.sync_max = micros(200, 8'000);
  knobs.background_max = micros(1'000, 60'000);
  // Anything from a single group, as in a small cluster, to several groups with fewer voters than there are nodes.
  node.groups = rng.chance(0.5) ? 1 : static_cast<uint32_t>(rng.between(2, 3));
  node.replication =
      static_cast<uint32_t>(rng.chance(0.5) ? knobs.size : rng.between((knobs.size + 1) / 2, knobs.size));
  node.shards = static_cast<uint32_t>(rng.between(1, 3)) * node.groups;
  if (rng.chance(0.7)) {
    node.limits.sessions_max = rng.between(2, 12);
    node.limits.session_window = rng.between(1, 8);
    node.limits.session_idle_max = Millis(static_cast<int64_t>(rng.between(2'000, 20'000)));
  }
  if (rng.chance(0.4)) node.limits.migration_log_records_max = rng.between(10, 60);
  if (rng.chance(0.4)) node.limits.control_log_bytes_max = rng.between(0, 3'000);
  if (rng.chance(0.4)) node.shard_erase_keys = static_cast<uint32_t>(rng.between(1, 4));
  node.idle_groups_min = rng.chance(0.5) ? 0 : static_cast<uint32_t>(rng.between(1, 4));
  node.idle_heartbeat_interval = node.heartbeat_interval * static_cast<int64_t>(rng.between(2, 12));
  node.idle_after = micros(50'000, 1'500'000);
  node.measure_interval = micros(200'000, 2'000'000);
  node.split_bytes = rng.between(1'000, 20'000);
  node.split_operations = rng.between(20, 200);
  node.balance_cost_min = rng.between(5, 50);
  if (rng.chance(0.1)) {
    node.groups = 0;
    node.cores = static_cast<uint32_t>(rng.between(1, 2));
  }
  if (rng.chance(0.3)) node.apply_bytes_max = rng.between(1, 100);
  node.lost_after = rng.chance(0.5) ? Micros() : micros(1'000'000, 15'000'000);
  node.rocksdb_cache_bytes = uint64_t{1} << rng.between(15, 21);
  if (rng.chance(0.3)) {
    node.mesh_nodes_max = static_cast<uint32_t>(rng.below(4));
    node.link_unused_max = micros(3'000'000, 15'000'000);
  }
  return knobs;
}

env::Address Cluster::draw_door(size_t i) {
  return address_of(knobs_.has_gateway && world_.rng().chance(0.5) ? kGateway : i, Port::kResp);
}

Cluster::Cluster(World& world, Knobs knobs, Invariants& invariants)
    : world_(world), knobs_(std::move(knobs)), invariants_(invariants) {
  search::use_baseline_kernels();
  for (size_t i = 0; i < knobs_.size; ++i) add_host();
  for (size_t i = 0; i < knobs_.size; ++i) start(i);
}

Cluster::~Cluster() {
  for (size_t i = 0; i < hosts(); ++i) {
    if (hosts_[i]->loop != nullptr) power_cut(i, env::testing::CrashPolicy::drop_all());
  }
}

size_t Cluster::add_host() {
  hosts_.push_back(std::make_unique<Host>());
  hosts_.back()->is_upgraded = hosts() > knobs_.size || knobs_.node.newest_version == kNewestVersion;
  if (keep_sectors_) hosts_.back()->fs->keep_replaced(kSectorsKept);
  const auto bound = static_cast<uint64_t>(knobs_.drift_ppm_max);
  hosts_.back()->clock.drift_ppm = static_cast<int64_t>(world_.rng().between(0, 2 * bound)) - knobs_.drift_ppm_max;
  return hosts() - 1;
}

size_t Cluster::count_in_use() const {
  return static_cast<size_t>(std::count_if(hosts_.begin(), hosts_.end(), [](const auto& h) { return !h->retired; }));
}

void Cluster::damage(size_t i) {
  hosts_[i]->damaged = true;
  invariants_.damaged(hosts_[i]->id);
}

void Cluster::watch_disks(bool images, bool sectors) {
  keep_images_ = images;
  keep_sectors_ = sectors;
  for (const auto& host : hosts_) host->fs->keep_replaced(sectors ? kSectorsKept : 0);
}

void Cluster::set_disk(size_t i, std::unique_ptr<env::testing::FakeFs> fs) {
  FLUX_CHECK(hosts_[i]->loop == nullptr);
  hosts_[i]->fs = std::move(fs);
}

size_t Cluster::count_up() const {
  return static_cast<size_t>(
      std::count_if(hosts_.begin(), hosts_.end(), [](const auto& h) { return h->node != nullptr; }));
}

std::optional<size_t> Cluster::host_of(NodeId node) const {
  for (size_t i = 0; i < hosts(); ++i) {
    if (hosts_[i]->id == node) return i;
  }
  return std::nullopt;
}

node::NodeOptions Cluster::options_of(size_t i) const {
  node::NodeOptions options = knobs_.node;
  options.name = fmt::format("n{}", i + 1);
  options.data_dir = "/data";
  options.listen_peer = options.advertise_peer = address_of(i, Port::kPeer);
  options.advertise["wire"] = address_of(i, Port::kWire).to_string();
  options.advertise["resp"] = address_of(i, Port::kResp).to_string();
  if (is_upgraded(i)) options.newest_version = kNewestVersion;
  if (knobs_.layered_every != 0 && i % knobs_.layered_every == 0) options.engine = node::EngineKind::kRocksDb;
  if (knobs_.regions != 0)
    options.site = {.region = fmt::format("r{}", i % knobs_.regions), .zone = fmt::format("z{}", i % 2)};
  if (i >= knobs_.size) return options;
  for (size_t each = 0; each < knobs_.size; ++each) {
    options.initial_cluster.push_back({.name = fmt::format("n{}", each + 1), .address = address_of(each, Port::kPeer)});
  }
  return options;
}

void Cluster::make_process(size_t i) {
  Host& host = *hosts_[i];
  world_.set_power(host_id(i), true);
  while (host.other_loops.size() < knobs_.workers)
    host.other_loops.push_back(std::make_unique<SimLoop>(world_, host_id(i), host.clock));
  // Doors close the connections of their loops in the order of addresses, which must be the same in every run.
  std::ranges::sort(host.other_loops);
  host.loop = std::move(host.other_loops.front());
  host.other_loops.erase(host.other_loops.begin());
  host.log_executor = std::make_unique<SimExecutor>(world_, *host.loop, knobs_.write_max, knobs_.sync_max);
  host.log_staging = std::make_unique<SimExecutor>(world_, *host.loop, knobs_.write_max, Micros(1));
  host.housekeeping = std::make_unique<SimExecutor>(world_, *host.loop, knobs_.background_max, knobs_.background_max);
  host.scripts = std::make_unique<SimExecutor>(world_, *host.loop, Micros(100'000), Micros(100'000));
  host.side = std::make_unique<SimExecutor>(world_, *host.loop, Micros(5'000), Micros(1'000));
  host.background = std::make_unique<SimExecutor>(world_, *host.loop, knobs_.background_max, knobs_.background_max);
}

std::vector<SimLoop*> Cluster::loops(size_t i) {
  std::vector<SimLoop*> all = {hosts_[i]->loop.get()};
  for (const auto& other : hosts_[i]->other_loops) all.push_back(other.get());
  return all;
}

void Cluster::start(size_t i) {
  Host& host = *hosts_[i];
  if (host.loop != nullptr || retired(i)) return;
  if (keep_images_ && !damaged(i)) {
    host.images.push_back(host.fs->clone());
    host.images.back()->crash(env::testing::CrashPolicy::drop_all());
    if (host.images.size() > kImagesKept) host.images.pop_front();
  }
  const Result<bool> known = i < knobs_.size ? Result<bool>(true) : node::has_identity(*hosts_[i]->fs, "/data");
  if (known.ok() && !*known) return join(i);
  world_.say("start n{}", i + 1);
  make_process(i);
  launch(i, nullptr);
}

void Cluster::join(size_t i) {
  Host& host = *hosts_[i];
  if (host.loop != nullptr || retired(i)) return;
  world_.say("n{} asks to join", i + 1);
  make_process(i);
  std::vector<env::Address> nodes;
  for (size_t each = 0; each < hosts(); ++each) {
    if (each != i && !retired(each)) nodes.push_back(address_of(each, Port::kPeer));
  }
  const auto ask = [this, i, nodes] {
    hosts_[i]->asking = node::ask_to_join(loop(i), world_.network(), nodes, fmt::format("n{}", i + 1),
                                          [this, i](Result<node::JoinTicket> ticket) {
                                            if (ticket.ok()) return launch(i, &*ticket);
                                            world_.say("n{} got no identity: {}", i + 1, ticket.status().to_string());
                                            world_.after(Millis(100), [this, i] {
                                              if (up(i)) return;
                                              kill(i);
                                              world_.after(Millis(500), [this, i] { start(i); });
                                            });
                                          });
  };
  world_.at(world_.now(), *host.loop, ask);
}

void Cluster::launch(size_t i, const node::JoinTicket* ticket) {
  Host& host = *hosts_[i];
  host.ending = false;
  const std::vector<SimLoop*> all = loops(i);
  for (SimLoop* const loop : all) loop->step_time = knobs_.step_time;
  host.settings.reset();
  decltype(node::World::on_settings) on_settings;
  if (knobs_.has_settings) on_settings = [&host](NodeId, const api::StoredSettings& stored) { host.settings = stored; };
  Result<std::unique_ptr<node::Node>> node = node::Node::start(
      {.fs = *host.fs,
       .network = network_,
       .loops = {all.begin(), all.end()},
       .log_executor = *host.log_executor,
       .log_staging = *host.log_staging,
       .housekeeping = *host.housekeeping,
       .background = *host.background,
       .side_threads = std::vector<env::Executor*>(all.size(), host.side.get()),
       .entropy = world_.rng().next(),
       .memory_used = [&host](uint64_t) { return kMemoryUsed + host.filled_memory; },
       .fatal = [this, i](const Status& why) { failed(i, why); },
       .on_broadcast = [&host](size_t at, std::string_view message) { return host.doors->resp().receive(at, message); },
       .observer = &invariants_,
       .scripting = {.make_engine =
                         [&host] {
                           return server::resp::make_script_engine(
                               &host.doors->access(), [&host]() -> auto& { return host.doors->resp().pubsub(); });
                         },
                     .thread = host.scripts.get(),
                     .spare_engines = std::make_shared<node::SpareEngines>()},
       .open_store =
           [this, &host](const std::string& dir, const engine::RocksOptions& options) {
             return open_layered_store(*host.loop, *host.fs, dir, options, knobs_.sync_max);
           },
       .on_door_call =
           [&host](NodeId from, std::string request, api::CallDone done) {
             host.doors->resp().on_call(from, std::move(request), std::move(done));
           },
       .on_settings = std::move(on_settings)},
      options_of(i), ticket);
  if (!node.ok()) return failed(i, node.status().with("the node does not start"));
  host.node = std::move(node).value();
  host.id = host.node->identity().node;
  host.doors = std::make_unique<Doors>(i, *host.node, all, *host.background, knobs_.has_all_doors, &host.waiting_bytes);
  if (knobs_.has_etcd) host.doors->open_etcd(i, host.id, *host.background, world_.rng().fork());
}

void Cluster::failed(size_t i, const Status& why) {
  Host& host = *hosts_[i];
  world_.say("n{} cannot go on: {}", i + 1, why.to_string());
  if (host.failures == 0 && !host.damaged) report(fmt::format("n{}: {}", i + 1, why.to_string()));
  if (std::exchange(host.ending, true)) return;
  const SimLoop* const process = host.loop.get();
  world_.after(Micros(0), [this, i, process] {
    if (hosts_[i]->loop.get() == process) kill(i);
  });
}

void Cluster::end_process(size_t i) {
  Host& host = *hosts_[i];
  if (host.loop == nullptr) return;
  // In the order in which a process ends: first the executors' tasks, then the streams, then their owners.
  for (const SimLoop* const each : loops(i)) world_.forget_tasks(*each);
  for (const SimLoop* const each : loops(i)) invariants_.check_longest_work(host.id, each->longest_work);
  host.asking.reset();
  host.guests.clear();
  host.doors.reset();
  host.node.reset();
  host.log_executor.reset();
  host.log_staging.reset();
  host.housekeeping.reset();
  host.background.reset();
  host.scripts.reset();
  host.side.reset();
  host.other_loops.clear();
  host.loop.reset();
  host.ending = false;
  invariants_.ended(host.id);
}

void Cluster::end_guest(const void* guest) {
  for (const auto& host : hosts_) std::erase_if(host->guests, [&](const auto& each) { return each.get() == guest; });
}

void Cluster::power_cut(size_t i, const env::testing::CrashPolicy& policy) {
  hosts_[i]->fs->crash(policy);
  world_.set_power(host_id(i), false);
  end_process(i);
}

void Cluster::kill(size_t i) {
  hosts_[i]->fs->kill();
  end_process(i);
}

void Cluster::retire(size_t i) {
  hosts_[i]->retired = true;
  power_cut(i, env::testing::CrashPolicy::drop_all());
}

void Cluster::slow_disk(size_t i, int64_t factor) {
  Host& host = *hosts_[i];
  if (host.loop == nullptr) return;
  host.log_executor->slow_down(factor);
  host.housekeeping->slow_down(factor);
  host.background->slow_down(factor);
}

MonoTime Cluster::disk_done_at(size_t i) const {
  const Host& host = *hosts_[i];
  if (host.loop == nullptr) return world_.now();
  return std::max(
      {world_.now(), host.log_executor->free_at(), host.housekeeping->free_at(), host.background->free_at()});
}

std::vector<api::GroupStatus> Cluster::groups(size_t i) {
  std::vector<api::GroupStatus> groups;
  node::Workers& workers = static_cast<node::NodeImpl&>(node(i)).workers();
  for (size_t worker = 0; worker < workers.size(); ++worker) {
    for (const auto& [id, replica] : workers.at(worker).replicas()) groups.push_back(replica->status());
  }
  std::ranges::sort(groups, {}, &api::GroupStatus::id);
  return groups;
}

node::Replica* Cluster::replica(size_t i, GroupId id) {
  return up(i) ? static_cast<node::NodeImpl&>(node(i)).workers().owner(id).find(id) : nullptr;
}

std::optional<api::GroupStatus> Cluster::group(size_t i, GroupId id) {
  const node::Replica* const found = replica(i, id);
  return found != nullptr ? std::optional(found->status()) : std::nullopt;
}

bool Cluster::is_member(size_t i, GroupId id) {
  const std::optional<size_t> led = leader(id);
  if (!led || !up(i)) return false;
  const raft::Membership& membership = replica(*led, id)->core().membership();
  return membership.is_voter(node_id(i)) || membership.is_learner(node_id(i));
}

std::vector<size_t> Cluster::members() {
  std::vector<size_t> all;
  for (size_t i = 0; i < hosts(); ++i) {
    if (is_member(i)) all.push_back(i);
  }
  return all;
}

node::ClusterStatePtr Cluster::cluster_state(size_t i) {
  return static_cast<node::NodeImpl&>(node(i)).workers().at(0).cluster_state();
}

bool Cluster::founded() {
  for (size_t i = 0; i < hosts(); ++i) {
    if (up(i) && !cluster_state(i)->routes->empty()) return true;
  }
  return false;
}

std::optional<size_t> Cluster::leader(GroupId id) {
  std::optional<size_t> found;
  Term highest;
  for (size_t i = 0; i < hosts(); ++i) {
    const node::Replica* const each = replica(i, id);
    if (each != nullptr && each->leads() && each->core().term() >= highest) found = i, highest = each->core().term();
  }
  return found;
}

std::vector<GroupId> Cluster::all_groups() {
  node::ClusterStatePtr newest;
  for (size_t i = 0; i < hosts(); ++i) {
    if (up(i) && (!newest || cluster_state(i)->at > newest->at)) newest = cluster_state(i);
  }
  std::vector<GroupId> ids = {kControlGroup};
  for (const auto& [id, group] : newest ? newest->config->groups : std::map<GroupId, ctrl::Group>()) {
    if (group.alive()) ids.push_back(id);
  }
  return ids;
}

bool Cluster::converged() {
  if (!founded()) return false;
  const std::optional<size_t> control = leader(kControlGroup);
  if (!control) return false;
  const node::ClusterStatePtr now = cluster_state(*control);
  if (!now->actions.empty() ||
      std::any_of(now->progress.begin(), now->progress.end(), [](const auto& each) { return each.second.busy(); })) {
    return false;
  }
  const std::vector<GroupId> ids = all_groups();
  return std::all_of(ids.begin(), ids.end(), [&](GroupId id) { return converged(id); });
}

bool Cluster::goes_on(std::map<GroupId, Mark>& marks) {
  if (!founded() || !leader(kControlGroup)) return false;
  const std::vector<GroupId> ids = all_groups();
  return std::all_of(ids.begin(), ids.end(), [&](GroupId id) { return goes_on(id, marks); });
}

bool Cluster::goes_on(GroupId id, std::map<GroupId, Mark>& marks) {
  const std::optional<size_t> led = leader(id);
  if (!led) return false;
  const api::GroupStatus leads = *group(*led, id);
  const Mark& mark = marks.emplace(id, Mark{.term = leads.term, .last = leads.last_index}).first->second;
  if (mark.term != leads.term) {
    marks.erase(id);
    return false;
  }
  return std::all_of(leads.voters.begin(), leads.voters.end(), [&](NodeId member) {
    const std::optional<size_t> i = host_of(member);
    if (!i || !up(*i)) return true;
    const std::optional<api::GroupStatus> status = group(*i, id);
    return status && status->applied_index >= mark.last && status->leader == node_id(*led);
  });
}

// Whether all shards of the group are settled, and none is being moved or erased.
bool Cluster::settled_shards(size_t i, GroupId id) {
  const auto shards = replica(i, id)->state_machine().shards();
  return std::all_of(shards.begin(), shards.end(), [](const kv::ShardInfo& shard) {
    return shard.state == kv::ShardState::kServing && !shard.migration_log;
  });
}

bool Cluster::converged(GroupId id) {
  const std::optional<size_t> led = leader(id);
  if (!led || !settled_shards(*led, id)) return false;
  const api::GroupStatus leads = *group(*led, id);
  if (leads.joint || leads.applied_index != leads.commit_index || leads.commit_index != leads.last_index) return false;
  std::vector<NodeId> members = leads.voters;
  members.insert(members.end(), leads.learners.begin(), leads.learners.end());
  return std::all_of(members.begin(), members.end(), [&](NodeId member) {
    const std::optional<size_t> i = host_of(member);
    if (!i || !up(*i)) return false;
    const std::optional<api::GroupStatus> status = group(*i, id);
    return status && status->applied_index == leads.applied_index && status->leader == node_id(*led);
  });
}

std::string Cluster::describe() {
  std::string text;
  for (size_t i = 0; i < hosts(); ++i) {
    text += fmt::format("\n  n{} (node {}): ", i + 1, node_id(i));
    if (!up(i)) {
      text += retired(i) ? "retired" : "down";
      continue;
    }
    for (const api::GroupStatus& g : groups(i)) {
      text += fmt::format(
          "\n    group {}: {} t{} leader {} commit {} applied {} last {} snapshot {} voters {} "
          "learners {}{} shards {} {}",
          g.id, g.role, g.term, g.leader, g.commit_index, g.applied_index, g.last_index, g.snapshot_index,
          ids(g.voters), ids(g.learners), g.joint ? " joint" : "", g.shards, g.halted);
      for (const api::PeerProgress& peer : g.peers) {
        text += fmt::format("\n      to node {}: {} match {}{}", peer.id, peer.state, peer.match,
                            peer.recently_active ? "" : ", not heard");
      }
    }
    const node::ClusterStatePtr known = cluster_state(i);
    text +=
        fmt::format("\n    configuration {} at {}, {} actions", known->config->num, known->at, known->actions.size());
    for (const auto& [id, progress] : known->progress) {
      if (progress.busy())
        text += fmt::format(", group {} has settled {} of {}", id, progress.settled, progress.changed);
    }
  }
  for (const auto& [id, plan] : invariants_.of(kControlGroup).replay().control().plans) {
    if (!plan.active()) continue;
    text +=
        fmt::format("\n  plan {} of kind {} in state {}:", id, fmt::underlying(plan.kind), fmt::underlying(plan.state));
    for (const ctrl::Step& step : plan.steps)
      text += fmt::format(" [task {}, phase {}, '{}']", step.task.index(), fmt::underlying(step.phase), step.reason);
  }
  for (const GroupId id : invariants_.groups()) {
    for (const kv::ShardInfo& shard : invariants_.of(id).replay().machine().shards()) {
      if (shard.state == kv::ShardState::kServing && !shard.migration_log) continue;
      text += fmt::format("\n  group {}: shard {} is {} since {}, peer {}, plan {}.{}{}", id, shard.shard,
                          kv::to_string(shard.state), shard.since, shard.peer, shard.plan, shard.step,
                          shard.migration_log ? fmt::format(", migration log of {}.{}", shard.migration_log->plan,
                                                            shard.migration_log->step)
                                              : "");
    }
  }
  return text;
}

void Cluster::report(std::string problem) {
  world_.say("PROBLEM: {}", problem);
  if (problem_.empty()) problem_ = std::move(problem);
}

}  // namespace flux::sim
