// Copies a cluster to a repository: bases, the logs after them, and cuts (docs/design/0023-backup.md). An agent goes on
// where the last one of the repository has ended.
//
// Not thread-safe.
#pragma once

#include <set>

#include "backup/base_copy.h"
#include "backup/chain_writer.h"
#include "backup/meter.h"
#include "backup/replay_times.h"
#include "backup/repository_watch.h"

namespace flux::backup {

struct AgentOptions {
  // False: the agent takes new bases of all groups, and is done with the first cut after them.
  bool is_continuous = false;
  Micros interval = Millis(1'000);  // between cuts
  Micros base_every = std::chrono::hours(24);
  // A group also gets a new base when its stored log has four times the size of the last one, and this much.
  uint64_t log_bytes_min = 64_MiB;
  // And when that log would take this long to replay, and longer than the base to load.
  Micros replay_max = Millis(8'000);
  Micros keep{0};  // prunes what older cuts need; 0: never
  // A single backup fails if the cluster or the store has failed for so long.
  Micros patience = Millis(30'000);
};

class Agent {
 public:
  // The connection and the repository must outlive the agent.
  static Result<std::unique_ptr<Agent>> start(Connection& connection, const Repository& repository,
                                              const AgentOptions& options);

  // Does the next bit of work. Returns the pause before the next step. An error is final. A continuous agent
  // outlives a store that is full or refuses it.
  Result<Micros> step();
  bool is_done() const { return is_done_; }
  // Stores a last cut within a few seconds. It only warns if the cluster is away: when a machine shuts down, its node
  // often ends first.
  Status stop();

  // Returns the link and the time of the newest stored cut.
  const CutPlace& newest_cut() const { return chain_.progress().span.last; }
  // See api::Cut::is_torn.
  bool is_torn() const { return cut_.is_torn; }
  uint64_t copied_bytes() const { return copied_bytes_; }

 private:
  Agent(Connection& connection, const Repository& repository, const AgentOptions& options, ChainWriter chain);

  Result<Micros> work();
  Status mend_repository();
  Status follow();
  Result<Micros> copy_bases();
  void adopt_groups(const api::Cut& cut);
  // Returns whether the tail of the group has become this entry.
  Result<bool> follow_group(api::GroupLife life, EntryId last);
  // The group that needs a base most, if one does and no base that is as urgent is being copied.
  std::optional<api::GroupLife> next_to_copy() const;
  Status open_base(api::GroupLife life);
  // Returns whether to go on at once.
  Result<bool> copy_some();
  void close_unwanted_bases();
  void show_progress(uint64_t bytes);
  Status report();
  void prune_if_due();
  // Deletes what is older than `keep` at that time of the cluster.
  void begin_pruning(WallMillis now);
  void end_pruning();
  // The free space that one more base of each group would leave.
  std::optional<uint64_t> room_beside_bases() const;
  // `missing_bytes` is an estimate of the log that the repository still lacks.
  bool is_gap_better_than_log(uint64_t missing_bytes);
  void watch_room();
  void make_room();
  bool outlives(ErrorCode code) const;
  Result<Micros> bear(Status failure, MonoTime since);

  Connection& connection_;
  const Repository& repository_;
  const AgentOptions options_;
  ChainWriter chain_;

  api::Cut cut_;  // the newest one, stored or not
  MonoTime next_cut_at_;
  bool is_done_ = false;
  uint64_t complete_cuts_ = 0;  // also those that were not worth a link

  struct Copy {
    NodeId node;
    std::unique_ptr<BaseCopy> bytes;  // null: the base was begun by an earlier agent
  };
  std::map<uint64_t, Copy> copies_;  // by the id of the base
  uint32_t abandoned_ = 0;           // bases, since the last one was finished
  uint64_t furthest_ = 0;            // offset of the newest base
  uint64_t copied_bytes_ = 0;
  std::optional<Meter> meter_;
  uint64_t round_bytes_ = 0;  // of the bases that were finished since meter_ began

  RepositoryWatch watch_{repository_};
  MonoTime next_look_at_;
  bool lacks_config_ = false;
  MonoTime next_report_at_;
  MonoTime next_prune_at_;
  MonoTime next_room_at_;
  std::set<api::GroupLife> due_for_room_;  // need a new base
  ReplayTimes replay_times_{connection_};
  std::future<Result<Start>> pruning_;
  std::optional<MonoTime> failing_since_;
  MonoTime next_warning_at_;
  bool has_warned_ = false;  // since the last cut
};

}  // namespace flux::backup
