// Creates the keyspace of a door's store, sends the store its ticks, holds the history that the door's long reads need,
// and keeps the door's Facts. Each door has one.
//
// A keeper sends a tick only when enough time has passed since it has seen earlier ones (tick_pace.h). So however many
// doors there are, and whatever their wall clocks say, no lease ends early.
#pragma once

#include "server/etcd/context.h"
#include "server/etcd/tick_pace.h"

namespace flux::server::etcd {

class Keeper {
 public:
  // Within this time after a compaction, the keepers of all doors have seen it and have sent their holds.
  static constexpr Micros kTimeToHold = 4 * kTickTime;

  // The context must outlive the keeper, and belong to the loop on which start() is called.
  explicit Keeper(Context& context) : context_(context), timer_(context.loop) {}
  void start() { look(); }

 private:
  void look();
  void create_keyspace();
  // `ticked_at`: when the Tick was sent whose outcome this is.
  void take(const Outcome& outcome, std::optional<MonoTime> ticked_at);
  void note_facts(const Outcome& outcome);
  void hold_for_readers(const store::Head& head);
  // The ticks that the next command should take; 0: time does not matter to the store.
  uint16_t steps_for(const store::Head& head) const;

  Context& context_;
  env::ScopedTimer timer_;
  TickPace pace_;
  Outcome last_;  // that has succeeded
  const uint64_t holder_ = context_.options.entropy();
  std::optional<int64_t> held_;
  uint64_t held_at_tick_ = 0;
  bool is_holding_ = false;  // a Hold is under way
  std::string problem_;      // that was logged last
};

}  // namespace flux::server::etcd
