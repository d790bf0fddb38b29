// Reads and writes that wait in a replica or a router, and the callbacks that answer them.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/kv_service.h"
#include "api/limits.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/check.h"
#include "base/log_entry.h"
#include "base/status.h"
#include "base/types.h"
#include "env/loop.h"
#include "kv/entry_codec.h"
#include "kv/txn_step.h"
#include "node/replica/request_slots.h"

namespace flux::node {

class Routing;

// The place of a write among those of its connection (node/lanes.h).
struct InLane {
  uint64_t lane = 0;  // 0: it has none
  uint64_t place = 0;
  uint64_t epoch = 0;       // in which it was sent behind others; 0: it was sent alone
  Routing* home = nullptr;  // has the lane; null if another node has it
};

// What a leader expects of a write (work_estimate.h).
struct ExpectedWork {
  uint32_t bytes = 0;      // of values that it will copy, beyond its own
  bool is_staged = false;  // it must pass the ScriptStage, although it may have no scripts
  bool copies = false;     // it may store another whole value
  bool is_link = false;    // of a chain, which the ScriptStage keeps in order
};

// The callback of a write, and the rules for its request. The bytes of the request are separate, because they may
// already be part of a log entry.
struct WriteWaiter {
  api::WriteDone done;  // empty: the write was answered because its deadline had passed
  MonoTime deadline;
  size_t bytes = 0;  // of its request in the entry
  // Set if another node has forwarded the request to this one, as the leader of that term. In any other term it fails
  // with kNotLeader, and the sender tries again.
  std::optional<Term> only_in;
  // Whether a replica whose group does not serve the request's keys has it routed again. If false, the request fails
  // instead, and its sender decides what to do.
  bool may_reroute = true;
  bool posts_answer = false;   // `done` may be called by any worker
  uint8_t extra_timeouts = 0;  // that the deadline has got
  uint8_t runs = 0;            // how often its scripts have begun on this node
  enum class Way : uint8_t {
    kByLevel,      // if its keys are in several groups, the node's api::CrossGroup decides
    kSplit,        // then it is split if it can be
    kCoordinated,  // it goes to a coordinator, in a kv::Run
  } way = Way::kByLevel;
  uint32_t attempts = 0;  // how often the request was routed again
  // Set if the request has no keys to route by: only this group can carry it out. If the group is gone, there is
  // nothing left to do.
  std::optional<GroupId> bound;
  // While the write waits in a replica: its slot, and its number there, which it keeps when it is sent again.
  RequestSlots::Slot slot;
  uint64_t number = 0;
  InLane order;
  ExpectedWork work;
  api::WaitClock waits = {};
  api::SharedText script_head = {};  // if set, the last command of the request is a script that lacks this head
  SharedBytes request_apart = {};    // if set, the ProposedEntry has no copy of the request, which may be very large

  // Puts the deadline off by api::extra_time_for(), less what it has got before.
  void allow_time_for(size_t request_bytes, Micros timeout) {
    const Micros extra = api::extra_time_for(request_bytes, timeout);
    while (timeout * extra_timeouts < extra && put_off(timeout)) {
    }
  }
  // The same for an encoded request. A transaction over groups spends more time on each byte, for its locks.
  void allow_time_for(std::string_view request, Micros timeout) {
    if (request.size() > 1_MiB) allow_time_for(request.size() * (api::is_txn_step(request) ? 4 : 1), timeout);
  }
  // Puts the deadline off once more. False if it has got as much time as the largest request.
  bool put_off(Micros timeout) {
    if (deadline == MonoTime::infinite() || timeout * extra_timeouts >= api::extra_time_for(SIZE_MAX, timeout))
      return false;
    ++extra_timeouts;
    deadline = deadline + timeout;
    return true;
  }
};

// Whether an encoded request is a step that a coordinator or a resolver sends. They send it again if it is late, and
// keys stay locked meanwhile.
bool is_inner_step(std::string_view request);

// Whether one of the commands erases all keyspaces. No group can notice that a keyspace was left out, so the node that
// lists them must first catch up with the controller.
bool flushes_all(std::span<const api::Command> commands);
// The error if it cannot.
Status keyspaces_not_known();

// The reply in the answer of another node. If the call has failed, the reply has that error.
api::WriteReply write_reply_of(const Result<std::string_view>& answer);

// Answer in another turn: a service never answers from inside the call.
void answer_later(env::Loop& loop, api::WriteDone done, api::WriteReply reply);
void answer_later(env::Loop& loop, api::ReadDone done, Status status);

// A write with its encoded request and its callback.
struct WaitingWrite {
  std::string request;  // encoded, api/request_codec.h
  WriteWaiter waiter;
};

// Returns an encoded request whose script has its head again.
std::string with_script_head(std::string_view request, const api::SharedText& head);

// A log entry under construction. Requests share it until it has api::kEntryBytesTarget bytes or is proposed, usually
// at the end of the turn.
struct EntryDraft {
  std::string bytes;
  std::vector<WriteWaiter> waiters;  // one per request, in order
  bool has_scripts = false;          // or other requests for the ScriptStage
  size_t work_bytes = 0;
  bool copies = false;      // see ExpectedWork
  bool is_closed = false;   // no further request joins it
  bool ends_retry = false;  // see WriteQueue::retry_first()
};

// Calls `visit(request, waiter)` for each request of an entry. The waiters are moved out. A change of the membership
// has a waiter, but no request.
template <typename Visit>
void for_each_request(std::string_view entry, std::vector<WriteWaiter>& waiters, Visit visit) {
  std::string_view left = entry.empty() ? entry : entry.substr(kv::kEntryHeaderBytes);
  for (WriteWaiter& waiter : waiters) {
    FLUX_CHECK(waiter.bytes <= left.size());
    const std::string_view request = left.substr(0, waiter.bytes);
    left.remove_prefix(waiter.bytes);
    const SharedBytes apart = std::exchange(waiter.request_apart, {});
    visit(apart.empty() ? request : apart.view(), std::move(waiter));
  }
  FLUX_CHECK(left.empty());
}

// An entry that was proposed to the core. Its bytes are kept until the core tells whether it has appended the entry.
struct ProposedEntry {
  SharedBytes data;  // the requests as they came; the log has the effects of their scripts instead
  std::vector<WriteWaiter> waiters;
  api::Stages stages = {};
  // The replies of scripts without effects, by the place of their request. The log does not have them.
  std::vector<std::pair<size_t, api::WriteReply>> replies = {};
};

// A read and its callback.
struct WaitingRead : api::OwnedRead {
  WaitingRead(const api::ReadRequest& request, api::ReadDone on_done, MonoTime until)
      : WaitingRead(api::OwnedRead(request), std::move(on_done), until) {}
  WaitingRead(api::OwnedRead read, api::ReadDone on_done, MonoTime until)
      : OwnedRead(std::move(read)), done(std::move(on_done)), deadline(until) {}
  static Result<WaitingRead> decode(std::string_view bytes, api::ReadDone on_done, MonoTime until);

  api::ReadDone done;
  MonoTime deadline;
  GroupId bound = kNoGroup;   // for one group's part of a count: that group
  bool may_reroute = true;    // as in WriteWaiter
  bool is_long = false;       // it has taken too long for the loop
  bool wants_leader = false;  // this node's replica cannot answer it now
  uint32_t attempts = 0;
  api::Stages stages;
  api::WaitClock waits;
  RequestSlots::Slot slot;  // while the read waits in a replica
  MonoTime watches_until;   // see ReadQueue::add_watching()
  // The read waits only for deadlines up to this time. The fields of a hash may expire faster than a commit takes.
  WallMillis wall_max{UINT64_MAX};
};

inline std::vector<WaitingRead> one_read(WaitingRead read) {
  std::vector<WaitingRead> reads;
  reads.push_back(std::move(read));
  return reads;
}

// The waiters of entries that this node appended to its log as leader, in log order. They keep waiting when another
// node becomes the leader. If their entry is applied, the write has happened. If instead another entry is applied at
// its index, or one of a later term anywhere, the write has not happened, and will not.
class Waiters {
 public:
  // Adds the waiters of a new entry. Returns the waiters of older entries at the same index or after it. The node
  // appended these in an earlier term, and they have left its log since, so the log will not show their outcome.
  [[nodiscard]] std::vector<WriteWaiter> add(EntryId id, ProposedEntry entry);
  // Returns an entry that is being applied, with its waiters. Adds the writes that it shows to be lost to
  // `lost`.
  ProposedEntry resolve(EntryId id, std::vector<WaitingWrite>& lost);
  // Notes that the log has all entries up to `index` on disk.
  void note_synced(Index index, MonoTime now);
  // Returns the waiters of entries up to `index`. Call this when a snapshot has replaced that part of the log, because
  // a snapshot does not show which entries it contains.
  std::vector<WriteWaiter> take_through(Index index);
  std::vector<WriteWaiter> take_all();
  // Returns the callbacks of waiters whose deadline has passed. Their entries stay and are resolved without them.
  std::vector<api::WriteDone> take_late(MonoTime now);
  // `visit` may put a deadline off.
  template <typename Visit>
  void for_each(Visit visit) {
    for (Entry& entry : entries_) {
      for (WriteWaiter& waiter : entry.content.waiters) visit(waiter);
    }
  }
  // Whether resolve() would have a result.
  bool waits_for(EntryId id) const { return !entries_.empty() && shows_fate(id, entries_.front().id); }
  bool empty() const { return entries_.empty(); }
  // The number of the first write. REQUIRES: !empty().
  uint64_t first_number() const { return entries_.front().content.waiters.front().number; }

  // Requests that wait. O(n).
  size_t count() const;
  // Invariant: entries ascend by index, and their terms never go back.
  void check_invariants() const;

 private:
  struct Entry {
    EntryId id;
    ProposedEntry content;
  };
  // Whether it is known, once `applied` is applied, what has become of the other entry.
  static bool shows_fate(EntryId applied, EntryId of) { return of.index <= applied.index || of.term < applied.term; }

  std::deque<Entry> entries_;
  // No waiter has an earlier deadline. Most are gone long before theirs, so they are rarely looked at.
  MonoTime earliest_deadline_ = MonoTime::infinite();
};

// Whether a queue of so many requests and bytes takes another one. `request` may be empty if it is no step.
inline bool has_room_for(std::string_view request, size_t requests, size_t bytes, size_t bytes_max) {
  if (requests < api::kGroupRequestsMax && bytes < bytes_max) return true;
  return requests < 2 * api::kGroupRequestsMax && bytes < 2 * bytes_max && kv::serves_held_locks(request);
}

}  // namespace flux::node
