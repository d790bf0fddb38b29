// The command txn: the locks of transactions over groups.
#include <fmt/core.h>

#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status print_locks(const Common& common) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/cluster/locks", ""));
  FLUX_TRY(const json::object answer, parse_object(body));
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(answer)), Status();
  Rows rows = {{"TRANSACTION", "GROUP", "COORDINATOR", "SECONDS", "KEYS", "RANGES", "FIRST KEY"}};
  for (const json::value& each : list(answer, "locks")) {
    const json::object& lock = each.as_object();
    rows.push_back({text(lock, "transaction"), std::to_string(number(lock, "group")),
                    std::to_string(number(lock, "coordinator")),
                    fmt::format("{:.1f}", static_cast<double>(number(lock, "age_ms")) / 1000),
                    std::to_string(number(lock, "keys")), std::to_string(number(lock, "ranges")),
                    text(lock, "first_key").empty() ? "-" : text(lock, "first_key")});
  }
  rows.size() > 1 ? print_table(rows) : fmt::print("No group with a leader has a lock.\n");
  for (const json::value& node : list(answer, "silent_nodes")) {
    if (node.is_string()) fmt::print(stderr, "no answer from {}\n", std::string_view(node.get_string()));
  }
  return {};
}

}  // namespace

void add_txn_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* const txn = app.add_subcommand("txn", "Transactions over groups");
  txn->require_subcommand(1);
  add_command(*txn, run, "list", "List the locks that transactions hold, the oldest first",
              [&common] { return print_locks(common); });
}

}  // namespace flux::main::ctl
