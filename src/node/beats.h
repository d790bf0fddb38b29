// Decides which rounds of a worker are beats (replica/rhythm.h), and brings the replicas with gathered requests into
// them.
//
// Owned by the worker's loop.
#pragma once

#include <algorithm>
#include <utility>
#include <vector>

#include "node/replica/replica.h"
#include "node/storage/persister.h"

namespace flux::node {

class Beats {
 public:
  Beats(env::Loop& loop, const Persister& persister) : loop_(loop), persister_(persister) {}
  ~Beats() { loop_.cancel(timer_); }
  Beats(const Beats&) = delete;
  Beats& operator=(const Beats&) = delete;

  Rhythm& writes() { return writes_; }
  Rhythm& reads() { return reads_; }

  // Adds all replicas with gathered requests to the round, if it is a beat.
  void begin_round(std::vector<Replica*>& round) {
    const MonoTime now = loop_.now();
    writes_.begin_round(now, persister_.cycle_time());
    reads_.begin_round(now, persister_.cycle_time());
    if (!writes_.is_beat() && !reads_.is_beat()) return;
    std::erase_if(gathering_, [&round](Replica* replica) {
      if (replica->goes_on_in_beat() && !std::exchange(replica->record().is_awake, true)) round.push_back(replica);
      return !(replica->record().gathers = replica->has_gathered());
    });
  }
  // Call this when the gathered requests have had their chance to go on.
  void end_beat() { writes_.end_beat(), reads_.end_beat(); }
  // Call this for each replica of a round, at its end.
  void note(Replica& replica) {
    if (replica.has_gathered() && !std::exchange(replica.record().gathers, true)) gathering_.push_back(&replica);
  }
  // Returns whether the next beat is due. If not, the loop gets a turn when it is.
  bool end_round() {
    const MonoTime now = loop_.now();
    const Micros cycle = persister_.cycle_time();
    writes_.end_round(now);
    reads_.end_round(now);
    const MonoTime next = std::min(writes_.next_beat(cycle), reads_.next_beat(cycle));
    if (next <= now) return true;
    if (next == timer_at_) return false;
    loop_.cancel(timer_);
    timer_at_ = next;
    if (next != MonoTime::infinite()) timer_ = loop_.call_at(next, [this] { timer_at_ = MonoTime::infinite(); });
    return false;
  }
  void forget(Replica& replica) { std::erase(gathering_, &replica); }

 private:
  env::Loop& loop_;
  const Persister& persister_;
  Rhythm writes_, reads_;
  std::vector<Replica*> gathering_;  // may have requests that wait for a beat
  env::TimerId timer_;
  MonoTime timer_at_ = MonoTime::infinite();
};

}  // namespace flux::node
