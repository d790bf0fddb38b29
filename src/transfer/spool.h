// The stream of a master, on disk. Its offsets are those of the master. So the master's buffer does not overflow while
// the import is behind. One thread appends, and one reads.
#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <string>

#include "base/status.h"
#include "base/types.h"
#include "env/posix/fd.h"

namespace flux::transfer {

class Spool {
 public:
  // `start`: the offset at which the file begins. The file is created if need be.
  static Result<std::unique_ptr<Spool>> open(const std::string& path, uint64_t start);

  Status append(std::string_view bytes);
  uint64_t end() const;
  // Returns up to `bytes` bytes. If there are none beyond `seen`, waits a moment for them.
  Result<std::string> read(uint64_t offset, size_t bytes, uint64_t seen);
  // Frees the disk before this offset.
  void release(uint64_t offset);
  // For how long the oldest byte that is not released has been here.
  Micros age() const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Arrival {
    uint64_t end;
    Clock::time_point time;
  };
  Spool(std::string path, env::Fd fd, uint64_t start, uint64_t size)
      : path_(std::move(path)), fd_(std::move(fd)), start_(start), end_(start + size) {}

  const std::string path_;
  const env::Fd fd_;
  const uint64_t start_;
  uint64_t freed_ = 0;  // bytes of the file
  mutable std::mutex mutex_;
  std::condition_variable has_grown_;
  uint64_t end_;                  // guarded by mutex_
  std::deque<Arrival> arrivals_;  // likewise
};

}  // namespace flux::transfer
