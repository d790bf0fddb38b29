// Changes to an engine that are not written yet. They are gathered in a batch, can be read through the draft at once,
// and are written together. Every change to user data updates the expiry index and is reported to a ChangeSink.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/batch.h"
#include "engine/engine.h"
#include "kv/change_sink.h"
#include "kv/erasures.h"
#include "kv/record_format.h"
#include "types/store.h"

namespace flux::kv {

class Draft final : public types::Store {
 public:
  // The engine and the sinks must outlive the draft.
  explicit Draft(engine::Engine& engine, std::vector<ChangeSink*> sinks = {})
      : engine_(engine), sinks_(std::move(sinks)) {}

  // From now on the draft keeps all changes, and must not be written. With a snapshot, which must outlive it, it no
  // longer uses the engine. It no longer counts keys.
  void speculate(const engine::Snapshot* snapshot) { is_speculative_ = true, snapshot_ = snapshot; }
  // The same for a transaction over groups. The sink hears of all changes. Its versions may equal those of local
  // writes, so its generations come from the coordinator's group and lock version.
  void speculate(const engine::Snapshot& snapshot, ChangeSink& sink, GroupId coordinator, Version lock_version);

  // Whether a sink wants to hear of changes.
  bool is_heard() const override {
    return std::ranges::any_of(sinks_, [](const ChangeSink* sink) { return sink->listens() && sink->wants_edits(); });
  }
  // Sets the cause and the version that are reported with the changes that follow.
  void set_cause(api::ChangeCause cause, Version version) { cause_ = cause, version_ = version; }
  // The same for the effect of a transaction, whose version may be earlier than its place in the log.
  void set_cause(api::ChangeCause cause, Version place, Version version) {
    cause_ = cause, version_ = version, late_ = {version, place};
  }
  // The version of the request that is being applied. Unlike those of changes, it never goes back.
  Version place() const { return version_ == late_.version ? late_.place : version_; }
  // For ChangeCause::kOperation. The text must stay valid until the change.
  void set_event(std::string_view event) override { event_ = event; }

  // Returns the record of an encoded key with the changes of this round, expired or not. Valid until the next call of
  // any member.
  Result<std::optional<Record>> find(std::string_view encoded_key) override;

  // Replaces the record. `old` is the result of find() for this key; it may be invalid afterwards. `edits` are for
  // the sinks. Both functions erase the parts of `old`, unless the new record has the same ones, or a shard is moved:
  // a move copies and erases parts by themselves.
  void store(std::string_view encoded_key, const Record& record, const std::optional<Record>& old,
             std::string_view edits = {}) override;
  void erase(std::string_view encoded_key, const Record& old) override { erase(encoded_key, old, false); }
  void erase(std::string_view encoded_key, const Record& old, bool keeps_parts);
  // Erases all keys. REQUIRES: the group serves all of them.
  void erase_all_data();
  // Erases [low, high), an empty `high` being no bound, and returns the number of keys erased.
  // Fast for millions of keys, except that RocksDB reads them.
  Result<uint64_t> erase_data(std::string_view low, std::string_view high);
  // Lets later walks pass the range at once. Otherwise they step over the mark that RocksDB keeps for each erased key.
  // REQUIRES: no key is left in [low, high).
  void note_emptied(std::string_view low, std::string_view high) {
    batch_.erase_range(engine::Family::kData, low, high, 0);
  }
  // The number of keys after this round.
  uint64_t count() const;
  size_t unwritten_bytes() const { return batch_.bytes(); }
  // Whether the changes are so many that write_part() counts its work. write() never does.
  bool is_large() const { return batch_.size() > portion(kPieceChanges, 4) || batch_.bytes() > kPieceBytes; }
  Erasures& erasures() { return erasures_; }
  // The earliest deadline that was stored in this round.
  WallMillis earliest_deadline() const { return earliest_deadline_; }

  // --- The parts of the collection at `encoded_key` (types/record.h) ---
  // Returns a generation that no collection has had. It follows from the version of set_cause().
  std::string new_generation() override;
  Result<bool> get_part(std::string_view part_key, std::string& value) override;
  void put_part(std::string_view encoded_key, std::string_view part_key, std::string_view value) override;
  void put_page(std::string_view encoded_key, std::string_view part_key, std::string_view value) override;
  void erase_part(std::string_view encoded_key, std::string_view part_key) override;
  // Erases the parts whose keys begin with `prefix`.
  // `were_many`: so many have existed that looking for them would take long.
  void erase_parts(std::string_view encoded_key, std::string_view prefix, bool were_many = false);
  // Erases the parts of all encoded keys in [low, high). The sinks are not told.
  Status erase_parts_of_range(std::string_view low, std::string_view high);
  // Calls `visit` for the parts in [low, high), in order, until it returns false. It must not change the draft.
  Status walk_parts(std::string_view low, std::string_view high, PartVisitor visit) override;

  void put_raw(engine::Family family, std::string_view key, std::string_view value) { batch_.put(family, key, value); }
  // Saves a copy of a large value, if the engine can take it at once. REQUIRES: no drop() follows in this round.
  void put_large(engine::Family family, std::string_view key, std::string_view value) {
    if (may_put_now() && engine_.put_now(family, key, value, engine::Existed::kUnknown)) return;
    put_raw(family, key, value);
  }
  void erase_raw(engine::Family family, std::string_view key) { batch_.erase(family, key); }
  // REQUIRES: `family` is neither kData nor kExpiry.
  void erase_raw_range(engine::Family family, std::string_view low, std::string_view high) {
    batch_.erase_range(family, low, high);
  }
  // Reads a value with the changes of this round; an empty optional if there is no such key.
  Result<std::optional<std::string>> get_raw(engine::Family family, std::string_view key);

  // These read what lies under the draft, as the engine's functions do.
  Status get_many_stored(std::span<engine::Lookup> lookups, size_t bytes_max) {
    return snapshot_ == nullptr ? engine_.multi_get(lookups, bytes_max) : get_many_of_snapshot(lookups, bytes_max);
  }
  std::unique_ptr<engine::Iterator> iterate_stored(engine::Family family, std::string_view low, std::string_view high) {
    return snapshot_ == nullptr ? engine_.iterate(family, low, high) : snapshot_->iterate(family, low, high);
  }
  size_t disk_bytes_per_key() const { return snapshot_ == nullptr ? engine_.disk_bytes_per_key() : 0; }

  // Walks, in order, the keys in [low, high) that exist when the walk begins. Keys that it has passed may be changed
  // meanwhile. The constructor takes time for each change of the round.
  class Walk {
   public:
    // `is_erased`: this round has erased the range, so only its later keys are left.
    Walk(Draft& draft, std::string_view low, std::string_view high, bool is_erased = false);
    // Returns false at the end. The record is valid until the next call of any member of the draft.
    Result<bool> next(std::string& encoded_key, Record& record);

   private:
    Draft& draft_;
    std::unique_ptr<engine::Iterator> stored_;
    std::set<std::string> fresh_;  // keys that this round has put
  };

  // Updates the stored counts of keys per keyspace. The default keyspace has no stored count: its keys are those that
  // the others leave of the total.
  Status write_counts();

  // Lets the writes of the draft fail. For a sink whose read of the engine has failed.
  void fail(Status why) { failure_ = std::move(why); }

  // End the round: write() and write_part() carry out its changes as the engine's functions do, drop() discards them.
  Status write();
  Status write_part() { return batch_.empty() && failure_.ok() ? (reset_counts(), Status()) : write_batch_part(); }
  void drop();

 private:
  static constexpr size_t kPieceChanges = 256;
  static constexpr size_t kPieceBytes = 1_MiB;

  Result<bool> get_stored(engine::Family family, std::string_view key, engine::PinnedValue& value) {
    return snapshot_ == nullptr ? engine_.get(family, key, value) : get_of_snapshot(family, key, value);
  }
  Result<bool> get_of_snapshot(engine::Family family, std::string_view key, engine::PinnedValue& value);
  Status get_many_of_snapshot(std::span<engine::Lookup> lookups, size_t bytes_max);
  // Stores a record whose value lies in the engine already. Returns false if that needs a copy.
  bool replace_header(std::string_view encoded_key, const Record& record);
  Status write_batch_part();
  // Passes the batch to the engine in pieces, and counts that work.
  Status write_in_pieces();
  bool may_put_now() const { return batch_.empty() && !is_speculative_; }

  engine::Engine& engine_;
  bool is_speculative_ = false;
  const engine::Snapshot* snapshot_ = nullptr;
  std::vector<ChangeSink*> sinks_;
  api::ChangeCause cause_ = api::ChangeCause::kPut;
  Version version_;
  struct {
    Version version;
    Version place;
  } late_;                                 // of the newest effect of a transaction
  std::optional<Version> generations_of_;  // set in a transaction over groups
  std::string_view event_;
  engine::Batch batch_;
  Status failure_;
  bool has_put_data_ = false;  // into batch_
  Erasures erasures_;
  engine::PinnedValue pinned_;
  engine::PinnedValue pinned_part_;
  std::string scratch_;
  std::string record_;  // the bytes of the record that is being stored
  void tell(std::string_view encoded_key, const Record* record, const Record* old, std::string_view edits,
            bool keeps_parts = false);
  void tell_part(std::string_view encoded_key, std::string_view part_key, bool is_prefix,
                 std::optional<std::string_view> value = {});
  // Returns whether it has put the part, and told the sink.
  bool share_part(std::string_view encoded_key, std::string_view part_key, std::string_view value);
  // Erases the parts of `old` that `record`, which may be null, does not take over.
  void release_parts(std::string_view encoded_key, const Record& old, const Record* record);
  void erase_part_keys(std::string_view low, std::string_view high);
  void tell_cleared(std::string_view low, std::string_view high);
  void count(std::string_view encoded_key, int64_t change);
  void count_in_keyspace(std::string_view encoded_key, int64_t change);
  // The number of keys in a range with the changes of this round.
  Result<uint64_t> count_data(std::string_view low, std::string_view high);
  Result<uint64_t> count_stored(std::string_view low, std::string_view high);
  // Removes the deadlines of the keys in a range from the expiry index.
  Status erase_deadlines(std::string_view low, std::string_view high);
  Status erase_stored_deadlines(std::string_view low, std::string_view high);
  void begin();
  void reset_counts() {
    has_put_data_ = all_erased_ = false;
    count_delta_ = 0;
    earliest_deadline_ = WallMillis(UINT64_MAX);
  }

  std::set<std::string, std::less<>> fresh_parts_;  // the part keys that this round has put
  Version generation_version_;                      // of the newest generation
  uint64_t generation_count_ = 0;                   // of that version
  int64_t count_delta_ = 0;
  bool all_erased_ = false;
  std::map<KeyspaceId, int64_t> keyspace_deltas_;  // changes to the counts since write_counts()
  WallMillis earliest_deadline_{UINT64_MAX};
};

}  // namespace flux::kv
