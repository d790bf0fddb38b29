// Keeps the writes of each connection in order, through every retry (docs/design/0002-read-write-order.md).
//
// Writes of a lane are under way together only if they were sent in the same epoch: then they take the same way, and a
// group that refuses one for its shard refuses the later ones of that shard, too. All other writes are held here. They
// go on in order when nothing of their lane is under way.
//
// Owned by one loop.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <memory>

#include "node/replica/requests.h"

namespace flux::node {

class LaneHost {
 public:
  // The present epoch for an encoded write; 0 if it must be alone.
  virtual uint64_t epoch_of(const WaitingWrite& write) = 0;
  virtual void send_now(WaitingWrite write) = 0;
  virtual void send_after_pause(WaitingWrite write) = 0;

 protected:
  ~LaneHost() = default;
};

class Lanes {
 public:
  // A held write has `patience` from the newest success of its lane.
  Lanes(env::Loop& loop, LaneHost& host, Routing& home, Micros patience)
      : loop_(loop), host_(host), home_(home), patience_(patience) {}
  ~Lanes();
  Lanes(const Lanes&) = delete;
  Lanes& operator=(const Lanes&) = delete;

  // Counts a new write as under way until end(), and sets `order`. If this returns false, the write must be passed to
  // hold().
  bool begin(uint64_t lane, uint64_t epoch, InLane& order);
  void end(uint64_t lane, bool has_succeeded);
  // Returns a callback that calls end(), and then `done`.
  api::WriteDone ending(uint64_t lane, api::WriteDone done);
  // `is_refused`: the write was sent, and has certainly not happened.
  void hold(WaitingWrite write, bool is_refused);
  // A write that is under way becomes `parts` writes. Each of them must end.
  void split(uint64_t lane, size_t parts) { lanes_.at(lane).under_way += parts - 1; }

 private:
  struct Lane {
    size_t under_way = 0;
    uint64_t epoch = 0;  // of those
    uint64_t next_place = 0;
    MonoTime succeeded;
    bool was_refused = false;
    std::unique_ptr<std::multimap<uint64_t, WaitingWrite>> held;  // by place; null if there are none

    bool takes(uint64_t now) const { return under_way == 0 || (now != 0 && now == epoch); }
  };
  void release(uint64_t lane);

  env::Loop& loop_;
  LaneHost& host_;
  Routing& home_;
  const Micros patience_;
  absl::flat_hash_map<uint64_t, Lane> lanes_;  // Invariant: each has a write that is under way or held
  size_t held_bytes_ = 0;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::node
