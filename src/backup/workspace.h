// The engines in which a backup is replayed: in memory, or in a directory that is deleted afterwards.
#pragma once

#include <absl/functional/function_ref.h>

#include <functional>
#include <memory>
#include <string>

#include "api/limits.h"
#include "engine/rocksdb/rocks_store.h"
#include "env/fs.h"

namespace flux::backup {

struct WorkspaceOptions {
  uint64_t memory_bytes = 256_MiB;  // for engines in memory
  std::string scratch;              // a directory for larger data; empty: there is none
  api::StateLimits limits;          // as on the nodes
  // Is told the directory that the workspace makes in `scratch`.
  std::function<void(const std::string&)> on_directory;
};

class Workspace {
 public:
  // Calls `work` with a workspace in memory, unless `bytes` of data cannot fit. If `work` returns kOutOfMemory, calls
  // it again with one on disk. Returns the workspace with which it has succeeded.
  static Result<std::unique_ptr<Workspace>> run(const WorkspaceOptions& options, uint64_t bytes,
                                                absl::FunctionRef<Status(Workspace&)> work);
  ~Workspace();

  // An empty engine, which must not outlive the workspace.
  Result<std::unique_ptr<engine::Engine>> make_engine();
  const api::StateLimits& limits() const { return options_.limits; }
  bool is_on_disk() const { return rocks_ != nullptr; }
  // kOutOfMemory if the engines may not use so much.
  Status check_memory(uint64_t used_bytes) const;

 private:
  explicit Workspace(const WorkspaceOptions& options) : options_(options) {}
  Status move_to_disk(const std::string& scratch);

  const WorkspaceOptions options_;
  std::string dir_;
  std::unique_ptr<env::DirLock> lock_;
  std::unique_ptr<engine::RocksStore> rocks_;
  GroupId last_engine_;
};

}  // namespace flux::backup
