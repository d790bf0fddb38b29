// Answers an index::GroupQuestion from a snapshot, in small steps. So a long search neither holds up its loop, nor sees
// the writes that come meanwhile.
//
// Not thread-safe.
#pragma once

#include <memory>
#include <optional>

#include "engine/engine.h"
#include "index/group_reads.h"

namespace flux::kv {

// A key whose deadline has passed.
struct Overdue {
  std::string encoded_key;
  WallMillis deadline;
};

// An estimate below 100.
uint64_t built_percent(const engine::Engine& engine, const index::Ranges& served, const index::Ranges& unbuilt);

class IndexRead {
 public:
  struct Setting {
    std::unique_ptr<engine::Snapshot> snapshot;  // null: there is nothing to read
    api::IndexDefinition index;
    WallMillis clock;           // of the log
    WallMillis wall;            // as in StateMachine::read()
    index::GroupAnswer answer;  // with the served ranges and the progress
  };
  static Result<std::unique_ptr<IndexRead>> begin(Setting setting, index::GroupQuestion question);
  virtual ~IndexRead() = default;

  // Works for a fraction of a millisecond. Returns whether the read has ended: with an answer, or with an overdue key.
  Result<bool> step();
  index::GroupAnswer& answer() { return setting_.answer; }
  // See ReadOutcome::overdue.
  const std::optional<Overdue>& overdue() const { return overdue_; }

 protected:
  explicit IndexRead(Setting setting) : setting_(std::move(setting)) {}
  // Looks at one more record. Returns false at the end.
  virtual Result<bool> advance() = 0;
  Result<std::optional<index::Row>> row_at(std::string_view encoded_key);
  bool is_live(std::string_view encoded_key, const index::Row& row);

  Setting setting_;
  size_t work_ = 0;  // in this step; a small record counts 1

 private:
  std::optional<Overdue> overdue_;
};

}  // namespace flux::kv
