// Expires keys whose deadline has passed, while the replica leads its group. It proposes their expiry as commands, so
// that every replica erases them at the same index of the log.
//
// Owned by the replica's worker; not thread-safe.
#pragma once

#include <absl/functional/any_invocable.h>

#include <functional>
#include <vector>

#include "env/loop.h"
#include "kv/state_machine.h"

namespace flux::node {

// Returns the commands that expire these keys. They point into `overdue`.
std::vector<api::Command> expire_commands(const std::vector<kv::Overdue>& overdue);
// The number of keys that these commands have erased.
uint64_t count_expired(const api::WriteReply& reply);

class ExpirySweeper {
 public:
  // Proposes the expiry of keys, and reports whether it was committed. Must not call back after the sweeper is
  // destroyed.
  using Expire = std::function<void(const std::vector<kv::Overdue>&, absl::AnyInvocable<void(bool committed)>)>;

  // `wake` must cause another call of sweep() at the end of the loop's turn.
  ExpirySweeper(env::Loop& loop, std::function<WallMillis()> wall_now, kv::StateMachine& state_machine,
                std::function<void()> wake, Expire expire);
  ~ExpirySweeper();
  ExpirySweeper(const ExpirySweeper&) = delete;
  ExpirySweeper& operator=(const ExpirySweeper&) = delete;

  // Expires the keys that are due. If there are none, waits for the next deadline. Errors are those of the engine.
  Status sweep();
  // Call this when the replica no longer leads.
  void stop();

 private:
  void wait_for(WallMillis deadline, WallMillis now);

  env::Loop& loop_;
  const std::function<WallMillis()> wall_now_;
  kv::StateMachine& state_machine_;
  const std::function<void()> wake_;
  const Expire expire_;
  bool proposed_ = false;  // an expiry is proposed, or pauses after a refusal
  env::TimerId timer_;
  WallMillis timer_at_{UINT64_MAX};  // the deadline that the timer waits for
};

}  // namespace flux::node
