// The keys of one command: all that it sees of the store.
//
// A command opens values, changes them and saves them. Nothing is stored before commit(), and nothing at all if the
// command has failed. So a command need not check everything before its first change. Only hashes differ (hash.h).
#pragma once

#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "api/command.h"
#include "types/value.h"

namespace flux::types {

struct Observer {
  // Called with each record that a command reads, unless it has expired.
  absl::FunctionRef<void(std::string_view encoded_key, const Record& record)> on_read;
  // Called before a command reads a key that it has not named. An error fails the command. It may use the store.
  absl::FunctionRef<Status(std::string_view key)> admit;
};

class Keys {
 public:
  // All arguments must outlive this object.
  Keys(Context& context, const Observer& observer, api::KeyspaceRef keyspace, const api::Operation& operation);
  Keys(const Keys&) = delete;

  // The keys that the command has named, by their places in its envelope.
  size_t size() const { return slots_.size(); }
  std::string_view name(size_t place) const { return place < size() ? slots_[place].name : std::string_view(); }
  // Nothing if the key does not exist.
  std::optional<api::ValueType> type(size_t place);
  // Returns the value of a key, or an empty one if the key does not exist. Fails if it has another type. A key that is
  // named twice has one value.
  template <typename T>
  T& open(size_t place) {
    return static_cast<T&>(open(place, T::kType));
  }
  // Returns an empty value. Saving it replaces the key, whatever its type and its deadline are.
  template <typename T>
  T& create(size_t place) {
    return static_cast<T&>(create(place, T::kType));
  }
  // Reads any key of the group. Returns its string, or with `field` that field of its hash; nothing if it has none.
  // REQUIRES: Reach::reads_any_key.
  std::optional<std::string> look_up(std::string_view name, std::optional<std::string_view> field);

  // Nothing if the key has none, or does not exist.
  std::optional<WallMillis> deadline(size_t place);
  // Sets the deadline with which a value is saved. If it has passed, saving deletes the key.
  void set_deadline(const Value& value, std::optional<WallMillis> at) { opened_[index_of(value)].deadline = at; }

  // Stores the value at commit(), or deletes its key if it is empty. `event` is the name that Redis has for the change,
  // and `of_class` its letter in notify-keyspace-events, unless that is the letter of the type. A value may be saved
  // with several events.
  void save(Value& value, std::string_view event, char of_class = 0);
  // Deletes a key, however large its value is.
  void erase(size_t place, std::string_view event = "del", char of_class = 'g');

  WallMillis now() const { return context_.now; }
  // For times that are stored, and decide no expiry.
  WallMillis time_of_day() const { return std::max(context_.now, context_.stopped_at); }
  bool ok() const { return context_.ok(); }
  // See Context::take().
  template <typename T>
  T take(Result<T> result) {
    return context_.take(std::move(result));
  }
  // See Context::count().
  void count(uint64_t steps = 1) { context_.count(steps); }
  // Sorts, and counts the comparisons.
  template <typename Range, typename Less = std::ranges::less>
  void sort(Range& range, Less less = {}) {
    std::ranges::sort(range, [&](const auto& a, const auto& b) { return context_.store.meter().count(), less(a, b); });
  }
  void check(Status status) { context_.fail(std::move(status)); }
  // `error` is the text after "ERR ".
  void fail(std::string error) { context_.fail(invalid_argument(std::move(error))); }
  // `line` begins with another word than ERR.
  void fail_with(std::string line) { context_.fail({ErrorCode::kPrecondition, std::move(line)}); }
  // Fails with kTooLarge if one command cannot take so many elements. Returns ok().
  bool allows(uint64_t elements, uint64_t most = api::kElementsPerCommandMax);
  const api::SizeLimits& limits() const { return context_.limits(); }
  // See Store::cluster_version().
  ClusterVersion cluster_version() const { return context_.store.cluster_version(); }

  // Stores what was saved. Returns whether a key has changed. The values may be gone then. REQUIRES: ok().
  bool commit(Version version);
  // The version of the first key; 0 if it does not exist or was not read.
  Version first_version() const { return slots_.empty() ? Version() : slots_.front().version; }

 private:
  struct Slot {
    std::string_view name;
    size_t first = 0;  // the first place with the same name. Only that slot is used
    std::string encoded = {};
    bool is_known = false;
    std::optional<api::ValueType> type = {};
    Version version = {};
    std::optional<WallMillis> deadline = {};
    Value* value = nullptr;
  };
  struct Opened {
    std::unique_ptr<Value> value;
    size_t slot = 0;
    api::ValueType type = api::ValueType::kString;
    bool is_stored = false;  // it was read from the key's record
    std::optional<WallMillis> deadline = {};
    bool is_finished = false;
    std::optional<Record> record = {};
  };
  struct Saved {
    size_t slot;
    std::optional<size_t> opened;  // nothing: the key is deleted
    std::string event;
  };

  Slot& slot_at(size_t place);
  std::optional<Record> look(Slot& slot);
  Value& open(size_t place, api::ValueType type);
  Value& create(size_t place, api::ValueType type);
  size_t index_of(const Value& value) const;
  bool commit(const Saved& saved, Version version);

  Context& context_;
  const Observer& observer_;
  const api::KeyspaceRef keyspace_;
  const uint8_t traits_;
  absl::InlinedVector<Slot, 2> slots_;  // never moved: the values point into them
  absl::InlinedVector<Opened, 2> opened_;
  absl::InlinedVector<Saved, 2> saved_;
};

}  // namespace flux::types
