// The secondary indexes of a group, each over the group's own keys (docs/formats/indexes.md).
//
//   kMeta   "index/" id                      an IndexState
//   kIndex  id | 'r' | encoded key           the key's index::Row
//           id | 'e' | term | encoded key    the size of the term (varint): an entry, one for each term of the row
//
// After each request the rows of its changed keys are made anew. A derived index has no rows: its changed keys are only
// marked (dirty_keys.h). Owned by one worker; not thread-safe.
#pragma once

#include <map>
#include <ranges>
#include <set>
#include <string>
#include <vector>

#include "api/request_codec.h"
#include "index/ranges.h"
#include "index/row.h"
#include "kv/dirty_keys.h"
#include "kv/draft.h"
#include "kv/shard_command.h"

namespace flux::kv {

struct IndexState {
  api::IndexDefinition definition;
  index::Ranges unbuilt = {};  // the encoded keys that may lack their rows
  // Some of them were not served when the index began. The check for repeated values may not have seen those here.
  bool has_unbuilt_arrivals = false;
  static void fields(auto& self, auto& io) { io(self.definition, self.unbuilt, self.has_unbuilt_arrivals); }
};

inline std::string rows_prefix(api::IndexId id) { return index::id_bytes(id) + 'r'; }
inline std::string entries_prefix(api::IndexId id) { return index::id_bytes(id) + 'e'; }
struct IndexEntry {
  std::string_view term;
  std::string_view encoded_key;
};
// Takes a record of the family kIndex. kCorruption unless it is an entry.
Result<IndexEntry> read_index_entry(std::string_view key, std::string_view value);

inline bool may_read_rows(const api::DecodedRequest& request) {
  return std::ranges::any_of(request.commands, [](const api::Command& each) {
    return std::holds_alternative<api::TxnStep>(each) || std::holds_alternative<api::ShardChange>(each);
  });
}

class Indexes final : public ChangeSink {
 public:
  explicit Indexes(engine::Engine& engine) : engine_(engine) {}

  // Call it after construction and after a snapshot was loaded.
  Status load();

  const std::map<api::IndexId, IndexState>& all() const { return states_; }
  auto with_rows() const {
    return states_ | std::views::filter([](const auto& each) { return !each.second.definition.is_derived(); });
  }
  const IndexState* find(api::IndexId id) const;
  DirtyKeys& dirty() { return dirty_; }
  // Adds an index, or replaces its state.
  void put(Draft& draft, IndexState state);
  // Erases an index with its rows and entries.
  void remove(Draft& draft, api::IndexId id);

  // Makes the row of a key anew. REQUIRES: the index covers it.
  Status refresh(Draft& draft, const api::IndexDefinition& index, std::string_view encoded_key);
  // Call it after each request while listens(). REQUIRES: the engine has the rows of all earlier requests.
  void end_request(Draft& draft);
  // A row that is costly to make is made only once more in its entry, by catch_up(). Call that at the end of the entry,
  // and before a request that reads rows.
  bool may_be_behind() const { return !costly_.empty(); }
  void catch_up(Draft& draft);
  // The bytes that were scanned for rows since the last call.
  size_t take_read_bytes() { return std::exchange(read_bytes_, 0); }

  // --- Moves. The parts of a value come later than its head, so the row of a spread value travels with the head. ---
  // Sets the rows of an item that has a record. Returns their size.
  Result<size_t> export_rows(Draft& draft, ChunkItem& item) const;
  // Call it after the item was stored.
  Status import_rows(Draft& draft, const ChunkItem& item, const Record& record, const api::KeyRange& shard);

  // --- Unique fields ---
  bool has_unique() const { return has_unique_; }
  // Whether an index with a unique field covers the key.
  bool is_guarded(api::KeyspaceRef keyspace, std::string_view key) const;
  // Whether the command may give a guarded key a new value. Only a transaction over groups may run it then.
  bool needs_claims(api::KeyspaceRef keyspace, const api::Command& command) const;
  bool needs_claims(const api::DecodedRequest& request) const;
  // The claims of the values that the rows of a key have.
  Result<std::vector<std::string>> claims_of(Draft& draft, std::string_view encoded_key, WallMillis now) const;
  // Null if the claim is of no index here.
  const IndexState* index_of_claim(std::string_view claim) const;
  // The keys whose rows have the value of a claim, expired or not, served or not.
  Result<std::vector<std::string>> holders_of(std::string_view claim) const;

  // ChangeSink
  bool wants_edits() const override { return false; }
  void on_change(Draft& draft, const Change& change) override;
  void on_clear(Draft& draft, std::string_view low, std::string_view high, Version version) override;

 private:
  void note_states_changed();
  // Updates the rows of a large document from its edits. Returns false if they must be made anew instead.
  bool follow(Draft& draft, const Change& change);
  Status update_rows(Draft& draft);
  Status erase_cleared(Draft& draft, const api::IndexDefinition& index);

  engine::Engine& engine_;
  std::map<api::IndexId, IndexState> states_;
  bool has_unique_ = false;
  DirtyKeys dirty_;
  // The keys and ranges that the current request has changed and erased.
  std::set<std::string, std::less<>> changed_;
  std::vector<api::KeyRange> cleared_;
  std::map<std::string, bool, std::less<>> costly_;  // keys of the current entry, and whether their rows are behind
  size_t read_bytes_ = 0;
};

}  // namespace flux::kv
