// Numbers the batches of a log, and knows which of them are durable.
//
// Threads: note_synced() may run beside peek() and take(). All other calls exclude each other.
#pragma once

#include <utility>

#include "wal/wal_format.h"

namespace flux::wal {

class BatchSequence {
 public:
  // For a new log.
  BatchSequence() = default;
  // REQUIRES: the batches before `next` are durable.
  BatchSequence(uint64_t next, uint32_t epoch) : epoch_(epoch), next_(next), finished_(next - 1), durable_(next - 1) {}

  // The header of the next batch, as far as its salt needs it.
  BatchHeader peek(SegmentId segment) const { return {.segment_id = segment, .sequence = next_, .epoch = epoch_}; }
  BatchHeader take(SegmentId segment) { return {.segment_id = segment, .sequence = next_++, .epoch = epoch_}; }
  // Completes a header that is about to be written.
  BatchHeader finish(BatchHeader header) {
    finished_ = header.sequence;
    header.durable_through = durable_;
    return header;
  }
  // Returns true once: the caller must then make a header durable, which shows the epoch to the next start.
  bool claim_epoch() { return !std::exchange(is_epoch_claimed_, true); }
  // All batches with finished headers are durable.
  void note_synced() { durable_ = finished_; }

 private:
  uint32_t epoch_ = 1;
  bool is_epoch_claimed_ = false;
  uint64_t next_ = 1;
  uint64_t finished_ = 0;
  uint64_t durable_ = 0;
};

}  // namespace flux::wal
