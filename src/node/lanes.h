// Keeps the writes of each connection in order, through every retry (docs/design/0002-read-write-order.md).
//
// Writes of a lane are under way together only if they were sent in the same epoch: then they take the same way, and a
// group that refuses one for its shard refuses the later ones of that shard, too. All other writes are held here. They
// go on in order when nothing of their lane is under way.
//
// A write of several keys is refused if one of them has moved, so a later write of another one may pass it. It then
// fails rather than overwrite that one. A script that names no keys, or not all, counts as a write of any key.
//
// A strict write counts on its group to keep it behind all earlier writes of the lane. If the shard of one of these has
// left the group meanwhile, that one fails rather than take effect afterwards. A later write that is not strict may go
// to any group, so it waits until the strict ones have ended.
//
// Transactions over groups have an epoch of their own, and all that are under way go to one coordinator. The writes
// that are held before one of them go there too, so that they can share its batch.
//
// Owned by one loop.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <map>
#include <memory>

#include "base/lifetime.h"
#include "base/published.h"
#include "node/replica/requests.h"
#include "node/written_keys.h"

namespace flux::node {

inline bool may_have_happened(const Status& of_write) { return of_write.ok() || is_indeterminate(of_write.code()); }

class LaneHost {
 public:
  // The present epoch for an encoded write; 0 if it must be alone.
  virtual uint64_t epoch_of(const WaitingWrite& write) = 0;
  // The group that an encoded write would go to now; kNoGroup for several, or for a coordinator.
  virtual GroupId destination_of(const WaitingWrite& write) = 0;
  virtual void send_now(WaitingWrite write) = 0;
  virtual void send_after_pause(WaitingWrite write) = 0;
  // Whether an encoded write could go to a coordinator.
  virtual bool may_coordinate(const WaitingWrite& write) = 0;

 protected:
  ~LaneHost() = default;
};

class Lanes {
 public:
  // A held write has `patience` from the newest success of its lane. The references must outlive the lanes.
  Lanes(env::Loop& loop, LaneHost& host, Routing& home, const Live<Micros>& patience)
      : loop_(loop), host_(host), home_(home), patience_(patience) {}
  ~Lanes();
  Lanes(const Lanes&) = delete;
  Lanes& operator=(const Lanes&) = delete;

  // Counts a new write as under way until end(), and sets `order`. If this returns false, the write must be passed to
  // hold(). The write gets so many places in the order, from `order.place` on.
  bool begin(uint64_t lane, uint64_t epoch, InLane& order, bool is_strict = false, size_t places = 1);
  // `taken`: the place of the write, if it may have taken effect.
  void end(uint64_t lane, bool has_succeeded, uint64_t taken = 0);
  // Call it for each write that is sent, or part of one. It lets `done` report the keys, if these may matter.
  void watch_keys(const InLane& order, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                  api::WriteDone& done) {
    if (wide_lanes_ > 0 || WrittenKeys::may_be_wide(commands)) watch_wide(order, keyspace, commands, done);
  }
  // The same for a write to this group whose scripts may use keys that they do not declare.
  void watch_scripts(const InLane& order, GroupId group, std::span<const api::Command> commands, api::WriteDone& done);
  // Whether it matters which keys a write of the lane changes now. If so, they must be reported to note_passed().
  bool may_be_passed(uint64_t lane) const { return lanes_.at(lane).has_wide && lanes_.at(lane).held != nullptr; }
  void note_passed(const InLane& order, const WrittenKeys& keys);
  // Lets `done` call end() first.
  void end_with(const InLane& order, api::WriteDone& done);
  // `is_refused`: the write was sent, and has certainly not happened.
  void hold(WaitingWrite write, bool is_refused);
  // The group to which the lane's writes go: its coordinator, or the only one so far. begin() forgets the latter.
  GroupId group_of(uint64_t lane) const { return GroupId(lanes_.at(lane).group); }
  void set_group(uint64_t lane, GroupId group) { lanes_.at(lane).group = static_cast<uint32_t>(group.value()); }
  // The new write must not pass those of the lane in other groups. So held writes go on for one group at a time.
  void note_ordered(uint64_t lane, GroupId group) { set_group(lane, group), lanes_.at(lane).has_ordered = true; }
  void note_coordinated(uint64_t lane) { lanes_.at(lane).has_coordinated = true; }
  // Whether a new write for this group might pass one that the lane has sent to another.
  bool might_pass(uint64_t lane, GroupId group) const {
    const auto found = lanes_.find(lane);
    return found != lanes_.end() && (found->second.has_coordinated || group_of(lane) != group);
  }
  // Call it after end_with(). Until `done` is called, the later writes of the lane must follow this one in all groups.
  void make_barrier(uint64_t lane, api::WriteDone& done);
  bool has_barrier(uint64_t lane) const { return !barriers_.empty() && barriers_.contains(lane); }
  // A write that is under way becomes `parts` writes. Each of them must end.
  void split(uint64_t lane, size_t parts) { lanes_.at(lane).under_way += parts - 1; }

 private:
  struct Lane {
    size_t under_way = 0;
    uint64_t epoch = 0;  // of those
    uint64_t next_place = 0;
    uint64_t strict_until = 0;  // the writes before this place are strict; 0 once they have all ended
    MonoTime succeeded;
    bool was_refused = false;
    bool has_wide = false;         // a write of several keys was among its writes
    bool has_coordinated = false;  // likewise a transaction over groups
    bool has_open_script = false;  // likewise a script that may use undeclared keys
    bool has_ordered = false;      // see note_ordered()
    uint32_t group = 0;
    // While writes are held: for the hash of each key that was written meanwhile, the newest place of such a write.
    std::unique_ptr<absl::flat_hash_map<size_t, uint64_t>> passed;
    uint64_t passed_in_group = 0;  // the place of the newest script with unknown keys that ran in its group alone
    uint64_t passed_anywhere = 0;  // that of the newest other such script, or strict write, that may have run
    std::unique_ptr<std::multimap<uint64_t, WaitingWrite>> held;  // by place; null if there are none

    bool takes(uint64_t now) const { return under_way == 0 || (now != 0 && now == epoch); }
  };
  void watch_wide(const InLane& order, api::KeyspaceRef keyspace, std::span<const api::Command> commands,
                  api::WriteDone& done);
  static bool is_passed(const Lane& state, const WaitingWrite& write);
  // Lets the writes before the last transaction over groups go to its coordinator.
  void gather(Lane& state);
  void release(uint64_t lane);

  env::Loop& loop_;
  LaneHost& host_;
  Routing& home_;
  const Live<Micros>& patience_;
  absl::flat_hash_map<uint64_t, Lane> lanes_;       // Invariant: each has a write that is under way or held
  absl::flat_hash_map<uint64_t, size_t> barriers_;  // of each lane that has any
  size_t held_bytes_ = 0;
  size_t wide_lanes_ = 0;  // with has_wide
  Lifetime lifetime_;
};

}  // namespace flux::node
