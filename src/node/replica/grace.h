// The time that requests get beyond their deadlines, because some leader of the cluster applies a long entry. A request
// may wait for that group in many ways, also behind the locks of another one, so all of them get it
// (docs/design/0022-work.md).
//
// Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <string_view>

#include "base/types.h"

namespace flux::node {

// The body of the notice by which a leader says so (docs/formats/peer.md).
inline constexpr std::string_view kLongEntryNotice = "\x01";

class Grace {
 public:
  void note_long_entry(MonoTime now, Micros request_timeout) {
    if (now - noted_at_.exchange(now) > request_timeout) since_ = now;
    if (now - since_.load() < kLengthMax) until_ = now + request_timeout;
  }
  MonoTime until() const { return until_.load(std::memory_order_relaxed); }
  MonoTime end_of(MonoTime deadline) const { return std::max(deadline, until()); }

 private:
  // A group that is always busy must not keep the requests for a dead one waiting.
  static constexpr Micros kLengthMax = Millis(120'000);

  std::atomic<MonoTime> noted_at_ = MonoTime();
  std::atomic<MonoTime> since_ = MonoTime();
  std::atomic<MonoTime> until_ = MonoTime();
};

}  // namespace flux::node
