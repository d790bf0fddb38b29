// One FT.AGGREGATE at the node that was asked. It fetches the matches in pages, and passes them through its pipeline on
// another thread.
//
// Belongs to one loop. A step under way keeps it alive.
#pragma once

#include <atomic>
#include <memory>

#include "search/pipeline.h"
#include "server/index_groups.h"
#include "server/index_messages.h"

namespace flux::server {

// The thread and the count of bytes that the aggregations of a node share. Thread-safe.
struct AggregationMeans {
  env::Executor* thread = nullptr;  // null: the steps run on the loop
  std::atomic<size_t> bytes = 0;    // of all rows that aggregations hold
};

class Aggregation : public std::enable_shared_from_this<Aggregation> {
 public:
  // `bytes_max`: for all aggregations together. kInvalidArgument: the call does not fit the index.
  static Result<std::shared_ptr<Aggregation>> make(env::Loop& loop, std::shared_ptr<IndexGroups> groups,
                                                   const AggregateIndex& call, std::shared_ptr<AggregationMeans> means,
                                                   size_t bytes_max);
  ~Aggregation() { means_->bytes -= counted_bytes_; }

  // Returns the next rows as matches without keys: `count` of them, unless they end or have many bytes. After an error
  // the aggregation is of no use. REQUIRES: no other read is under way.
  void read(uint64_t count, IndexGroups::Done done);
  bool has_ended() const { return has_all_ && pipeline_->ready_count() == 0; }
  env::Loop& loop() const { return loop_; }

 private:
  Aggregation(env::Loop& loop, std::shared_ptr<IndexGroups> groups, std::shared_ptr<AggregationMeans> means,
              size_t bytes_max)
      : loop_(loop), groups_(std::move(groups)), means_(std::move(means)), bytes_max_(bytes_max) {}

  Status prepare(const AggregateIndex& call);
  // Returns the parts to ask for. REQUIRES: lookup_ has its condition.
  Result<std::vector<index::Part>> choose_parts(const AggregateIndex& call);
  void go_on();
  void on_page(Result<index::GroupAnswer> page);
  // Runs `work` on the thread, and then goes on.
  void run_apart(absl::AnyInvocable<Status()> work);
  // These run on the thread.
  Status add_matches(std::vector<index::Match> matches);
  search::Row row_of(index::Match match) const;
  Status take_rows();
  bool is_full() const;

  env::Loop& loop_;
  const std::shared_ptr<IndexGroups> groups_;
  const std::shared_ptr<AggregationMeans> means_;
  const size_t bytes_max_;
  std::unique_ptr<search::Pipeline> pipeline_;
  index::Lookup lookup_;
  std::vector<std::string> key_names_;  // of the cells that get the key
  std::vector<index::Part> aliases_;    // with all of a hash: the names that its fields have in the schema
  std::set<std::string> numeric_names_;
  bool adds_scores_ = false;
  bool keeps_matches_ = true;  // no step joins or filters rows
  bool has_all_ = false;       // the pipeline has got all that it needs
  uint64_t match_count_ = 0;
  size_t counted_bytes_ = 0;  // in means_

  // The read under way
  uint64_t wanted_count_ = 0;
  index::GroupAnswer answer_;
  size_t answer_bytes_ = 0;
  IndexGroups::Done done_;
};

}  // namespace flux::server
