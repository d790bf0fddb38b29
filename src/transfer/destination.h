// The keyspaces that one import fills. They take no other writes until it ends. Thread-safe.
#pragma once

#include <map>
#include <mutex>
#include <set>
#include <string>

#include "backup/target.h"
#include "tool/common.h"
#include "transfer/databases.h"

namespace flux::transfer {

std::unique_ptr<backup::Connection> connect_to_cluster(const tool::Common& common);
// Connects to the RESP port of any node.
Result<std::unique_ptr<tool::RespClient>> connect_to_node(const tool::Common& common);

class Destination {
 public:
  // `source` names the import for people. The other arguments must outlive the destination.
  Destination(backup::Connection& connection, const DatabaseMap& databases, uint32_t id, std::string source)
      : target_(connection, id), databases_(databases), id_(id), source_(std::move(source)) {}

  const backup::Target& target() const { return target_; }
  const DatabaseMap& databases() const { return databases_; }

  // Takes over the keyspaces of an earlier run of this import. Returns its progress; nullopt: it has none.
  Result<std::optional<uint64_t>> resume();
  // kPrecondition if the keyspace of one of the databases has keys or another import. Changes nothing.
  Status check(const std::set<uint64_t>& databases);
  // Checks that, creates the keyspaces that are missing, and closes them to other writers.
  Status open(const std::set<uint64_t>& databases);
  // Opens it if need be. REQUIRES: the database is not left out.
  Result<api::KeyspaceRef> keyspace_of(uint64_t database);
  // The open ones, by database.
  std::map<uint64_t, api::KeyspaceRef> keyspaces() const;

  Status note_loaded(uint64_t keys);
  // Makes the groups refuse the loads that were sent so far. A late copy of one could bring a deleted key back.
  Status fence();
  // Opens the keyspaces to their clients. kPrecondition: another program has ended or cancelled the import.
  Status end();

  // Returns the client number of a new session of this import. REQUIRES: a keyspace is open.
  Result<uint64_t> open_session();
  // Writes in a session. Returns the number of commands at the end that have not run, because the others were much
  // work.
  Result<uint64_t> write(api::KeyspaceRef keyspace, std::vector<api::Command> commands, api::SessionRef session) const;

  // Takes over another import, deletes the keys that it has loaded, and ends it.
  Status cancel(uint32_t other);

 private:
  // REQUIRES: the mutex is held.
  Status check_locked(const std::set<uint64_t>& databases);
  std::set<KeyspaceId> open_ids() const;
  // Adds the id and the source of this import to the command.
  Status note(ctrl::NoteImport command);

  const backup::Target target_;
  const DatabaseMap& databases_;
  const uint32_t id_;
  const std::string source_;
  mutable std::mutex mutex_;
  std::map<uint64_t, api::KeyspaceRef> open_;  // guarded by mutex_
};

}  // namespace flux::transfer
