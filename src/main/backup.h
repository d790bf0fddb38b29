// The commands `fluxkv backup` and `fluxkv restore`. Results go to standard output, and progress to the log.
#pragma once

#include "main/backup_flags.h"
#include "tool/output.h"

namespace flux::main {

Status run_backup(const BackupFlags& flags);

// For the files of these commands.
Result<std::unique_ptr<backup::Repository>> open_repository(const BackupFlags& flags);
Result<std::unique_ptr<backup::Connection>> connect_to_cluster(const BackupFlags& flags);
Status init_repository(const BackupFlags& flags);
Status list_repository(const BackupFlags& flags);
Status run_restore(const BackupFlags& flags);
using tool::counted;
using tool::say;

}  // namespace flux::main
