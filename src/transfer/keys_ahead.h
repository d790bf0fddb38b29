// The keys whose copy is newer than the place up to which the stream is applied, because they were fetched from the
// source. The commands before the place of such a copy must not be applied to it. Not thread-safe.
//
// The file `ahead` has a record for each call of add(): varint length | fields of a Record.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "env/posix/posix_fs.h"
#include "transfer/databases.h"

namespace flux::transfer {

class KeysAhead {
 public:
  struct Entry {
    uint64_t database = 0;
    std::string key;
    uint64_t offset = 0;  // the copy has all commands before it
    static void fields(auto& self, auto& io) { io(self.database, self.key, self.offset); }
  };

  // Restores the state that there was when the stream was applied up to `applied`. Call it first.
  Status open(const std::string& dir, uint64_t applied);
  // The entries hold once the stream is applied up to `applied`. kStaleRequest: there are too many keys.
  Status add(uint64_t applied, std::vector<Entry> entries);
  // Forgets, now or later, the keys that the stream has reached.
  Status release(uint64_t applied);

  // These ask for the copies that have the command at `offset` already.
  bool reaches(uint64_t offset) const { return offset < furthest_; }
  bool has(uint64_t database, const std::string& key, uint64_t offset) const;
  KeysByDatabase all_at(uint64_t offset) const;

 private:
  struct Record {
    uint64_t applied = 0;
    std::vector<Entry> entries;
    static void fields(auto& self, auto& io) { io(self.applied, self.entries); }
  };

  void remember(const Record& record);
  Status compact(uint64_t applied);

  env::PosixFs fs_;
  std::string dir_;
  std::unique_ptr<env::File> file_;
  uint64_t file_bytes_ = 0;
  uint64_t compacted_bytes_ = 0;
  std::map<std::pair<uint64_t, std::string>, uint64_t> offsets_;  // by database and key
  uint64_t furthest_ = 0;
};

}  // namespace flux::transfer
