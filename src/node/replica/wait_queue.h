// The clients that wait for elements of a group's keys, at its leader (docs/design/0031-blocking.md).
//
// A key has a line for each thing that is wanted of it, in the order of the tickets. An offer holds as many elements
// as its command takes, until its door leaves or asks again, or until it lapses. An offer to a client that has
// waited is *owed* until its pop is on the way into the log (wait_gate.h).
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <deque>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "env/scoped_timer.h"
#include "kv/state_machine.h"
#include "node/replica/replica_context.h"
#include "node/replica/requests.h"

namespace flux::node {

class WaitQueue {
 public:
  explicit WaitQueue(ReplicaContext& replica);

  // Takes a read with api::Aspect::kAwait. It stays with the caller if the result is an error.
  // An answer at once names `group`, so that the door learns which keys belong together.
  // REQUIRES: the state machine can be read.
  Status take(WaitingRead& read, GroupId group);
  // Makes offers for the keys that have changed. Call it when the replica is woken. REQUIRES: as above.
  void serve_changed();
  // Answers all waiters without an offer. They ask again, wherever their keys are then.
  void dismiss_all();
  bool empty() const { return keys_.empty(); }

  // --- For the WaitGate
  // The claims of waiters on a list or a sorted set, which a removal could rob.
  struct Demand {
    bool has_waiters = false;
    bool is_owed = false;
    uint64_t last_write = 0;  // see note_write(); 0: none
  };
  Demand demand_at(const std::string& key) const;
  // Remembers that all writes to a key so far have at most this number, if the key has lines.
  void note_write(const std::string& key, uint64_t number);
  // Whether an earlier offer of the same line is owed.
  bool must_follow(uint64_t offer) const;
  // The offer is owed no more. It may be unknown.
  void settle(uint64_t offer);
  // Grows when the results of demand_at() or must_follow() may have become more lenient.
  uint64_t progress() const { return progress_; }

 private:
  struct Held {
    MonoTime until;
    uint64_t elements = 0;
    uint64_t number = 0;
  };
  struct Line {
    std::map<types::Ticket, uint64_t> waiting;  // to the numbers of the waiters
    std::map<types::Ticket, Held> offers;
    uint64_t held = 0;        // the elements of all offers
    std::set<uint64_t> owed;  // numbers of offers
  };
  struct Key {
    std::map<types::Wanted, Line> lines;
    uint64_t last_write = 0;
  };
  struct Answer {
    api::ReadDone done;
    types::Offer offer;
    uint64_t number = 0;
  };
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

  Result<types::Supply> supply_of(const std::string& key, const types::Wanted& wanted);
  Line& line_of(const std::string& key, const types::Wanted& wanted);
  Line* find_line(const std::string& key, const types::Wanted& wanted);
  // Ends the wait and the offer that a ticket has in a line.
  void withdraw(Line& line, types::Ticket ticket);
  void end_offer(Line& line, const Held& offer);
  // `supply`: what the key has for the line. Returns whether that is enough.
  bool try_offer(const std::string& key, Line& line, const types::Await& await, uint64_t supply);
  void serve(const std::string& key, const types::Wanted& wanted, Line& line);
  // Erases the lines among `used_` that have neither waiters nor offers.
  void erase_empty_lines();
  // `offered`: the line that has an element for the waiter; null if there is none.
  void dismiss(uint64_t number, const Line* offered);
  // Returns 0 if the ticket has no offer that holds elements, or the group's log cannot take the number.
  uint64_t number_of(const Line& line, types::Ticket ticket) const;
  void send_answers();
  void tick();

  ReplicaContext& replica_;
  env::Loop& loop_;
  kv::StateMachine& state_machine_;
  const Micros offer_time_;
  absl::flat_hash_map<std::string, Key> keys_;               // these are watched; only erase_empty_lines() erases
  std::map<uint64_t, Waiter> waiters_;                       // by arrival, and so by their time
  std::vector<std::pair<std::string, types::Wanted>> used_;  // lines that may have become empty
  kv::WatchedKeys::Keys claimed_;                            // keys whose supply may grow with time alone
  uint64_t next_number_ = 0;
  absl::flat_hash_map<uint64_t, Line*> offers_;  // by number
  uint64_t last_offer_ = 0;
  uint64_t progress_ = 0;
  std::deque<Lapse> lapses_;
  std::vector<Answer> answers_;  // they leave when the lines are in order again
  std::vector<std::string_view> read_keys_;
  env::ScopedTimer timer_{loop_};
  bool is_ticking_ = false;
};

}  // namespace flux::node
