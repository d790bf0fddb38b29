#include "backup/workspace.h"

#include <fmt/core.h>

#include <filesystem>

#include "base/entropy.h"
#include "base/log.h"
#include "base/progress.h"
#include "engine/memory/memory_engine.h"
#include "env/posix/posix_fs.h"

namespace flux::backup {

Result<std::unique_ptr<Workspace>> Workspace::run(const WorkspaceOptions& options, uint64_t bytes,
                                                  absl::FunctionRef<Status(Workspace&)> work) {
  std::unique_ptr<Workspace> workspace(new Workspace(options));
  Status status = workspace->check_memory(bytes);
  if (status.ok()) status = work(*workspace);
  if (status.code() == ErrorCode::kOutOfMemory && !options.scratch.empty()) {
    FLUX_RETURN_IF_ERROR(workspace->move_to_disk(options.scratch));
    status = work(*workspace);
  }
  if (!status.ok()) return status;
  return workspace;
}

// A directory whose lock is free was left by a process that was killed.
Status Workspace::move_to_disk(const std::string& scratch) {
  constexpr int kAtOnceMax = 100;
  env::PosixFs fs;
  for (int number = 1; lock_ == nullptr; ++number) {
    const std::string dir = fmt::format("{}/fluxkv-replay-{}", scratch, number);
    if (Status made = fs.create_dirs(dir); !made.ok()) return std::move(made).with("--scratch");
    Result<std::unique_ptr<env::DirLock>> lock = fs.lock_dir(dir);
    if (lock.ok()) dir_ = dir, lock_ = std::move(*lock);
    if (!lock.ok() && number == kAtOnceMax) return lock.status();
  }
  if (options_.on_directory) options_.on_directory(dir_);
  std::error_code error;
  // The data is not encrypted here.
  std::filesystem::permissions(dir_, std::filesystem::perms::owner_all, error);
  if (!error) std::filesystem::remove_all(dir_ + "/rocksdb", error);
  if (error) return {ErrorCode::kIo, fmt::format("{}: {}", dir_, error.message())};
  log::info("the data does not fit --memory -> replaying in {}", dir_);
  FLUX_TRY(rocks_, engine::RocksStore::open(
                       dir_ + "/rocksdb",
                       {.block_cache_bytes = 96_MiB, .write_buffers_bytes = 64_MiB, .write_buffer_bytes = 24_MiB}));
  return {};
}

Workspace::~Workspace() {
  rocks_.reset();
  std::error_code ignored;
  if (!dir_.empty()) std::filesystem::remove_all(dir_, ignored);
}

Result<std::unique_ptr<engine::Engine>> Workspace::make_engine() {
  if (!is_on_disk()) return engine::make_memory_engine({.hash_seed = system_entropy()});
  last_engine_ = last_engine_ + 1;
  return rocks_->engine(last_engine_);
}

Status Workspace::check_memory(uint64_t used_bytes) const {
  if (is_on_disk() || used_bytes <= options_.memory_bytes) return {};
  return {
      ErrorCode::kOutOfMemory,
      fmt::format("the data needs more than {} of memory; name a directory for it with --scratch, or raise --memory",
                  human_bytes(static_cast<double>(options_.memory_bytes)))};
}

}  // namespace flux::backup
