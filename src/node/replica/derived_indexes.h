// The derived indexes of a replica: keeps one for each such definition in the state machine, and passes searches to
// them (docs/design/0043-search.md).
//
// Owned by one worker; not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <vector>

#include "api/eviction.h"
#include "node/replica/index_queue.h"

namespace flux::node {

class DerivedIndexes {
 public:
  struct Events {
    std::function<void(WaitingSearch, const Result<index::GroupAnswer>&)> answer;
    std::function<void(const std::vector<kv::Overdue>&, WaitingRead)> expire_first;
    std::function<void(WaitingRead)> send_elsewhere;
  };
  // The context must outlive this object.
  DerivedIndexes(ReplicaContext& replica, Events events) : replica_(replica), events_(std::move(events)) {}

  // Call it in each round in which the replica is readable.
  void maintain() {
    if (!queues_.empty() || replica_.state_machine().state().indexes.dirty().has_news()) [[unlikely]]
      maintain_queues();
  }
  // Whether the question is about one of these indexes.
  bool are_asked_by(const api::IndexRequest& request, api::KeyspaceRef keyspace) const;
  // Searches the present state. REQUIRES: are_asked_by(), and the replica is readable.
  void begin(WaitingSearch search, WallMillis wall);

  // Moves all searches to `reads`.
  void take_searches(std::vector<WaitingRead>& reads);
  size_t search_count() const;
  // Frees all indexes. REQUIRES: no search is left.
  void drop_all(bool removes_files);
  // For an orderly stop. REQUIRES: the threads have ended.
  void save_links();

  struct Memory {
    uint64_t bytes = 0;
    uint64_t live_bytes = 0;       // that stay when the erased keys have left the indexes
    uint64_t evictable_bytes = 0;  // the part of those in keyspaces with a policy
  };
  Memory memory(const api::EvictionPolicies& policies) const;

 private:
  void maintain_queues();
  void follow_definitions();
  // Until then the keys are those of the past, and so are the definitions.
  bool has_replayed() const;
  void remove_other_files();
  void finish(api::IndexId id, WaitingSearch search, IndexJob& job);

  ReplicaContext& replica_;
  const Events events_;
  std::map<api::IndexId, IndexQueue> queues_;
  bool may_have_other_files_ = false;
};

}  // namespace flux::node
