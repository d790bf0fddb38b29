// Files. Durability is explicit: bytes are durable after File::sync(), names after Fs::sync_dir().
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::env {

enum class OpenMode : uint8_t {
  kRead,       // must exist
  kReadWrite,  // must exist
  kCreate,     // must not exist; read and write
};

// Reads may run on several threads at once. The caller must order writes and syncs.
class File {
 public:
  virtual ~File() = default;

  // Reads up to `size` bytes; fewer only at the end of the file. The second form replaces the contents of `out`, whose
  // memory it uses again. After an error `out` may hold anything.
  Result<std::string> read_at(uint64_t offset, size_t size) const {
    std::string out;
    FLUX_RETURN_IF_ERROR(read_at(offset, size, out));
    return out;
  }
  virtual Status read_at(uint64_t offset, size_t size, std::string& out) const = 0;
  // Writes all of `data`, extending the file where needed. After an error the range holds old bytes, new bytes or both.
  virtual Status write_at(uint64_t offset, std::string_view data) = 0;
  // Makes all completed writes durable, and the size if it changed. An error is final: the state of the range written
  // since the last successful sync is unknown, and no later sync may be trusted to repair it.
  virtual Status sync() = 0;
  virtual Result<uint64_t> size() const = 0;
  virtual Status truncate(uint64_t size) = 0;
  // Makes later reads come from the device. After a failed sync the page cache may still show data that the device has
  // lost. Call after sync(). Best effort: does nothing if the system does not support it.
  virtual Status drop_cache() { return {}; }
};

// An exclusive lock on a directory. Released by the destructor, or when the process ends.
class DirLock {
 public:
  virtual ~DirLock() = default;
};

// Thread-safe. Errors: kNotFound, kAlreadyExists, kNoSpace, kIo, each naming the path.
class Fs {
 public:
  virtual ~Fs() = default;

  virtual Result<std::unique_ptr<File>> open(const std::string& path, OpenMode mode) = 0;
  virtual Status remove(const std::string& path) = 0;
  // Replaces `to` if it exists. Durable after sync_dir().
  virtual Status rename(const std::string& from, const std::string& to) = 0;
  // Creates the directory and its parents, durably; OK if it exists.
  virtual Status create_dirs(const std::string& path) = 0;
  // Makes creations, removals and renames in the directory durable.
  virtual Status sync_dir(const std::string& path) = 0;
  // The names in the directory, sorted.
  virtual Result<std::vector<std::string>> list(const std::string& path) = 0;
  virtual Result<bool> exists(const std::string& path) = 0;
  // Bytes that can still be written to the file system of `path`.
  virtual Result<uint64_t> free_bytes(const std::string& path) = 0;
  // Locks the directory. kPrecondition if another process holds the lock.
  virtual Result<std::unique_ptr<DirLock>> lock_dir(const std::string& path) = 0;
};

// Reads a whole file of at most `size_max` bytes.
Result<std::string> read_file(Fs& fs, const std::string& path, uint64_t size_max);
// Replaces a file atomically: after a crash it holds all of the old bytes or all of the new ones. Writes a temporary
// file, syncs it, renames it and syncs the directory.
Status write_file_atomically(Fs& fs, const std::string& dir, const std::string& name, std::string_view contents);

}  // namespace flux::env
