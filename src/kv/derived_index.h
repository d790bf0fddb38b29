// Keeps a search::Index equal to the keys of a group (docs/design/0043-search.md). It reads them from snapshots, so it
// may work on any thread.
//
// Many threads may read at once, while none writes.
#pragma once

#include <memory>
#include <optional>

#include "engine/engine.h"
#include "kv/dirty_keys.h"
#include "kv/record_format.h"
#include "search/index.h"

namespace flux::kv {

// The keys of a group at one moment, as one index sees them. For one thread at a time.
class IndexView final : public search::Source {
 public:
  // The definition must outlive the view.
  IndexView(const api::IndexDefinition& index, std::unique_ptr<engine::Snapshot> of_engine, WallMillis of_log,
            index::Ranges served_keys)
      : snapshot(std::move(of_engine)), clock(of_log), served(std::move(served_keys)), index_(index) {}

  // The record is valid until the next call.
  Result<std::optional<Record>> find(std::string_view encoded_key);
  // The parts of a value that is moving here may not all have arrived.
  bool may_lack_parts(std::string_view encoded_key, const Record& record) const {
    return record.is_spread && !index::contains(served, encoded_key);
  }
  // Nothing if the value may lack parts. See search::read_document().
  Result<std::optional<search::Document>> document_of(std::string_view encoded_key, const Record& record,
                                                      std::optional<size_t> only = {}) const;
  Result<search::FieldValues> read(std::string_view encoded_key, size_t place) override;

  const std::unique_ptr<engine::Snapshot> snapshot;
  const WallMillis clock;
  const index::Ranges served;

 private:
  const api::IndexDefinition& index_;
  std::string bytes_;
};

class DerivedIndex {
 public:
  explicit DerivedIndex(const api::IndexDefinition& definition)
      : index_(definition), backlog_{.keyspace = definition.keyspace} {}

  // Moves on to a later view. `dirt` has all that has changed since the last one.
  void advance(const IndexView& view, Dirt dirt);
  // Does a fraction of a millisecond of the work that makes the index equal to the last view. kOutOfMemory: a scan has
  // come to a key that the index lacks, and `may_grow` is false. After an error, it may be called again.
  Status absorb(IndexView& view, bool may_grow);
  // REQUIRES: nothing has changed since the last view.
  bool equals(const IndexView& view) const;

  const Dirt& backlog() const { return backlog_; }
  // The keys that absorb() has read so far.
  uint64_t absorbed_count() const { return absorbed_count_; }
  // Grows while a build advances.
  uint64_t progress() const { return scan_steps_; }
  search::Index& index() { return index_; }
  const search::Index& index() const { return index_; }

 private:
  bool is_key_due(WallMillis clock) const { return index_.first_due() && index_.first_due()->first <= clock; }
  Status absorb_key(IndexView& view, std::string_view encoded_key);
  Status put(const IndexView& view, std::string_view encoded_key, const Record& record);
  Status scan(const IndexView& view, bool may_grow);

  search::Index index_;
  Dirt backlog_;
  WallMillis clock_;
  index::Ranges served_;
  bool has_skipped_values_ = false;  // because they may have lacked parts
  uint64_t absorbed_count_ = 0;
  uint64_t scan_steps_ = 0;
};

}  // namespace flux::kv
