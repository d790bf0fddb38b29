#include "main/process.h"

#include <fmt/core.h>
#ifdef FLUX_JEMALLOC
#include <jemalloc/jemalloc.h>
#endif
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <future>

#include "base/entropy.h"
#include "base/log.h"
#include "base/text.h"
#include "main/descriptors.h"
#include "main/etcd_metrics.h"
#include "main/heap.h"
#include "main/live_settings.h"
#include "main/node_settings.h"
#include "main/password.h"
#include "main/process_meter.h"
#include "main/tracing.h"
#include "node/join.h"
#include "server/access/edit.h"
#include "server/grpc/door.h"
#include "server/http/metrics.h"
#include "server/resp/command.h"
#include "server/resp/scripts/script_engine.h"

#ifdef FLUX_JEMALLOC
// Read by jemalloc. By default it returns blocks of 8 MiB and more to the system at once. Every copy of a large value
// would then touch new pages, which takes ten times as long as the copy. Blocks of 48 MiB and more are seldom used
// again, and keeping them would nearly double the peak. Without a thread of its own, jemalloc returns unused memory to
// the system during requests.
const char* malloc_conf = "oversize_threshold:50331648,background_thread:true";
#endif

namespace flux::main {
namespace {

// How long a node that stops takes further writes of gateways. Requests that have begun get their timeout besides.
constexpr std::chrono::seconds kLastAnswers(2);

// The rules of a default user who may do everything, but needs the password in the file.
Result<std::string> rules_with_password(const std::string& path) {
  FLUX_TRY(const std::string password, read_password(path, ""));
  return server::access::edit_rules(api::kOpenRules, {"resetpass", ">" + password});
}

void add_process_metrics(std::vector<prometheus::MetricFamily>& families, const node::NodeStats& node,
                         const server::resp::DoorStats& resp) {
  server::http::MetricsBuilder builder;
  const auto number = [](uint64_t value) { return static_cast<double>(value); };
  builder.counter("fluxkv_wal_written_bytes_total", "Bytes written to the log, padding included.",
                  number(node.wal.bytes_written));
  builder.counter("fluxkv_wal_appended_bytes_total", "Bytes of records appended to the log.",
                  number(node.wal.bytes_appended));
  builder.counter("fluxkv_wal_batches_total", "Batches written to the log.", number(node.wal.batches));
  builder.counter("fluxkv_wal_syncs_total", "Syncs of the log.", number(node.wal.syncs));
  builder.gauge("fluxkv_wal_segments", "Segments with entries that are still needed.", number(node.wal.segments_live));
  builder.gauge("fluxkv_wal_full", "1 while the log's disk has no space and writes are refused.",
                node.log_full ? 1 : 0);
  builder.summary_seconds("fluxkv_wal_write_seconds",
                          "Time to write one batch to the log, without what was written during the sync before.",
                          node.sync.write_us);
  builder.summary_seconds("fluxkv_wal_sync_seconds", "Time to sync the log.", node.sync.sync_us);
  builder.histogram_seconds("fluxkv_wal_sync_duration_seconds", "Time to sync the log.", node.sync.sync_us);
  builder.gauge("fluxkv_resp_connections", "Open RESP connections.", number(resp.connections));
  builder.counter("fluxkv_resp_connections_total", "RESP connections accepted.", number(resp.connections_accepted));
  builder.counter("fluxkv_resp_connections_refused_total", "RESP connections refused because of the limit.",
                  number(resp.connections_refused));
  builder.counter("fluxkv_resp_commands_total", "RESP commands received.", number(resp.commands));
  builder.counter("fluxkv_resp_errors_total", "RESP commands answered with an error.", number(resp.errors));
  builder.counter("fluxkv_resp_protocol_errors_total", "RESP connections closed because of malformed requests.",
                  number(resp.protocol_errors));
  for (size_t i = 1; i < api::kFirstWaitOfNode; ++i) {
    const std::string reason(api::kWaitNames[i]);
    builder.counter("fluxkv_resp_waits_total", "Times that a RESP connection has held its next requests back.",
                    number(resp.usage.waits[i].count), {{"reason", reason}});
    builder.counter("fluxkv_resp_wait_seconds_total",
                    "Time for which RESP connections have held their next requests back.",
                    number(resp.usage.waits[i].micros) / 1e6, {{"reason", reason}});
  }
  for (size_t i = api::kFirstWaitOfNode; i < api::kWaitNames.size(); ++i) {
    const std::string reason(api::kWaitNames[i]);
    builder.counter("fluxkv_request_waits_total", "Requests that have waited in this node, by their longest wait.",
                    number(node.waits[i].count), {{"reason", reason}});
    builder.counter("fluxkv_request_wait_seconds_total", "Time of the longest waits of requests in this node.",
                    number(node.waits[i].micros) / 1e6, {{"reason", reason}});
  }
  builder.gauge("fluxkv_pubsub_channels", "Channels with subscribers at this node, without shard channels.",
                number(resp.pubsub.channels));
  builder.gauge("fluxkv_pubsub_patterns", "Patterns with subscribers at this node.", number(resp.pubsub.patterns));
  builder.counter("fluxkv_pubsub_messages_total", "Messages published at any node, and events of keys.",
                  number(resp.pubsub.messages));
  builder.counter("fluxkv_pubsub_dropped_total", "Messages that a busy thread of this node did not pass on.",
                  number(resp.pubsub.dropped));
  builder.counter("fluxkv_pubsub_disconnected_total", "Subscribers that were too slow, or for whom events were lost.",
                  number(resp.subscribers_disconnected));
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
}

void add_loop_metrics(std::vector<prometheus::MetricFamily>& families,
                      std::span<const std::unique_ptr<env::EpollLoop>> loops) {
  server::http::MetricsBuilder builder;
  for (size_t i = 0; i < loops.size(); ++i) {
    const env::LongTurn turn = loops[i]->longest_turn(Millis(60'000));
    builder.gauge("fluxkv_loop_longest_turn_seconds",
                  "Processor time of a worker's longest turn in the last minute, and what held it; 0 below 5 ms.",
                  std::chrono::duration<double>(turn.length).count(),
                  {{"worker", std::to_string(i)}, {"activity", turn.activity}});
  }
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
}

// The metrics of a door for programs: the wire protocol or gRPC.
void add_door_metrics(std::vector<prometheus::MetricFamily>& families, const std::string& name, uint64_t connections,
                      uint64_t requests, uint64_t errors) {
  server::http::MetricsBuilder builder;
  const auto number = [](uint64_t value) { return static_cast<double>(value); };
  builder.gauge("fluxkv_" + name + "_connections", "Open connections.", number(connections));
  builder.counter("fluxkv_" + name + "_requests_total", "Requests received.", number(requests));
  builder.counter("fluxkv_" + name + "_errors_total", "Requests answered with an error.", number(errors));
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
}

// Clients must not be sent away during an election, also if that takes a second round.
server::resp::SentinelOptions sentinel_options(const ProcessOptions& options) {
  server::resp::SentinelOptions sentinel{.name = options.sentinel_name, .node = options.node.name};
  sentinel.down_after = std::max<Micros>(sentinel.down_after, 3 * options.node.election_timeout_max);
  return sentinel;
}

// Null if the node has an identity already, or founds a cluster.
Result<std::optional<node::JoinTicket>> ask_for_ticket(env::Fs& fs, env::Network& network,
                                                       const ProcessOptions& options) {
  Result<std::optional<node::JoinTicket>> outcome = std::optional<node::JoinTicket>();
  FLUX_TRY(const bool known, node::has_identity(fs, options.node.data_dir));
  const std::string& name = options.node.name;
  const bool is_founder = std::ranges::count(options.node.initial_cluster, name, &node::Founder::name) != 0;
  if (known || (options.join.empty() && !is_founder)) return outcome;
  env::EpollLoop loop;
  const auto decided = [&](Result<std::optional<node::JoinTicket>> result) {
    outcome = std::move(result);
    loop.stop();
  };
  const auto answered = [&](const Result<node::JoinTicket>& ticket) {
    const Status status = ticket.ok() ? node::check_is_unused(*ticket, name) : ticket.status();
    status.ok() ? decided(std::optional(*ticket)) : decided(status.with("cannot join"));
  };
  const auto asking = options.join.empty()
                          ? node::ask_before_founding(loop, network, options.node.initial_cluster, name, decided)
                          : node::ask_to_join(loop, network, options.join, name, answered, options.addition);
  loop.run();
  return outcome;
}

}  // namespace

Result<std::unique_ptr<NodeProcess>> NodeProcess::start(const ProcessOptions& options,
                                                        std::function<void(const Status&)> failed) {
  std::unique_ptr<NodeProcess> process(new NodeProcess);
  FLUX_RETURN_IF_ERROR(process->open(options, std::move(failed)));
  return process;
}

NodeProcess::~NodeProcess() {
  stop_threads();
  // The doors and the node own streams, and these use the loops: destroy them first.
  resp_.reset();
  http_.reset();
  wire_.reset();
  grpc_.reset();
  etcd_.clear();
  log_executor_.reset();
  log_staging_.reset();
  housekeeping_.reset();
  background_.reset();
  login_executor_.reset();
  json_executor_.reset();
  side_threads_.clear();
  search_threads_.clear();
  paced_.clear();
  access_.reset();
  foreign_peers_.reset();
  node_.reset();
  requests_.reset();  // after all that report to it; it may have a stream
  for (const auto& loop : loops_) loop->drop_tasks();
  watch_loop_.drop_tasks();
}

Status NodeProcess::open(const ProcessOptions& options, std::function<void(const Status&)> failed) {
  if (!options.node.exposure.ok()) {
    FLUX_TRY(const bool may_be_of_version_0, node::has_identity(fs_, options.node.data_dir));
    if (!may_be_of_version_0) return options.node.exposure;
  }
  FLUX_TRY(audit_, AuditWriter::open(options.node.name, options.audit_file));
  node_settings_ = options.node_settings;
  raise_descriptor_limit();  // each segment of the log is an open file
  for (size_t i = 0; i < options.workers; ++i) loops_.push_back(std::make_unique<env::EpollLoop>());
  if (options.sync_inline) {
    log_executor_ = std::make_unique<env::InlineExecutor>();
  } else {
    log_executor_ = std::make_unique<env::ThreadExecutor>("flux-log");
  }
  log_staging_ = std::make_unique<env::ThreadExecutor>("flux-log-stage");
  housekeeping_ = std::make_unique<env::ThreadExecutor>("flux-segments", env::ThreadExecutor::Priority::kLow);
  background_ = std::make_unique<env::ThreadExecutor>("flux-background", env::ThreadExecutor::Priority::kLow);
  login_executor_ = std::make_unique<env::ThreadExecutor>("flux-login", env::ThreadExecutor::Priority::kLow);
  script_executor_ = std::make_unique<env::ThreadExecutor>("flux-scripts");
  aggregation_executor_ = std::make_unique<env::ThreadExecutor>("flux-aggregate");
  node::NodeOptions node_options = options.node;
  if (!options.password_file.empty()) {
    FLUX_TRY(node_options.default_user_rules, rules_with_password(options.password_file));
  }
  FLUX_TRY(certificates_, Certificates::open(fs_, network_, options.tls));
  FLUX_TRY(const std::optional<node::JoinTicket> ticket, ask_for_ticket(fs_, certificates_->peer_network(), options));
  settings_ = options.settings;
  default_level_ = options.default_level;
  FLUX_TRY(std::unique_ptr<observe::Tracer> tracer, open_tracer(*loops_.front(), options.traces));
  requests_ = std::make_unique<observe::RequestLog>(std::move(tracer));
  requests_->set_slow_after(options.slow_after);
  requests_->set_slow_count_max(options.slow_count_max);
  meter_ = std::make_unique<DoorsAndDiskMeter>(times_, *certificates_, loops_, [this] { return node_->stats(); });
  std::vector<env::Loop*> loops;
  std::vector<env::Executor*> side_threads, search_threads;
  // With one thread, a long search would hold up the writes to all other indexes.
  while (search_threads.size() < std::max<size_t>(loops_.size(), 2))
    search_threads.push_back(search_threads_.emplace_back(std::make_unique<env::ThreadExecutor>("flux-search")).get());
  for (const auto& loop : loops_) {
    loops.push_back(loop.get());
    side_threads.push_back(side_threads_.emplace_back(std::make_unique<env::ThreadExecutor>("flux-reads")).get());
  }
  FLUX_TRY(
      node_,
      node::Node::start(
          with_operations(
              {.fs = fs_,
               .network = certificates_->peer_network(),
               .loops = std::move(loops),
               .log_executor = *log_executor_,
               .log_staging = *log_staging_,
               .housekeeping = *housekeeping_,
               .background = *background_,
               .side_threads = std::move(side_threads),
               .entropy = system_entropy(),
               .memory_used = measure_heap,
               .waiting_bytes = &waiting_bytes_,
               .fatal = std::move(failed),
               .on_broadcast = [this](size_t loop, std::string_view message) { return resp_->receive(loop, message); },
               .requests = requests_.get(),
               .scripting = {.make_engine =
                                 [this, compiled = std::make_shared<lua::CompiledTexts>()] {
                                   return server::resp::make_script_engine(
                                       access_.get(), [this]() -> auto& { return resp_->pubsub(); }, compiled);
                                 },
                             .thread = script_executor_.get(),
                             .spare_engines = spare_engines_},
               .search_threads = std::move(search_threads),
               .meter = meter_.get(),
               .watch_loop = &watch_loop_,
               .on_door_call = [this](
                                   NodeId from, std::string request,
                                   api::CallDone done) { resp_->on_call(from, std::move(request), std::move(done)); }},
              options.node.data_dir),
          std::move(node_options), ticket ? &*ticket : nullptr));
  foreign_peers_ = std::make_unique<node::ForeignPeers>(*loops_.front(), certificates_->peer_network(),
                                                        node_->identity(), options.join, options.node.initial_cluster);
  access_ = std::make_unique<server::access::Access>(node_->users(), *login_executor_, &audit_->log());
  FLUX_RETURN_IF_ERROR(open_doors(options));
  run_threads();
  return {};
}

node::World NodeProcess::with_operations(node::World world, const std::string& data_dir) {
  world.add_details = [this](const api::SurveyRequest& request, api::NodeDetails& details) {
    if (request.audit) details.audit = audit_->log().newest();
    details.audit_problem = audit_->problem();
    node_settings_->add_details(request, details);
    for (const auto& door : etcd_) details.stores.push_back(door->clients());
  };
  // The file is written here, so that a restart right after the answer finds it. That is rare.
  world.on_settings = [this, data_dir](NodeId self, const api::StoredSettings& stored) {
    const std::optional<std::string> bytes = node_settings_->follow(self, stored);
    const Status saved = bytes ? env::write_file_atomically(fs_, data_dir, NodeSettings::kFile, *bytes) : Status();
    if (!saved.ok()) log::warn("{} -> the next start begins with older settings", saved.message());
  };
  world.on_enrolled = [this](const api::AddNode& added, const std::string& address, const Status& outcome) {
    server::access::AuditLine(&audit_->log(), loops_.front()->wall_now(), {"(the node itself)", address, {}, "peer"},
                              "node/add",
                              fmt::format("{} at {} as {}", added.name, added.peer_address, to_string(added.role)))
        .end(outcome);
  };
  world.foreign_peers = [this] { return foreign_peers_->warning(); };
  return world;
}

std::vector<server::LoopServices> NodeProcess::paced(const std::string& door,
                                                     std::vector<server::LoopServices> services) {
  for (size_t i = 0; i < services.size(); ++i) services[i].kv = &paced_[i];
  return times_.for_door(door, std::move(services));
}

Status NodeProcess::open_doors(const ProcessOptions& options) {
  server::resp::set_redis_version(options.redis_version);
  const size_t doors =
      size_t{1} + options.listen_wire.has_value() + options.listen_grpc.has_value() + options.etcd_doors.doors.size();
  const size_t fit = clients_that_fit(options.connections_max, doors);
  const size_t connections_max = std::min(options.connections_max, fit);
  std::vector<server::LoopServices> services;
  for (size_t i = 0; i < loops_.size(); ++i) {
    feeds_.push_back(std::make_unique<client::FeedHub>(
        *loops_[i], node_->kv(i),
        [&admin = node_->admin(i)](api::KeyspaceRef keyspace) { return admin.groups_of(keyspace); }));
    services.push_back({.loop = loops_[i].get(),
                        .kv = &node_->kv(i),
                        .admin = &node_->admin(i),
                        .access = access_.get(),
                        .requests = requests_.get(),
                        .feeds = feeds_[i].get(),
                        .settings = &settings_,
                        .catalog = &node_->catalog(i),
                        .default_level = &default_level_,
                        .traffic = &node_->traffic(),
                        .all_commands = &server::resp::command_table()});
    claiming_.emplace_back(*loops_[i], node_->kv(i), node_->memory_room());
    paced_.emplace_back(*loops_[i], claiming_.back(), node_->traffic());
  }
  const auto settings = visible_settings(
      options, *node_, *requests_, fit, [this]() -> server::resp::Door& { return *resp_; },
      std::bind_front(&NodeProcess::limit_clients, this));
  FLUX_TRY(resp_,
           server::resp::Door::open(
               certificates_->door_network("resp"), times_.for_door("resp", services),
               {.listen = options.listen_resp,
                .connections_max = connections_max,
                .waiting_bytes = &waiting_bytes_,
                .settings = settings,
                .owners = options.resp_cluster ? &node_->slot_owners() : nullptr,
                .event_classes = options.event_classes,
                .broadcast = [this](size_t loop, std::string_view message) { node_->broadcast(loop, message); },
                .process = {
                    .save = [this](size_t loop, api::AdminDone done) { node_->save_snapshots(loop, std::move(done)); },
                    .shut_down = [] { ::kill(::getpid(), SIGTERM); },
                    .check_memory = [this] { return node_->check_memory(); },
                    .memory_bytes_max = [this] { return node_->memory_bytes_max(); },
                    .room = node_->memory_room(),
                    .script_thread = script_executor_.get(),
                    .aggregation_thread = aggregation_executor_.get(),
                    .changed_settings = [this] { return node_settings_->changed_by_config_set(); }},
                .sentinel = sentinel_options(options),
                .listen_sentinel = options.listen_sentinel,
                .nodes = {.self = node_->identity().node,
                          .others = std::bind_front(&node::Node::other_nodes, node_.get()),
                          .call = std::bind_front(&node::Node::call_door, node_.get()),
                          .multicast = std::bind_front(&node::Node::multicast, node_.get()),
                          .call_behind_messages = std::bind_front(&node::Node::call_door_behind_messages, node_.get()),
                          .is_shut_out = [this] { return node_->admin(0).is_shut_out(); }},
                .hides_cluster = options.hides_cluster,
                .idle_timeout = options.resp_idle_timeout}));
  node_settings_->attach(settings, *node_, fit);
  FLUX_TRY(http_, server::http::Door::open(
                      certificates_->door_network("http", {"http/1.1", "http/1.0"}), paced("http", services),
                      {.listen = options.listen_http,
                       .connections_max = std::min(server::http::DoorOptions().connections_max, fit),
                       .waiting_bytes = &waiting_bytes_,
                       .room = node_->memory_room(),
                       .extra_metrics =
                           [this](std::vector<prometheus::MetricFamily>& families) {
                             add_process_metrics(families, node_->stats(), resp_->stats());
                             add_loop_metrics(families, loops_);
                             add_doors(families);
                             certificates_->add_metrics(families);
                           },
                       .host_names = options.http_hosts}));
  if (options.listen_wire) {
    const node::Identity& identity = node_->identity();
    FLUX_TRY(wire_,
             server::wire::Door::open(
                 certificates_->door_network("wire"), paced("wire", services), node_->cluster_map(),
                 {.listen = *options.listen_wire,
                  .connections_max = connections_max,
                  .waiting_bytes = &waiting_bytes_,
                  .self = {.cluster = identity.cluster,
                           .node = identity.node,
                           .name = identity.name,
                           .peer_address = {},
                           .starts = {}},
                  .gateways = options.gateways,
                  .scripts = {.load = std::bind_front(&server::resp::Door::load_script, resp_.get()),
                              .flush = std::bind_front(&server::resp::Door::flush_scripts, resp_.get()),
                              .change_libraries = std::bind_front(&server::resp::Door::change_libraries, resp_.get())},
                  .make_relay_host = [this](env::Loop& loop) { return resp_->make_relay_host(loop); }}));
  }
  FLUX_RETURN_IF_ERROR(open_etcd_doors(options, services, connections_max));
  if (!options.listen_grpc) return {};
  // This door opens last, so that its default port never takes one that the operator has chosen for another door.
  auto grpc = server::grpc::open(
      certificates_->door_network("grpc", {"h2"}), paced("grpc", services),
      {.listen = *options.listen_grpc, .connections_max = connections_max, .waiting_bytes = &waiting_bytes_});
  if (!grpc.ok() && !options.needs_grpc) {
    log::warn("{} -> this node runs without gRPC; choose another port for it with --listen-grpc",
              grpc.status().message());
    node_->withdraw(api::protocol::kGrpc);
    return {};
  }
  FLUX_TRY(grpc_, std::move(grpc));
  return {};
}

Status NodeProcess::open_etcd_doors(const ProcessOptions& options, const std::vector<server::LoopServices>& services,
                                    size_t connections_max) {
  const EtcdDoors& wanted = options.etcd_doors;
  if (!wanted.doors.empty()) json_executor_ = std::make_unique<env::ThreadExecutor>("flux-json");
  const auto add_node_metrics = [this, metrics = std::make_shared<EtcdNodeMetrics>()](
                                    server::http::MetricsBuilder& builder) { metrics->add(builder, node_->stats()); };
  std::map<std::string, server::etcd::Door*> by_store;
  for (const auto& [address, keyspace, has_tls] : wanted.doors) {
    server::etcd::Door*& door = by_store[keyspace];
    if (door == nullptr) {
      etcd_.push_back(
          server::etcd::Door::open(services, {.keyspace = keyspace,
                                              .tuning = wanted.tuning,
                                              .cluster = node_->identity().cluster.value() ^ fnv1a(keyspace),
                                              .node = node_->identity().node,
                                              .has_tls = wanted.advertised.at(keyspace).has_tls,
                                              .peers_have_tls = options.tls.peers.has_value(),
                                              .trusts_network = wanted.trusts_network,
                                              .connections_max = connections_max,
                                              .waiting_bytes = &waiting_bytes_,
                                              .hashing = login_executor_.get(),
                                              .converting = json_executor_.get(),
                                              .add_node_metrics = add_node_metrics}));
      door = etcd_.back().get();
    }
    FLUX_TRY(const env::Address local, door->serve(certificates_->etcd_network(has_tls), address, has_tls));
    log::info("etcd's API for {} at {}", keyspace, local.to_string());
  }
  for (const EtcdDoors::Door& port : wanted.pages)
    FLUX_RETURN_IF_ERROR(
        by_store.at(port.keyspace)->serve_pages(certificates_->etcd_network(port.has_tls), port.address));
  return {};
}

void NodeProcess::limit_clients(size_t count) {
  resp_->set_connections_max(count);
  if (wire_ != nullptr) wire_->set_connections_max(count);
  if (grpc_ != nullptr) grpc_->set_connections_max(count);
}

void NodeProcess::add_doors(std::vector<prometheus::MetricFamily>& families) const {
  server::http::MetricsBuilder builder;
  times_.add_metric("fluxkv_request_duration_seconds", builder);
  builder.counter("fluxkv_failed_logins_total", "Logins with a wrong user or secret, at all doors.",
                  static_cast<double>(access_->failed_logins()));
  builder.gauge("fluxkv_audit_file_failing", "1 while lines of the audit stream wait for their file.",
                audit_->problem().empty() ? 0 : 1);
  if (requests_->tracer() != nullptr) {
    builder.counter("fluxkv_spans_dropped_total", "Spans of traces that the collector did not take.",
                    static_cast<double>(requests_->tracer()->dropped()));
  }
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
  if (wire_ != nullptr) {
    const server::wire::DoorStats stats = wire_->stats();
    add_door_metrics(families, "wire", stats.connections, stats.requests, stats.errors);
  }
  if (grpc_ != nullptr) {
    const rpc::ServerStats stats = grpc_->stats();
    add_door_metrics(families, "grpc", stats.connections, stats.calls, stats.errors);
  }
}

void NodeProcess::run_threads() {
  for (size_t i = 0; i < loops_.size(); ++i) {
    loops_[i]->gather_wake_ups();
    threads_.emplace_back([loop = loops_[i].get()] { loop->run(); });
    pthread_setname_np(threads_.back().native_handle(), fmt::format("flux-worker-{}", i).c_str());
  }
  threads_.emplace_back([this] { watch_loop_.run(); });
  pthread_setname_np(threads_.back().native_handle(), "flux-watch");
}

void NodeProcess::stop_threads() {
  for (const auto& loop : loops_) loop->stop();
  watch_loop_.stop();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
  script_executor_.reset();  // a script may use the RESP door
  aggregation_executor_.reset();
  spare_engines_->close();
}

Status NodeProcess::reset_password(const std::string& user, const std::string& hash) {
  const auto changed = std::make_shared<std::promise<Status>>();
  std::future<Status> outcome = changed->get_future();
  loops_.front()->post([this, changed, user, hash] {
    access_->change_user(
        *loops_.front(), node_->admin(0), {"(the owner of the data directory)", "local", {}, "reset-password"}, user,
        {"on", "resetpass", "#" + hash}, [changed](Status status) { changed->set_value(std::move(status)); },
        server::access::Access::Exists::kYes);
  });
  return outcome.get();
}

// The answers name the new leaders, so gateways and clients soon write elsewhere.
static void await_last_writes(const server::wire::Door& door, std::chrono::steady_clock::time_point takes_until,
                              std::chrono::steady_clock::time_point until) {
  uint64_t begun = door.stats().writes_begun;
  for (uint64_t ended = 0;
       door.stats().connections != 0 && ended < begun && std::chrono::steady_clock::now() < until;) {
    ended = door.stats().writes_ended;
    std::this_thread::sleep_for(Millis(250));
    if (std::chrono::steady_clock::now() < takes_until) begun = door.stats().writes_begun;
  }
}

Status NodeProcess::shut_down() {
  std::vector<std::future<void>> doors;
  // Returns the task by which a door tells that its last client has gone, which may be after the wait for it.
  const auto await_door = [&doors] {
    const auto ended = std::make_shared<std::promise<void>>();
    doors.push_back(ended->get_future());
    return [ended] { ended->set_value(); };
  };
  for (const auto& door : etcd_) door->drain(await_door());
  std::promise<void> drained;
  loops_.front()->post([this, &drained, grpc_ended = await_door()] {
    resp_->stop_accepting();
    if (wire_ != nullptr) wire_->stop_accepting();
    grpc_ != nullptr ? grpc_->drain(grpc_ended) : grpc_ended();
    node_->drain([&drained] { drained.set_value(); });
  });
  drained.get_future().wait();
  // Until now, the HTTP port has told probes that the node is stopping.
  loops_.front()->post([this, resp_ended = await_door(), http_ended = await_door()] {
    resp_->finish(resp_ended);
    http_->finish(http_ended);
  });
  const auto takes_until = std::chrono::steady_clock::now() + kLastAnswers;
  const auto until = takes_until + node_settings_->request_timeout();
  for (const std::future<void>& each : doors) each.wait_until(until);
  if (wire_ != nullptr) await_last_writes(*wire_, takes_until, until);
  stop_threads();
  resp_.reset();
  http_.reset();
  wire_.reset();
  grpc_.reset();
  etcd_.clear();
  log_executor_.reset();  // its thread, if it has one, first finishes all tasks
  log_staging_.reset();
  housekeeping_.reset();
  background_.reset();
  login_executor_.reset();
  json_executor_.reset();
  side_threads_.clear();
  search_threads_.clear();
  return node_->close();
}

}  // namespace flux::main
