// The cluster into which keys are restored or imported. Calls are tried again for a minute while it is unavailable.
// Thread-safe if the connection is.
#pragma once

#include <atomic>

#include "api/backup_calls.h"
#include "backup/connection.h"
#include "ctrl/command.h"
#include "index/group_reads.h"

namespace flux::backup {

class Target {
 public:
  // `import`: the id of the import on whose behalf it writes; 0 for a restore.
  explicit Target(Connection& connection, uint32_t import = 0) : connection_(connection), import_(import) {}

  Connection& connection() const { return connection_; }
  // `patience`: for how long to try.
  Result<ctrl::State> state(Micros patience = kPatience) const;
  // The cluster version in the newest result of state(); version 0 before the first.
  ClusterVersion version() const { return version_; }
  Status submit(ctrl::CommandBody command) const;
  Result<uint64_t> count(api::KeyspaceRef keyspace) const;
  // Returns the keyspace of this name, which is made like `model` if there is none.
  Result<ctrl::Keyspace> find_or_make(const std::string& name, const ctrl::Keyspace& model, uint32_t replication) const;
  Status add_scripts(const std::map<std::string, std::string>& scripts) const;
  // `stored`: see api::LoadLibraries.
  Status set_libraries(std::string stored) const { return call(api::LoadLibraries{std::move(stored)}).status(); }
  // `request`: see api::LoadKeys. An import sends its loads again if another import, or another thread, has fenced.
  Result<api::LoadCounts> write(std::string_view request) const;

  // Whether the node knows the calls below, as those of release 0.2 do not.
  Result<bool> can_read_keys() const;
  // As write(), for the loads of a restore into a live cluster.
  Result<api::LoadOutcomes> write_each(std::string_view request) const;
  Result<bool> has_key(api::KeyspaceRef keyspace, const std::string& key) const;
  // See api::DigestKeys.
  Result<api::KeyDigests> digests(api::KeyspaceRef keyspace, const std::vector<std::string>& keys) const;
  Result<index::GroupAnswer> ask_index(api::KeyspaceRef keyspace, GroupId group,
                                       const index::GroupQuestion& question) const;
  Result<std::string> ask_store(const api::AskStore& command) const { return call(command); }

 private:
  static constexpr Micros kPatience = Millis(60'000);
  Result<std::string> call(const api::RestoreCall& request, Micros patience = kPatience) const;

  Connection& connection_;
  const uint32_t import_;
  mutable std::atomic<ClusterVersion> version_ = kVersion0;
  mutable std::atomic<uint64_t> import_steps_ = 0;  // of a state in which the import was open
};

}  // namespace flux::backup
