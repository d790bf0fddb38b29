// The commands replication mode, copies and status.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "base/values.h"
#include "main/ctl/change.h"

namespace flux::main::ctl {
namespace {

constexpr Millis kReplicationPoll{100};
constexpr Millis kModeWait{30'000};
// A wait that takes longer says what it waits for.
constexpr Millis kQuietWait{3'000};

struct ReplicationFlags {
  std::string mode;
  std::string fence_after = "0";
  bool is_forced = false;
  bool waits = false;
  ChangeOptions change;
};

using api::ReplicationStatus;

Result<ReplicationStatus> get_replication(const Common& common) {
  return tool::get_view<ReplicationStatus>(common, "/cluster/replication");
}

// Polls until `obstacle` finds none in the status, and returns that status. kTimeout names the last obstacle.
Result<ReplicationStatus> await_replication(const Common& given, std::optional<Micros> limit,
                                            const std::function<std::string(const ReplicationStatus&)>& obstacle) {
  FLUX_TRY(const Common common, learning_nodes(given));
  Result<ReplicationStatus> status = ReplicationStatus();
  FLUX_RETURN_IF_ERROR(wait_until({.pause = kReplicationPoll, .limit = limit, .quiet = kQuietWait}, [&]() -> Obstacle {
    status = get_replication(common);
    if (status.ok()) return obstacle(*status);
    return limit ? Obstacle(status.status().message()) : status.status();
  }));
  return status;
}

// Of the cluster or of a group.
std::string mode_text(const auto& holder) {
  const double fence = static_cast<double>(holder.fence_after_ms) / 1000;
  return cell(to_string(holder.mode)) + (holder.fence_after_ms == 0 ? "" : fmt::format(", fence {}s", fence));
}

std::string name_in(const ReplicationStatus& status, NodeId id) {
  const api::NodeRecord* const node = with_id(status.nodes, id);
  return id == kNobody ? "-" : node == nullptr ? cell(id) : node->name;
}

// --- Mode ------------------------------------------------------------------------------------------------------------

std::string obstacle_to_mode(const ReplicationStatus& status, uint64_t old_revision) {
  if (status.topology.mode_revision <= old_revision) return "the node has not applied the change";
  for (const api::GroupReplication& group : status.groups) {
    if (group.leader == kNobody) return fmt::format("group {} has no leader", group.group);
    if (group.mode_revision >= status.topology.mode_revision) continue;
    return fmt::format("group {} has not committed it, and needs a standby that has caught up", group.group);
  }
  return "";
}

Status set_mode(const Common& common, const ReplicationFlags& flags) {
  const std::optional<Micros> fence = parse_duration(flags.fence_after);
  if (!fence) {
    return {ErrorCode::kInvalidArgument,
            fmt::format("--fence-after: '{}' is not a time like 10s or 2m", escape(flags.fence_after))};
  }
  const api::SetMode request{.mode = *parse_replication_mode(flags.mode),
                             .fence_after_ms = static_cast<uint64_t>(std::chrono::ceil<Millis>(*fence).count()),
                             .is_forced = flags.is_forced};
  FLUX_TRY(const ReplicationStatus before, get_replication(common));
  FLUX_TRY(const std::string answer, request_change(common, request, flags.change.expect));
  const Result<ReplicationStatus> after = await_replication(common, kModeWait, [&](const ReplicationStatus& status) {
    return obstacle_to_mode(status, before.topology.mode_revision);
  });
  if (!after.ok()) {
    return {ErrorCode::kTimeout,
            fmt::format("the mode is stored, but not in effect: {}. The groups go on trying; see 'fluxctl replication "
                        "status'. If their standbys are lost, repeat the command with --force",
                        after.status().message())};
  }
  return report_change(common, answer, flags.change,
                       fmt::format("All groups have the mode {}.", mode_text(after->topology)));
}

// --- Status ----------------------------------------------------------------------------------------------------------

std::string obstacle_to_streaming(const ReplicationStatus& status) {
  int64_t standbys = 0, readers = 0;
  for (const auto& [node, role] : status.topology.roles) ++(role == api::NodeRole::kStandby ? standbys : readers);
  const int64_t wanted = std::min<int64_t>(standbys, status.topology.standby_copies);
  for (const api::GroupReplication& group : status.groups) {
    if (group.leader == kNobody) return fmt::format("group {} has no leader", group.group);
    for (const api::CopyStatus& copy : group.copies) {
      if (copy.state == api::CopyState::kStreaming) continue;
      return fmt::format("the copy of group {} on {} has the state {}", group.group, name_in(status, copy.node),
                         to_string(copy.state));
    }
    if (std::ranges::count_if(group.copies, &api::CopyStatus::counts) < wanted ||
        std::ssize(group.copies) < wanted + readers) {
      return fmt::format("group {} lacks a copy; all standbys and readers must run", group.group);
    }
  }
  return "";
}

std::string lag_text(const api::Lag& lag) {
  if (lag.entries == 0) return "0";
  return fmt::format("{} entries, {}, {:.3f} s", lag.entries, human_bytes(static_cast<double>(lag.bytes)),
                     lag.seconds());
}

void print_copies(const ReplicationStatus& status) {
  Rows rows = {{"GROUP", "LEADER", "MODE", "COPY", "ROLE", "STATE", "COUNTS", "NOT SYNCED", "NOT APPLIED"}};
  std::vector<std::string> blocked;
  for (const api::GroupReplication& group : status.groups) {
    const std::string id = cell(group.group), leader = name_in(status, group.leader);
    const std::string mode = group.leader == kNobody ? "-" : mode_text(group);
    if (group.lacks_standbys) blocked.push_back(id);
    if (group.copies.empty()) rows.push_back({id, leader, mode, "-", "-", "-", "-", "-", "-"});
    for (const api::CopyStatus& copy : group.copies) {
      const bool is_known = with_id(status.nodes, copy.node) != nullptr;
      rows.push_back({id, leader, mode, name_in(status, copy.node),
                      is_known ? cell(to_string(status.topology.role_of(copy.node))) : "-", cell(to_string(copy.state)),
                      copy.counts ? "yes" : "no", lag_text(copy.synced), lag_text(copy.applied)});
    }
  }
  fmt::print("mode {}; up to {} standbys for each group\n\n", mode_text(status.topology),
             status.topology.standby_copies);
  print_table(rows);
  if (std::ranges::count(status.groups, kNobody, &api::GroupReplication::leader) > 0) {
    fmt::print("\nNo leader answers for some groups. If the voters are lost, see 'fluxctl promote --force'.\n");
  }
  if (blocked.empty()) return;
  fmt::print(
      "\nThese groups refuse writes and linearizable reads: {}. Start their standbys, or go on without them:\n"
      "    fluxctl replication mode async --force\n",
      fmt::join(blocked, ", "));
}

Status show_replication(const Common& common, const ReplicationFlags& flags) {
  FLUX_TRY(const ReplicationStatus status,
           flags.waits ? await_replication(common, std::nullopt, obstacle_to_streaming) : get_replication(common));
  if (common.format() == Format::kJson) return show_json(admin::to_json(status));
  print_copies(status);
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
}

}  // namespace flux::main::ctl
