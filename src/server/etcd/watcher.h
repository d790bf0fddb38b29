// One watcher of a stream, and the responses that it gets.
#pragma once

#include "server/etcd/context.h"

namespace flux::server::etcd {

struct Watcher {
  int64_t id = 0;
  Interval keys;
  int64_t next = 0;           // it has all events before this revision, and perhaps more (Tail::Listener::on_events)
  int64_t previous_from = 0;  // events from this revision on come with the previous value; kRevisionMax: none do
  bool skips_puts = false;
  bool skips_deletions = false;
  bool takes_fragments = false;
  bool wants_progress = false;
  bool is_idle = true;  // since the last notice of progress

  // Appends the event to a WatchResponse, unless a filter drops it. REQUIRES: it is one of the watcher's keys.
  void add(const WireEvent& event, std::string& out) const {
    if (!(event.is_deletion ? skips_deletions : skips_puts)) event.add_to(out, event.revision >= previous_from);
  }
  // Appends the events of a batch from `next` on, and advances that. It stops between two revisions once the response
  // has no more room. REQUIRES: the batch has `next` and the watcher's keys, and is not large.
  void take(const Batch& batch, std::string& out, size_t& revisions);
  static bool has_room(const std::string& out, size_t revisions);
};

// Sends the events of one revision that is too large for memory. A revision is one response, so it reads the events
// twice: for their size, and to send them. Nothing else may be sent on the exchange until `done`, which gets the
// outcome of the last read. After an error the watcher has got nothing, or the exchange has ended.
void send_large_revision(Context& context, ExchangePtr exchange, Watcher watcher, std::string first_fields,
                         absl::AnyInvocable<void(const Outcome&)> done);

}  // namespace flux::server::etcd
