// The clients that wait for elements of a group's keys, at its leader (docs/design/0031-blocking.md).
//
// A key has a line for each thing that is wanted of it, in the order of the tickets. An offer holds as many elements
// as its command takes, until its door leaves or asks again, or until it lapses.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "env/scoped_timer.h"
#include "kv/state_machine.h"
#include "node/replica/requests.h"

namespace flux::node {

class WaitQueue {
 public:
  // `wake` must lead to a call of serve_changed().
  WaitQueue(env::Loop& loop, kv::StateMachine& state_machine, Micros offer_time, std::function<void()> wake);

  // Takes a read with api::Aspect::kAwait. It stays with the caller if the result is an error.
  // An answer at once names `group`, so that the door learns which keys belong together.
  // REQUIRES: the state machine can be read.
  Status take(WaitingRead& read, GroupId group);
  // Makes offers for the keys that have changed. REQUIRES: as above.
  void serve_changed();
  // Answers all waiters without an offer. They ask again, wherever their keys are then.
  void dismiss_all();
  bool empty() const { return keys_.empty(); }

 private:
  struct Held {
    MonoTime until;
    uint64_t elements = 0;
  };
  struct Line {
    std::map<types::Ticket, uint64_t> waiting;  // to the numbers of the waiters
    std::map<types::Ticket, Held> offers;
    uint64_t held = 0;  // the elements of all offers
  };
  using Lines = std::map<types::Wanted, Line>;
  struct Waiter {
    api::ReadDone done;
    MonoTime until;
    types::Await await;
    std::vector<std::string> keys;  // encoded
    std::vector<Line*> lines;       // one for each key; a line with a waiter is not erased
  };
  struct Lapse {
    MonoTime at;
    std::string key;
  };

  Line& line_of(const std::string& key, const types::Wanted& wanted);
  Line* find_line(const std::string& key, const types::Wanted& wanted);
  // Ends the wait and the offer that a ticket has in a line.
  void withdraw(Line& line, types::Ticket ticket);
  // `supply`: what the key has for the line. Returns whether that is enough.
  bool try_offer(const std::string& key, Line& line, const types::Await& await, uint64_t supply);
  void serve(const std::string& key, const types::Wanted& wanted, Line& line);
  // Erases the lines among `used_` that have neither waiters nor offers.
  void erase_empty_lines();
  // `offered`: the line that has an element for the waiter; null if there is none.
  void dismiss(uint64_t number, const Line* offered);
  void send_answers();
  void tick();

  env::Loop& loop_;
  kv::StateMachine& state_machine_;
  const Micros offer_time_;
  const std::function<void()> wake_;
  std::map<std::string, Lines> keys_;                        // these are watched; only erase_empty_lines() erases
  std::map<uint64_t, Waiter> waiters_;                       // by arrival, and so by their time
  std::vector<std::pair<std::string, types::Wanted>> used_;  // lines that may have become empty
  uint64_t next_number_ = 0;
  std::deque<Lapse> lapses_;
  std::vector<std::pair<api::ReadDone, types::Offer>> answers_;  // they leave when the lines are in order again
  std::vector<std::string_view> read_keys_;
  env::ScopedTimer timer_{loop_};
  bool is_ticking_ = false;
};

}  // namespace flux::node
