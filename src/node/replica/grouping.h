// Decides when requests that have gathered go on as a group: writes in one entry of the log, reads with one
// confirmation.
//
// A group costs each member of a Raft group messages and wake-ups, and a group of writes a sync, however large it is.
// So it may pay to wait: first for the group under way, then for the clients that it has answered, because a client
// that waits for its answer often asks again soon. All of them then share the next group. But requests may also come
// without regard to answers, and then waiting only delays them. So both ways are tried now and then, and the one with
// more power is kept. Power is throughput divided by response time (L. Kleinrock, "Power and Deterministic Rules of
// Thumb for Probabilistic Problems in Computer Communications", ICC 1979).
//
// The only client of a worker never waits. Owned by one worker; not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/types.h"

namespace flux::node {

class Grouping {
 public:
  // Until when gathered requests wait for the group under way. `requests`: all that wait. `log_cycle`:
  // how long a write and sync of the log takes.
  MonoTime waits_for_group_until(size_t requests, Micros log_cycle) const;
  // Until when `gathered` requests wait for clients that were answered. REQUIRES: no group is under way.
  MonoTime waits_for_clients_until(size_t gathered) const;

  // The gathered requests go on.
  void begun(MonoTime now) { begun_at_ = now, is_answered_ = false; }
  // A group with this many requests is answered, while `gathered` others wait to go on.
  void answered(MonoTime now, size_t requests, size_t gathered);
  // From now on, this many requests wait.
  void waiting(MonoTime now, size_t requests);

 private:
  struct Measured {
    MonoTime began;
    size_t groups = 0;
    double requests = 0;
    double waited_us = 0;  // the sum over all requests
  };
  // Whether the way that seems worse is being tried.
  bool is_trial() const { return patient_ != (gain_ > 0); }
  void compare(MonoTime now);

  MonoTime begun_at_;         // the newest group
  MonoTime first_answer_at_;  // since then
  MonoTime answered_at_;      // the newest one that is answered
  Micros took_{};             // from the one to the other
  size_t expected_ = 0;       // the size of the next group, if all clients come back
  bool is_answered_ = false;  // something was, since the newest group began

  size_t requests_ = 0;  // as waiting() told
  MonoTime counted_at_;

  bool patient_ = false;  // whether requests wait for clients now
  // The logarithm of the power of waiting divided by that of not waiting, a moving average. The sign decides.
  double gain_ = 0;
  Measured measured_;       // since the way was changed
  double usual_power_ = 0;  // before the present trial
  Micros pause_{};          // the least time between two trials
  int pause_factor_ = 1;
};

}  // namespace flux::node
