// Decides which requests of one connection may run at the same time, so that their effects keep the order of the
// pipeline (docs/design/0002-read-write-order.md).
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <utility>

#include "server/resp/command.h"

namespace flux::server::resp {

// What a request does to data, as far as the order of effects depends on it.
struct Touch {
  Effect effect = Effect::kNone;
  uint64_t key = 0;               // the hash of its key; 0 if it has none or several
  bool walks = false;             // it reads many keys, which it does not name
  bool reads_afterwards = false;  // an EXEC with a command such as DBSIZE or PUBLISH, which runs after its commit
};
Touch touch_of(const Command& command, Arguments arguments, KeyspaceId keyspace);

class RequestOrder {
 public:
  // How a request may run.
  enum class Way : uint8_t {
    kWait,    // after requests that are under way
    kDirect,  // now
    kInLog,   // now, as a read that the log orders among the writes
  };
  // The next request. `more_follow`: the client has sent others after it.
  Way way_of(const Touch& touch, bool more_follow) const;
  // The same under api::CrossGroup::kOrdered. Reads outside the log would reach their groups in any order.
  Way way_over_groups(const Touch& touch, bool more_follow) const;
  // The request has to wait. goes_on() follows when its way is free; `soon`: still in the same turn.
  void held_back(const Touch& touch);
  void goes_on(bool soon) {
    if (std::exchange(may_spare_wait_, false)) writes_follow_reads_ = !soon;
  }
  // A read in the log was not answered, so the next ones should not need the log.
  void log_failed() { writes_follow_reads_ = false; }
  // There are no other requests for now.
  void end_of_input() {
    if (!std::exchange(had_write_, false)) writes_follow_reads_ = false;
  }

  // A request is under way from begin() to end(). `in_log`: it is a read in the log.
  void begin(const Touch& touch, bool in_log);
  void end(const Touch& touch, bool in_log);
  size_t writes() const { return writes_; }
  bool has_wide_writes() const { return wide_writes_ > 0; }
  bool has_reads() const { return reads_ + reads_in_log_ > 0; }

  // --- For a single-key request in the log. REQUIRES: it is under way. -----------------------------------------------
  // Records the version with which a write was answered.
  void written(const Touch& write, Version version);
  // Whether a write of the read's key is under way. It is an earlier one, as a later one waits for the read.
  bool is_being_written(const Touch& read) const { return keys_in_log_.at(read.key).writes != 0; }
  // Whether a read that was answered with this version saw every earlier write of its key.
  bool saw_earlier_writes(const Touch& read, Version version) const {
    return !is_being_written(read) && keys_in_log_.at(read.key).newest_version <= version;
  }

 private:
  // The requests under way that use one key.
  struct KeyUse {
    uint32_t writes = 0;
    uint32_t reads = 0;      // in the log
    Version newest_version;  // of the writes that have been answered
  };
  size_t reads_ = 0;  // under way, without those in the log
  size_t walks_ = 0;  // of these, the ones that read many keys
  size_t reads_in_log_ = 0;
  size_t writes_ = 0;
  size_t wide_writes_ = 0;  // of these, the ones without a single key
  // A write of the last pipeline had to wait for a few reads at its beginning. The next one may be alike, so its first
  // reads run in the log, too.
  bool writes_follow_reads_ = false;
  bool may_spare_wait_ = false;  // a write that waits now need not have waited if these reads had been in the log
  uint64_t read_keys_ = 0;       // a Bloom filter of the keys of reads_
  bool had_write_ = false;       // since end_of_input()
  // Single-key requests in the log, by the hash of their key. Invariant: each key has a request under way.
  absl::flat_hash_map<uint64_t, KeyUse> keys_in_log_;
};

}  // namespace flux::server::resp
