// The keys that a batch has read without waiting for their Lock (docs/design/0033-transactions.md). A run on them only
// finds further keys, until the answers to the Locks have shown the same versions.
//
// Not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <optional>
#include <string>

#include "kv/record_format.h"
#include "kv/txn_step.h"

namespace flux::node {

class Peeks {
 public:
  void add(const std::string& key) { keys_.try_emplace(key); }
  // Call it for each key in each answer.
  void note(const kv::Fetched::Key& fetched, bool is_of_lock) {
    const auto found = keys_.find(absl::string_view(fetched.key.data(), fetched.key.size()));
    if (found == keys_.end()) return;
    const Result<kv::Record> record =
        fetched.record ? kv::read_record(*fetched.record) : Result<kv::Record>(kv::Record());
    const Version version = record.ok() ? record->version : Version();
    Seen& seen = found->second;
    has_changed_ = has_changed_ || seen.version.value_or(version) != version;
    seen = {.version = version, .is_confirmed = seen.is_confirmed || is_of_lock};
  }

  bool is_unconfirmed(const std::string& key) const {
    const auto found = keys_.find(key);
    return found != keys_.end() && !found->second.is_confirmed;
  }
  // Whether the batch has just the data that its locks keep.
  bool are_confirmed() const {
    return !has_changed_ && std::ranges::all_of(keys_, [](const auto& each) { return each.second.is_confirmed; });
  }

 private:
  struct Seen {
    std::optional<Version> version;  // 0: the key is absent
    bool is_confirmed = false;
  };
  absl::flat_hash_map<std::string, Seen> keys_;
  bool has_changed_ = false;
};

}  // namespace flux::node
