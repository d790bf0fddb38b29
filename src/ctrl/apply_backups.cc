// Commands about backups and restores.
#include <algorithm>

#include "ctrl/transition.h"

namespace flux::ctrl {

void Transition::begin_timeline(api::Timeline timeline) {
  std::vector<api::Timeline>& all = state_.upkeep.timelines;
  if (all.size() >= api::kTimelinesMax) state_.kept_configs.erase(all.front().id), all.erase(all.begin());
  if (timeline.cause == api::Timeline::Cause::kRecovery) renew_scrubs();
  all.push_back(std::move(timeline));
  for (auto& [repository, report] : state_.upkeep.backups) report.needs_after.clear();
}

Status on(Transition& transition, const BeginTimeline& command) {
  if (command.id == api::TimelineId()) return refuse(ErrorCode::kInvalidArgument, "a timeline needs an id");
  if (transition.state().upkeep.timelines.empty()) transition.begin_timeline({.id = command.id, .began = command.time});
  return {};
}

Status on(Transition& transition, const ReportBackup& command) {
  api::Upkeep& upkeep = transition.state().upkeep;
  if (command.report.place.size() > kReasonBytesMax ||
      command.report.needs_after.size() > transition.groups_max() + 1) {
    return refuse(ErrorCode::kTooLarge, "the report of the backup is too large");
  }
  if (command.report.timeline != upkeep.timeline()) {
    return refuse(ErrorCode::kPrecondition, "the cluster has begun another timeline");
  }
  if (!upkeep.backups.contains(command.repository) && upkeep.backups.size() >= api::kBackupReportsMax) {
    // The report of a continuous backup raises an alarm when it grows old, so it is the last to go.
    upkeep.backups.erase(std::ranges::min_element(upkeep.backups, {}, [](const auto& each) {
      return std::pair(each.second.is_continuous, each.second.reported);
    }));
  }
  upkeep.backups[command.repository] = command.report;
  return {};
}

Status on(Transition& transition, const ForgetBackups& command) {
  auto& backups = transition.state().upkeep.backups;
  if (command.repository == api::RepositoryId()) return backups.clear(), Status();
  if (backups.erase(command.repository) > 0) return {};
  return refuse(ErrorCode::kNotFound, "no backup to repository {:016x} is known", command.repository.value());
}

Status on(Transition& transition, const NoteRestore& command) {
  api::Upkeep& upkeep = transition.state().upkeep;
  const api::OpenRestore& next = command.restore;
  if (command.step != (upkeep.restore_steps | 1)) return refuse(ErrorCode::kPrecondition, "the restore has ended");
  if (upkeep.restore && next.cut == 0) return upkeep.restore->cut = 0, Status();
  if (!upkeep.restore) {
    if (!upkeep.imports.empty()) return refuse(ErrorCode::kPrecondition, "an import from Redis is under way");
    // A destination ignores a key whose version is lower than that of its copy, and a restore brings old versions.
    for (const auto& [id, plan] : transition.state().plans) {
      const auto moves = [&](const Step& step) {
        return std::holds_alternative<MoveShard>(step.task) && step.under_way() && State::is_open(plan, step);
      };
      if (plan.active() && std::ranges::any_of(plan.steps, moves)) {
        return refuse(ErrorCode::kUnavailable, "plan {} is moving a shard", id);
      }
    }
    ++upkeep.restore_steps;
    upkeep.restore = next;
    return {};
  }
  if (upkeep.restore->repository != next.repository || upkeep.restore->cut != next.cut) {
    return refuse(ErrorCode::kPrecondition, "{}",
                  upkeep.restore->cut == 0 ? "the restore is being cancelled" : "another restore is under way");
  }
  upkeep.restore->is_loading = upkeep.restore->is_loading || next.is_loading;
  upkeep.restore->loaded_through = std::max(upkeep.restore->loaded_through, next.loaded_through);
  return {};
}

Status on(Transition& transition, const EndRestore& command) {
  api::Upkeep& upkeep = transition.state().upkeep;
  if (command.step + 1 == upkeep.restore_steps && upkeep.timeline() == command.timeline) return {};  // it came twice
  if (!upkeep.restore || command.step != upkeep.restore_steps) {
    return refuse(ErrorCode::kPrecondition, "the restore has ended");
  }
  if (upkeep.restore->cut == 0 && command.timeline != api::TimelineId()) {
    return refuse(ErrorCode::kPrecondition, "the restore is being cancelled");
  }
  if (!command.users.empty()) {
    FLUX_RETURN_IF_ERROR(
        on(transition, ChangeUsers{.seen = transition.state().users.revision, .rules = command.users}));
  }
  ++upkeep.restore_steps;
  upkeep.restore.reset();
  if (command.timeline != api::TimelineId()) {
    transition.begin_timeline({.id = command.timeline, .cause = api::Timeline::Cause::kRestore, .began = command.time});
  }
  return {};
}

}  // namespace flux::ctrl
