// Room on the disk for a start. A node writes small files before it can delete anything: its identity, and the manifest
// of RocksDB. So a file keeps room for them, or a node that has ended on a full disk could not start to free it.
#pragma once

#include <memory>

#include "env/fs.h"
#include "node/storage/options.h"

namespace flux::node {

// Frees half of that file while it lives. A disk that stays full does not give it back, and then the other half serves
// further starts. Errors are ignored, because most starts need no room.
class StartRoom {
 public:
  StartRoom(env::Fs& fs, const StorageOptions& options);
  ~StartRoom();
  StartRoom(const StartRoom&) = delete;
  StartRoom& operator=(const StartRoom&) = delete;

 private:
  const uint64_t whole_bytes_;
  uint64_t kept_bytes_ = 0;
  std::unique_ptr<env::File> file_;  // null after an error
};

}  // namespace flux::node
