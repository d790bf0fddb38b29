// Answers reads from the committed state of a group. The log's clock decides expiry. All functions REQUIRE that the
// state has no unwritten changes, except locks_met_by().
//
// Not thread-safe.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/rng.h"
#include "kv/group_state.h"
#include "kv/index_reads.h"
#include "types/await.h"

namespace flux::kv {

// The answer to a read. Its views are valid until the next apply(), write_changes(), load() or Engine::maintain().
struct ReadOutcome {
  Status status;
  std::vector<api::Item> items;
  uint64_t count = 0;
  std::string scan_resume;
  // Keys that are overdue by the caller's wall clock, but not yet by the log's. A leader must commit their expiry
  // before it answers. Otherwise a later leader with a slower clock would show them again.
  std::vector<Overdue> overdue;

  // The memory that the items point into.
  std::vector<engine::Lookup> lookups;
  std::string lookup_keys;
  std::vector<std::string> copies;

  // Prepares for the next read. Keeps memory, unless it is much.
  void clear();
};

// The locks on the keys of a read.
struct LocksMet {
  Version oldest{UINT64_MAX};  // the version of the oldest lock on its keys
  bool has_due_key = false;    // the deadline of a locked key has come, so its transaction decides whether it lives
};

class Reader {
 public:
  // The state must outlive the reader.
  explicit Reader(GroupState& state) : state_(state) {}

  // See StateMachine for all of these.
  void read(const api::ReadRequest& request, WallMillis wall, Rng& rng, ReadOutcome& outcome);
  Result<std::unique_ptr<IndexRead>> begin_read(const api::IndexRequest& request, api::KeyspaceRef keyspace,
                                                WallMillis wall);
  Status check_indexes_answer(api::KeyspaceRef keyspace) const;
  void prefetch(api::KeyspaceRef keyspace, std::span<const std::string_view> keys);
  LocksMet locks_met_by(const api::ReadRequest& request, WallMillis wall);
  Result<types::Supply> supply(std::string_view encoded_key, const types::Wanted& wanted, WallMillis wall);
  Result<std::map<KeyspaceId, uint64_t>> counts() const;
  Result<uint64_t> count_served(api::KeyspaceRef keyspace) const;

 private:
  void read_get(const api::GetRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  // As engine::Engine::multi_get(), and counts the work.
  Status get_all(std::span<engine::Lookup> lookups, size_t bytes_max);
  // Fills in the items [from, to) of a GetRequest.
  void read_records(size_t from, size_t to, const api::Query& query, WallMillis wall, ReadOutcome& outcome);
  void read_versions(std::string_view since, WallMillis wall, ReadOutcome& outcome);
  void read_run(const api::GetRequest& run, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  void read_operation(const api::Query& query, api::KeyspaceRef keyspace, std::span<const std::string_view> keys,
                      WallMillis wall, ReadOutcome& outcome, api::Item& item);
  // Fills in one item from its lookup. REQUIRES: a copy that it adds to `outcome` does not move earlier ones.
  void read_item(size_t place, const api::Query& query, WallMillis wall, ReadOutcome& outcome);
  void read_scan(const api::ScanRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  void read_random(api::KeyspaceRef keyspace, WallMillis wall, Rng& rng, ReadOutcome& outcome);
  // Whether the group serves a part of the keyspace, or is about to.
  bool has_part_of(api::KeyspaceRef keyspace) const;
  void read_feed(const api::FeedRequest& request, api::KeyspaceRef keyspace, ReadOutcome& outcome);
  void read_index(const api::IndexRequest& request, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome);
  // Whether to return the record. Adds it to `outcome.overdue` if only the wall clock says that it has expired.
  bool visible(const Record& record, std::string_view encoded_key, WallMillis wall, ReadOutcome& outcome) const;

  GroupState& state_;
  WallMillis clock_;                             // decides expiry in the current read
  std::array<std::string, kWindow> prefetched_;  // memory that is reused
};

}  // namespace flux::kv
