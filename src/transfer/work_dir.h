// The directory of an import that follows a source.
//
//   import             the id of the import, its source, and the boot of the machine
//   libraries          the names of the libraries of functions that the import has brought
//   master-N/
//     snapshot.rdb     until it is loaded
//     stream           what the master has sent since, with holes where that is applied
//     history          the id of that stream
//     routes           the shards of the cluster
//     journal          how far it is applied (stream_follower.h)
//     ahead            the keys that were fetched, and are newer than that (keys_ahead.h)
//     doubted          the keys that are being fetched because their copies differ
//   cut-over, outcome  a request of another process, and the answer
//
// Nothing is synced. The files survive the end of the process, and are not trusted after a restart of the machine.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "env/posix/posix_fs.h"
#include "tool/common.h"

namespace flux::transfer {

class WorkDir {
 public:
  // kAlreadyExists: another process has the directory. kPrecondition: files of others have the names above.
  static Result<std::unique_ptr<WorkDir>> lock(const std::string& path);

  // The import that was begun here.
  struct Earlier {
    uint32_t id = 0;
    std::string source;
    bool is_intact = false;  // the machine has not restarted since
  };
  std::optional<Earlier> earlier();
  // Deletes the files of the masters.
  Status begin(uint32_t id, const std::string& source);
  // Keeps them.
  Status change_source(uint32_t id, const std::string& source);
  // The id of the stream of the first master; empty: none.
  std::string history();
  Status set_history(const std::string& id);
  // nullopt: a release that did not note them has begun the import.
  std::optional<std::set<std::string>> own_libraries();
  Status set_own_libraries(const std::set<std::string>& names);
  // Returns the directory of a master, which exists then.
  Result<std::string> of_master(size_t number);
  // Deletes the files of one master, so that its stream begins with a snapshot.
  Status forget_stream(size_t number);
  // Deletes the files of the import, and the directory if it is empty then.
  void remove();

  // Whether the request for a cut-over says --leave-source. nullopt: no process waits for one.
  std::optional<bool> cut_over_request();
  void answer_request(const Status& status, const std::string& text);

 private:
  explicit WorkDir(std::string path) : path_(std::move(path)) {}
  Status check_names_are_free();
  void remove_masters();

  const std::string path_;
  env::PosixFs fs_;
  std::unique_ptr<env::DirLock> lock_;
};

// Asks the process that has the directory to cut over, and prints its answer.
Status ask_for_cut_over(const tool::Common& common, const std::string& path, bool leaves_source);

}  // namespace flux::transfer
