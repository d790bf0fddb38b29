// The command lines of `fluxkv backup` and `fluxkv restore`.
#pragma once

#include "backup/agent.h"
#include "backup/restore.h"
#include "main/tool_flags.h"

namespace flux::main {

inline const std::string kBackupVariables = "FLUXKV_BACKUP";

struct BackupFlags {
  enum class Verb : uint8_t { kInit, kCreate, kRun, kList, kVerify, kPrune, kRestore };
  Verb verb = Verb::kList;
  std::string repository;
  std::string key_file;
  AccessFlags access;
  LogFlags log;
  std::string config;  // the file that has filled in the others

  bool no_encryption = false;
  bool makes_repository = false;  // create, run: unless there is one
  bool is_json = false;
  bool replays = false;
  bool yes = false;
  bool cancels = false;
  bool all_keyspaces = false;
  std::string existing;
  std::optional<Micros> keep;
  std::set<api::TimelineId> dropped_timelines;
  backup::AgentOptions agent;
  backup::RestoreOptions restore;
};

// Adds both commands. Returns them.
std::vector<CLI::App*> add_backup_commands(CLI::App& app, BackupFlags& flags);

// kInvalidArgument if flags are missing, or contradict each other.
Status check_flags(const BackupFlags& flags);
bool is_whole_restore(const BackupFlags& flags);

}  // namespace flux::main
