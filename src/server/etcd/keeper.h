// Creates the keyspace of a door's store, sends the store its ticks, and keeps the door's Facts. Each door has one.
//
// A keeper sends the next tick only when it has seen the present one for the time of a tick. So however many doors
// there are, and whatever their wall clocks say, the store's time runs no faster than real time.
#pragma once

#include "server/etcd/context.h"

namespace flux::server::etcd {

class Keeper {
 public:
  // The context must outlive the keeper, and belong to the loop on which start() is called.
  explicit Keeper(Context& context) : context_(context), timer_(context.loop) {}
  void start() { look(); }

 private:
  void look();
  void create_keyspace();
  // `has_ticked`: the outcome is that of a Tick.
  void take(const Outcome& outcome, bool has_ticked);
  // The ticks that the next command should take; 0: time does not matter to the store.
  uint16_t steps_for(const store::Head& head) const;

  Context& context_;
  env::ScopedTimer timer_;
  std::optional<uint64_t> tick_;
  MonoTime seen_at_;
  std::string problem_;  // that was logged last
};

}  // namespace flux::server::etcd
