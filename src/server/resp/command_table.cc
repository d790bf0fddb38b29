#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include "server/resp/command.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

Rows all_rows() {
  Rows rows = commands::data_rows();
  const size_t data_count = rows.all.size();
  for (const auto add :
       {add_access_commands,   add_client_commands,   add_cluster_commands,     add_connection_commands,
        add_function_commands, add_index_commands,    add_memory_commands,      add_process_commands,
        add_pubsub_commands,   add_scan_commands,     add_search_commands,      add_script_commands,
        add_sentinel_commands, add_server_commands,   add_slowlog_commands,     add_swap_commands,
        add_table_commands,    add_tracking_commands, add_transaction_commands, add_wait_commands}) {
    add(rows);
  }
  for (const Command& each : std::span(rows.all).subspan(data_count)) {
    FLUX_CHECK(each.needs_connection() && (each.in_script == InScript::kRuns) == (each.run_in_script != nullptr), "{}",
               each.name);
  }
  return rows;
}

}  // namespace

const commands::Table& command_table() {
  static const commands::Table kTable(all_rows());
  return kTable;
}

bool refuse_surplus(Call& call, Arguments arguments) {
  if (std::ssize(arguments) <= call.command().words_max) return false;
  call.reply_error(fmt::format("ERR unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
                               arguments[1], absl::AsciiStrToUpper(std::string(call.command().top().name))));
  return true;
}

Session& session_of(Call& call) { return static_cast<Session&>(call); }

}  // namespace flux::server::resp
