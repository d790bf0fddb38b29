#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "base/log.h"
#include "net/wire.h"
#include "node/admin_service.h"
#include "node/erasing_scripts.h"
#include "node/migration.h"
#include "node/node_impl.h"
#include "node/storage/replica_list.h"
#include "node/storage/start_room.h"
#include "node/upkeep/monitor_service.h"
#include "node/upkeep/replication_service.h"

namespace flux::node {
namespace {

// How long drain() waits for leaderships to move.
constexpr Micros kDrainTimeout = Millis(3000);
// Every worker of every other node has three connections to this one. This is enough for 64 nodes of 256 workers.
constexpr size_t kPeerConnectionsMax = 50'000;

// A replica that the list lacks would begin anew, and its data would be deleted as the leftovers of an earlier one.
Status check_all_are_listed(const wal::Wal& wal, const ReplicaList& replicas, const std::string& data_dir) {
  for (const GroupId group : wal.groups()) {
    if (group == kControlGroup || replicas.find(group) != nullptr) continue;
    return {ErrorCode::kDataLoss,
            fmt::format("the log has group {}, but {}/replicas is missing or does not list it. Restore that file, or "
                        "replace the node by a new one with 'fluxctl node replace'",
                        group, data_dir)};
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<Node>> Node::start(World world, NodeOptions options, const JoinTicket* ticket) {
  auto node = std::make_unique<NodeImpl>(std::move(world), std::move(options));
  FLUX_RETURN_IF_ERROR(with_known_versions(node->start(ticket)));
  return std::unique_ptr<Node>(std::move(node));
}

NodeImpl::NodeImpl(World world, NodeOptions options)
    : world_(std::move(world)), options_(std::move(options)), started_(world_.loops.front()->now()) {
  if (!world_.memory_used) return;
  world_.memory_used = [this, measure = std::move(world_.memory_used)](uint64_t limit) {
    const uint64_t used = measure(limit);
    if (used > memory_peak_bytes_) memory_peak_bytes_ = used;
    return used;
  };
}

NodeImpl::~NodeImpl() {
  if (persister_) persister_->stop();
  stop_services();
}

Status NodeImpl::start(const JoinTicket* ticket) {
  FLUX_RETURN_IF_ERROR(world_.fs.create_dirs(options_.data_dir));
  FLUX_TRY(lock_, world_.fs.lock_dir(options_.data_dir));
  FLUX_TRY(identity_, open_identity(world_.fs, options_, ticket, world_.entropy));
  std::optional<StartRoom> room(std::in_place, world_.fs, options_);
  FLUX_TRY(known_peers_, KnownPeers::open(world_.fs, options_.data_dir));
  if (ticket != nullptr) FLUX_RETURN_IF_ERROR(known_peers_->learn(ticket->met));
  FLUX_TRY(ReplicaList replicas, ReplicaList::open(world_.fs, options_.data_dir));
  users_ = std::make_unique<UserRegistry>(world_.fs, options_.data_dir, world_.housekeeping, *world_.loops.front());
  FLUX_RETURN_IF_ERROR(users_->open(options_.default_user_rules, identity_));
  for (const FounderRecord& founder : identity_.founders) {
    registry_.put({.id = founder.id, .name = founder.name, .addresses = api::peer_only(founder.address)});
  }
  FLUX_RETURN_IF_ERROR(check_log_is_there(world_.fs, options_, identity_));
  FLUX_RETURN_IF_ERROR(open_storage());
  FLUX_RETURN_IF_ERROR(check_all_are_listed(*wal_, replicas, options_.data_dir));
  FLUX_RETURN_IF_ERROR(migrate(replicas));
  if (identity_.version_0_logs.empty()) FLUX_RETURN_IF_ERROR(options_.exposure);
  // A snapshot may have filled the disk just before a crash, and the next step needs space.
  for (const auto& [group, record] : replicas.all()) FLUX_RETURN_IF_ERROR(snapshots_->remove_incomplete(group));
  FLUX_RETURN_IF_ERROR(count_boot(world_.fs, options_, identity_, world_.entropy));
  room.reset();  // before the workers measure the disk
  const bool has_data = !replicas.all().empty();
  pin_ = std::make_unique<VersionPin>(world_.fs, options_, identity_, has_data);
  FLUX_RETURN_IF_ERROR(start_workers(std::move(replicas)));
  peer_server_ = std::make_unique<PeerServer>(*shared_, workers_, *controller_, *upgrader_, upkeep_);
  FLUX_TRY(acceptor_, net::PeerAcceptor::listen(world_.network, world_.loops, options_.listen_peer,
                                                {.frame_bytes_max = net::kWireRequestFrameBytesMax,
                                                 .connections_max = kPeerConnectionsMax,
                                                 .checks_certified_names = true},
                                                *peer_server_));
  controller_->start(has_data);
  if (world_.on_settings || users_->has_stored_users())
    workers_.owner(kControlGroup).loop().post(lifetime_.guard([this] { replace_files_by_state(); }));
  if (world_.watch_loop != nullptr) busy_notices_ = std::make_unique<BusyNotices>(*shared_, workers_);
  log::info("node {} ('{}') of cluster {:016x}, start number {}, engine {}, fsync {}, {} worker(s)", identity_.node,
            identity_.name, identity_.cluster.value(), identity_.boot, to_string(options_.engine),
            to_string(options_.fsync), workers_.size());
  if (!options_.exposure.ok()) log::warn("unsafe: {}", options_.exposure.message());
  if (const auto warning = engine_warning(options_.engine)) log::warn("unsafe: {}", *warning);
  if (options_.fsync != FsyncMode::kAlways) {
    log::warn("--fsync {} is unsafe: a power cut may lose writes that were acknowledged", to_string(options_.fsync));
  }
  return {};
}

Status NodeImpl::open_storage() {
  const auto measure = [this] { return world_.memory_used ? world_.memory_used(memory_bytes_max()) : 0; };
  admission_ = std::make_unique<Admission>(options_.memory_bytes_max, options_.system_memory_bytes_max, measure,
                                           world_.waiting_bytes);
  if (auto& make = world_.scripting.make_engine) {
    make = [this, plain = std::move(make)] { return guard_space(plain(), *admission_); };
  }
  const wal::Options wal_options{.store_id = wal::StoreId(identity_.store),
                                 .segment_bytes = options_.wal_segment_bytes,
                                 .spare_segments = options_.wal_spare_segments,
                                 .prefill = options_.wal_prefill,
                                 .segments_max = options_.wal_segments_max};
  Result<std::unique_ptr<wal::Wal>> opened = wal::Wal::open(world_.fs, options_.data_dir + "/wal", wal_options);
  if (!opened.ok()) return opened.status().with("the log");
  wal_ = std::move(opened).value();
  for (const std::string& finding : wal_->recovery().findings) log::warn("log: {}", finding);
  FLUX_TRY(engines_, Engines::open(options_, world_.entropy, world_.open_store));
  engines_->fit_into(options_.memory_bytes_max, options_.rocksdb_cache_bytes);
  snapshots_ = std::make_unique<SnapshotStore>(world_.fs, options_.data_dir + "/snapshots");
  persister_ = std::make_unique<Persister>(*wal_, world_.log_executor, world_.log_staging, world_.housekeeping,
                                           options_.fsync, world_.fatal);
  disk_ = std::make_unique<DiskBudget>(world_.fs, world_.housekeeping, options_, *wal_, *persister_, engines_->rocks());
  return {};
}

Status NodeImpl::migrate(const ReplicaList& replicas) {
  if (!identity_.version_0_logs.empty()) return {};
  FLUX_TRY(const std::unique_ptr<engine::Engine> control, engines_->make(kControlGroup));
  FLUX_RETURN_IF_ERROR(snapshots_->restore(kControlGroup, *control).status());
  FLUX_TRY(const DataOrigin origin, find_data_origin(*control, *wal_));
  if (origin == DataOrigin::kVersion0ThenVersion1) control_machine_.refuse_records_of_version_0();
  if (origin != DataOrigin::kVersion0Only || identity_.pinned > kVersion1) return {};
  migrate_from_version_0(identity_, *wal_, replicas);
  if (const Status saved = save_identity(world_.fs, options_, identity_); !saved.ok()) {
    return saved.with("the migration from cluster version 0 has lost nothing, and continues at the next start");
  }
  log::info("the data directory was migrated from cluster version 0; once all nodes run, see 'fluxctl upgrade status'");
  return {};
}

Status NodeImpl::start_workers(ReplicaList replicas) {
  const auto state_changed = [this](Replica& replica) {
    replica.running() ? leaders_.set_leader(replica.id(), replica.core().leader())
                      : leaders_.forget_replica(replica.id());
    if (replica.id() != kControlGroup || !controller_) return;
    controller_->on_changed();
    const Index members = replica.core().membership_index();
    if (std::exchange(registered_members_, members) != members) refresh_registry(*controller_->cluster_state());
  };
  const auto submit = [this](env::Loop& loop, const ctrl::Command& command, ReconcilerHost::Submitted done) {
    workers_.owner(kControlGroup).loop().post([this, &loop, command, done = std::move(done)]() mutable {
      controller_->submit(command, [&loop, done = std::move(done)](ctrl::Outcome outcome) mutable {
        loop.post([done = std::move(done), outcome = std::move(outcome)]() mutable { done(std::move(outcome)); });
      });
    });
  };
  const auto catch_up = [this](env::Loop& loop, api::AdminDone done) {
    workers_.owner(kControlGroup).loop().post([this, &loop, done = std::move(done)]() mutable {
      controller_->catch_up([&loop, done = std::move(done)](const Status& status) mutable {
        loop.post([done = std::move(done), status]() mutable { done(status); });
      });
    });
  };
  const auto report = [this](LoadReport load) {
    workers_.owner(kControlGroup).loop().post([this, load = std::move(load)] { report_load(load); });
  };
  shared_ = std::make_unique<NodeShared>(NodeShared{
      .options = options_,
      .world = world_,
      .identity = identity_,
      .known_peers = *known_peers_,
      .pin = *pin_,
      .wal = *wal_,
      .persister = *persister_,
      .disk = *disk_,
      .admission = *admission_,
      .pressure = pressure_,
      .clock = clock_,
      .registry = registry_,
      .snapshots = *snapshots_,
      .state_changed = state_changed,
      .submit = submit,
      .catch_up = catch_up,
      .report_load = report,
  });
  for (size_t i = 0; i < world_.loops.size(); ++i) {
    workers_.add(std::make_unique<Worker>(*shared_, *world_.loops[i], i));
    routers_.push_back(std::make_unique<Router>(identity_.node, workers_.at(i), workers_));
    workers_.at(i).set_routing(*routers_.back());
  }
  FLUX_RETURN_IF_ERROR(start_controller());
  upgrader_ = std::make_unique<Upgrader>(*shared_, workers_, *controller_);
  replicas_ = std::make_unique<ReplicaSet>(*shared_, workers_, routers_, *engines_, leaders_,
                                           controller_->state().history, std::move(replicas));
  FLUX_RETURN_IF_ERROR(replicas_->open());
  start_upkeep();
  const AdminParts parts{.shared = *shared_,
                         .workers = workers_,
                         .controller = *controller_,
                         .upgrader = *upgrader_,
                         .upkeep = upkeep_,
                         .leaders = leaders_,
                         .users = *users_,
                         .draining = draining_,
                         .memory_peak_bytes = memory_peak_bytes_,
                         .started = started_};
  for (size_t i = 0; i < workers_.size(); ++i) {
    catalogs_.push_back(std::make_unique<Catalog>(workers_.at(i).loop(), workers_.owner(kControlGroup)));
    admin_services_.push_back(make_admin_service(parts, i, *routers_[i]));
  }
  for (size_t i = 0; i < workers_.size(); ++i) workers_.at(i).start();
  return {};
}

Status NodeImpl::start_controller() {
  raft::Membership founding;
  if (!identity_.joined) {
    for (const FounderRecord& founder : identity_.founders) founding.voters.insert(founder.id);
  }
  FLUX_TRY(std::unique_ptr<engine::Engine> engine, engines_->make(kControlGroup));
  Worker& worker = workers_.owner(kControlGroup);
  FLUX_RETURN_IF_ERROR(worker.add_replica(kControlGroup, {.engine = std::move(engine),
                                                          .founding = std::move(founding),
                                                          .promised = identity_.boot > 1,
                                                          .system = &control_machine_}));
  controller_ =
      std::make_unique<Controller>(identity_, *known_peers_, *pin_, options_, options_.advertise_peer.to_string(),
                                   worker.loop(), *worker.find(kControlGroup), control_machine_,
                                   [this](const ClusterStatePtr& cluster_state) { on_cluster_state(cluster_state); });
  return {};
}

void NodeImpl::start_upkeep() {
  const UpkeepParts parts{.shared = *shared_,
                          .workers = workers_,
                          .controller = *controller_,
                          .router = *routers_.at(workers_.index_of(kControlGroup)),
                          .leaders = leaders_};
  const auto check_readiness = [this](api::ChecksDone done) {
    admin(workers_.index_of(kControlGroup)).readiness(std::move(done));
  };
  upkeep_ = {.backup = make_backup_service(parts),
             .restore = make_restore_service(parts),
             .recovery = make_recovery_service(parts),
             .scrub = make_scrub_service(parts),
             .replication = std::make_shared<ReplicationService>(parts),
             .monitor = std::make_shared<MonitorService>(parts, check_readiness),
             .quotas = make_quota_service(parts)};
}

void NodeImpl::on_cluster_state(const ClusterStatePtr& cluster_state) {
  upgrader_->follow_cluster_version();
  upkeep_.recovery->on_cluster_state();
  refresh_registry(*cluster_state);
  if (leaders_.set_cluster_state(cluster_state)) {
    workers_.owner(kControlGroup).loop().call_after(Leaders::kMoveSpreadTime, [this] {
      leaders_.forget_oldest_routes();
    });
  }
  users_->set_cluster_state(*cluster_state);
  replicas_->reconcile(cluster_state);
  upkeep_.scrub->on_cluster_state();
  for (size_t i = 0; i < workers_.size(); ++i) {
    Worker& worker = workers_.at(i);
    worker.loop().post([&worker, cluster_state] { worker.set_cluster_state(cluster_state); });
  }
  upkeep_.quotas->on_cluster_state();
  if (has_caught_up_) tell_settings();
}

// Files stand in for the users and the settings while the node starts. They may also be newer than the controller's
// state, if a recovery or a power cut without fsync has taken its last changes.
void NodeImpl::replace_files_by_state() {
  controller_->catch_up(lifetime_.guard([this](const Status& status) {
    if (!status.ok()) {
      env::Loop& loop = workers_.owner(kControlGroup).loop();
      loop.call_after(Millis(100), lifetime_.guard([this] { replace_files_by_state(); }));
      return;
    }
    has_caught_up_ = true;
    users_->replace_by(*controller_->cluster_state());
    tell_settings();
  }));
}

void NodeImpl::tell_settings() {
  const api::StoredSettings& settings = controller_->state().settings;
  if (world_.on_settings && std::exchange(told_settings_, settings.revision) != settings.revision)
    world_.on_settings(identity_.node, settings);
}

// A removed node stays in the registry while it is a member of group 0: its vote may be needed to commit its removal.
void NodeImpl::refresh_registry(const ClusterState& cluster_state) {
  const raft::Membership& members = workers_.owner(kControlGroup).find(kControlGroup)->core().membership();
  for (const auto& [id, node] : cluster_state.config->nodes) {
    if (node.state == ctrl::NodeState::kRemoved && !members.contains(id)) {
      registry_.erase(id);
    } else {
      registry_.put(node.record);
      if (node.state != ctrl::NodeState::kActive && node.record.addresses.empty())
        registry_.forget_addresses(id);  // ctrl::RenewNode
    }
  }
}

// A lost report does no harm, because the next one replaces it.
void NodeImpl::report_load(const LoadReport& report) {
  Worker& worker = workers_.owner(kControlGroup);
  const NodeId leader = worker.find(kControlGroup)->core().leader();
  if (leader == identity_.node) return controller_->on_load(report);
  if (leader != kNobody) worker.call(leader, PeerMessage::kLoadReport, encode_load_report(report), [](const auto&) {});
}

void NodeImpl::set_live_options(const NodeOptions& options) {
  options_.move_bytes_per_second = options.move_bytes_per_second;
  options_.split_bytes = options.split_bytes;
  options_.split_operations = options.split_operations;
  options_.lost_after = options.lost_after;
  options_.snapshot_log_bytes = options.snapshot_log_bytes;
  options_.log_keep_bytes = options.log_keep_bytes;
  options_.request_timeout = options.request_timeout;
  options_.rocksdb_cache_bytes = options.rocksdb_cache_bytes;
  engines_->fit_into(memory_bytes_max(), options_.rocksdb_cache_bytes);
}

NodeStats NodeImpl::stats() const {
  return {.wal = wal_->stats(),
          .sync = persister_->stats(),
          .log_full = admission_->is_disk_short(),
          .memory_used_bytes = admission_->memory_used(),
          .waits = admission_->waits().totals(),
          .peers = registry_.traffic().totals()};
}

void NodeImpl::save_from(size_t worker, size_t home, api::AdminDone done) {
  auto go_on = [this, worker, home, done = std::move(done)](const Status& status) mutable {
    if (status.ok() && worker + 1 < workers_.size()) return save_from(worker + 1, home, std::move(done));
    world_.loops[home]->post([status, done = std::move(done)]() mutable { done(status); });
  };
  Worker& owner = workers_.at(worker);
  owner.loop().post(
      [&owner, go_on = std::move(go_on)]() mutable { owner.snapshots().take_all(kControlGroup, std::move(go_on)); });
}

std::vector<NodeId> NodeImpl::other_nodes() const {
  std::vector<NodeId> others = registry_.ids();
  std::erase(others, identity_.node);
  return others;
}

static net::CallDone door_answer(env::Loop& loop, api::CallDone done) {
  return [&loop, done = std::move(done)](const Result<std::string_view>& answer) mutable {
    std::string_view body = answer.ok() ? *answer : std::string_view();
    const Status status = answer.ok() ? take_status(body) : answer.status();
    loop.post([done = std::move(done), result = status.ok() ? Result<std::string>(std::string(body))
                                                            : status]() mutable { done(std::move(result)); });
  };
}

void NodeImpl::call_door(NodeId node, std::string_view request, api::CallDone done) {
  Worker& worker = workers_.at(0);
  worker.call(node, PeerMessage::kDoor, request, door_answer(worker.loop(), std::move(done)));
}

void NodeImpl::call_door_behind_messages(size_t loop, NodeId node, std::string_view request, api::CallDone done) {
  Worker& worker = workers_.at(loop);
  worker.call(node, PeerMessage::kDoor, request, door_answer(worker.loop(), std::move(done)), net::Channel::kEntries);
}

void NodeImpl::drain(env::Task done) {
  draining_ = true;
  struct Drain {
    env::Task done;
    env::TimerId timeout;
  };
  env::Loop& loop = *world_.loops.front();
  auto state = std::make_shared<Drain>(Drain{.done = std::move(done), .timeout = {}});
  const auto finish = [state, &loop] {
    if (!state->done) return;
    loop.cancel(state->timeout);
    std::exchange(state->done, nullptr)();
  };
  state->timeout = loop.call_after(kDrainTimeout, finish);
  workers_.owner(kControlGroup).loop().post([this] { controller_->be_quiet(); });
  // Every worker transfers the groups that it leads. The last transfer to end also ends the drain.
  auto left = std::make_shared<std::atomic<size_t>>(1);
  const auto one_done = [left, &loop, finish] {
    if (--*left == 0) loop.post(finish);
  };
  auto workers = std::make_shared<std::atomic<size_t>>(workers_.size());
  for (size_t i = 0; i < workers_.size(); ++i) {
    Worker& worker = workers_.at(i);
    worker.loop().post([&worker, left, workers, one_done] {
      for (const auto& [id, replica] : worker.replicas()) {
        if (!replica->leads() || replica->core().membership().voters.size() < 2) continue;
        ++*left;
        log::info("group {}: transferring leadership before the node stops", id);
        replica->leadership().transfer(kNobody, [one_done, number = id](const Status& status) {
          if (!status.ok()) log::warn("group {}: leadership was not transferred: {}", number, status.to_string());
          one_done();
        });
      }
      worker.snapshots().spare_replay();
      if (--*workers == 0) one_done();
    });
  }
}

void NodeImpl::stop_services() {
  lifetime_.end();
  busy_notices_.reset();
  acceptor_.reset();
  peer_server_.reset();
  admin_services_.clear();
  upkeep_ = {};
  replicas_.reset();
  upgrader_.reset();
  controller_.reset();
  routers_.clear();
  workers_.clear();
}

Status NodeImpl::close() {
  persister_->stop();
  for (size_t i = 0; i < workers_.size(); ++i) {
    for (const auto& [id, replica] : workers_.at(i).replicas()) replica->reads().derived_indexes().save_links();
  }
  stop_services();
  FLUX_RETURN_IF_ERROR(engines_->flush());
  FLUX_RETURN_IF_ERROR(wal_->close());
  if (pin_->range().min < kVersion3) engines_->close_for_downgrade(options_.data_dir);
  return {};
}

}  // namespace flux::node
