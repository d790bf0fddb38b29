// The command families of fluxctl. Each function adds the commands of one family to the command line; the chosen
// command is stored in `run`.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "tool/common.h"
#include "tool/wait.h"

namespace flux::main::ctl {

using client::http;
using client::HttpReply;
using client::parse_endpoints;
using tool::Common;
using tool::escape;
using tool::Format;
using tool::Login;
using tool::Obstacle;
using tool::print_table;
using tool::RespClient;
using tool::RespReply;
using tool::Socket;
using tool::wait_until;

// The chosen command, which main() runs after parsing. If it returns an error, the error is printed and the exit code
// is 1.
using Run = std::function<Status()>;

void add_status_commands(CLI::App& app, const Common& common, Run& run);
void add_health_command(CLI::App& app, const Common& common, Run& run);
void add_doctor_command(CLI::App& app, const Common& common, Run& run);
void add_slow_command(CLI::App& app, const Common& common, Run& run);
void add_txn_commands(CLI::App& app, const Common& common, Run& run);
void add_cluster_commands(CLI::App& app, const Common& common, Run& run);
void add_can_stop_command(CLI::App& family, const Common& common, Run& run);
void add_audit_command(CLI::App& app, const Common& common, Run& run);
void add_user_commands(CLI::App& app, const Common& common, Run& run);
void add_setting_commands(CLI::App& app, const Common& common, Run& run);
void add_quota_commands(CLI::App& app, const Common& common, Run& run);
void add_etcd_commands(CLI::App& app, const Common& common, Run& run);
void add_debug_commands(CLI::App& app, const Common& common, Run& run);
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
// Adds a command for each row of admin/changes.h that has none yet. REQUIRES: all families are added.
void add_other_changes(CLI::App& app, const Common& common, Run& run);

}  // namespace flux::main::ctl
