// The jobs of one derived index, in the order of their snapshots (docs/design/0043-search.md). A job that changes the
// index runs alone. Searches with no change between them run at the same time.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <vector>

#include "base/lifetime.h"
#include "node/replica/index_job.h"
#include "node/replica/replica_context.h"

namespace flux::node {

struct WaitingSearch {
  WaitingRead read;
  api::ReadReply reply;  // as of the snapshot
};

class IndexQueue {
 public:
  // Gets a search whose job has run.
  using Done = std::function<void(WaitingSearch search, IndexJob& job)>;
  // The state machine must watch the index, and the context must outlive this object.
  IndexQueue(ReplicaContext& replica, const api::IndexDefinition& definition, bool is_new, Done done);
  ~IndexQueue();
  IndexQueue(const IndexQueue&) = delete;
  IndexQueue& operator=(const IndexQueue&) = delete;

  // REQUIRES for these two: the replica is readable, and has the index.
  void add_search(WaitingSearch search, index::GroupQuestion question, WallMillis wall);
  // Adds a job without a question if one is due, or wakes the replica when it will be.
  void maintain(bool may_tidy);

  // Moves all searches to `reads`. Their jobs still absorb.
  void take_searches(std::vector<WaitingRead>& reads);
  size_t search_count() const { return search_count_; }
  // Whether the index was created while this replica ran, and has never been whole.
  bool is_new() const { return is_new_; }
  // Frees the index on another thread. Only the destructor may follow.
  void drop();
  // Waits for the disk. REQUIRES: the threads have ended.
  void save_links();

  // The state after the last job that has changed the index.
  struct Summary {
    bool is_built = false;
    index::Ranges unbuilt = {};
    size_t waiting_keys = 0;
    bool needs_tidying = false;
    bool has_obstacle = false;
    Micros time_of_key{0};  // of absorbing
    uint64_t bytes = 0;
    uint64_t bytes_of_key = 0;
    uint64_t live_bytes = 0;   // without the dead documents
    uint64_t stored_keys = 0;  // of the engine, when the index last had all its changes
  };
  const Summary& summary() const { return summary_; }
  const api::IndexDefinition& definition() const { return index_->derived.index().definition(); }
  // The bytes that will stay when the keys that were erased so far have left the index. An estimate.
  uint64_t live_bytes() const;
  // Whether so many keys wait to be absorbed that writes must pause.
  bool is_behind() const;

 private:
  struct Turn {
    std::shared_ptr<IndexJob> job;
    size_t dirty_keys = 0;
    uint64_t stored_keys = 0;
    std::optional<WaitingSearch> search = {};
  };
  kv::Dirt& dirt() const { return *replica_.state_machine().state().indexes.dirty().find(id_); }
  Turn& add_turn();
  void start_jobs();
  bool may_grow() const;
  void finish(std::list<Turn>::iterator turn);
  void sum_up(const Turn& turn);

  ReplicaContext& replica_;
  const api::IndexId id_;
  const Done done_;
  bool is_new_;
  std::shared_ptr<KeptIndex> index_;
  std::list<Turn> waiting_;
  std::list<Turn> running_;
  size_t search_count_ = 0;
  size_t queued_keys_ = 0;   // in the dirt of all these jobs
  bool has_upkeep_ = false;  // one of them has no question
  MonoTime upkeep_not_before_;
  env::TimerId timer_;
  Summary summary_;
  Lifetime lifetime_;
};

}  // namespace flux::node
