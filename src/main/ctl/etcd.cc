// The commands etcd status and etcd bump.
#include <fmt/format.h>

#include "admin/operations.h"
#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

Status print_etcd_stores(const Common& common) {
  FLUX_TRY(const auto found, tool::get_view<admin::EtcdStoreList>(common, "/cluster/etcd"));
  Rows rows = {{"KEYSPACE", "REVISION", "COMPACTED", "KEYS", "LEASES", "SIZE", "WATCHERS", "STATE"}};
  Status problem;
  for (const admin::EtcdStore& store : found.stores) {
    uint64_t watchers = 0;
    for (const admin::EtcdStore::Door& door : store.doors) watchers += door.watchers;
    if (!store.problem.empty()) problem = {ErrorCode::kUnavailable, store.keyspace + ": " + escape(store.problem)};
    const char* const state = !store.problem.empty() ? "no answer"
                              : store.is_importing   ? "importing"
                              : store.doors.empty()  ? "no door"
                                                     : "serving";
    rows.push_back({store.keyspace, std::to_string(store.revision), std::to_string(store.compacted), cell(store.keys),
                    cell(store.leases), human_bytes(static_cast<double>(store.bytes)), cell(watchers), state});
  }
  if (common.format() == Format::kJson) {
    FLUX_RETURN_IF_ERROR(show_json(admin::to_json(found)));
  } else {
    found.stores.empty() ? fmt::print("The cluster has no etcd store; see --listen-etcd.\n") : print_table(rows);
  }
  return problem.ok() ? check_none_is_missing(found.missing_nodes) : problem;
}

struct BumpFlags {
  admin::EtcdStoreName name;
  bool yes = false;
};

Status bump_revision(const Common& common, const BumpFlags& flags) {
  if (!flags.yes) {
    return {ErrorCode::kPrecondition,
            "a bump discards the store's history, and all its watchers must list again; add --yes to do it"};
  }
  FLUX_TRY(const std::string body, ask(common, "POST", "/etcd/bump", serialize(admin::to_json(flags.name))));
  FLUX_TRY(const auto store, admin::parse_answer(body, admin::EtcdStore()));
  if (common.format() == Format::kJson) return show_json(admin::to_json(store));
  fmt::print("The revision is {} now.\n", store.revision);
  return {};
}

}  // namespace

void add_etcd_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("etcd", "Stores for the clients of etcd")->require_subcommand(1);
  add_command(family, run, "status", "Show the stores, their sizes and their watchers",
              [&common] { return print_etcd_stores(common); });
  const auto flags = std::make_shared<BumpFlags>();
  CLI::App& bump = *add_command(family, run, "bump",
                                "Raise the revision beyond all that clients have seen, after disks were rolled back",
                                [&common, flags] { return bump_revision(common, *flags); });
  bump.add_option("store", flags->name.store, "Name of the store")->capture_default_str();
  bump.add_flag("--yes", flags->yes, "Confirm it");
}

}  // namespace flux::main::ctl
