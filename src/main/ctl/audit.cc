// The command audit: the newest lines of the audit streams of all nodes.
#include <fmt/format.h>

#include "admin/operations.h"
#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status print_audit(const Common& common, size_t count) {
  FLUX_TRY(auto all, tool::get_view<admin::AuditStream>(common, "/cluster/audit"));
  all.events.resize(std::min(count, all.events.size()));
  Rows rows = {{"TIME", "NODE", "USER", "FROM", "DOOR", "OUTCOME", "COUNT", "ACT"}};
  for (const auto& [node, event] : all.events) {
    rows.push_back({date_time_text(event.at), escape(node), event.user, event.address, event.door, event.outcome,
                    cell(event.count), event.action + (event.details.empty() ? "" : " ") + event.details});
  }
  common.format() == Format::kJson ? void(show_json(admin::to_json(all))) : print_table(rows);
  return check_none_is_missing(all.missing_nodes);
}

}  // namespace

void add_audit_command(CLI::App& app, const Common& common, Run& run) {
  const auto count = std::make_shared<size_t>(50);
  add_command(app, run, "audit",
              "Show who has changed or exported what, the newest first, as far as the nodes remember",
              [&common, count] { return print_audit(common, *count); })
      ->add_option("--count", *count, "How many lines to show")
      ->capture_default_str();
}

}  // namespace flux::main::ctl
