// The commands setting list and quota list. The rows of admin/changes.h add those that change them.
#include <fmt/format.h>

#include "admin/operations.h"
#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

struct SettingChoice {
  std::string name;
  bool all = false;
};

Status print_settings(const Common& common, const SettingChoice& choice) {
  FLUX_TRY(auto found, tool::get_view<admin::SettingList>(common, "/cluster/settings"));
  std::erase_if(found.settings, [&](const admin::SettingList::Row& row) {
    return choice.name.empty() ? !choice.all && row.state.changes.empty() : row.state.name != choice.name;
  });
  if (found.settings.empty())
    return {ErrorCode::kNotFound, fmt::format("there is no setting '{}'; see --all", escape(choice.name))};
  Rows rows = {{"SETTING", "VALUE", "FROM", "CHANGES", "NODES", "NOTE"}};
  for (const auto& [state, nodes, differs] : found.settings) {
    rows.push_back(
        {state.name, state.value.empty() ? "''" : escape(state.value), state.source,
         state.changes.empty() ? "-" : state.changes, escape(fmt::format("{}", fmt::join(nodes, ","))),
         fmt::format("{}{}{}", differs ? "differs" : "", differs && !state.note.empty() ? "; " : "", state.note)});
  }
  common.format() == Format::kJson ? void(show_json(admin::to_json(found))) : print_table(rows);
  return check_none_is_missing(found.missing_nodes);
}

Status print_quotas(const Common& common) {
  FLUX_TRY(const auto found, tool::get_view<admin::QuotaList>(common, "/cluster/quotas"));
  if (common.format() == Format::kJson) return show_json(admin::to_json(found));
  const auto size = [](uint64_t bytes) { return human_bytes(static_cast<double>(bytes)); };
  const auto count = [](uint64_t number) { return cell(number); };
  const auto of = [](auto shown, uint64_t used, uint64_t limit) {
    return shown(used) + (limit != 0 ? " of " + shown(limit) : "");
  };
  Rows rows = {{"KEYSPACE", "BYTES", "KEYS", "REQUESTS/S", "STATE"}};
  for (const api::QuotaUse& use : found.quotas) {
    const std::string state = !use.is_full() ? "has room" : use.evicts ? "evicts" : "refuses growth";
    rows.push_back({use.keyspace, of(size, use.used.bytes, use.limit.bytes), of(count, use.used.keys, use.limit.keys),
                    of(count, use.used.rate, use.limit.rate),
                    state + (use.is_complete ? "" : "; some groups or the controller have not reported")});
  }
  found.quotas.empty() ? fmt::print("No keyspace has a quota.\n") : print_table(rows);
  return {};
}

}  // namespace

void add_setting_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family =
      *app.add_subcommand("setting", "Settings that the cluster keeps for its nodes")->require_subcommand(1);
  const auto choice = std::make_shared<SettingChoice>();
  CLI::App& command =
      *add_command(family, run, "list", "Show the values in effect, where they come from, and which nodes differ",
                   [&common, choice] { return print_settings(common, *choice); });
  command.add_option("name", choice->name, "Only this setting");
  command.add_flag("--all", choice->all, "Also those that the cluster cannot store");
}

void add_quota_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("quota", "Limits of keyspaces")->require_subcommand(1);
  add_command(family, run, "list", "Show the quotas and their use", [&common] { return print_quotas(common); });
}

}  // namespace flux::main::ctl
