// A node with its threads, executors and doors. `fluxkv server` runs one, `fluxkv dev` several.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <thread>
#include <vector>

#include "base/byte_budget.h"
#include "client/feed_hub.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/posix_fs.h"
#include "env/posix/tcp_network.h"
#include "env/posix/thread_executor.h"
#include "main/audit_writer.h"
#include "main/certificates.h"
#include "main/door_times.h"
#include "main/process_options.h"
#include "node/foreign_peers.h"
#include "node/node.h"
#include "observe/request_log.h"
#include "rpc/server.h"
#include "server/claiming_kv.h"
#include "server/etcd/door.h"
#include "server/http/door.h"
#include "server/paced_kv.h"
#include "server/read_level.h"
#include "server/resp/door.h"
#include "server/wire/door.h"

namespace flux::main {

class NodeProcess {
 public:
  // Builds everything and begins to listen. `failed` is called, on any thread, if the node cannot go on.
  static Result<std::unique_ptr<NodeProcess>> start(const ProcessOptions& options,
                                                    std::function<void(const Status&)> failed);
  ~NodeProcess();

  env::Address resp_address() const { return resp_->local(); }
  env::Address http_address() const { return http_->local(); }
  std::optional<env::Address> wire_address() const {
    return wire_ != nullptr ? std::optional(wire_->local()) : std::nullopt;
  }
  std::optional<env::Address> grpc_address() const {
    return grpc_ != nullptr ? std::optional(grpc_->local()) : std::nullopt;
  }
  env::Address peer_address() const { return node_->peer_address(); }

  // Reads the files with certificates again. Open connections go on. Any thread.
  void reload_certificates() { certificates_->reload(); }

  // Switches a user on, with the password of this hash and no other. Blocks.
  Status reset_password(const std::string& user, const std::string& hash);

  // Stops accepting connections, transfers leaderships to other nodes, then stops. Blocks.
  Status shut_down();

 private:
  NodeProcess() = default;
  Status open(const ProcessOptions& options, std::function<void(const Status&)> failed);
  Status open_doors(const ProcessOptions& options);
  Status open_etcd_doors(const ProcessOptions& options, const std::vector<server::LoopServices>& services,
                         size_t connections_max);
  void limit_clients(size_t count);
  // Adds the times of all doors, and the metrics of those that can be disabled.
  void add_doors(std::vector<prometheus::MetricFamily>& families) const;
  // The services for a door whose requests wait behind it for their rate.
  std::vector<server::LoopServices> paced(const std::string& door, std::vector<server::LoopServices> services);
  // Lets the node reach the settings and the audit stream.
  node::World with_operations(node::World world, const std::string& data_dir);
  void run_threads();
  void stop_threads();

  std::unique_ptr<AuditWriter> audit_;
  std::shared_ptr<NodeSettings> node_settings_;
  env::PosixFs fs_;
  env::TcpNetwork network_;
  std::unique_ptr<Certificates> certificates_;
  std::vector<std::unique_ptr<env::EpollLoop>> loops_;
  env::EpollLoop watch_loop_;
  std::unique_ptr<env::Executor> log_executor_;
  std::unique_ptr<env::Executor> log_staging_;
  std::unique_ptr<env::Executor> housekeeping_;
  std::unique_ptr<env::Executor> background_;
  std::unique_ptr<env::Executor> login_executor_;  // hashes passwords
  std::unique_ptr<env::Executor> json_executor_;   // converts large bodies of etcd's clients
  std::unique_ptr<env::Executor> script_executor_;
  std::unique_ptr<env::Executor> aggregation_executor_;
  const std::shared_ptr<node::SpareEngines> spare_engines_ = std::make_shared<node::SpareEngines>();
  std::vector<std::unique_ptr<env::Executor>> side_threads_;  // one for each loop
  std::vector<std::unique_ptr<env::Executor>> search_threads_;
  std::map<std::string, std::string> settings_;
  server::ReadLevel default_level_;
  DoorTimes times_;
  std::unique_ptr<node::ProcessMeter> meter_;
  std::unique_ptr<observe::RequestLog> requests_;
  ByteBudget waiting_bytes_{1_GiB};  // of all clients; requests in the node outlive the doors
  std::unique_ptr<node::Node> node_;
  std::unique_ptr<node::ForeignPeers> foreign_peers_;
  std::unique_ptr<server::access::Access> access_;
  std::vector<std::unique_ptr<client::FeedHub>> feeds_;  // one for each loop
  std::deque<server::ClaimingKv> claiming_;              // likewise
  std::deque<server::PacedKv> paced_;                    // likewise
  std::unique_ptr<server::resp::Door> resp_;
  std::unique_ptr<server::http::Door> http_;
  std::unique_ptr<server::wire::Door> wire_;  // null: there is no --listen-wire
  std::unique_ptr<rpc::Server> grpc_;         // null: there is no --listen-grpc
  std::vector<std::unique_ptr<server::etcd::Door>> etcd_;
  std::vector<std::thread> threads_;
};

}  // namespace flux::main
