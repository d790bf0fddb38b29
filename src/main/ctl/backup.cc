// The commands of the family backup: status and forget.
#include <fmt/core.h>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status show_backups(const Common& common) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/cluster/backups", ""));
  FLUX_TRY(const json::object answer, parse_object(body));
  if (common.format() == Format::kJson) return fmt::print("{}\n", json::serialize(answer)), Status();
  Rows rows{{"REPOSITORY", "KIND", "COMPLETE AT", "AGE", "PLACE"}};
  for (const json::value& each : list(answer, "backups")) {
    const json::object& backup = each.as_object();
    const WallMillis complete(number(backup, "complete_at_ms"));
    const bool has_cut = complete != WallMillis();
    rows.push_back({text(backup, "repository"), flag(backup, "continuous") ? "continuous" : "single",
                    has_cut ? date_time_text(complete) : "not yet",
                    has_cut ? human_duration(static_cast<double>(number(backup, "age_ms")) / 1000) : "-",
                    escape(text(backup, "place"))});
  }
  rows.size() > 1 ? print_table(rows) : fmt::print("No agent has reported a backup; see 'fluxkv backup --help'.\n");
  if (const json::value* const restoring = answer.if_contains("restoring"); restoring && !restoring->is_null()) {
    fmt::print(
        "A whole restore from repository {} has begun. If its program has ended, repeat its command, or run "
        "'fluxkv restore --cancel'.\n",
        text(answer, "restoring"));
  }
  return {};
}

}  // namespace

void add_backup_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("backup", "Show the backups that agents have reported");
  family.require_subcommand(1);
  add_command(family, run, "status", "Show how old each backup is", [&common] { return show_backups(common); });
  auto repository = std::make_shared<std::string>();
  const auto forget = [&common, repository] {
    json::object body;
    if (!repository->empty()) body["repository"] = *repository;
    return change(common, "backup/forget", std::move(body), {}, "forgotten; an agent that still runs reports again");
  };
  add_command(family, run, "forget", "End the alarm of an agent that is gone, and keep no log for it", forget)
      ->add_option("repository", *repository, "Its id in 'fluxctl backup status'; default: all");
}

}  // namespace flux::main::ctl
