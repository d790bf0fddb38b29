// The change feed of a keyspace: its recent changes with their values, as each group keeps those of its keys
// (kv/change_feeds.h) and passes them on in pages. docs/formats/feed.md explains the order and the gaps.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/keyspace.h"
#include "api/query.h"
#include "base/fields.h"
#include "base/hlc.h"
#include "base/status.h"
#include "base/types.h"

namespace flux::api {

// How much of a feed each group keeps.
struct FeedLimits {
  uint64_t bytes_max = 256_MiB;
  uint64_t age_max_ms = 86'400'000;
  bool old_values = false;  // a change also has the value that it replaces
  static void fields(auto& self, auto& io) { io(self.bytes_max, self.age_max_ms, self.old_values); }
  bool operator==(const FeedLimits&) const = default;
};
inline constexpr uint64_t kFeedBytesMin = 1_MiB;
inline constexpr uint64_t kFeedAgeMinMs = 1'000;

// Stored and sent: never change or reuse a number.
enum class ChangeKind : uint8_t {
  kSet = 1,
  kDelete = 2,
  kExpire = 3,  // the key's deadline has passed
  kClear = 4,   // all keys of a range were deleted at once
  kTake = 5,    // another group has handed a range over to this one; no change of data
  kRead = 6,    // no change, but a key as it was before those that follow; neither stored nor sent between nodes
};
constexpr ChangeKind last_of(ChangeKind) { return ChangeKind::kTake; }

// The command that made a change. Stored and sent: never change or reuse a number.
enum class ChangeCause : uint8_t {
  kPut = 1,
  kDelete = 2,
  kIncrement = 3,
  kIncrementFloat = 4,
  kAppend = 5,
  kSetRange = 6,
  kSetExpiry = 7,
  kCopy = 8,
  kRename = 9,
  kDeleteRange = 10,
  kExpiry = 11,  // no command: the deadline
  kMove = 12,    // no command: a shard is copied to this group, or erased after it was given away
  kHashPut = 13,
  kHashDelete = 14,
  kHashIncrement = 15,
  kHashIncrementFloat = 16,
  kSetBits = 17,
  kRestore = 18,
  kOperation = 19,  // see Change::event
};
constexpr ChangeCause last_of(ChangeCause) { return ChangeCause::kOperation; }
// The class of the events that Redis does not publish, such as that of XACK.
inline constexpr char kSilentEvent = '-';
// The event of the fields of a hash whose deadlines have passed.
inline constexpr std::string_view kFieldsExpiredEvent = "hhexpired";
// The event of a key that a policy has evicted (api/eviction.h).
inline constexpr std::string_view kEvictedEvent = "eevicted";

// Views point into the page that the change is from.
struct Change {
  ChangeKind kind = ChangeKind::kSet;
  ChangeCause cause = ChangeCause::kPut;
  Version version;  // of the request that made the change; the same for all its changes
  // The version that was replaced; 0: the key is new. kTake: the clock of `source` at that time. kRead: the version
  // after which the changes follow the keys.
  Version previous;
  std::optional<WallMillis> deadline;
  std::string_view key;                       // encoded; kClear, kTake: the start of the range
  std::string_view value;                     // kClear, kTake: the end of the range; empty: no bound
  std::optional<std::string_view> old_value;  // only of a string
  GroupId source;                             // kTake: the group that had the range before
  // kSet, kRead: the type of the key. A collection has no value, but edits for read_hash_change().
  ValueType type = ValueType::kString;
  std::string_view edits;
  // If a reader has joined several changes that one request made to the key: those changes, for steps_of(). Neither
  // stored nor sent between nodes.
  std::string_view steps = {};
  // With ChangeCause::kOperation: the letter that the event's class has in notify-keyspace-events, then its name.
  std::string_view event = {};
  // kSet, kRead: the size of a string of more than kValueBytesMax, which has no `value`. Otherwise 0.
  uint64_t omitted_bytes = 0;

  static void fields(auto& self, auto& io) {
    io(nibbles(self.kind, self.type), self.cause, fixed(self.version), fixed(self.previous), self.deadline, self.key);
    io(self.type == ValueType::kString ? self.value : self.edits, self.old_value);
    self.kind == ChangeKind::kSet ? io(self.omitted_bytes) : io(self.source);
    if (self.cause == ChangeCause::kOperation) io(self.event);
  }
  bool operator==(const Change&) const = default;
};

// A part of the feed that one group has, after some version.
struct FeedPage {
  // The feed has all changes after this version. 0: since the keyspace exists.
  Version begin;
  // The page has all changes up to this version. Later changes of this group have later versions, whoever leads it.
  Version through;
  // The groups with which this one has exchanged parts of the keyspace since `begin`, and when last.
  std::map<GroupId, Version> peers;
  bool has_part = false;         // the group has a part of the keyspace, or is about to get one
  std::vector<KeyRange> served;  // what the group serves now, if it was asked for
  std::string_view changes;      // their fields, one after another, by ascending version

  static void fields(auto& self, auto& io) {
    io(fixed(self.begin), fixed(self.through), self.peers, self.has_part, self.served, self.changes);
  }
};

// Reads the changes of a page. kCorruption if they are malformed.
Result<std::vector<Change>> read_changes(std::string_view bytes);

// The changes that were joined to `change`, without values, or only `change`. Their versions count within the request.
std::vector<Change> steps_of(const Change& change);

// Appends to `out` the changes of keys that begin with `prefix`, and those of ranges. kCorruption as above.
Status append_changes_of(std::string_view prefix, std::string_view changes, std::string& out);

// The name of the event that Redis has for a change, such as "incrby" or "expired". Empty for kClear and kTake.
std::string_view event_of(const Change& change);

}  // namespace flux::api
