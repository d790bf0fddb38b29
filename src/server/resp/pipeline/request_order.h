// Counts the requests of one connection that are under way by themselves, outside the rounds. Reads overlap with reads,
// and writes with writes (docs/design/0002-read-write-order.md).
#pragma once

#include <cstdint>

#include "api/wait.h"
#include "server/resp/command.h"

namespace flux::server::resp {

using api::Wait;

// What a request does to data, as far as the order of effects depends on it.
struct Touch {
  Effect effect = Effect::kNone;
  bool has_one_key = false;
  bool walks = false;             // it reads many keys, which it does not name
  bool wakes = false;             // it adds to a list, a stream or a sorted set, for which a worker may wait
  bool is_message = false;        // a PUBLISH, which has no effect here; or a program that may publish
  bool is_program = false;        // the latter, until its messages are delivered
  bool reads_afterwards = false;  // an EXEC with a command such as DBSIZE, which runs after its commit
};
Touch touch_of(const Command& command, Arguments arguments);

class RequestOrder {
 public:
  // Why a request cannot go by itself now; Wait::kNone if it can. `orders_groups`: it must not pass a read that is on
  // its way to another group.
  Wait wait_of(const Touch& touch, bool orders_groups) const;

  // A request is under way from begin() to end().
  void begin(const Touch& touch, const Command* command) {
    if (touch.effect == Effect::kWrite) only_write_ = writes_ == 0 || only_write_ == command ? command : nullptr;
    count(touch, 1);
  }
  void end(const Touch& touch) { count(touch, -1); }

  int writes() const { return writes_; }
  bool has_wide_writes() const { return wide_writes_ > 0; }
  // Whether the request must take effect after writes that are under way, also if these go to other groups. A worker
  // that gets a job expects the data that was written before it. And the versions of different groups do not
  // order the messages of programs.
  bool has_writes_before(const Command* command, const Touch& touch) const {
    return (touch.wakes && writes_ > 0 && only_write_ != command) || (touch.is_program && programs_ > 0);
  }
  bool has_reads() const { return reads_ > 0; }
  bool has_messages() const { return messages_ > 0; }

 private:
  void count(const Touch& touch, int change) {
    if (touch.effect == Effect::kWrite) {
      writes_ += change;
      if (!touch.has_one_key) wide_writes_ += change;
    } else if (touch.effect != Effect::kNone) {
      reads_ += change;
      if (touch.walks) walks_ += change;
    }
    if (touch.is_message) messages_ += change, programs_ += touch.is_program ? change : 0;
  }

  int reads_ = 0;
  int walks_ = 0;  // among the reads
  int writes_ = 0;
  int wide_writes_ = 0;  // among the writes, those without a single key
  int messages_ = 0;
  int programs_ = 0;                     // among the messages
  const Command* only_write_ = nullptr;  // the command of all writes since there were none; null if they differ
};

}  // namespace flux::server::resp
