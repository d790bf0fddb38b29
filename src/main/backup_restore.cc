// The command `fluxkv restore`.
#include <fmt/format.h>

#include "api/key_text.h"
#include "api/system_keys.h"
#include "backup/whole_restore.h"
#include "main/backup.h"
#include "main/scratch_guard.h"

namespace flux::main {
namespace {

Status needs_yes() { return {ErrorCode::kPrecondition, "nothing was changed; add --yes to do it"}; }

std::string which_keys(const backup::RestoreOptions& options) {
  std::string text =
      options.keyspace.empty() ? "the keys of all keyspaces" : "the keys of " + api::key_text(options.keyspace);
  if (!options.prefix.empty()) text += fmt::format(" that begin with '{}'", api::key_text(options.prefix));
  if (options.group) text += fmt::format(" from group {}", *options.group);
  if (!options.as.empty()) text += " into " + api::key_text(options.as);
  return text;
}

void explain(const backup::RestorePlan& plan) {
  const backup::RestoreOptions& options = plan.options;
  say(fmt::format("The cut is that of {}, timeline {:016x}.", date_time_text(plan.cut.time),
                  plan.cut.timeline.value()));
  if (plan.replay.moment) {
    say(fmt::format("The log after it is applied up to {}.", date_time_text(plan.replay.moment->time)));
  }
  const backup::Span* const span = plan.inventory.span_of(plan.replay.cut);
  if (options.at && span != nullptr && *options.at > span->until + 2'000 && !options.until_flush) {
    say(fmt::format("The backup has nothing newer at that time; it ends {} earlier.",
                    human_duration(static_cast<double>(*options.at - span->until) / 1000)));
  }
  for (const backup::Flush& flush : plan.flushes) {
    say(fmt::format("The log after it has a flush at {}.", date_time_text(flush.time)));
  }
  if (plan.goes_on) return say("The whole restore of this cut has begun, and goes on.");
  for (const std::string& name : plan.stores) {
    say(
        fmt::format("If the backup has the store {}, that replaces the one here, with its users. If it has no logins, "
                    "they are off then.",
                    name));
  }
  if (options.is_whole) {
    return say(
        "A whole restore brings keyspaces, keys, indexes, scripts, functions and users. Until it ends, clients get "
        "LOADING.");
  }
  if (api::is_reserved(options.keyspace)) {
    return say(fmt::format("The restore brings {}, as one store.{}", which_keys(options),
                           options.replaces ? " It deletes the store that is there, with its keys, leases and users. "
                                              "If the backup has no logins, they are off then."
                                            : ""));
  }
  const char* const when = !options.until_flush     ? ""
                           : plan.replay.undoes_all ? ", as they were just before a flush deleted them"
                                                    : ", as they were just before the first flush deleted them";
  say(fmt::format("The restore brings {}{}. Keys that exist {}{}.", which_keys(options), when,
                  options.replaces ? "are replaced" : "stay", plan.caches.empty() ? ", and none is deleted" : ""));
  for (const std::string& name : plan.caches) {
    say(fmt::format(
        "But the keyspace {} is a cache: if it lacks room for the restored keys, it evicts keys, also newer ones.",
        name));
  }
  if (options.as.empty() && !options.until_flush)
    say("A keyspace that is new here and has no keys also gets the indexes, the quota and the eviction of the backup.");
  if (!options.beside.empty()) {
    say(fmt::format("If such a key has another value in the backup, that is stored as '{}KEY'.",
                    api::key_text(options.beside)));
  } else if (options.until_flush && !options.replaces) {
    say("With --beside TEXT, their old values are stored as well, under TEXT and the name of the key.");
  }
}

void name_differences(const backup::Differences& differences, bool are_stored) {
  if (differences.count == 0) return;
  say(fmt::format("{} of the backup {} not under the old name, because the key has another value now:",
                  counted(differences.count, "value"), differences.count == 1 ? "is" : "are"));
  for (const backup::DifferingKey& each : differences.first) {
    const std::string fate =
        each.beside.empty() ? "NOT RESTORED" : fmt::format("the old value is in '{}'", api::key_text(each.beside));
    say(fmt::format("  '{}' in keyspace {}: {}", api::key_text(each.key), each.keyspace, fate));
  }
  if (const uint64_t more = differences.count - differences.first.size(); more > 0) {
    say(fmt::format("  and {} more", more));
  }
  if (are_stored) return;
  say("To get the old values beside these keys, repeat the command with '--beside old:'. Add --prefix with the name of "
      "a key, or the command also brings back again what clients have deleted since this restore.");
}

Status cancel_whole_restore(const BackupFlags& flags, const backup::Target& target) {
  FLUX_TRY(const ctrl::State state, target.state(Millis(10'000)));
  if (!state.upkeep.restore) return {ErrorCode::kPrecondition, "no whole restore is under way"};
  say("Cancelling deletes the keys that the restore has loaded and all etcd stores, and opens the cluster to its "
      "clients.");
  if (!flags.yes) return needs_yes();
  FLUX_RETURN_IF_ERROR(backup::cancel_restore(target));
  say("The restore is cancelled.");
  return {};
}

}  // namespace

Status run_restore(const BackupFlags& flags) {
  backup::RestoreOptions options = flags.restore;
  const ScratchGuard guard(options.workspace);
  FLUX_TRY(const auto connection, connect_to_cluster(flags));
  const backup::Target target(*connection);
  if (flags.cancels) return cancel_whole_restore(flags, target);
  options.is_whole = is_whole_restore(flags);
  options.replaces = flags.existing == "replace";
  FLUX_TRY(const auto repository, open_repository(flags));
  FLUX_TRY(const backup::RestorePlan plan, backup::plan_restore(*repository, target, options, connection->wall_now()));
  explain(plan);
  if (!flags.yes) return needs_yes();
  const MonoTime began = connection->now();
  FLUX_TRY(const backup::Restored done, backup::restore(*repository, target, plan));
  // A store has no key before its first write, and a restore deletes no key.
  if (api::is_reserved(options.keyspace) && done.stored + done.kept == 0 && !done.is_partial) {
    return {
        ErrorCode::kNotFound,
        fmt::format("nobody had written to {} at the time of the backup, so no store was replaced", options.keyspace)};
  }
  const bool names_keys = !options.keyspace.empty() || !options.prefix.empty();
  const bool names_cut = options.at || options.timeline || options.group;
  if (names_keys && !names_cut && done.stored + done.kept + done.expired == 0 && !done.is_partial) {
    return {ErrorCode::kNotFound,
            fmt::format("the {} has none of {}; choose an earlier time from 'fluxkv backup list' with --at",
                        options.until_flush ? "state before that flush" : "cut", which_keys(options))};
  }
  std::string summary =
      fmt::format("Restored {} in {}", counted(done.stored, "key"), counted(done.keyspaces.size(), "keyspace"));
  if (options.is_whole)
    summary += fmt::format(", {} and {}", counted(done.scripts, "script"), counted(done.users, "user"));
  say(fmt::format("{}, in {}.", summary,
                  human_duration(std::chrono::duration<double>(connection->now() - began).count())));
  if (done.kept > 0 && plan.flushes.size() > 1) {
    say(fmt::format("Left out {} of keys that the cluster or a newer flush had.", counted(done.kept, "value")));
  } else if (done.kept > 0) {
    say(fmt::format("Kept {} that the cluster had.", counted(done.kept, "key")));
  }
  if (!names_cut && !options.until_flush && done.stored == 0 && done.kept > 0) {
    say("The cluster lacked no key of the newest cut. To get back keys that were deleted or dropped before that cut, "
        "give an earlier time with --at.");
  }
  name_differences(done.differences, !options.beside.empty());
  if (done.expired > 0) say(fmt::format("Left out {} whose time is over.", counted(done.expired, "key")));
  for (const std::string& note : done.notes) say(note);
  if (!done.repeated_values.empty()) {
    return {ErrorCode::kPrecondition, fmt::format("a unique index is broken now: {}. 'fluxctl index verify' names all "
                                                  "such keys",
                                                  fmt::join(done.repeated_values, "; "))};
  }
  if (!done.is_partial && done.differences.too_long > 0) {
    return {ErrorCode::kTooLarge, fmt::format("--beside makes the names of {} too long; restore those with --as",
                                              counted(done.differences.too_long, "key"))};
  }
  if (!done.is_partial) return {};
  return {ErrorCode::kDataLoss, fmt::format("the backup lacks the log of some groups since the flush, so keys may be "
                                            "missing; repeat the command once an agent runs, or restore them as they "
                                            "were at the cut, with --all-keyspaces --at {}",
                                            date_time_text(plan.cut.time))};
}

}  // namespace flux::main
