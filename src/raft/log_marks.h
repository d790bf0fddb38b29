// When a leader appended its entries, and how large they are, so that it can tell how far a peer is behind. The marks
// are thinned out as they age: an age is at most an eighth too high. Not thread-safe.
#pragma once

#include <cstdint>
#include <vector>

#include "base/types.h"

namespace flux::raft {

// The entries that a replica lacks.
struct Lag {
  uint64_t entries = 0;
  uint64_t bytes = 0;  // an estimate
  Micros age{0};       // of the oldest one; entries of earlier leaders count as of the start of this term
};

class LogMarks {
 public:
  void clear() { *this = {}; }
  // REQUIRES: `index` follows the one of the last call.
  void add(Index index, uint64_t bytes, MonoTime now) {
    if (now >= next_mark_at_) mark(index, now);
    last_ = index;
    bytes_ += bytes;
  }
  // Returns the lag of a replica that has the log up to `has`.
  Lag lag_behind(Index has, MonoTime now) const;

 private:
  struct Mark {
    Index first;  // of the entries up to the next mark
    MonoTime at;
    uint64_t bytes_before = 0;
  };
  void mark(Index index, MonoTime now);

  std::vector<Mark> marks_;  // Invariant: ascending
  MonoTime next_mark_at_;
  Index last_;
  uint64_t bytes_ = 0;
};

}  // namespace flux::raft
