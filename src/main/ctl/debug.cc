// The commands debug bundle and debug busy-keys.
#include <fmt/format.h>

#include <filesystem>
#include <thread>

#include "admin/operations.h"
#include "env/posix/posix_fs.h"
#include "main/ctl/answers.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

class Bundle {
 public:
  explicit Bundle(std::string dir) : dir_(std::move(dir)) {}

  // Stores the answer at `path`, or notes why there is none. Returns whether there was one.
  Result<bool> add(const Common& from, const std::string& path, const std::string& file) {
    const Result<std::string> body = ask(from, "GET", path, "");
    if (!body.ok()) return missing_.push_back(fmt::format("{}: {}", file, body.status().message())), false;
    FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, file, *body));
    ++files_;
    return true;
  }

  Status finish() {
    fmt::print("Wrote {} to {}.\n", tool::counted(files_, "file"), escape(dir_));
    if (missing_.empty()) return {};
    const std::string lines = fmt::format("{}", fmt::join(missing_, "\n"));
    FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "missing.txt", lines + "\n"));
    std::fflush(stdout);
    return {ErrorCode::kUnavailable, "the bundle is incomplete:\n" + lines};
  }

 private:
  const std::string dir_;
  env::PosixFs fs_;
  uint64_t files_ = 0;
  std::vector<std::string> missing_;
};

Status write_bundle(const Common& common, const std::string& dir) {
  FLUX_TRY(const api::NodeStatus first, node_status(common));
  std::error_code error;
  if (std::filesystem::exists(dir, error) && !std::filesystem::is_empty(dir, error))
    return {ErrorCode::kAlreadyExists, escape(dir) + " is not empty; name a new directory"};
  FLUX_RETURN_IF_ERROR(env::PosixFs().create_dirs(dir));
  Bundle bundle(dir);
  FLUX_RETURN_IF_ERROR(bundle.add(common, "/cluster", "cluster.json").status());
  for (const std::string view :
       {"findings", "settings", "quotas", "replication", "upgrade", "backups", "scrubs", "timelines", "samples"})
    FLUX_RETURN_IF_ERROR(bundle.add(common, "/cluster/" + view, view + ".json").status());
  for (const api::NodeRecord& node : first.nodes) {
    fmt::print(stderr, "asking {}\n", escape(node.name));
    Common one = common;
    if (node.id != first.node_id || !http_address(node).empty()) one.endpoints = http_address(node);
    // A name may have any characters, so the id names the files.
    const std::string prefix = fmt::format("node-{}-", node.id);
    FLUX_TRY(const bool answers, bundle.add(one, "/status", prefix + "status.json"));
    if (!answers) continue;
    FLUX_RETURN_IF_ERROR(bundle.add(one, "/metrics", prefix + "metrics.txt").status());
    FLUX_RETURN_IF_ERROR(bundle.add(one, "/debug/log", prefix + "log.txt").status());
  }
  return bundle.finish();
}

Status print_busy_keys(const Common& common) {
  FLUX_RETURN_IF_ERROR(ask(common, "GET", "/cluster/busy-keys", "").status());  // the nodes begin to count
  std::this_thread::sleep_for(Millis(2'000));
  FLUX_TRY(const auto found, tool::get_view<admin::BusyKeyList>(common, "/cluster/busy-keys"));
  Rows rows = {{"REQUESTS/S", "KEYSPACE", "KEY"}};
  for (const auto& key : found.keys) rows.push_back({cell(key.requests_per_second), key.keyspace, escape(key.key)});
  common.format() == Format::kJson ? void(show_json(admin::to_json(found))) : print_table(rows);
  return check_none_is_missing(found.missing_nodes);
}

}  // namespace

void add_debug_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App& family = *app.add_subcommand("debug", "Collect facts about a problem")->require_subcommand(1);
  const auto dir = std::make_shared<std::string>("fluxkv-bundle");
  add_command(family, run, "bundle",
              "Save the status, findings, settings, metrics and logs of all nodes, without secrets or values",
              [&common, dir] { return write_bundle(common, *dir); })
      ->add_option("directory", *dir, "A new directory for the files")
      ->type_name("DIR")
      ->capture_default_str();
  add_command(family, run, "busy-keys", "Show the keys with the most requests in the next two seconds",
              [&common] { return print_busy_keys(common); });
}

}  // namespace flux::main::ctl
