#include "main/backup_flags.h"

#include <fmt/core.h>

#include <charconv>

#include "api/key_text.h"
#include "base/text.h"
#include "base/values.h"

namespace flux::main {
namespace {

using Verb = BackupFlags::Verb;

// CLI11 takes the errors of a callback as exceptions.
template <typename Parse>
CLI::Option* add_parsed(CLI::App& command, const std::string& flag, const char* type, const char* help, Parse parse) {
  const auto take = [flag, parse](const std::string& text) {
    const std::string expected = parse(text);
    if (!expected.empty()) throw CLI::ValidationError(flag, fmt::format("'{}' {}", api::key_text(text), expected));
  };
  return command.add_option_function<std::string>(flag, take, help)->type_name(type);
}

template <typename Duration>
CLI::Option* add_duration(CLI::App& command, const std::string& flag, Duration& value, Micros least, const char* help) {
  return add_parsed(command, flag, "DURATION", help, [&value, least](const std::string& text) -> std::string {
    constexpr Micros kCentury = std::chrono::hours(24 * 36'500);
    const std::optional<Micros> parsed = parse_duration(text);
    if (!parsed && parse_duration(lower(text))) {
      return "is ambiguous, because M may mean months or minutes; write days as in 30d, or minutes as in 1min";
    }
    if (!parsed || *parsed > kCentury) return "is no duration like 500ms, 12h or 7d";
    if (*parsed < least) return fmt::format("is less than {} ms", least.count() / 1000);
    return value = *parsed, "";
  });
}

template <typename Take>
void add_timeline(CLI::App& command, const std::string& flag, const char* help, Take take) {
  add_parsed(command, flag, "ID", help, [take](const std::string& text) -> std::string {
    const std::string_view digits = trimmed(text);
    uint64_t id = 0;
    const auto [end, error] = std::from_chars(digits.begin(), digits.end(), id, 16);
    if (error != std::errc() || end != digits.end()) return "is no id of a timeline";
    return take(api::TimelineId(id)), "";
  });
}

void add_workspace_flags(CLI::App& command, backup::WorkspaceOptions& options) {
  command.add_option("--scratch", options.scratch, "Directory in which data is replayed that does not fit --memory")
      ->type_name("DIR");
  command.add_option("--memory", options.memory_bytes, "Data up to this size is replayed in memory")
      ->type_name("SIZE")
      ->transform(size_as_bytes)
      ->default_str("256MiB");
}

void add_restore_flags(CLI::App& command, BackupFlags& flags) {
  backup::RestoreOptions& options = flags.restore;
  add_parsed(command, "--at", "TIME", "Restore the keys as they were at this time, such as 2026-01-31T12:00:00Z",
             [&options](const std::string& text) {
               const Result<WallMillis> time = parse_date_time(text);
               if (time.ok()) options.at = *time;
               return time.status().message();
             });
  add_timeline(command, "--timeline", "Take a cut of this timeline; see 'fluxkv backup list'",
               [&options](api::TimelineId id) { options.timeline = id; });
  const auto not_empty = [](const std::string& text) { return text.empty() ? "it must not be empty" : ""; };
  const auto add = [&](const char* flag, std::string& value, const char* type, const char* help) {
    command.add_option(flag, value, help)->type_name(type)->check(CLI::Validator(not_empty, ""));
  };
  add("-k,--keyspace", options.keyspace, "NAME", "Restore this keyspace into a live cluster");
  add("--as", options.as, "NAME", "The name that the keyspace gets");
  command.add_flag("--all-keyspaces", flags.all_keyspaces, "Restore the keys of all keyspaces into a live cluster");
  add("--prefix", options.prefix, "TEXT", "Only keys that begin with it, into a live cluster");
  add_parsed(command, "--group", "ID", "Only the keys of this group, into a live cluster",
             [&options](const std::string& text) -> std::string {
               const std::optional<uint64_t> id = parse_whole_number(text);
               if (id) options.group = GroupId(*id);
               return id ? "" : "is no id of a group";
             });
  command.add_option("--existing", flags.existing, "What happens to a key that the live cluster has; default: keep")
      ->type_name("keep|replace")
      ->transform(CLI::IsMember({"keep", "replace"}, CLI::ignore_case).description(""));
  add("--beside", options.beside, "TEXT",
      "If a key that is kept has another value in the backup, store that under this text and the key's name");
  command.add_flag("--until-flush", options.until_flush,
                   "Undo the newest FLUSHALL or FLUSHDB, or the first one after --at, in a live cluster");
  command.add_flag("--best-effort", options.best_effort, "Take a backup of a recovery that could not end");
  command.add_flag("--cancel", flags.cancels, "End a whole restore that has begun, and delete what it has loaded");
  command.add_flag("--yes", flags.yes, "Do it; without this flag the command only explains");
  add_workspace_flags(command, options.workspace);
}

}  // namespace

std::vector<CLI::App*> add_backup_commands(CLI::App& app, BackupFlags& flags) {
  CLI::App* const family = app.add_subcommand("backup", "Copy a cluster to a directory or to S3, once or all the time");
  family->require_subcommand(1);
  const auto all = std::make_shared<std::vector<CLI::App*>>();
  const auto add = [&](CLI::App& parent, Verb verb, const char* name, const char* help) -> CLI::App& {
    CLI::App& command = *all->emplace_back(parent.add_subcommand(name, help));
    command
        .add_option(
            "repository", flags.repository,
            "file:DIR, or s3://BUCKET/PATH?endpoint=URL&credentials-file=FILE[&region=NAME]; see docs/operations/s3.md")
        ->type_name("REPO")
        ->envname(kBackupVariables + "_REPOSITORY");
    command
        .add_option("--key-file", flags.key_file,
                    "File with the key of the repository; 'init' makes it if it is missing")
        ->type_name("FILE")
        ->envname(kBackupVariables + "_KEY_FILE");
    if (verb == Verb::kCreate || verb == Verb::kRun || verb == Verb::kRestore) {
      add_access_flags(command, flags.access, kBackupVariables);
    }
    if (verb == Verb::kInit || verb == Verb::kCreate || verb == Verb::kRun) {
      command.add_flag("--no-encryption", flags.no_encryption, "A new repository is not encrypted");
    }
    if (verb == Verb::kCreate || verb == Verb::kRun) {
      command.add_flag("--init", flags.makes_repository, "Make the repository unless there is one");
    }
    add_log_flags(command, flags.log);
    command.add_option("--config", flags.config, "YAML file with settings, such as 'keep: 7d'; flags take precedence")
        ->type_name("FILE");
    command.callback([&command, &flags, all, verb] {
      flags.verb = verb;
      if (!flags.config.empty()) read_config(command, flags.config, *all);
    });
    return command;
  };
  add(*family, Verb::kInit, "init", "Make a new repository");
  add(*family, Verb::kCreate, "create", "Store one backup, and end");
  CLI::App& run = add(*family, Verb::kRun, "run", "Store a backup, and then every change, until SIGTERM");
  add_duration(run, "--interval", flags.agent.interval, Millis(10), "Time between two cuts")->default_str("1s");
  add_duration(run, "--base-every", flags.agent.base_every, Millis(1'000), "Time between two snapshots of a group")
      ->default_str("24h");
  add_duration(run, "--keep", flags.keep, Micros(0), "Prune what is older; 0: keep everything")->default_str("7d");
  add(*family, Verb::kList, "list", "Show the times that can be restored, gaps and flushes")
      .add_flag("--json", flags.is_json, "Print JSON");
  CLI::App& verify = add(*family, Verb::kVerify, "verify", "Read and check every object");
  verify.add_flag("--replay", flags.replays, "Also apply the log after each snapshot, and compare with the next one");
  add_workspace_flags(verify, flags.restore.workspace);
  CLI::App& prune = add(*family, Verb::kPrune, "prune", "Delete what only old cuts need");
  add_duration(prune, "--keep", flags.keep, Micros(0), "The time before now that stays restorable; 0: keep everything");
  add_timeline(prune, "--drop-timeline", "Also delete the last backup of this earlier timeline, which stays otherwise",
               [&flags](api::TimelineId id) { flags.dropped_timelines.insert(id); });
  prune.add_flag("--yes", flags.yes, "Do it; without this flag the command only explains");
  CLI::App& restore = add(app, Verb::kRestore, "restore", "Load a backup into a cluster, or undo a FLUSHALL");
  add_restore_flags(restore, flags);
  return {family, &restore};
}

Status check_flags(const BackupFlags& flags) {
  const backup::RestoreOptions& restore = flags.restore;
  if (flags.repository.empty() && !flags.cancels)
    return invalid_argument("name the repository, such as file:/var/backups/fluxkv");
  const bool makes = flags.verb == Verb::kInit || flags.makes_repository;
  if (flags.no_encryption && !flags.key_file.empty()) return invalid_argument("--no-encryption takes no --key-file");
  if (makes && !flags.no_encryption && flags.key_file.empty()) {
    return invalid_argument(
        "a new repository needs --key-file FILE, which is made if it is missing, or --no-encryption");
  }
  if (flags.verb == Verb::kPrune && !flags.keep) return invalid_argument("--keep is missing, such as --keep 7d");
  if (flags.keep == Micros(0) && !flags.dropped_timelines.empty())
    return invalid_argument("--keep 0 keeps everything, so it takes no --drop-timeline");
  if (flags.all_keyspaces && !restore.keyspace.empty()) return invalid_argument("give either -k or --all-keyspaces");
  if (!restore.as.empty() && restore.keyspace.empty()) return invalid_argument("--as needs -k");
  if (!flags.existing.empty() && is_whole_restore(flags)) {
    return invalid_argument("--existing is for a live cluster, so it needs -k or --all-keyspaces");
  }
  if (!restore.beside.empty() && (is_whole_restore(flags) || flags.existing == "replace")) {
    return invalid_argument(
        "--beside is for keys that a live cluster keeps, so it needs -k, --all-keyspaces or "
        "--until-flush, and no --existing replace");
  }
  return {};
}

bool is_whole_restore(const BackupFlags& flags) {
  const backup::RestoreOptions& restore = flags.restore;
  return !flags.all_keyspaces && restore.keyspace.empty() && restore.prefix.empty() && !restore.group &&
         !restore.until_flush;
}

}  // namespace flux::main
