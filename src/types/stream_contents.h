// The contents of a stream (value.h): each string is the fields of one StreamRecord. The entries come in the order of
// their ids. StreamCounters follows them, then come all groups, all consumers, and all pending entries.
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
};

// An entry that was delivered and not acknowledged. The entry itself may be gone.
struct StreamPending {
  std::string_view group;
  StreamId id;
  std::string_view consumer;
  WallMillis delivered;
  uint64_t deliveries = 1;
  static void fields(auto& self, auto& io) { io(self.group, self.id, self.consumer, self.delivered, self.deliveries); }
};

using StreamRecord = std::variant<StreamEntry, StreamCounters, StreamGroup, StreamConsumer, StreamPending>;

}  // namespace flux::types
