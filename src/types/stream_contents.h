// The contents of a stream (value.h): each string is the fields of one StreamRecord. The entries come in the order of
// their ids. StreamCounters follows them, then come all groups, all consumers, and all pending entries. From
// cluster version 3 on, the activities of consumers, StreamProducing and the names of all producers may follow.
#pragma once

#include <optional>
#include <string_view>
#include <variant>

#include "base/fields.h"
#include "base/hlc.h"
#include "types/stream_id.h"

namespace flux::types {

struct StreamEntry {
  StreamId id;
  std::string_view pairs;  // a list (api/elements.h) of names and values in turn
  static void fields(auto& self, auto& io) { io(self.id, self.pairs); }
};

struct StreamCounters {
  StreamId last_id;
  StreamId last_deleted;  // the highest id that XDEL has removed
  uint64_t added = 0;     // all entries ever
  static void fields(auto& self, auto& io) { io(self.last_id, self.last_deleted, self.added); }
};

struct StreamGroup {
  std::string_view name;
  StreamId last_delivered;
  std::optional<uint64_t> entries_read;  // nothing: not known
  static void fields(auto& self, auto& io) { io(self.name, self.last_delivered, self.entries_read); }
};

struct StreamConsumer {
  std::string_view group;
  std::string_view name;
  WallMillis seen;
  static void fields(auto& self, auto& io) { io(self.group, self.name, self.seen); }

  // Whether it only stands for the owner of released entries, in a layout that gives each pending entry one.
  bool is_nobody() const { return name.empty() && seen == WallMillis(); }
};

// An entry that was delivered and not acknowledged. The entry itself may be gone.
struct StreamPending {
  std::string_view group;
  StreamId id;
  std::string_view consumer;
  WallMillis delivered;
  uint64_t deliveries = 1;
  static void fields(auto& self, auto& io) { io(self.group, self.id, self.consumer, self.delivered, self.deliveries); }

  // An entry that XNACK has given back has no consumer. Its time is its turn among such entries, so it is the most idle
  // in that order, also in a format that knows nothing of XNACK. REQUIRES: cluster version 4.
  static constexpr uint64_t kTurnMax = uint64_t{1} << 36;
  bool is_released() const { return consumer.empty() && delivered.value() <= kTurnMax; }
};

// The time when a consumer has last got a pending entry. A consumer without this record has got one when it was seen.
struct StreamActivity {
  std::string_view group;
  std::string_view consumer;
  std::optional<WallMillis> active;  // nothing: never
  static void fields(auto& self, auto& io) { io(self.group, self.consumer, self.active); }
};

// The settings and the counters of XADD with IDMP.
struct StreamProducing {
  static constexpr uint64_t kSecondsMax = 86'400;
  static constexpr uint64_t kNamesMax = 10'000;

  uint64_t seconds = 100;    // for which a name is kept
  uint64_t names_max = 100;  // of one producer
  uint64_t added = 0;
  uint64_t repeated = 0;
  static void fields(auto& self, auto& io) { io(self.seconds, self.names_max, self.added, self.repeated); }

  bool is_valid() const { return seconds >= 1 && seconds <= kSecondsMax && names_max >= 1 && names_max <= kNamesMax; }
  // Whether the name of an entry has yet to expire.
  bool keeps(StreamId id, WallMillis now) const {
    return id.millis > now.value() || now.value() - id.millis < seconds * 1'000;
  }
};

// The name that a producer has given to an entry. The entry itself may be gone.
struct StreamProduced {
  std::string_view producer;
  std::string_view name;
  StreamId id;
  static void fields(auto& self, auto& io) { io(self.producer, self.name, self.id); }
};

using StreamRecord = std::variant<StreamEntry, StreamCounters, StreamGroup, StreamConsumer, StreamPending,
                                  StreamActivity, StreamProducing, StreamProduced>;

inline bool needs_version_3(const StreamRecord& record) {
  return record.index() >= StreamRecord(StreamActivity()).index();
}

}  // namespace flux::types
