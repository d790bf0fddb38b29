// The steps of a whole restore before and after its keys. From the first to the last one, the cluster refuses clients.
#pragma once

#include "backup/target.h"

namespace flux::backup {

// kPrecondition if the cluster has keys of clients.
Status check_empty(const Target& target, const ctrl::State& state);

// Ends a whole restore that has begun, and deletes the keys that it has loaded.
Status cancel_restore(const Target& target);

class WholeRestore {
 public:
  // Closes the cluster to clients, or goes on with the same restore.
  static Result<WholeRestore> begin(const Target& target, api::RepositoryId repository, uint64_t cut);

  // An earlier run has loaded the encoded keys of the backup up to this one.
  const std::string& loaded_before() const { return loaded_before_; }
  // Tells the controller from time to time.
  Status note_progress(const std::string& loaded_through);
  // Sets the feeds and the users of `source`, and opens the cluster. Appends to `notes` what the operator should know.
  Status end(const ctrl::State& source, std::vector<std::string>& notes);

 private:
  WholeRestore(const Target& target, ctrl::NoteRestore note)
      : target_(&target), note_(std::move(note)), loaded_before_(note_.restore.loaded_through) {}

  const Target* target_;
  ctrl::NoteRestore note_;
  std::string loaded_before_;
  MonoTime next_note_at_;
};

}  // namespace flux::backup
