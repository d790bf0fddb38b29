// Keeps large requests and replies within the memory that a process may use (docs/design/0022-work.md#memory).
//
// A request claims what it will need before it is read. A claim is granted if it fits between the measured memory and
// the ceiling, together with all earlier ones. Otherwise it waits. It is refused if it is alone and the memory has
// stopped falling, or to end a deadlock. Claims of kSlackBytes together are always granted, so that
// deletions and ordinary writes go on.
//
// Thread-safe. A claim belongs to one thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>

#include "base/status.h"
#include "base/types.h"

namespace flux {

class MemoryRoom {
 public:
  // The bytes by which small claims and long work may pass the ceiling.
  static constexpr uint64_t kSlackBytes = 8_MiB;

  // `measure` returns the bytes that the process has allocated. It may take a fraction of a millisecond.
  MemoryRoom(std::function<uint64_t()> measure, bool is_enforced)
      : measure_(std::move(measure)), is_enforced_(is_enforced) {}

  // Whether the system ends the process soon after the ceiling. If not, a request alone may pass it for a moment.
  bool is_enforced() const { return is_enforced_; }
  void set_ceiling(uint64_t bytes) { ceiling_ = bytes; }
  uint64_t ceiling() const { return ceiling_; }
  uint64_t measure() const { return measure_(); }
  // Call it some times a second. `passing`: the part of `bytes` that will be freed without any claim's end.
  void note_measured(uint64_t bytes, uint64_t passing, MonoTime now);
  // Ends the claims that have lapsed.
  void note_time(MonoTime now);
  // The sum of the granted claims.
  uint64_t granted() const { return granted_; }
  // The bytes of the first claim that waits while none is granted; 0 if there is no such claim.
  uint64_t wanted() const { return wanted_; }
  // Whether so many more bytes fit beside the granted claims. If so, they count until the next measurement.
  bool take(uint64_t bytes);
  // The error of a request that would need so many.
  static Status refusal(uint64_t bytes);

  class Claim;
  class Watch;

 private:
  struct Entry {
    uint64_t bytes = 0;
    uint64_t arrived = 0;  // the request's own bytes, which are not freed while its claim waits
    bool is_granted = false;
    bool is_in_slack = false;  // the claim was granted from kSlackBytes
    bool waits_to_grow = false;
    bool is_running = false;  // the request has arrived, and has got its memory
    MonoTime used_at;
    uint64_t least_measured = UINT64_MAX;  // while it has waited alone
    MonoTime fell_at = {};
  };
  // These REQUIRE that mutex_ is held.
  bool fits(uint64_t bytes, uint64_t new_bytes);  // `new_bytes` are a part of `bytes`
  bool has_lapsed(const Entry& entry) const;
  bool may_refuse(uint64_t bytes) const;
  // Sets granted_ and wanted_.
  void sum_up(MonoTime now);

  const std::function<uint64_t()> measure_;
  const bool is_enforced_;
  std::atomic<uint64_t> ceiling_ = UINT64_MAX;
  std::atomic<uint64_t> granted_ = 0;
  std::atomic<uint64_t> wanted_ = 0;
  std::mutex mutex_;
  std::list<Entry> claims_;  // by their age
  uint64_t measured_ = 0;
  uint64_t passing_ = 0;
  uint64_t in_slack_ = 0;     // the sum of the claims in the slack, which granted_ leaves out
  uint64_t ended_bytes_ = 0;  // that were taken, or whose claims have ended, since that measurement
  MonoTime now_;              // the latest time that a caller has told
};

class MemoryRoom::Claim {
 public:
  explicit Claim(std::shared_ptr<MemoryRoom> room);
  ~Claim();
  Claim(const Claim&) = delete;
  Claim& operator=(const Claim&) = delete;

  enum class Answer : uint8_t { kGranted, kWait, kRefused };
  // `needed`: as far as it is known. `expected`: what the claim may grow to. After kWait, ask again in some
  // milliseconds. If all granted claims wait to grow, the youngest goes on alone, or is refused. Ask whenever the
  // request has made progress: a claim that is not used for ten seconds holds up nobody.
  Answer ask(uint64_t needed, uint64_t expected, MonoTime now);
  // The same when the request has arrived, and will need `rest` bytes more. Small writes claim nothing, so they may
  // have taken the memory meanwhile. Once a large claim is granted here or by insist(), it holds for two minutes.
  Answer ask_for_rest(uint64_t rest, uint64_t arrived, MonoTime now);
  // For a request that cannot wait, because it has arrived already. It goes before the claims that wait. Fails only if
  // it would not fit after all others have ended.
  Status insist(uint64_t needed, uint64_t arrived, MonoTime now);
  uint64_t granted() const;

 private:
  // These REQUIRE that the room's mutex is held.
  Answer grant(uint64_t bytes);
  Answer grant_from_slack(uint64_t bytes);
  Answer ask_first(uint64_t needed, uint64_t expected, MonoTime now);
  Answer ask_for_more(uint64_t needed);
  // nullopt: no earlier claim waits.
  std::optional<bool> fits_behind_waiting(uint64_t bytes) const;

  const std::shared_ptr<MemoryRoom> room_;
  std::list<Entry>::iterator entry_;
};

// Stops long work whose memory nobody can know in advance, before the system would end the process.
class MemoryRoom::Watch {
 public:
  // `room` may be null. Then, and if it is not enforced, the work never stops.
  explicit Watch(std::shared_ptr<const MemoryRoom> room = nullptr)
      : room_(room != nullptr && room->is_enforced() ? std::move(room) : nullptr) {}

  // Call it often. Work that has added little to the memory goes on also above the ceiling.
  bool must_stop(MonoTime now) { return room_ != nullptr && (now >= next_look_ ? look(now) : has_stopped_); }
  bool has_stopped() const { return has_stopped_; }
  // REQUIRES: has_stopped().
  Status refusal() const { return MemoryRoom::refusal(grown_); }

 private:
  bool look(MonoTime now);

  std::shared_ptr<const MemoryRoom> room_;
  MonoTime next_look_;
  uint64_t least_ = UINT64_MAX;
  uint64_t grown_ = 0;
  bool has_stopped_ = false;
};

}  // namespace flux
