// The commands replication mode, copies and status.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/values.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

constexpr Millis kReplicationPoll{50};
constexpr Millis kModeWait{30'000};
// A wait that takes longer says what it waits for.
constexpr Millis kQuietWait{3'000};

struct ReplicationFlags {
  std::string mode;
  std::string fence_after = "0";
  bool is_forced = false;
  uint64_t copies = 0;
  bool waits = false;
  ChangeOptions change;
};

Result<json::object> get_replication(const Common& common) {
  FLUX_TRY(const std::string body, ask(common, "GET", "/cluster/replication", ""));
  return parse_object(body);
}

// Polls until `obstacle` finds none in the status, and returns that status. kTimeout names the last obstacle.
Result<json::object> await_replication(const Common& given, std::optional<Millis> limit,
                                       const std::function<std::string(const json::object&)>& obstacle) {
  FLUX_TRY(const Common common, learning_nodes(given));
  const auto began = std::chrono::steady_clock::now();
  for (std::string told;;) {
    Result<json::object> status = get_replication(common);
    const std::string why = status.ok() ? obstacle(*status) : status.status().message();
    if (why.empty() || (!status.ok() && !limit)) return status;
    const auto waited = std::chrono::steady_clock::now() - began;
    if (limit && waited >= *limit) return Status(ErrorCode::kTimeout, why);
    if (waited >= kQuietWait && std::exchange(told, why) != why) fmt::print(stderr, "Waiting: {}.\n", why);
    std::this_thread::sleep_for(waited < kQuietWait ? kReplicationPoll : 10 * kReplicationPoll);
  }
}

// Of the cluster or of a group.
std::string mode_text(const json::object& holder) {
  const uint64_t fence_ms = number(holder, "fence_after_ms");
  return text(holder, "mode") + (fence_ms == 0 ? "" : fmt::format(", fence {}s", static_cast<double>(fence_ms) / 1000));
}

// --- Mode ------------------------------------------------------------------------------------------------------------

std::string obstacle_to_mode(const json::object& status, uint64_t old_revision) {
  const uint64_t revision = number(status, "mode_revision");
  if (revision <= old_revision) return "the node has not applied the change";
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    if (number(group, "leader") == 0) return fmt::format("group {} has no leader", text(group, "id"));
    if (number(group, "mode_revision") >= revision) continue;
    return fmt::format("group {} has not committed it, and needs a standby that has caught up", text(group, "id"));
  }
  return "";
}

Status set_mode(const Common& common, const ReplicationFlags& flags) {
  const std::optional<Micros> fence = parse_duration(flags.fence_after);
  if (!fence) {
    return {ErrorCode::kInvalidArgument,
            fmt::format("--fence-after: '{}' is not a time like 10s or 2m", escape(flags.fence_after))};
  }
  json::object body{
      {"mode", flags.mode}, {"fence_after_ms", std::chrono::ceil<Millis>(*fence).count()}, {"force", flags.is_forced}};
  if (flags.change.expect != 0) body["expected_config"] = flags.change.expect;
  FLUX_TRY(const json::object before, get_replication(common));
  FLUX_TRY(const std::string answer, ask(common, "POST", "/cluster/replication/mode", json::serialize(body)));
  const Result<json::object> after = await_replication(common, kModeWait, [&](const json::object& status) {
    return obstacle_to_mode(status, number(before, "mode_revision"));
  });
  if (!after.ok()) {
    return {ErrorCode::kTimeout,
            fmt::format("the mode is stored, but not in effect: {}. The groups go on trying; see 'fluxctl replication "
                        "status'. If their standbys are lost, repeat the command with --force",
                        after.status().message())};
  }
  return report_change(common, answer, flags.change, fmt::format("All groups have the mode {}.", mode_text(*after)));
}

// --- Status ----------------------------------------------------------------------------------------------------------

std::string obstacle_to_streaming(const json::object& status) {
  uint64_t standbys = 0, readers = 0;
  for (const json::value& node : list(status, "nodes")) {
    if (text(node.as_object(), "role") == "standby") ++standbys;
    if (text(node.as_object(), "role") == "reader") ++readers;
  }
  const uint64_t wanted = std::min(standbys, number(status, "standby_copies"));
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    if (number(group, "leader") == 0) return fmt::format("group {} has no leader", text(group, "id"));
    uint64_t counted = 0;
    for (const json::value& value : list(group, "copies")) {
      const json::object& copy = value.as_object();
      if (flag(copy, "counts")) ++counted;
      if (text(copy, "state") == "streaming") continue;
      return fmt::format("the copy of group {} on {} has the state {}", text(group, "id"),
                         node_name(status, number(copy, "node")), text(copy, "state"));
    }
    if (counted < wanted || list(group, "copies").size() < wanted + readers) {
      return fmt::format("group {} lacks a copy; all standbys and readers must run", text(group, "id"));
    }
  }
  return "";
}

std::string lag_text(const json::object& copy, std::string_view name) {
  const json::value* const value = copy.if_contains(name);
  if (value == nullptr || !value->is_object()) return "-";
  const json::object& lag = value->get_object();
  if (number(lag, "entries") == 0) return "0";
  return fmt::format("{} entries, {}, {:.3f} s", number(lag, "entries"),
                     human_bytes(static_cast<double>(number(lag, "bytes"))),
                     static_cast<double>(number(lag, "age_us")) / 1e6);
}

void print_copies(const json::object& status) {
  Rows rows = {{"GROUP", "LEADER", "MODE", "COPY", "ROLE", "STATE", "COUNTS", "NOT SYNCED", "NOT APPLIED"}};
  std::vector<std::string> blocked;
  for (const json::value& each : list(status, "groups")) {
    const json::object& group = each.as_object();
    const std::string id = text(group, "id"), leader = node_name(status, number(group, "leader"));
    const std::string mode = number(group, "leader") == 0 ? "-" : mode_text(group);
    if (flag(group, "lacks_standbys")) blocked.push_back(id);
    if (list(group, "copies").empty()) rows.push_back({id, leader, mode, "-", "-", "-", "-", "-", "-"});
    for (const json::value& value : list(group, "copies")) {
      const json::object& copy = value.as_object();
      const json::object* const node = with_id(list(status, "nodes"), number(copy, "node"));
      rows.push_back({id, leader, mode, node_name(status, number(copy, "node")),
                      node != nullptr ? text(*node, "role") : "-", text(copy, "state"),
                      flag(copy, "counts") ? "yes" : "no", lag_text(copy, "synced_lag"),
                      lag_text(copy, "applied_lag")});
    }
  }
  fmt::print("mode {}; up to {} standbys for each group\n\n", mode_text(status), text(status, "standby_copies"));
  print_table(rows);
  const auto has_no_leader = [](const json::value& group) { return number(group.as_object(), "leader") == 0; };
  if (std::ranges::any_of(list(status, "groups"), has_no_leader)) {
    fmt::print("\nNo leader answers for some groups. If the voters are lost, see 'fluxctl promote --force'.\n");
  }
  if (blocked.empty()) return;
  fmt::print(
      "\nThese groups refuse writes and linearizable reads: {}. Start their standbys, or go on without them:\n"
      "    fluxctl replication mode async --force\n",
      fmt::join(blocked, ", "));
}

Status show_replication(const Common& common, const ReplicationFlags& flags) {
  FLUX_TRY(const json::object status,
           flags.waits ? await_replication(common, std::nullopt, obstacle_to_streaming) : get_replication(common));
  common.format() == Format::kJson ? fmt::print("{}\n", json::serialize(status)) : print_copies(status);
  return {};
}

}  // namespace

void add_replication_commands(CLI::App& app, const Common& common, Run& run) {
  auto flags = std::make_shared<ReplicationFlags>();
  CLI::App& family = *app.add_subcommand("replication", "Show and change how groups are copied to standbys");
  family.require_subcommand(1);

  add_command(family, run, "status", "Show the state and the lag of each copy on a standby or reader",
              [&common, flags] { return show_replication(common, *flags); })
      ->add_flag("--wait", flags->waits, "First wait until every group has all its copies, and they are streaming");

  CLI::App& mode =
      *add_command(family, run, "mode", "Set which standbys a commit waits for, and wait until all groups obey",
                   [&common, flags] { return set_mode(common, *flags); });
  mode.add_option("mode", flags->mode, "async: none; semi: one standby of the group; full: all of them")
      ->required()
      ->check(CLI::IsMember({"async", "semi", "full"}));
  mode.add_option("--fence-after", flags->fence_after,
                  "async: refuse writes and linearizable reads after so long without a standby's answer; 0: never")
      ->type_name("TIME")
      ->capture_default_str();
  mode.add_flag("--force", flags->is_forced, "Do not wait for the standbys that the old mode needs");
  add_change_flags(mode, flags->change, {});

  CLI::App& copies =
      *add_command(family, run, "copies", "Set on how many standbys each group has a copy", [&common, flags] {
        return change(common, "replication/copies", {{"copies", flags->copies}}, flags->change,
                      fmt::format("Each group gets copies on up to {} standbys.", flags->copies));
      });
  copies.add_option("copies", flags->copies, "Number of copies")->required();
  add_change_flags(copies, flags->change, {});
}

}  // namespace flux::main::ctl
