// The commands of the family backup: status and forget.
#include <fmt/core.h>

#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status show_backups(const Common& common) {
  FLUX_TRY(const auto answer, tool::get_view<admin::Backups>(common, "/cluster/backups"));
  if (common.format() == Format::kJson) return show_json(admin::to_json(answer));
  Rows rows{{"REPOSITORY", "KIND", "COMPLETE AT", "AGE", "PLACE"}};
  for (const auto& [repository, report, age_ms] : answer.backups) {
    const bool has_cut = report.complete_at != WallMillis();
    rows.push_back({admin::hex_id(repository.value()), report.is_continuous ? "continuous" : "single",
                    has_cut ? date_time_text(report.complete_at) : "not yet",
                    has_cut ? human_duration(static_cast<double>(age_ms) / 1000) : "-", escape(report.place)});
  }
  rows.size() > 1 ? print_table(rows) : fmt::print("No agent has reported a backup; see 'fluxkv backup --help'.\n");
  if (answer.restoring) {
    fmt::print(
        "A whole restore from repository {} has begun. If its program has ended, repeat its command, or run "
        "'fluxkv restore --cancel'.\n",
        *answer.restoring);
  }
  return {};
}

}  // namespace

void add_backup_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("backup", "Show the backups that agents have reported");
  family.require_subcommand(1);
  add_command(family, run, "status", "Show how old each backup is", [&common] { return show_backups(common); });
  auto repository = std::make_shared<std::string>();
  const auto forget = [&common, repository]() -> Status {
    json::object body;
    if (!repository->empty()) body["repository"] = *repository;
    FLUX_TRY(const auto parsed, admin::parse_change(admin::change_of(api::ForgetBackups()), json::serialize(body)));
    return change(common, parsed.request, {}, "forgotten; an agent that still runs reports again");
  };
  add_command(family, run, "forget", "End the alarm of an agent that is gone, and keep no log for it", forget)
      ->add_option("repository", *repository, "Its id in 'fluxctl backup status'; default: all");
}

}  // namespace flux::main::ctl
