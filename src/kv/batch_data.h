// The records and parts that a coordinator has fetched for a batch, as a snapshot on which its requests can run.
//
// A read of something that has not been fetched is a miss. It is noted, and the run that made it is void.
// Not thread-safe.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <map>
#include <set>
#include <string>
#include <vector>

#include "engine/engine.h"
#include "kv/txn_step.h"

namespace flux::kv {

// The data that a run needs and lacks. Keys and ranges may have to be locked first.
struct Misses {
  std::vector<WantedKey> keys;                     // take_misses() sorts them, and joins those of one key
  std::vector<api::KeyRange> ranges;               // only to be locked
  std::map<std::string, api::KeyspaceRef> claims;  // to be locked in all groups of the keyspace
  struct Span {
    std::string key;  // of the collection; empty: the span is one of records
    WantedSpan wanted;
  };
  std::vector<Span> spans;
  size_t count = 0;  // of all misses, repeated ones too
};

class BatchData final : public engine::Snapshot {
 public:
  Status add(const Fetched& fetched);
  void add_locked(const api::KeyRange& range) { locked_.add(range); }
  size_t bytes() const { return bytes_; }

  // These return whether the batch has it, and note a miss otherwise.
  bool need_key(std::string_view key, bool needs_value) const;
  bool need_lock(const api::KeyRange& range) const;
  // See Fetched::Key::erased.
  Version erased_through(std::string_view key) const;

  // The value of a record, and a part. These note no miss, and are empty for what has not been fetched.
  std::string_view fetched_value(std::string_view key) const;
  std::string_view fetched_part(std::string_view part_key) const;

  // --- Unique fields ---
  // The indexes with unique fields that any group has reported.
  const api::IndexDefinitions& unique_indexes() const { return unique_indexes_; }
  // Whether a key had the value of a claim when it was locked.
  bool had_claim(const std::string& key, const std::string& claim) const { return held_claims_.contains({key, claim}); }
  // The keys that may have had the value when the claim was locked. Null, with a miss, if it is not locked.
  const std::vector<std::string>* need_holders(const std::string& claim, api::KeyspaceRef keyspace) const;

  size_t miss_count() const { return misses_.count; }
  // Notes a miss for each collection that is wanted whole, and of which only a part has come. Returns whether there is
  // one.
  bool need_rest() const;
  // Each call lets the next misses of the same collections ask for more.
  Misses take_misses();

  // A record that is missed reads as absent. A part that is missed is the error kUnavailable.
  Result<bool> get(engine::Family family, std::string_view key, std::string& value) const override;
  // The iterator ends with the error kUnavailable where the fetched range ends.
  std::unique_ptr<engine::Iterator> iterate(engine::Family family, std::string_view low,
                                            std::string_view high) const override;
  // No command reads backward.
  std::unique_ptr<engine::Iterator> iterate_backward(engine::Family family, std::string_view low,
                                                     std::string_view high) const override;

 private:
  // A union of bounded ranges.
  class Ranges {
   public:
    void add(api::KeyRange range);
    // The first key from `key` on that is in none of the ranges.
    std::string_view first_outside(std::string_view key) const;
    bool has(std::string_view key) const { return first_outside(key) != key; }

   private:
    std::map<std::string, std::string, std::less<>> ends_;  // by start. Invariant: no two touch
  };
  struct Table {
    absl::btree_map<std::string, std::string, std::less<>> items;
    Ranges known;  // `items` has all that exists in these
  };
  struct Known {
    bool lacks_value = false;
    Version erased;
  };
  struct Collection {
    std::string key;
    uint64_t bytes = 0;
    uint64_t bytes_ahead = 0;  // how much the next miss asks for
    uint32_t rounds = 0;       // in which it had misses
    bool is_wanted_whole = false;
  };
  using Collections = std::map<std::string, Collection, std::less<>>;  // by the prefix of their parts
  class Cursor;

  Status add_record(const std::string& key, const std::string& bytes, Known known);
  // The end of collections_ if the batch has made the collection itself.
  Collections::const_iterator collection_of(std::string_view part_key) const;
  Status miss(bool is_of_parts, std::string_view from, std::string_view high) const;

  Table records_;
  Table parts_;
  absl::flat_hash_map<std::string, Known> keys_;
  Collections collections_;
  Ranges locked_;
  api::IndexDefinitions unique_indexes_;
  std::set<std::pair<std::string, std::string>> held_claims_;  // key and claim
  std::map<std::string, std::vector<std::string>> holders_;
  uint64_t record_bytes_ahead_ = 64_KiB;
  size_t bytes_ = 0;
  mutable Misses misses_;
};

}  // namespace flux::kv
