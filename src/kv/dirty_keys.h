// The keys that have changed since a derived index has seen them (docs/design/0043-search.md). They are no part of the
// replicated state, and no result of a command depends on them.
//
// Not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "api/index.h"
#include "index/ranges.h"

namespace flux::kv {

// Encoded keys of one keyspace. Too many single ones become the whole keyspace, which bounds the memory.
struct Dirt {
  api::KeyspaceRef keyspace = {};
  std::set<std::string, std::less<>> keys = {};
  index::Ranges ranges = {};

  bool empty() const { return keys.empty() && ranges.empty(); }
  void add(std::string_view encoded_key);
  // An empty `high` is no bound.
  void add(std::string_view low, std::string_view high);
  void add(Dirt more);

 private:
  void widen_if_large();
};

class DirtyKeys {
 public:
  // Only the changes of watched indexes are marked. At first all keys of an index are dirty.
  void watch(const api::IndexDefinition& index);
  // Null unless the index is watched. Its reader may take all of it.
  Dirt* find(api::IndexId id);
  // Whether a command has begun the index since the state was loaded.
  bool has_begun(api::IndexId id) const { return begun_.contains(id); }
  // Whether the set of indexes may have changed since the last call.
  bool take_news() { return std::exchange(has_news_, false); }
  bool has_news() const { return has_news_; }

  // --- For the state machine
  void note_begun(api::IndexId id) { begun_.insert(id); }
  void keep_only(absl::FunctionRef<bool(api::IndexId)> exists);
  void mark(api::IndexId id, std::string_view encoded_key);
  void mark_range(std::string_view low, std::string_view high);
  void mark_all() { begun_.clear(), mark_range({}, {}); }

 private:
  std::map<api::IndexId, Dirt> watched_;
  std::set<api::IndexId> begun_;
  bool has_news_ = false;
};

}  // namespace flux::kv
