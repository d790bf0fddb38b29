// Creates segment files: new ones filled with zeros, or old ones with a new id. A segment gets its name only when it is
// complete and synced, so a crash leaves a whole segment or none.
#pragma once

#include <memory>
#include <string>

#include "env/fs.h"
#include "wal/segment.h"
#include "wal/wal.h"

namespace flux::wal {

// Not thread-safe; the caller makes one segment at a time.
class SegmentPool {
 public:
  SegmentPool(env::Fs& fs, std::string dir, const Options& options)
      : fs_(fs), dir_(std::move(dir)), options_(options) {}

  // Removes an unfinished segment that a crash has left.
  Status clean_up();
  // Creates a segment whose name is durable. Leaves no file behind after an error.
  Result<std::shared_ptr<Segment>> create(SegmentId id, uint64_t bytes);
  // Reuses the file of `old` for a new id. REQUIRES: nothing else uses the file, and it has the size of new segments.
  Result<std::shared_ptr<Segment>> recycle(const std::shared_ptr<Segment>& old, SegmentId id);
  Result<uint64_t> free_bytes() const { return fs_.free_bytes(dir_); }
  // A new segment leaves this much free, for the small files of the node.
  uint64_t free_bytes_min() const { return options_.segment_bytes / 16; }
  // Removes the file, durably.
  Status remove(const std::shared_ptr<Segment>& old);

 private:
  std::string unfinished_path() const { return dir_ + "/segment.tmp"; }
  Status fill(env::File& file, uint64_t bytes) const;
  Result<std::shared_ptr<Segment>> finish(std::unique_ptr<env::File> file, SegmentId id, uint64_t bytes);

  env::Fs& fs_;
  const std::string dir_;
  const Options& options_;  // of the log
};

}  // namespace flux::wal
