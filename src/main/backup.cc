#include "main/backup.h"

#include <fmt/core.h>
#include <unistd.h>

#include <cstdio>

#include "backup/prune.h"
#include "backup/verify.h"
#include "main/scratch_guard.h"
#include "main/service_manager.h"
#include "main/signals.h"

namespace flux::main {
namespace {

constexpr Micros kBackupKeepUsual = std::chrono::hours(7 * 24);
constexpr Micros kStartPause = Millis(2'000);
constexpr Micros kToolCallTimeout = Millis(30'000);

std::unique_ptr<backup::Connection> connect_by(Access access) {
  return backup::connect_over_http(std::move(access.network), std::move(access.nodes), std::move(access.login),
                                   kToolCallTimeout);
}

Status create_backup(const BackupFlags& flags) {
  std::ignore = ::nice(backup::BaseCopy::kNiceness);
  FLUX_TRY(const auto connection, connect_to_cluster(flags));
  FLUX_TRY(const auto repository, open_repository(flags));
  FLUX_TRY(const auto agent, backup::Agent::start(*connection, *repository, {}));
  const MonoTime began = connection->now();
  while (!agent->is_done()) {
    FLUX_TRY(const Micros pause, agent->step());
    connection->sleep(pause);
  }
  say(fmt::format("The backup of {} is complete: {} of snapshots in {}.", date_time_text(agent->newest_cut().time),
                  human_bytes(static_cast<double>(agent->copied_bytes())),
                  human_duration(std::chrono::duration<double>(connection->now() - began).count())));
  if (agent->is_torn()) say("But a recovery has not ended, so ranges may be missing or old. It needs --best-effort.");
  return {};
}

Status follow_cluster(const BackupFlags& flags) {
  FLUX_TRY(Access access, open_access(flags.access, kBackupVariables, ToolKind::kService));
  log::info("reading {}", access.cluster);
  Signals signals;
  const auto connection = connect_by(std::move(access));
  backup::AgentOptions options = flags.agent;
  options.is_continuous = true;
  options.keep = flags.keep.value_or(kBackupKeepUsual);
  std::unique_ptr<backup::Repository> repository;
  std::unique_ptr<backup::Agent> agent;
  const auto start = [&]() -> Status {
    if (repository == nullptr) {
      FLUX_TRY(repository, open_repository(flags));
    }
    FLUX_TRY(agent, backup::Agent::start(*connection, *repository, options));
    return {};
  };
  // Other errors at the start are more often wrong settings than faults that pass.
  for (Status started = start(); !started.ok(); started = start()) {
    if (started.code() != ErrorCode::kUnavailable) return started;
    log::warn("{} -> trying again", started.message());
    if (signals.wait_for(kStartPause)) return started;
  }
  log::info("backing up to {}", repository->store().shown());
  notify_ready();
  std::optional<int> signal;
  while (!signal) {
    FLUX_TRY(const Micros pause, agent->step());
    signal = signals.wait_for(pause);
  }
  notify_stopping();
  log::info("signal {} -> storing a last cut, and stopping", *signal);
  Status stopped = agent->stop();
  return stopped.ok() ? stopped : std::move(stopped).with("storing a last cut");
}

Status verify_repository(const BackupFlags& flags) {
  backup::WorkspaceOptions workspace = flags.restore.workspace;
  const ScratchGuard guard(workspace);
  FLUX_TRY(const auto repository, open_repository(flags));
  FLUX_TRY(const backup::Verified found,
           backup::verify(*repository, flags.replays ? std::optional(workspace) : std::nullopt));
  for (const std::string& problem : found.first_problems) say("DAMAGED: " + problem);
  if (found.problems > 0) {
    return {ErrorCode::kCorruption,
            fmt::format("the repository has {}; 'fluxkv backup create' stores a new backup that "
                        "needs no older object",
                        counted(found.problems, "problem"))};
  }
  if (found.cuts == 0) return {ErrorCode::kNotFound, "the repository has no complete backup yet"};
  say(fmt::format("All is well: {}, {} and {}.", counted(found.bases, "snapshot"), counted(found.links, "log object"),
                  counted(found.cuts, "cut")));
  if (flags.replays) say(fmt::format("The log applies to {}.", counted(found.replayed, "snapshot")));
  if (found.compared > 0) {
    say(fmt::format("In {} it leads to a later snapshot, and to exactly its state.", counted(found.compared, "case")));
  }
  return {};
}

Status prune_repository(const BackupFlags& flags) {
  FLUX_TRY(const auto repository, open_repository(flags));
  fmt::print(stderr, "The target is the repository {}.\n", repository->store().shown());
  if (*flags.keep == Micros(0)) return say("--keep is 0, so everything is kept."), Status();
  FLUX_TRY(const backup::PrunePlan plan,
           backup::plan_prune(*repository, backup::system_wall_now(), *flags.keep, flags.dropped_timelines));
  for (const backup::Span& span : plan.ended) {
    say(fmt::format("The last backup of timeline {0:016x}, of {1}, stays; --drop-timeline {0:016x} deletes it.",
                    span.timeline.value(), date_time_text(span.last.time)));
  }
  if (plan.old_links == 0 && plan.old_bases == 0) {
    say("Nothing is old enough to be pruned. Log goes only once a later snapshot is older than --keep.");
  } else {
    say(fmt::format("Pruning deletes {} and {}. No {}time before {} can be restored afterwards.",
                    counted(plan.old_bases, "snapshot"), counted(plan.old_links, "log object"),
                    plan.ended.empty() ? "" : "other ", date_time_text(plan.start.cut.time)));
    if (!flags.yes) return {ErrorCode::kPrecondition, "nothing was changed; add --yes to do it"};
  }
  if (!flags.yes) return {};
  FLUX_TRY(const uint64_t deleted, backup::prune(*repository, plan));
  if (deleted > 0) say(fmt::format("Deleted {}.", counted(deleted, "object")));
  return {};
}

}  // namespace

Result<std::unique_ptr<backup::Connection>> connect_to_cluster(const BackupFlags& flags) {
  FLUX_TRY(Access access, open_access(flags.access, kBackupVariables, ToolKind::kCommand));
  fmt::print(stderr, "The {} is {}.\n", flags.verb == BackupFlags::Verb::kRestore ? "target" : "source",
             access.cluster);
  return connect_by(std::move(access));
}

Status run_backup(const BackupFlags& flags) {
  using enum BackupFlags::Verb;
  FLUX_RETURN_IF_ERROR(check_flags(flags));
  FLUX_RETURN_IF_ERROR(begin_log(flags.log, flags.verb == kRestore ? "restore" : "backup"));
  for (const int ignored : {SIGPIPE, SIGXFSZ}) std::signal(ignored, SIG_IGN);
  switch (flags.verb) {
    case kInit:
      return init_repository(flags);
    case kCreate:
      return create_backup(flags);
    case kRun:
      return follow_cluster(flags);
    case kList:
      return list_repository(flags);
    case kVerify:
      return verify_repository(flags);
    case kPrune:
      return prune_repository(flags);
    case kRestore:
      return run_restore(flags);
  }
  return {};
}

}  // namespace flux::main
