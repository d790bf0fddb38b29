#include "main/gateway.h"

#include <pthread.h>

#include <future>
#include <thread>

#include "base/entropy.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/posix_fs.h"
#include "env/posix/tcp_network.h"
#include "gateway/routes.h"
#include "main/audit_writer.h"
#include "main/descriptors.h"
#include "main/door_times.h"
#include "main/etcd_agent.h"
#include "main/heap.h"
#include "main/live_settings.h"
#include "main/service_manager.h"
#include "main/signals.h"
#include "main/tracing.h"
#include "observe/request_log.h"
#include "server/http/door.h"
#include "server/resp/door.h"

namespace flux::main {
namespace {

// With the default --drain-delay, these are the 30 seconds after which Kubernetes kills a process.
constexpr std::chrono::seconds kFinishTime(23);
constexpr std::chrono::seconds kFlushTime(2);

// A gateway stores no data, so only a container limits its memory.
std::shared_ptr<MemoryRoom> room_in(std::optional<uint64_t> container_bytes) {
  if (!container_bytes) return nullptr;
  auto room = std::make_shared<MemoryRoom>([limit = *container_bytes] { return measure_heap(limit); }, true);
  room->set_ceiling(*container_bytes / 4 * 3);
  return room;
}

class GatewayProcess {
 public:
  explicit GatewayProcess(const GatewayOptions& options) : options_(options), shared_(options.gateway) {}
  ~GatewayProcess();

  Status start();
  void reload_certificates() { certificates_->reload(); }
  // Tells load balancers to send no more. The gateway still serves.
  void begin_draining() {
    shared_.lifecycle.is_draining = true;
    if (etcd_ != nullptr) etcd_->deregister();
  }
  // Closes the ports, and waits until the requests under way are answered and their spans sent.
  void finish();

 private:
  Result<upstream::InvokerOptions> open_grpc_networks();
  Status open_doors();
  Status start_discovery();
  void add_metrics(std::vector<prometheus::MetricFamily>& families) const;
  // Runs `step` on the first loop. The future is ready once the step has run the task that it gets.
  std::future<void> begin_step(absl::AnyInvocable<void(env::Task done)> step);

  const GatewayOptions& options_;
  std::unique_ptr<AuditWriter> audit_;
  env::PosixFs fs_;
  env::TcpNetwork network_;
  std::shared_ptr<env::Network> cluster_network_;
  GrpcNetwork grpc_to_nodes_;
  GrpcNetwork grpc_to_others_;
  std::unique_ptr<Certificates> certificates_;
  ByteBudget waiting_bytes_{1_GiB};  // of all clients
  gateway::Shared shared_;
  DoorTimes times_;
  std::vector<std::unique_ptr<env::EpollLoop>> loops_;
  std::unique_ptr<observe::RequestLog> requests_;
  std::unique_ptr<server::http::Door> http_;
  std::unique_ptr<server::resp::Door> resp_;  // null: there is no --listen-resp
  std::vector<std::unique_ptr<gateway::Worker>> workers_;
  std::unique_ptr<EtcdAgent> etcd_;  // null: there is no --etcd
  std::vector<std::thread> threads_;
};

GatewayProcess::~GatewayProcess() {
  for (const auto& loop : loops_) loop->stop();
  for (std::thread& thread : threads_) thread.join();
  etcd_.reset();
  // Tasks and requests hold connections, which use their doors: these go last.
  for (const auto& loop : loops_) loop->drop_tasks();
  workers_.clear();
  resp_.reset();
  http_.reset();
  requests_.reset();
  for (const auto& loop : loops_) loop->drop_tasks();
}

Status GatewayProcess::start() {
  FLUX_TRY(audit_, AuditWriter::open(options_.gateway.client.name, options_.audit_file));
  shared_.audit = &audit_->log();
  FLUX_TRY(certificates_, Certificates::open(fs_, network_, options_.tls));
  FLUX_TRY(cluster_network_, client::open_network(options_.cluster_tls));
  FLUX_TRY(const upstream::InvokerOptions calls, open_grpc_networks());
  for (size_t i = 0; i < options_.workers; ++i) loops_.push_back(std::make_unique<env::EpollLoop>());
  FLUX_TRY(std::unique_ptr<observe::Tracer> tracer, open_tracer(*loops_.front(), options_.traces));
  requests_ = std::make_unique<observe::RequestLog>(std::move(tracer));
  for (const auto& loop : loops_) {
    workers_.push_back(std::make_unique<gateway::Worker>(*loop, *cluster_network_, calls, shared_, requests_.get(),
                                                         Rng(system_entropy())));
  }
  FLUX_RETURN_IF_ERROR(open_doors());
  if (options_.etcd) FLUX_RETURN_IF_ERROR(start_discovery());
  log::info("listening: HTTP {}{}", http_->local().to_string(),
            resp_ != nullptr ? ", RESP " + resp_->local().to_string() : "");
  for (const auto& loop : loops_) {
    const std::string name = fmt::format("flux-worker-{}", threads_.size());
    pthread_setname_np(threads_.emplace_back([&loop] { loop->run(); }).native_handle(), name.c_str());
  }
  return {};
}

Result<upstream::InvokerOptions> GatewayProcess::open_grpc_networks() {
  const client::TlsFiles& files = options_.cluster_tls;
  FLUX_RETURN_IF_ERROR(grpc_to_nodes_.open({.certificate = {files.certificate, "--cluster-tls-cert"},
                                            .key = {files.key, "--cluster-tls-key"},
                                            .authorities = {files.ca, "--cluster-tls-ca"}}));
  FLUX_RETURN_IF_ERROR(grpc_to_others_.open({.authorities = {options_.upstream_ca, "--upstream-ca"}}));
  return upstream::InvokerOptions{.to_nodes = grpc_to_nodes_.transport(),
                                  .to_others = grpc_to_others_.transport(),
                                  .timeout = options_.gateway.client.request_timeout,
                                  .proto_set = options_.proto_set};
}

Status GatewayProcess::start_discovery() {
  const auto tell_workers = [this](const discovery::Services& services) {
    for (size_t i = 0; i < loops_.size(); ++i) {
      loops_[i]->post([this, i, services] { workers_[i]->set_discovered(services); });
    }
  };
  // The names of gateways need not be unique, so the address names the instance.
  const std::string address = options_.advertise_http.to_string();
  const discovery::Instance self{
      .service = std::string(discovery::kGatewayService), .name = address, .address = address};
  FLUX_TRY(etcd_, EtcdAgent::start(*options_.etcd, {self}, tell_workers));
  return {};
}

Status GatewayProcess::open_doors() {
  const size_t connections_max =
      std::min(options_.connections_max, clients_that_fit(options_.connections_max, options_.listen_resp ? 2 : 1));
  std::vector<server::LoopServices> services;
  for (const auto& worker : workers_) services.push_back(worker->services());
  const std::shared_ptr<MemoryRoom> room = room_in(options_.container_bytes);
  if (room != nullptr) waiting_bytes_.fit_into(room->ceiling());
  FLUX_TRY(http_, server::http::Door::open(certificates_->door_network("http", {"http/1.1", "http/1.0"}),
                                           times_.for_door("http", services),
                                           {.listen = options_.listen_http,
                                            .connections_max = connections_max,
                                            .waiting_bytes = &waiting_bytes_,
                                            .room = room,
                                            .extra_metrics = [this](auto& families) { add_metrics(families); },
                                            .operations = &gateway::operations(),
                                            .idle_timeout = options_.idle_timeout,
                                            .spare_connections = 64,
                                            .guards_browsers = false}));
  if (!options_.listen_resp) return {};
  server::resp::set_redis_version(options_.redis_version);
  const auto shown = [](const char* name, std::string value) {
    return server::resp::Setting{.name = name, .get = [value = std::move(value)] { return value; }, .prepare = nullptr};
  };
  FLUX_TRY(resp_, server::resp::Door::open(
                      certificates_->door_network("resp"), times_.for_door("resp", services),
                      {.listen = *options_.listen_resp,
                       .connections_max = connections_max,
                       .waiting_bytes = &waiting_bytes_,
                       .settings = {shown("port", std::to_string(options_.listen_resp->port)),
                                    shown("maxclients", std::to_string(connections_max)), shown("save", ""),
                                    shown("databases", "16"), shown("appendonly", "yes"),
                                    shown("timeout", idle_seconds(options_.resp_idle_timeout))},
                       .process = {.room = room},
                       .sentinel = {.name = options_.sentinel_name},
                       .first_client_id = server::resp::first_client_id_from(system_entropy()),
                       .idle_timeout = options_.resp_idle_timeout}));
  return {};
}

void GatewayProcess::add_metrics(std::vector<prometheus::MetricFamily>& families) const {
  server::http::MetricsBuilder builder;
  const auto number = [](uint64_t value) { return static_cast<double>(value); };
  builder.gauge("fluxkv_gateway_connections", "Open connections.", number(http_->connections()), {{"door", "http"}});
  if (resp_ != nullptr) {
    const server::resp::DoorStats resp = resp_->stats();
    builder.gauge("fluxkv_gateway_connections", "Open connections.", number(resp.connections), {{"door", "resp"}});
    builder.counter("fluxkv_gateway_resp_commands_total", "RESP commands received.", number(resp.commands));
    builder.counter("fluxkv_gateway_resp_errors_total", "RESP commands answered with an error.", number(resp.errors));
  }
  times_.add_metric("fluxkv_gateway_request_duration_seconds", builder);
  builder.counter("fluxkv_gateway_spans_dropped_total", "Spans of traces that the collector did not take.",
                  number(requests_->has_traces() ? requests_->tracer()->dropped() : 0));
  if (etcd_ != nullptr) {
    builder.gauge("fluxkv_gateway_discovery_age_seconds", "Time for which the gateway has not followed etcd.",
                  std::chrono::duration<double>(etcd_->services_age()).count());
  }
  std::vector<upstream::UpstreamStats> upstreams;
  for (const auto& worker : workers_) std::ranges::move(worker->invoker().stats(), std::back_inserter(upstreams));
  std::vector<const gateway::Stats*> stats;
  for (const auto& worker : workers_) stats.push_back(&worker->stats());
  gateway::Stats::add_metrics(stats, upstreams, builder);
  for (prometheus::MetricFamily& family : builder.take()) families.push_back(std::move(family));
  certificates_->add_metrics(families);
}

std::future<void> GatewayProcess::begin_step(absl::AnyInvocable<void(env::Task)> step) {
  std::promise<void> promise;
  std::future<void> future = promise.get_future();
  loops_.front()->post([step = std::move(step), promise = std::move(promise)]() mutable {
    step([promise = std::move(promise)]() mutable { promise.set_value(); });
  });
  return future;
}

void GatewayProcess::finish() {
  const auto until = std::chrono::steady_clock::now() + kFinishTime;
  const std::future<void> http = begin_step([this](env::Task done) { http_->finish(std::move(done)); });
  const std::future<void> resp = begin_step([this](env::Task done) {
    if (resp_ == nullptr) return done();
    resp_->stop_accepting();
    resp_->finish(std::move(done));
  });
  if (http.wait_until(until) != std::future_status::ready || resp.wait_until(until) != std::future_status::ready) {
    log::warn("some requests are not finished after {} seconds -> their connections are closed", kFinishTime.count());
  }
  if (!requests_->has_traces()) return;
  begin_step([this](env::Task done) { requests_->tracer()->flush(std::move(done)); }).wait_for(kFlushTime);
}

}  // namespace

Status run_gateway(const GatewayOptions& options) {
  Signals signals(Signals::HangUp::kIsReported);
  GatewayProcess process(options);
  FLUX_RETURN_IF_ERROR(process.start());
  notify_ready();
  int signal = signals.wait();
  for (; signal == SIGHUP; signal = signals.wait()) process.reload_certificates();
  notify_stopping();
  // Ctrl-C comes from a person, and no load balancer has to notice first.
  const Micros delay = signal == SIGTERM ? options.drain_delay : Micros();
  log::info("signal {} -> not ready; the ports close in {} ms", signal, delay / Millis(1));
  process.begin_draining();
  std::this_thread::sleep_for(delay);
  process.finish();
  return {};
}

}  // namespace flux::main
