// Works out how much data a node must lose to stay at nine tenths of its memory limit.
//
// The memory of the process is no measure of that. It rises for a moment while a snapshot keeps old values, and it
// does not fall at once when keys are erased. So the node counts the bytes of its data, and adds what the process has
// needed beside its engines throughout the last seconds.
//
// Thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <mutex>

namespace flux::node {

class MemoryPressure {
 public:
  // The sums over the replicas of one worker.
  struct Load {
    uint64_t data_bytes = 0;       // engine::Engine::data_bytes()
    uint64_t engine_bytes = 0;     // engine::Engine::memory_used()
    uint64_t evictable_bytes = 0;  // the part of data_bytes that policies may evict
  };

  void set_load(uint64_t worker, const Load& load);
  // Call it five times a second, with the memory that the process has allocated, but for old values of saves.
  void note_process(uint64_t bytes);

  uint64_t evictable_bytes() const;
  bool has_evictable_data() const { return evictable_bytes() > 0; }
  // The part of its evictable data that each replica must lose under this limit. Limit 0: there is none. The part may
  // be above 1, because evictable bytes are estimated from numbers of keys, and a cache may have the largest values.
  double part_to_evict(uint64_t memory_bytes_max) const;

 private:
  // REQUIRES: mutex_ is held.
  Load sum() const;

  mutable std::mutex mutex_;
  std::map<uint64_t, Load> loads_;    // by worker
  std::deque<uint64_t> other_bytes_;  // the newest measurements of the process without its engines
};

}  // namespace flux::node
