#include "node/replica/read_path.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "api/limits.h"
#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"
#include "node/replica/work_clock.h"

namespace flux::node {
namespace {

// An item costs as much time as this many bytes of values. A page of a scan has thousands of items.
constexpr size_t kItemCostBytes = 1024;
// Reads such as BITCOUNT take long and return little. After this time the others wait for the next round.
constexpr Micros kReadsInRoundMax = Millis(3);

// How long a read waits for a commit that is on its way, before it asks the leader.
constexpr Micros kCommitWait = Millis(30);

// How long a read of a feed waits for a change. Whoever asks another node takes it for dead after an election timeout.
constexpr Micros kFeedWait = Millis(100);
// While somebody reads a feed, the clock of its group is at most so many milliseconds old.
constexpr uint64_t kFeedClockAge = 2'000;

// After a repair of the clock, the versions of all groups are far ahead and advance only by their counters. A group
// then follows the others on request, but no further than this at once.
constexpr uint64_t kVersionStepMaxMs = 1'000;

constexpr Micros kSearchSlice = Millis(2);
constexpr Micros kSearchSliceApart = Millis(50);
// The clock of the simulator stands still during a turn.
constexpr size_t kStepsOfSliceMax = 32;
// Each one holds a snapshot.
constexpr size_t kLongSearchesMax = 64;
constexpr size_t kSearchesApartMax = 256;

// Whether a transaction may have prolonged the life of a key that a search or a scan would take for expired.
bool has_due_locked_key(kv::StateMachine& machine, api::KeyspaceRef keyspace, WallMillis wall) {
  const api::KeyRange range = api::keyspace_range(keyspace);
  bool has_range = false;
  std::vector<std::string_view> keys;
  machine.locks().for_each_holder(range.start, range.end, [&](const kv::HeldLock& lock) {
    has_range = has_range || !lock.ranges.empty();
    for (const std::string& key : lock.keys) {
      if (engine::is_within(key, range.start, range.end)) keys.push_back(api::decoded_key(key));
    }
  });
  return has_range ||
         machine.locks_met_by({.what = api::GetRequest{.keys = keys}, .keyspace = keyspace}, wall).has_due_key;
}

// Returns null unless the large ones are many bytes together.
std::shared_ptr<const api::SharedValues> take_large(std::vector<std::string>& copies) {
  constexpr size_t kLargeBytes = 16_KiB;
  size_t bytes = 0;
  for (const std::string& copy : copies) bytes += copy.size() >= kLargeBytes ? copy.size() : 0;
  if (bytes < api::SharedValues::kBytesMin) return nullptr;
  auto shared = std::make_shared<api::SharedValues>();
  for (std::string& copy : copies) {
    if (copy.size() >= kLargeBytes) shared->add(std::exchange(copy, {}));
  }
  return shared;
}

}  // namespace

ReadPath::ReadPath(ReplicaContext& replica, ReadAhead& ahead, Evictor& evictor, WaitQueue& waits, WritePath& writes)
    : replica_(replica),
      host_(replica.host()),
      state_machine_(replica.state_machine()),
      ahead_(ahead),
      evictor_(evictor),
      writes_(writes),
      waits_(waits),
      key_feeds_(state_machine_.feeds(), std::bind_front(&WritePath::change_group, &writes_)),
      long_reads_(replica,
                  [this](WaitingRead read, kv::ReadOutcome& outcome, const api::ReadReply& reply) {
                    const env::ScopedActivity activity(host_.loop(), {"answering a long read", replica_.id()});
                    if (!goes_another_way(read, outcome)) send_outcome(read, outcome, reply);
                    replica_.wake();
                  }),
      derived_(replica, {.answer = std::bind_front(&ReadPath::answer_search, this),
                         .expire_first = std::bind_front(&ReadPath::commit_expiry_then_read, this),
                         .send_elsewhere = std::bind_front(&ReadPath::send_elsewhere, this)}) {}

ReadPath::~ReadPath() { rhythm_.count(load_, {}); }

// --- Until a read may be served --------------------------------------------------------------------------------------

// Flattened, because every read passes here.
[[gnu::flatten]] void ReadPath::submit(WaitingRead read) {
  const auto refuse = [&](ErrorCode code, std::string why) {
    answer_later(host_.loop(), std::move(read.done), Status(code, std::move(why)));
  };
  if (!replica_.running())
    return refuse(ErrorCode::kUnavailable, "this replica has stopped: " + replica_.halted.message());
  if (replica_.is_retiring) return send_elsewhere(std::move(read));
  if (replica_.requests() >= api::kGroupRequestsMax)
    return refuse(ErrorCode::kOverloaded, "too many requests are waiting");
  if (read.consistency == api::Consistency::kDefault) read.consistency = host_.replica_options().read_consistency;
  read.slot = replica_.take_slot();
  if (ahead_.is_needed() && read.copies() == nullptr && read.feed() == nullptr) {
    // While a snapshot is installed, the engine belongs to another thread.
    const uint64_t fetch = replica_.install ? ahead_.next_fetch() : ahead_.add(read.view(read_keys_));
    queue_.add_fetching(fetch, std::move(read));
  } else {
    enqueue(std::move(read));
  }
  replica_.wake();
}

void ReadPath::take_fetched() {
  if (replica_.has_paused_entry) return;
  const uint64_t fetched = replica_.install ? ahead_.skip_reads() : ahead_.fetch_for_reads();
  for (WaitingRead& read : queue_.take_fetched(fetched)) enqueue(std::move(read));
}

void ReadPath::enqueue(WaitingRead&& read) {
  if (read.copies() != nullptr) {
    watch_copies(std::move(read));
  } else if (const std::optional<Index> index = readable_at(read); !index) {
    queue_.add_new(std::move(read));
  } else if (read.consistency == api::Consistency::kSession && *index > state_machine_.applied().index) {
    read.watches_until = host_.loop().now() + kCommitWait;
    queue_.add_watching(std::move(read));
  } else {
    queue_.add_confirmed(read.consistency == api::Consistency::kSession ? Index(0) : *index, one_read(std::move(read)));
  }
}

void ReadPath::confirm(MonoTime now, bool by_lease) {
  // All new reads share one confirmation, and the strictest read decides which.
  rhythm_.begun(host_.loop().now());
  const auto mode = by_lease && queue_.lease_is_enough() ? raft::ReadMode::kLease : raft::ReadMode::kLinearizable;
  const uint64_t ticket = replica_.new_ticket();
  queue_.ask(ticket, now);
  core().step(now, raft::ReadRequested{.ticket = ticket, .mode = mode});
}

void ReadPath::on_read_result(raft::ReadResult& result) {
  if (const auto renewal = renewals_.extract(result.ticket)) {
    if (result.status.ok()) note_confirmed(result.index, renewal.mapped());
    return;
  }
  auto [reads, asked_at] = queue_.take_asked(result.ticket);
  if (result.status.ok()) {
    if (!reads.empty()) note_confirmed(result.index, asked_at);
    for (WaitingRead& read : reads) {
      read.stages = {.asked = asked_at, .synced = {}, .decided = host_.loop().now()};
      read.waits.set(api::Wait::kNone, asked_at);
    }
    rhythm_.answered(host_.loop().now(), reads.size());
    return queue_.add_confirmed(result.index, std::move(reads));
  }
  for (WaitingRead& read : reads) {
    if (result.lacks_standbys) read.deadline = {};
    retry_read(std::move(read), result.lacks_standbys ? standbys_are_silent() : result.status);
  }
}

void ReadPath::send_elsewhere(WaitingRead read) {
  read.slot.free();
  if (read.may_reroute) return host_.reroute(std::move(read));
  read.done({.status = Status(ErrorCode::kNotLeader, "this node's replica of the group is being removed")});
}

void ReadPath::retry_read(WaitingRead read, const Status& why) {
  if (read.deadline <= host_.loop().now() || !replica_.running()) {
    read.slot.free();
    return read.done({.status = why});
  }
  if (replica_.is_retiring) return send_elsewhere(std::move(read));
  read.waits.set(api::Wait::kLeader, host_.loop().now());
  queue_.add_pending(std::move(read));
  replica_.wake();
}

api::Stages ReadPath::stages_of(const WaitingRead& read) {
  api::Stages stages = read.stages;
  if (read.waits.has_waited()) stages.wait = host_.admission().waits().count(read.waits.longest(host_.loop().now()));
  return stages;
}

void ReadPath::fail_late(MonoTime now, const Status& no_leader) {
  for (WaitingRead& read : queue_.take_late_unconfirmed(now))
    read.done({.status = no_leader, .stages = stages_of(read)});
  for (WaitingRead& read :
       queue_.take_late_confirmed(now, replica_.install ? Index() : state_machine_.applied().index)) {
    if (read.feed() != nullptr) {
      end_feed_wait(std::move(read));
      continue;
    }
    read.done({.status = Status(ErrorCode::kUnavailable,
                                "this node did not apply the log in time; its disk may be full or slow, or the node is "
                                "catching up")});
  }
}

void ReadPath::pass_by_disk() {
  for (WaitingRead& read : queue_.take_confirmed()) send_elsewhere(std::move(read));
  for (WaitingRead& read : queue_.take_fetched(UINT64_MAX)) send_elsewhere(std::move(read));
}

std::vector<WaitingRead> ReadPath::take_all() {
  std::vector<WaitingRead> all = queue_.take_all();
  long_reads_.take_all(all);
  derived_.take_searches(all);
  return all;
}

void ReadPath::retire() {
  for (WaitingRead& read : take_all()) send_elsewhere(std::move(read));
}

void ReadPath::fail_all(const Status& why) {
  for (WaitingRead& read : take_all()) read.done({.status = why});
  waits_.dismiss_all();
  renewals_.clear();
}

// --- Serving ---------------------------------------------------------------------------------------------------------

void ReadPath::answer() {
  if (!waits_.empty()) {
    if (!replica_.leads() || replica_.is_retiring || replica_.install) waits_.dismiss_all();
    if (!replica_.is_engine_busy()) waits_.serve_changed();
  }
  if (queue_.has_watching() && replica_.running()) look_at_watching();
  if (queue_.has_searching() && replica_.running()) go_on_searching(queue_.take_searching());
  served_bytes_ = 0;
  if (!replica_.running() || replica_.is_engine_busy()) return;
  derived_.maintain();
  if (queue_.has_locked()) {
    for (ReadQueue::Locked& each : queue_.take_locked()) serve_under_locks(std::move(each.read), each.met_at);
  }
  while (long_reads_.has_next()) serve_under_locks(long_reads_.take_next(), state_machine_.last_version());
  const bool has_locks = !state_machine_.locks().empty();
  MonoTime until;         // 0: all reads were small so far
  size_t prefetched = 0;  // of the next reads
  std::optional<env::ScopedActivity> activity;
  while (replica_.running()) {
    // Many large values: let others send these before more are copied.
    if (served_bytes_ >= api::kReadBytesMax) return replica_.wake();
    queue_.take_ready(is_planted("read_before_applied") ? core().last_index() : state_machine_.applied().index,
                      ready_reads_);
    if (ready_reads_.empty()) return;
    if (replica_.facts.is_recovering && !replica_.is_control() && refuse_in_recovery(ready_reads_)) continue;
    if (ready_reads_.size() > 1 && !has_locks && serve_together(ready_reads_)) continue;
    auto next = ready_reads_.begin();
    if (next->queried_key()) prefetched = prefetched == 0 ? prefetch_queries() : prefetched - 1;
    while (next != ready_reads_.end() && served_bytes_ < api::kReadBytesMax) {
      const bool is_small = next->single_key().has_value();
      if (!is_small && until == MonoTime()) {
        until = host_.loop().precise_now() + kReadsInRoundMax;
        activity.emplace(host_.loop(), env::Activity{"answering reads", replica_.id()});
      }
      has_locks ? serve_under_locks(std::move(*next++), state_machine_.last_version()) : serve(std::move(*next++));
      if (!is_small && host_.loop().precise_now() >= until) served_bytes_ = api::kReadBytesMax;
    }
    queue_.add_confirmed(state_machine_.applied().index,
                         {std::move_iterator(next), std::move_iterator(ready_reads_.end())});
  }
}

size_t ReadPath::prefetch_queries() {
  const std::span<const WaitingRead> next = queue_.peek_ready(state_machine_.applied().index);
  read_keys_.clear();
  for (const WaitingRead& read : next.first(std::min(next.size(), kv::kWindow))) {
    if (!read.queried_key() || read.keyspace() != next.front().keyspace()) break;
    read_keys_.push_back(*read.queried_key());
  }
  if (read_keys_.size() > 1) state_machine_.prefetch(next.front().keyspace(), read_keys_);
  return read_keys_.size();
}

bool ReadPath::serve_together(std::span<WaitingRead> reads) {
  read_keys_.clear();
  bool by_lease = false;
  for (const WaitingRead& read : reads) {
    read_keys_.push_back(*read.single_key());
    by_lease = by_lease || read.consistency == api::Consistency::kLease;
  }
  const api::ReadRequest all{.what = api::GetRequest{.keys = read_keys_}, .keyspace = reads.front().keyspace()};
  if (!read_on_loop(all, replica_.leads() ? host_.wall_now() : WallMillis(0))) return false;
  if (!outcome_.status.ok() || !outcome_.overdue.empty()) return false;
  if (by_lease && replica_.leads() && !core().lease_valid(host_.loop().precise_now())) return false;
  if (evictor_.counts_uses()) note_uses(all, outcome_);
  api::ReadReply reply = reply_now();
  for (size_t i = 0; i < reads.size(); ++i) {
    reply.items = std::span(outcome_.items).subspan(i, 1);
    set_served(reply, reads[i].consistency);
    reply.stages = stages_of(reads[i]);
    served_bytes_ += outcome_.items[i].value.size();
    reads[i].slot.free();
    reads[i].done(reply);
  }
  return true;
}

void ReadPath::serve_await(WaitingRead read) {
  if (!replica_.leads()) return send_elsewhere(std::move(read));
  read.slot.free();
  const Status status = waits_.take(read, replica_.id());
  if (status.code() == ErrorCode::kWrongShard && read.may_reroute) return send_elsewhere(std::move(read));
  if (!status.ok()) read.done({.status = status});
}

void ReadPath::serve(WaitingRead read) {
  if (read.awaits()) return serve_await(std::move(read));
  if (read.asks_for_use() && evictor_.counts_uses() && !replica_.leads() && core().leader() != kNobody)
    return send_elsewhere(std::move(read));
  if (const api::FeedRequest* const feed = read.feed(); feed != nullptr && feed->keys_only) {
    if (!replica_.leads()) {
      read.slot.free();
      return read.done({.status = Status(ErrorCode::kUnavailable, "only the leader answers reads of a key feed")});
    }
    key_feeds_.note_read(read.keyspace().id, host_.loop().now(), host_.admission().memory_bytes_max());
  }
  const WallMillis wall = replica_.leads() ? std::min(host_.wall_now(), read.wall_max) : WallMillis(0);
  if (read.is_of_index()) return begin_search(std::move(read), wall);
  const api::ReadRequest request = read.view(read_keys_);
  // Nobody can fetch the keys of a scan in advance.
  const bool walks_disk = !std::holds_alternative<api::GetRequest>(request.what) && !replica_.is_control() &&
                          kv::SnapshotRead::can_answer(request) && ahead_.is_slow(engine::Family::kData);
  if (read.is_long || walks_disk || !read_on_loop(request, wall)) return serve_long(std::move(read), wall);
  if (goes_another_way(read, outcome_)) return;
  if (must_wait_for_feed(read)) {
    read.deadline = std::min(read.deadline, host_.loop().now() + kFeedWait);
    return queue_.add_confirmed(state_machine_.applied().index + 1, one_read(std::move(read)));
  }
  if (!has_lost_lease(read)) send_outcome(read, outcome_, reply_for(read));
}

bool ReadPath::read_on_loop(const api::ReadRequest& request, WallMillis wall) {
  std::optional<WorkLimit> limit;
  if (kv::SnapshotRead::can_answer(request) && !replica_.is_control())
    limit.emplace(host_.loop(), state_machine_.meter(), host_.replica_options().work_slice);
  state_machine_.read(request, wall, replica_.rng(), outcome_);
  return !limit || !limit->is_reached();
}

void ReadPath::serve_long(WaitingRead read, WallMillis wall) {
  read.is_long = true;
  if (long_reads_.is_running()) return long_reads_.add_waiting(std::move(read));
  if (has_lost_lease(read)) return;
  const api::ReadReply reply = reply_for(read);
  long_reads_.start(std::move(read), wall, reply);
}

bool ReadPath::goes_another_way(WaitingRead& read, const kv::ReadOutcome& outcome) {
  if (outcome.status.code() == ErrorCode::kWrongShard && read.may_reroute) {
    FLUX_PROBE("a shard moved away before a read of it was served");
    send_elsewhere(std::move(read));
  } else if (outcome.status.code() == ErrorCode::kCrossShard) {
    read_as_program(std::move(read));
  } else if (!outcome.overdue.empty()) {
    commit_expiry_then_read(outcome.overdue, std::move(read));
  } else {
    return false;
  }
  return true;
}

// The router refuses new reads, but these have waited. Their answers would have the old timeline, and might lack writes
// that it has acknowledged. The recovery itself counts keys.
bool ReadPath::refuse_in_recovery(std::vector<WaitingRead>& reads) {
  std::erase_if(reads, [this](WaitingRead& read) {
    if (std::holds_alternative<api::CountRequest>(read.view(read_keys_).what)) return false;
    FLUX_PROBE("a waiting read meets a recovery");
    read.slot.free();
    return read.done({.status = {ErrorCode::kUnavailable, "a recovery has begun"}}), true;
  });
  return reads.empty();
}

// The lease may have run out since the core checked it, for example because the process was paused. Then a quorum is
// asked instead.
bool ReadPath::has_lost_lease(WaitingRead& read) {
  if (read.consistency != api::Consistency::kLease || !replica_.leads()) return false;
  if (core().lease_valid(host_.loop().precise_now())) return false;
  FLUX_PROBE("a lease ran out between check and answer");
  read.consistency = api::Consistency::kLinearizable;
  queue_.add_new(std::move(read));
  replica_.wake();
  return true;
}

api::ReadReply ReadPath::reply_for(const WaitingRead& read) {
  api::ReadReply reply = reply_now();
  reply.position.version = std::min(reply.position.version, read_version_max_);
  set_served(reply, read.consistency);
  reply.stages = stages_of(read);
  return reply;
}

void ReadPath::send_outcome(WaitingRead& read, kv::ReadOutcome& outcome, api::ReadReply reply) {
  if (evictor_.counts_uses()) note_uses(read.view(read_keys_), outcome);
  for (const api::Item& item : outcome.items) served_bytes_ += kItemCostBytes + item.value.size();
  reply.status = outcome.status;
  reply.items = outcome.items;
  reply.count = outcome.count;
  reply.scan_resume = outcome.scan_resume;
  if (!outcome.copies.empty() && !outcome.items.empty() && outcome.items.front().key.empty())
    reply.shared = take_large(outcome.copies);
  read.slot.free();
  read.done(reply);
}

api::ReadReply ReadPath::reply_now() {
  api::ReadReply reply{
      .clock = std::max(state_machine_.clock(), host_.wall_now()),
      .position = {
          .group = replica_.id(), .index = state_machine_.applied().index, .version = state_machine_.last_version()}};
  replica_.stamp(reply.position);
  return reply;
}

void ReadPath::set_served(api::ReadReply& reply, api::Consistency level) const {
  reply.served = level;
  reply.age.reset();
  if (level == api::Consistency::kLinearizable || level == api::Consistency::kLease) {
    reply.age = Millis(0);
  } else if (confirmed_ && confirmed_->index <= state_machine_.applied().index) {
    reply.age = std::chrono::ceil<Millis>(host_.loop().precise_now() - confirmed_->at);
  }
}

void ReadPath::note_uses(const api::ReadRequest& read, kv::ReadOutcome& outcome) {
  const auto* const get = std::get_if<api::GetRequest>(&read.what);
  if (get == nullptr || outcome.items.empty()) return;
  if (get->query.aspect == api::Aspect::kUse) {
    outcome.items.front().value = evictor_.tell_use(read.keyspace.id, get->keys.front(), host_.wall_now());
  } else {
    evictor_.note_read(read.keyspace.id, get->keys, outcome.items, host_.wall_now());
  }
}

// A key whose deadline has passed by this leader's clock, but not yet by the log's, is expired by a command before the
// read is answered. Otherwise a later leader with a slower clock could show the key again.
void ReadPath::commit_expiry_then_read(const std::vector<kv::Overdue>& overdue, WaitingRead read) {
  FLUX_PROBE("a read meets a key that is overdue by the wall clock");
  const uint64_t ticket = replica_.new_ticket();
  read.wall_max = std::min(read.wall_max, host_.wall_now());
  queue_.add_expiring(ticket, std::move(read));
  writes_.expire(overdue, [this, ticket](const Status& status) {
    WaitingRead waiting = queue_.take_expiring(ticket);
    if (status.code() == ErrorCode::kNoSpace) {
      waiting.slot.free();
      return waiting.done({.status = status});
    }
    if (!status.ok()) return retry_read(std::move(waiting), status);
    queue_.add_new(std::move(waiting));
    replica_.wake();
  });
}

// --- Feeds -----------------------------------------------------------------------------------------------------------

bool ReadPath::must_wait_for_feed(const WaitingRead& read) {
  const api::FeedRequest* const feed = read.feed();
  if (feed == nullptr || !outcome_.status.ok()) return false;
  if (state_machine_.locks().oldest_version() < feed->until && state_machine_.last_version() >= feed->until)
    return true;
  if (state_machine_.last_version() < feed->until) {
    // Entries cannot carry the clock beyond the present.
    if (host_.wall_now() >= wall_of(feed->until)) {
      move_clock();
    } else if (const WallMillis own = wall_of(state_machine_.last_version());
               state_machine_.clock() < own && wall_of(feed->until) <= own + kVersionStepMaxMs) {
      move_clock(kv::RepairClock{.raise_to = feed->until});
    }
    return true;
  }
  return feed->wait && outcome_.count == 0;
}

// Commits a command that has no other effect.
void ReadPath::move_clock(const kv::ShardCommand& command) {
  if (std::exchange(is_moving_clock_, true)) return;
  writes_.change_group(command, [this] { is_moving_clock_ = false; });
}

// A read of a feed has waited in vain. Its answer says how far the feed is complete. In an idle group this would stand
// still, so from time to time the group gets an entry that only moves its clock on.
void ReadPath::end_feed_wait(WaitingRead read) {
  read.stop_waiting_for_changes();
  read.deadline = host_.loop().now() + host_.replica_options().request_timeout.get();
  // The log is ahead after a leader with a fast clock. Then the entry shows readers that the group is alive.
  const auto [earlier, later] = std::minmax({host_.wall_now(), state_machine_.clock()});
  if (later.value() - earlier.value() > kFeedClockAge && host_.loop().now() >= move_clock_not_before_) {
    move_clock_not_before_ = host_.loop().now() + Millis(kFeedClockAge);
    move_clock();
  }
  queue_.add_confirmed(Index(0), one_read(std::move(read)));
  replica_.wake();
}

// --- Locks -----------------------------------------------------------------------------------------------------------

// A lock that was taken after the read had begun belongs to a transaction that commits later, so the read may take its
// place before it. That does not hold for keys that are read together: one of them may have changed since.
void ReadPath::serve_under_locks(WaitingRead read, Version met_at) {
  const api::ReadRequest request = read.view(read_keys_);
  kv::LocksMet met = state_machine_.locks_met_by(request, host_.wall_now());
  const Version oldest_on_keys = met.oldest;
  // A transaction is acknowledged before all its groups have written. Whoever catches up with a key feed must get it.
  if (read.feed() != nullptr && read.feed()->keys_only) met.oldest = state_machine_.locks().oldest_version();
  if (met.oldest != Version(UINT64_MAX) && read.consistency != api::Consistency::kStale) {
    const auto* const get = std::get_if<api::GetRequest>(&request.what);
    const bool is_joint =
        get != nullptr && get->keys.size() > 1 && get->run.empty() && get->query.aspect != api::Aspect::kVersionSince;
    if (!read.awaits() && (is_joint || met.has_due_key)) return read_as_program(std::move(read));
    if (get == nullptr && met.oldest > met_at && has_due_locked_key(state_machine_, request.keyspace, host_.wall_now()))
      met_at = state_machine_.last_version();
    if (met.oldest <= met_at && host_.admission().grace().end_of(read.deadline) <=
                                    host_.loop().now() + host_.replica_options().request_timeout.get() / 10) {
      read.slot.free();
      return read.done({.status = locked_for_too_long()});
    }
    if (met.oldest <= met_at) {
      FLUX_PROBE("a read waits for a lock");
      read.waits.set(api::Wait::kLock, host_.loop().now());
      return queue_.add_locked({.met_at = met_at, .read = std::move(read)});
    }
  }
  // The transaction may write with a version below that of the group, which a WATCH or a second round must notice.
  read_version_max_ = oldest_on_keys;
  serve(std::move(read));
  read_version_max_ = Version(UINT64_MAX);
}

void ReadPath::read_as_program(WaitingRead read) {
  read.slot.free();
  if (read.may_reroute) return host_.read_as_program(std::move(read));
  read.done({.status = {ErrorCode::kCrossShard, "the read needs the locks of its keys"}});
}

// --- Indexes ---------------------------------------------------------------------------------------------------------

void ReadPath::begin_search(WaitingRead read, WallMillis wall) {
  if (has_lost_lease(read)) return;
  const auto request = std::get<api::IndexRequest>(read.view(read_keys_).what);
  api::ReadReply reply = reply_now();
  set_served(reply, read.consistency);
  if (derived_.are_asked_by(request, read.keyspace())) return derived_.begin({std::move(read), std::move(reply)}, wall);
  Result<std::unique_ptr<kv::IndexRead>> work = state_machine_.begin_read(request, read.keyspace(), wall);
  if (!work.ok()) return read.slot.free(), read.done({.status = work.status()});
  go_on_searching({.work = *std::move(work), .reply = std::move(reply), .read = std::move(read)});
}

void ReadPath::go_on_searching(ReadQueue::Searching search) {
  if (queue_.has_searching()) replica_.wake();
  const auto work_for = [work = search.work, &loop = host_.loop(), steps_max = portion(kStepsOfSliceMax)](Micros time) {
    const MonoTime until = loop.precise_now() + time;
    Result<bool> has_ended = work->step();
    for (size_t steps = 1; has_ended.ok() && !*has_ended && steps < steps_max && loop.precise_now() < until; ++steps)
      has_ended = work->step();
    return has_ended;
  };
  const bool is_slow =
      !replica_.install && (ahead_.is_slow(engine::Family::kIndex) || ahead_.is_slow(engine::Family::kData));
  if (!is_slow || queue_.apart_count() >= kSearchesApartMax)
    return end_turn_of_search(std::move(search), work_for(kSearchSlice));
  const uint64_t ticket = replica_.new_ticket();
  const auto has_ended = std::make_shared<Result<bool>>(false);
  queue_.add_apart(ticket, std::move(search));
  ahead_.run_apart([has_ended, work_for] { *has_ended = work_for(kSearchSliceApart); },
                   [this, ticket, has_ended] {
                     if (std::optional<ReadQueue::Searching> back = queue_.take_apart(ticket))
                       end_turn_of_search(*std::move(back), *has_ended);
                   });
}

void ReadPath::end_turn_of_search(ReadQueue::Searching search, Result<bool> has_ended) {
  if (has_ended.ok() && !*has_ended) {
    FLUX_PROBE("a search takes several rounds");
    if (host_.loop().now() >= search.read.deadline) {
      has_ended = Status(ErrorCode::kTimeout, "the search did not end in time (--request-timeout); narrow it");
    } else if (queue_.long_search_count() >= kLongSearchesMax) {
      has_ended = Status(ErrorCode::kOverloaded, "too many long searches are running");
    } else {
      queue_.add_searching(std::move(search));
      return replica_.wake();
    }
  }
  if (has_ended.ok() && search.work->overdue())
    return commit_expiry_then_read({*search.work->overdue()}, std::move(search.read));
  if (has_ended.ok() && !search.work->answer().is_built && !replica_.may_grow())
    search.work->answer().faults = {
        "building waits until a node uses less memory than --max-memory, and has space on its disk"};
  Result<index::GroupAnswer> answer = std::move(search.work->answer());
  if (!has_ended.ok()) answer = has_ended.status();
  answer_search({std::move(search.read), std::move(search.reply)}, answer);
}

void ReadPath::answer_search(WaitingSearch search, const Result<index::GroupAnswer>& answer) {
  const std::string bytes = answer.ok() ? write_fields(*answer) : "";
  const api::Item item{.found = true, .value = bytes};
  search.reply.status = answer.status();
  search.reply.items = {&item, 1};
  search.read.slot.free();
  search.read.done(search.reply);
}

}  // namespace flux::node
