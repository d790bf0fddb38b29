// Keeps the copy of one master, in a thread of its own.
#pragma once

#include <absl/functional/function_ref.h>
#include <stop_token>
#include <string>

#include "transfer/destination.h"
#include "transfer/source.h"

namespace flux::transfer {

// The references must outlive the follower.
struct FollowerSetting {
  const tool::Common& common;
  const Source& source;
  Master master;
  Destination& destination;
  bool skips_unsupported = false;
};

// Thread-safe.
class Follower {
 public:
  struct State {
    enum class Phase : uint8_t { kWaits, kLoads, kFollows };
    Phase phase = Phase::kWaits;
    uint64_t applied = 0;  // a position
    uint64_t bytes_behind = 0;
    Micros lag{0};
    bool is_linked = false;
    bool may_miss_writes = false;     // only Depth::kAll finds them
    bool lacks_expired_keys = false;  // which the source counts until it deletes them
    uint64_t copies = 0;              // how often this process has begun anew
    uint64_t function_changes = 0;    // likewise, how often libraries may have changed
    bool has_skipped = false;         // something that FluxKV has no place for
    bool has_doubts = false;          // keys of doubt() that it has yet to copy, although `applied` may be past them
    Status link_refusal;              // of the last try (ReplicationLink::open()), or why a stream is of no use
    Status failure;                   // the follower has ended
  };

  // The changes that a position includes. They differ only if the source does not tell of every change.
  enum class Depth : uint8_t {
    kTold,
    kGroups,  // also those of the consumer groups of streams
    kAll,     // also those that only a pass over all keys finds
  };

  virtual ~Follower() = default;
  virtual const Master& master() const = 0;
  virtual State state() const = 0;
  // Returns a position that State::applied reaches when the copy has all that the master has run so far.
  virtual Result<uint64_t> position(tool::RespClient& master, Depth depth) = 0;
  // Reports a key whose copy has differed from the source, so that it is copied again. `is_changing`: a write between
  // the two looks may be the reason.
  virtual void doubt(uint64_t database, const std::string& key, bool is_changing) = 0;
};

// Calls `attempt` until it succeeds, or fails with an error that will not pass. kCancelled after a stop.
Status persist(const std::string& who, const std::stop_token& stop, absl::FunctionRef<Status()> attempt);

// kPrecondition if the master has fewer than half as many keys as its copy. A source without persistence comes back
// empty after a crash, and the copy is then all that is left.
Status check_not_emptied(const FollowerSetting& setting, uint64_t keys_of_master);

// Adds the side that has failed to the error that ends a follower.
Status failure_of(const Master& master, Status status);

}  // namespace flux::transfer
