// The records of an etcd store (docs/formats/etcd.md). They are stored, and they travel between the store and its door.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/fields.h"
#include "base/planted.h"

namespace flux::types::etcd {

// The key of an old state has the escaped key, which may be twice as long.
inline constexpr size_t kKeyBytesMax = 31 * 1024;
inline constexpr size_t kValueBytesMax = 10 * 1024 * 1024;
inline constexpr size_t kRulesBytesMax = 4 * 1024 * 1024;
// That one transaction may delete, and that it may compare.
inline constexpr uint64_t kTouchedKeysMax = 1'048'576;
inline constexpr int64_t kLeaseSecondsMax = 9'000'000'000;
// Revisions stay below this, so that no sum overflows.
inline constexpr int64_t kRevisionMax = INT64_MAX / 2;
// A store has no clock. Its doors send ticks, at most so many in a second.
inline constexpr uint64_t kTicksInSecond = 4;

// The place of an event in the history: its revision, and the number of earlier events in that revision.
struct Moment {
  int64_t revision = 0;
  uint32_t sub = 0;
  static Moment after(int64_t revision) { return {revision + 1, 0}; }
  Moment next() const { return {revision, sub + 1}; }
  static void fields(auto& self, auto& io) { io(self.revision, self.sub); }
  auto operator<=>(const Moment&) const = default;
};

// Keys as etcd names them. An empty `end` means `key` alone, and a single zero byte all keys from `key` on.
struct Range {
  std::string_view key;
  std::string_view end = {};
  static constexpr std::string_view kNoEnd{"\0", 1};
  static Range all() { return {kNoEnd, kNoEnd}; }
  bool is_single() const { return end.empty(); }
  bool is_open() const { return end == kNoEnd; }
  bool contains(std::string_view other) const {
    return is_single() ? other == key : key <= other && (is_open() || other < end);
  }
  static void fields(auto& self, auto& io) { io(self.key, self.end); }
};

// All that a put has left of a key, except the value.
struct State {
  Moment at;  // of the put
  int64_t created = 0;
  int64_t version = 0;
  int64_t lease = 0;
  uint32_t size = 0;  // of the value
  static void fields(auto& self, auto& io) { io(self.at, self.created, self.version, self.lease, self.size); }
};

struct Entry {
  std::string_view key;
  State state;
  std::optional<std::string_view> value = {};
  static void fields(auto& self, auto& io) { io(self.key, self.state, self.value); }
};

// A put or a deletion.
struct Event {
  std::string_view key;
  int64_t created = 0;
  int64_t version = 0;  // 0: a deletion
  int64_t lease = 0;
  std::optional<State> previous = {};
  std::string_view value = {};
  bool is_deletion() const { return version == 0; }
  static void fields(auto& self, auto& io) {
    io(self.key, self.created, self.version, self.lease, self.previous, self.value);
  }
};

struct DatedEvent {
  Moment at;
  Event event;
  std::optional<std::string_view> previous_value = {};  // none if it was not asked for, or is freed
  static void fields(auto& self, auto& io) { io(self.at, self.event, self.previous_value); }
};

// An import that has not ended.
struct Import {
  uint64_t id = 0;
  uint64_t source = 0;     // the id of etcd's cluster
  bool is_copied = false;  // the store has all keys of one revision, and now gets the later events
  static void fields(auto& self, auto& io) { io(fixed(self.id), fixed(self.source), self.is_copied); }
};

struct Head {
  int64_t revision = 1;
  int64_t compacted = -1;  // reads begin at this revision or later
  // The states that ended in this revision or before may be freed. It follows `compacted` after a while.
  int64_t horizon = 0;
  Moment free_next{1, 0};  // the event at which freeing goes on
  Moment free_passed;      // the predecessors of all earlier events are gone
  uint64_t tick = 0;
  uint64_t swept = 0;  // no lease is due at this tick or before
  uint64_t keys = 0;
  uint64_t events = 0;
  uint64_t leases = 0;
  uint64_t bytes = 0;  // of all parts but the tree, approximately
  uint64_t rules = 0;  // grows with each change of users and roles
  uint64_t timeline = 0;
  bool is_loaded = false;  // from a backup, and the revision has not jumped since
  std::optional<Import> import;

  bool has_history_to_free() const { return free_next.revision <= horizon; }
  // Whether a tick has left work for the next one.
  bool has_backlog() const { return has_history_to_free() || (leases > 0 && swept < tick); }
  // Whether clients may have seen a higher revision than this store has.
  bool must_jump(uint64_t present_timeline) const {
    return !import && (is_loaded || (timeline < present_timeline && !is_planted("etcd_revision_goes_back")));
  }
  static void fields(auto& self, auto& io) {
    io(self.revision, self.compacted, self.horizon, self.free_next, self.free_passed, self.tick, self.swept, self.keys,
       self.events, self.leases, self.bytes, self.rules, self.timeline, self.is_loaded, self.import);
  }
};

// Calls `visit` for each record of a sequence. Returns false if the bytes are malformed.
template <typename T>
bool for_each_record(std::string_view bytes, auto visit) {
  Decoder decoder(bytes);
  FieldReader reader(decoder);
  while (decoder.remaining() > 0) {
    T record;
    reader(record);
    if (decoder.ok()) visit(record);
  }
  return decoder.ok();
}

}  // namespace flux::types::etcd
