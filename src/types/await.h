// The protocol between a blocked client's door and the leader of its keys (docs/design/0031-blocking.md). A wait lives
// in the leader's memory. The leader only tells the door when to try, and the door then sends an ordinary command.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <vector>

#include "base/fields.h"
#include "types/store.h"

namespace flux::types {

// A client waits for this at one key.
struct Wanted {
  api::ValueType type = api::ValueType::kList;
  // A stream's reader wants entries for this consumer group, or else after this id (stream_id.h). No id: the last one.
  std::optional<std::string> group = {};
  std::optional<std::string> after = {};
  // A consumer has an `after` only if it also takes entries that have become idle.
  bool claims() const { return group && after; }
  static void fields(auto& self, auto& io) { io(self.type, self.group, self.after); }
  auto operator<=>(const Wanted&) const = default;
};

// The place of a client in the queues of its keys. It keeps the ticket through elections and moves.
struct Ticket {
  WallMillis arrival;
  uint64_t number = 0;  // counts the clients of a door, from a random start
  static void fields(auto& self, auto& io) { io(self.arrival, fixed(self.number)); }
  auto operator<=>(const Ticket&) const = default;
};

// The arguments of api::Aspect::kAwait.
struct Await {
  enum class Step : uint8_t {
    kBegin = 1,  // answers at once. A key of another type is offered, so that the command gets its error
    kWait = 2,   // answers with the next offer, or without one after api::kAwaitMax
    kEnd = 3,    // answers at once
    kLeave = 4,  // ends the wait of the ticket, and passes its offer on
  };
  friend constexpr Step last_of(Step) { return Step::kLeave; }
  Step step = Step::kBegin;
  Ticket ticket;
  std::vector<Wanted> wanted;  // one for each key
  uint64_t count = 1;          // an offer holds up to so many elements
  static void fields(auto& self, auto& io) { io(self.step, self.ticket, self.wanted, self.count); }
};

// The answer to it. The version of its api::Item is the number of the offer, which the pop names; 0 if it has none.
struct Offer {
  std::optional<uint32_t> key;        // the first that has something for this ticket
  std::vector<std::string> last_ids;  // for kBegin: one for each key; empty unless the last id of a stream was wanted
  static void fields(auto& self, auto& io) { io(self.key, self.last_ids); }
};

struct Supply {
  static constexpr uint64_t kForAll = UINT64_MAX;
  uint64_t waiters = 0;  // so many could be served
  bool has_other_type = false;
  std::string last_id = {};  // if it was wanted
};
// Returns a key's supply for its waiters. `record`: null if the key does not exist.
Supply supply_of(Context& context, std::string_view encoded_key, const Record* record, const Wanted& wanted);

}  // namespace flux::types
