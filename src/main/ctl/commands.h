// The command families of fluxctl. Each function adds the commands of one family to the command line; the chosen
// command is stored in `run`.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/blocking/client_network.h"
#include "client/blocking/known_nodes.h"
#include "env/net.h"
#include "env/posix/tcp_network.h"
#include "main/ctl/client.h"
#include "main/ctl/output.h"

namespace flux::main::ctl {

struct Common {
  std::string endpoints = "127.0.0.1:8379";
  std::string resp;  // empty: obtained from the endpoints
  std::string output = "table";
  double timeout_seconds = 5;
  client::TlsFiles tls;
  // Carries all connections to nodes. With --tls-ca, main() replaces it before the command runs.
  std::shared_ptr<env::Network> network = std::make_shared<env::TcpNetwork>();
  Login login;
  std::shared_ptr<client::KnownNodes> known;  // see learning_nodes()

  Format format() const { return output == "json" ? Format::kJson : Format::kTable; }
  Micros timeout() const { return Micros(static_cast<int64_t>(timeout_seconds * 1e6)); }
};

// The chosen command, which main() runs after parsing. If it returns an error, the error is printed and the exit code
// is 1.
using Run = std::function<Status()>;

void add_status_commands(CLI::App& app, const Common& common, Run& run);
void add_health_command(CLI::App& app, const Common& common, Run& run);
void add_doctor_command(CLI::App& app, const Common& common, Run& run);
void add_slow_command(CLI::App& app, const Common& common, Run& run);
void add_txn_commands(CLI::App& app, const Common& common, Run& run);
void add_cluster_commands(CLI::App& app, const Common& common, Run& run);
void add_shard_commands(CLI::App& app, const Common& common, Run& run);
void add_plan_commands(CLI::App& app, const Common& common, Run& run);
void add_upgrade_commands(CLI::App& app, const Common& common, Run& run);
void add_clock_commands(CLI::App& app, const Common& common, Run& run);
void add_recover_commands(CLI::App& app, const Common& common, Run& run);
void add_replication_commands(CLI::App& app, const Common& common, Run& run);
void add_placement_commands(CLI::App& app, const Common& common, Run& run);
void add_promote_command(CLI::App& app, const Common& common, Run& run);
void add_scrub_commands(CLI::App& app, const Common& common, Run& run);
void add_backup_commands(CLI::App& app, const Common& common, Run& run);
void add_transfer_commands(CLI::App& app, const Common& common, Run& run);
void add_data_commands(CLI::App& app, const Common& common, Run& run);
void add_index_commands(CLI::App& app, const Common& common, Run& run);
void add_watch_command(CLI::App& app, const Common& common, Run& run);
void add_history_command(CLI::App& app, const Common& common, Run& run);
void add_stream_commands(CLI::App& app, const Common& common, Run& run);
void add_wal_commands(CLI::App& app, Run& run);
void add_cert_commands(CLI::App& app, const Common& common, Run& run);
void add_bench_command(CLI::App& app, const Common& common, Run& run);
void add_verify_command(CLI::App& app, const Common& common, Run& run);
void add_chaos_command(CLI::App& app, const Common& common, Run& run);

using client::parse_endpoints;
// For a command that runs for long: returns settings whose endpoints_of() also has the other nodes of the cluster.
Result<Common> learning_nodes(Common common);
Result<std::vector<env::Address>> endpoints_of(const Common& common);
// Returns the answer's body from the first endpoint that answers and is in touch with the controller, or else from any
// that answers. An HTTP error becomes a Status with its message.
Result<std::string> ask(const Common& common, std::string_view method, std::string_view path, std::string_view body);
// The RESP addresses of the nodes: those of --resp, or else those that the nodes have announced.
Result<std::vector<env::Address>> resp_endpoints(const Common& common);
// The addresses of the wire protocol that the nodes have announced.
Result<std::vector<env::Address>> wire_endpoints(const Common& common);

}  // namespace flux::main::ctl
