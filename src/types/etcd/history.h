// The keys of a store with their past. A counted tree has the present state of each key, so counting needs no walk. A
// value is stored once, in the event that put it. A state that has ended is kept under its key, for reads of the past.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>

#include "types/etcd/parts.h"
#include "types/etcd/requests.h"
#include "types/tree.h"

namespace flux::types::etcd {

class History {
 public:
  // The references must outlive this object.
  History(Head& head, Pages& pages, Parts& parts)
      : head_(head), parts_(parts), tree_(pages, {.cutting = {.bytes_max = 320, .kept = 256}}) {}

  // The moment of the next event.
  Moment now() const { return {head_.revision + 1, sub_}; }
  // The present revision, with the events of the running command.
  int64_t revision() const { return head_.revision + (sub_ > 0 ? 1 : 0); }

  // --- The present
  std::optional<State> find(std::string_view key) const;
  uint64_t count(Range range) const { return span_of(range).count; }
  // Visits the keys in order, until `visit` returns false. It must change nothing.
  void visit(Range range, absl::FunctionRef<bool(std::string_view key, const State& state)> visit) const;
  // Empty if it is freed. Valid until the next call.
  std::optional<std::string_view> value_at(Moment put) const;

  // --- Changes. Their events share a revision, until end_revision().
  // `old`: the result of find().
  void put(std::string_view key, std::string_view value, int64_t lease, const std::optional<State>& old);
  // Returns the number of keys.
  uint64_t erase(Range range);
  void end_revision();
  // Stores an event of another store, unless this one has it.
  void import(Moment at, Event event);

  // --- The past
  struct Bounds {
    uint64_t keys = 0;
    size_t bytes = 0;  // the page ends once it has so many
    bool values = true;
  };
  // REQUIRES: the history from `before` on is not freed.
  KeyPage list(Range range, Moment before, Bounds bounds) const;
  // REQUIRES: likewise.
  EventPage events(const ReadEvents& read) const;

  // Lets free_some() erase all that no read at this revision or later needs.
  void raise_horizon(int64_t revision);
  void free_some();

 private:
  using States = std::map<std::string, State>;

  Span span_of(Range range) const;
  // Stores the event, and ends the state before it.
  void record(Moment at, const Event& event);
  void store(Moment at, const Event& event);
  // Adds the ended states that held before a moment, for the escaped keys in [low, high). Returns the key at which it
  // has run out of work.
  std::optional<std::string> add_old_states(std::string_view low, std::string_view high, Moment before,
                                            States& states) const;
  void add_entry(KeyPage& page, std::string_view key, const State& state, bool with_value) const;

  Head& head_;
  Parts& parts_;
  Tree tree_;
  uint32_t sub_ = 0;
  mutable std::string event_bytes_;
};

}  // namespace flux::types::etcd
