// Moves shards to and from one group, while this node leads the group (docs/design/0005-many-groups.md).
//
// For the destination it copies the shards that are planned to come, pulls the rest once the configuration has changed,
// and tells the source to release them. For the source it keeps the migration log that the destination reads, and
// erases the shards that have moved away.
//
// Owned by the group's worker; not thread-safe.
#pragma once

#include <map>
#include <memory>

#include "base/lifetime.h"
#include "kv/state_machine.h"
#include "node/control/group_actions.h"
#include "node/control/reconciler_host.h"
#include "node/control/trouble.h"

namespace flux::node {

class ShardMover {
 public:
  ShardMover(ReconcilerHost& host, Replica& replica, GroupActions& actions)
      : host_(host), replica_(replica), actions_(actions) {}

  // Does the work that is due. REQUIRES: actions.leads().
  void reconcile();
  // Call this when the node does not lead the group.
  void stop();
  // Reports why the group cannot apply configuration `num`, for the shards that it hands over to the group.
  void report_unapplied(ConfigNum num, const Trouble& trouble);

 private:
  // The work on one shard. At most one proposal or call is under way for it.
  struct Job {
    bool busy = false;
    GroupId asked;                               // while busy: the group that has yet to answer
    Micros travel{0};                            // see travel_time()
    uint64_t call = 0;                           // number of the newest call to another group
    MonoTime called_at;                          // when that call was made
    MonoTime call_until = MonoTime::infinite();  // when the call counts as lost
    ConfigNum num;                               // the configuration that handed the shard over; 0: not yet
    MonoTime not_before;                         // the next attempt
    MonoTime report_after;                       // the next report of progress
    bool ready = false;                          // the copy has caught up with the source once, or never will
    uint64_t bytes = 0;
    uint64_t first_pass_bytes = 0;      // of the records and parts, without changes: the size of the shard
    uint64_t catch_up_bytes = 0;        // of the changes after the first pass
    uint64_t free_parts = 0;            // that the first pass may copy beyond the rate
    std::optional<std::string> chased;  // the home of a value that the first pass must pass at full speed
    uint64_t keys = 0;
    uint64_t keys_reported = 0;
    uint32_t failures = 0;  // in a row
    Index complete_at;      // in the log of this group, after the hand-over; 0: not yet
    Trouble trouble;
  };

  // Does the next work on a shard, which depends on the shard's state in this group.
  void reconcile_shard(const kv::ShardInfo& shard);
  void keep_migration_log(const kv::ShardInfo& shard);
  void stage(const ctrl::CopyShard& action);
  void pull(const kv::ShardInfo& shard, ConfigNum num);
  void pulled(const kv::ShardInfo& shard, Result<kv::ShardChunk> chunk);
  void import(ShardId shard, uint64_t plan, uint32_t step, kv::ShardChunk chunk);
  void imported(ShardId shard, const Status& status, const kv::ShardChunk& chunk, bool applied);
  // The time that a chunk from this group spends on the links: to come here, and to be committed.
  Micros travel_time(GroupId source) const;
  // Whether the copy cannot catch up while the source takes writes.
  bool is_outrun(const Job& job) const;
  void release(const kv::ShardInfo& shard);
  void propose(ShardId shard, const kv::ShardCommand& command, Micros pause_if_refused);
  // Reports the progress of a step, at most every half second unless `phase_changed` or the reason why the step cannot
  // go on has changed.
  void report(ShardId shard, ctrl::PlanId plan, uint32_t step, bool phase_changed);
  // Records that the work on a shard cannot go on, or that it goes on. Reports it if the shard moves to this group.
  void blocked(ShardId shard, std::string cause);
  void goes_on(ShardId shard);
  void report_reason(ShardId shard);
  std::string name_of(ShardId shard) const;

  // Returns the controller's action to copy the shard to this group; null if there is none.
  const ctrl::CopyShard* copy_action(ShardId shard) const;
  // Null if the job is busy or pauses.
  Job* idle_job(ShardId shard);
  // Returns the number of the call.
  uint64_t begin_call(Job& job, GroupId asked);
  // Returns whether the answer is to the newest call, which is over then.
  bool end_call(ShardId shard, uint64_t call);
  void retry_after(ShardId shard, Micros pause);
  static Micros pause_after_failure(Job& job);

  ReconcilerHost& host_;
  Replica& replica_;
  GroupActions& actions_;
  std::map<ShardId, Job> jobs_;
  uint64_t calls_ = 0;
  uint64_t leadership_ = 0;  // counts the ends of leadership with work under way; later answers to it are ignored
  Lifetime lifetime_;
};

}  // namespace flux::node
