// Reads: the core confirms them, and they are served once the state machine has applied the log that far.
#include <algorithm>
#include <iterator>
#include <utility>

#include "api/limits.h"
#include "base/probe.h"
#include "node/replica/replica.h"

namespace flux::node {
namespace {

// An item costs as much time as this many bytes of values. A page of a scan has thousands of items.
constexpr size_t kItemCostBytes = 1024;
// Reads such as BITCOUNT take long and return little. After this time the others wait for the next round.
constexpr Micros kReadsInRoundMax = Millis(10);

// How long a read waits for a commit that is on its way, before it asks the leader.
constexpr Micros kCommitWait = Millis(30);

// How long a read of a feed waits for a change. Whoever asks another node takes it for dead after an election timeout.
constexpr Micros kFeedWait = Millis(100);
// While somebody reads a feed, the clock of its group is at most so many milliseconds old.
constexpr uint64_t kFeedClockAge = 2'000;

// After a repair of the clock, the versions of all groups are far ahead and advance only by their counters. A group
// then follows the others on request, but no further than this at once.
constexpr uint64_t kVersionStepMaxMs = 1'000;

}  // namespace

void Replica::read(const api::ReadRequest& request, api::ReadDone done) {
  const MonoTime limit = host_.loop().now() + host_.replica_options().request_timeout;
  submit(WaitingRead(request, std::move(done), std::min(request.deadline, limit)));
}

// Flattened, because every read passes here.
[[gnu::flatten]] void Replica::submit(WaitingRead read) {
  const auto refuse = [&](ErrorCode code, std::string why) {
    answer_later(host_.loop(), std::move(read.done), Status(code, std::move(why)));
  };
  if (!running()) return refuse(ErrorCode::kUnavailable, "this replica has stopped: " + halted_.message());
  if (retiring_) return send_elsewhere(std::move(read));
  if (slots_.taken() >= api::kGroupRequestsMax) return refuse(ErrorCode::kOverloaded, "too many requests are waiting");
  if (read.consistency == api::Consistency::kDefault) read.consistency = host_.replica_options().read_consistency;
  read.slot = take_slot();
  if (ahead_.is_needed() && read.copies() == nullptr && read.feed() == nullptr) {
    const uint64_t fetch = ahead_.add(read.view(read_keys_));
    reads_.add_fetching(fetch, std::move(read));
  } else {
    queue(std::move(read));
  }
  host_.wake(*this);
}

void Replica::queue(WaitingRead&& read) {
  if (read.copies() != nullptr) {
    watch_copies(std::move(read));
  } else if (const std::optional<Index> index = readable_at(read); !index) {
    reads_.add_new(std::move(read));
  } else if (read.consistency == api::Consistency::kSession && *index > state_machine_.applied().index) {
    read.watches_until = host_.loop().now() + kCommitWait;
    reads_.add_watching(std::move(read));
  } else {
    reads_.add_confirmed(read.consistency == api::Consistency::kSession ? Index(0) : *index, one_read(std::move(read)));
  }
}

// Returns from which index on this replica can serve a read without asking anybody; nullopt if it must ask.
std::optional<Index> Replica::readable_at(WaitingRead& read) {
  if (read.consistency == api::Consistency::kStale) return Index(0);
  if (read.consistency == api::Consistency::kSession && may_ignore_other_groups(read) &&
      expects_commit(read.after(id_))) {
    return read.after(id_);
  }
  // The process may have been paused since the turn began.
  if (read.consistency == api::Consistency::kBounded && confirmed_ &&
      host_.loop().precise_now() - confirmed_->at <= read.age_max()) {
    renew_confirmation(read.age_max());
    return confirmed_->index;
  }
  // The answer of the leader satisfies any level. After it, the next reads need not ask.
  if (read.consistency != api::Consistency::kLease) read.consistency = api::Consistency::kLinearizable;
  return std::nullopt;
}

void Replica::on_read_result(raft::ReadResult& result) {
  if (const auto renewal = renewals_.extract(result.ticket)) {
    if (result.status.ok()) note_confirmed(result.index, renewal.mapped());
    return;
  }
  auto [reads, asked_at] = reads_.take_asked(result.ticket);
  if (result.status.ok()) {
    if (!reads.empty()) note_confirmed(result.index, asked_at);
    for (WaitingRead& read : reads) {
      read.stages = {.asked = asked_at, .synced = {}, .decided = host_.loop().now()};
    }
    read_rhythm_.answered(host_.loop().now(), reads.size());
    return reads_.add_confirmed(result.index, std::move(reads));
  }
  for (WaitingRead& read : reads) {
    if (result.lacks_standbys) read.deadline = {};
    retry_read(std::move(read), result.lacks_standbys ? standbys_are_silent() : result.status);
  }
}

void Replica::send_elsewhere(WaitingRead read) {
  read.slot.free();
  if (read.may_reroute) return host_.reroute(std::move(read));
  read.done({.status = Status(ErrorCode::kNotLeader, "this node's replica of the group is being removed")});
}

void Replica::retry_read(WaitingRead read, const Status& why) {
  if (read.deadline <= host_.loop().now() || !running()) {
    read.slot.free();
    return read.done({.status = why});
  }
  if (retiring_) return send_elsewhere(std::move(read));
  reads_.add_pending(std::move(read));
  host_.wake(*this);
}

void Replica::answer_reads() {
  if (!waits_.empty()) leads() && !retiring_ && !install_ ? waits_.serve_changed() : waits_.dismiss_all();
  if (reads_.has_watching() && running()) look_at_watching();
  if (reads_.searching_count() > 0 && running()) go_on_searching(reads_.take_searching());
  served_bytes_ = 0;
  if (reads_.has_locked() && running() && !install_) {
    for (ReadQueue::Locked& each : reads_.take_locked()) serve_under_locks(std::move(each.read), each.met_at);
  }
  const bool has_locks = !state_machine_.locks().empty();
  MonoTime until;         // 0: all reads were small so far
  size_t prefetched = 0;  // of the next reads
  while (running() && !install_) {
    // Many large values: let others send these before more are copied.
    if (served_bytes_ >= api::kReadBytesMax) return host_.wake(*this);
    reads_.take_ready(state_machine_.applied().index, ready_reads_);
    if (ready_reads_.empty()) return;
    if (ready_reads_.size() > 1 && !has_locks && serve_together(ready_reads_)) continue;
    auto next = ready_reads_.begin();
    if (next->queried_key()) prefetched = prefetched == 0 ? prefetch_queries() : prefetched - 1;
    while (next != ready_reads_.end() && served_bytes_ < api::kReadBytesMax) {
      const bool is_small = next->single_key().has_value();
      if (!is_small && until == MonoTime()) until = host_.loop().precise_now() + kReadsInRoundMax;
      has_locks ? serve_under_locks(std::move(*next++), state_machine_.last_version()) : serve(std::move(*next++));
      if (!is_small && host_.loop().precise_now() >= until) served_bytes_ = api::kReadBytesMax;
    }
    reads_.add_confirmed(state_machine_.applied().index,
                         {std::move_iterator(next), std::move_iterator(ready_reads_.end())});
  }
}

size_t Replica::prefetch_queries() {
  const std::span<const WaitingRead> next = reads_.peek_ready(state_machine_.applied().index);
  read_keys_.clear();
  for (const WaitingRead& read : next.first(std::min(next.size(), kv::StateMachine::kWindow))) {
    if (!read.queried_key() || read.keyspace() != next.front().keyspace()) break;
    read_keys_.push_back(*read.queried_key());
  }
  if (read_keys_.size() > 1) state_machine_.prefetch(next.front().keyspace(), read_keys_);
  return read_keys_.size();
}

bool Replica::serve_together(std::span<WaitingRead> reads) {
  read_keys_.clear();
  bool by_lease = false;
  for (const WaitingRead& read : reads) {
    read_keys_.push_back(*read.single_key());
    by_lease = by_lease || read.consistency == api::Consistency::kLease;
  }
  const api::ReadRequest all{.what = api::GetRequest{.keys = read_keys_}, .keyspace = reads.front().keyspace()};
  state_machine_.read(all, leads() ? host_.wall_now() : WallMillis(0), rng_, outcome_);
  if (!outcome_.status.ok() || !outcome_.overdue.empty()) return false;
  if (by_lease && leads() && !core_->lease_valid(host_.loop().precise_now())) return false;
  if (evictor_.counts_uses()) note_uses(all);
  api::ReadReply reply = reply_now();
  for (size_t i = 0; i < reads.size(); ++i) {
    reply.items = std::span(outcome_.items).subspan(i, 1);
    set_served(reply, reads[i].consistency);
    reply.stages = reads[i].stages;
    served_bytes_ += outcome_.items[i].value.size();
    reads[i].slot.free();
    reads[i].done(reply);
  }
  return true;
}

void Replica::serve_await(WaitingRead read) {
  if (!leads()) return send_elsewhere(std::move(read));
  read.slot.free();
  const Status status = waits_.take(read);
  if (status.code() == ErrorCode::kWrongShard && read.may_reroute) return send_elsewhere(std::move(read));
  if (!status.ok()) read.done({.status = status});
}

void Replica::serve(WaitingRead read) {
  if (read.awaits()) return serve_await(std::move(read));
  if (read.asks_for_use() && evictor_.counts_uses() && !leads() && core_->leader() != kNobody)
    return send_elsewhere(std::move(read));
  if (const api::FeedRequest* const feed = read.feed(); feed != nullptr && feed->keys_only) {
    if (!leads()) {
      read.slot.free();
      return read.done({.status = Status(ErrorCode::kUnavailable, "only the leader answers reads of a key feed")});
    }
    key_feeds_.note_read(read.keyspace().id, host_.loop().now(), host_.admission().memory_bytes_max());
  }
  const WallMillis wall = leads() ? std::min(host_.wall_now(), read.wall_max) : WallMillis(0);
  if (read.is_of_index()) return begin_search(std::move(read), wall);
  state_machine_.read(read.view(read_keys_), wall, rng_, outcome_);
  if (outcome_.status.code() == ErrorCode::kWrongShard && read.may_reroute) {
    FLUX_PROBE("a shard moved away before a read of it was served");
    return send_elsewhere(std::move(read));
  }
  if (outcome_.status.code() == ErrorCode::kCrossShard) return read_as_program(std::move(read));
  if (!outcome_.overdue.empty()) return commit_expiry_then_read(outcome_.overdue, std::move(read));
  if (must_wait_for_feed(read)) {
    read.deadline = std::min(read.deadline, host_.loop().now() + kFeedWait);
    return reads_.add_confirmed(state_machine_.applied().index + 1, one_read(std::move(read)));
  }
  if (read.consistency == api::Consistency::kLease && leads() && !core_->lease_valid(host_.loop().precise_now())) {
    // The lease has run out since the core checked it, for example because the process was paused. Ask a quorum
    // instead.
    FLUX_PROBE("a lease ran out between check and answer");
    read.consistency = api::Consistency::kLinearizable;
    reads_.add_new(std::move(read));
    return host_.wake(*this);
  }
  if (evictor_.counts_uses()) note_uses(read.view(read_keys_));
  for (const api::Item& item : outcome_.items) served_bytes_ += kItemCostBytes + item.value.size();
  api::ReadReply reply = reply_now();
  reply.status = outcome_.status;
  reply.position.version = std::min(reply.position.version, read_version_max_);
  reply.items = outcome_.items;
  reply.count = outcome_.count;
  reply.scan_resume = outcome_.scan_resume;
  set_served(reply, read.consistency);
  reply.stages = read.stages;
  read.slot.free();
  read.done(reply);
}

bool Replica::must_wait_for_feed(const WaitingRead& read) {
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
void Replica::move_clock(const kv::ShardCommand& command) {
  if (std::exchange(is_moving_clock_, true)) return;
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  write({.commands = commands}, lifetime_.guard([this](const api::WriteReply&) { is_moving_clock_ = false; }));
}

void Replica::set_key_feed(const kv::SetKeyFeed& command, absl::AnyInvocable<void()> done) {
  const std::string bytes = kv::encode(command);
  const api::Command commands[] = {api::ShardChange{.bytes = bytes}};
  write({.commands = commands}, lifetime_.guard([done = std::move(done)](const api::WriteReply&) mutable { done(); }));
}

// A read of a feed has waited in vain. Its answer says how far the feed is complete. In an idle group this would stand
// still, so from time to time the group gets an entry that only moves its clock on.
void Replica::end_feed_wait(WaitingRead read) {
  read.stop_waiting_for_changes();
  read.deadline = host_.loop().now() + host_.replica_options().request_timeout;
  // The log is ahead after a leader with a fast clock. Then the entry shows readers that the group is alive.
  const auto [earlier, later] = std::minmax({host_.wall_now(), state_machine_.clock()});
  if (later.value() - earlier.value() > kFeedClockAge && host_.loop().now() >= move_clock_not_before_) {
    move_clock_not_before_ = host_.loop().now() + Millis(kFeedClockAge);
    move_clock();
  }
  reads_.add_confirmed(Index(0), one_read(std::move(read)));
  host_.wake(*this);
}

api::ReadReply Replica::reply_now() {
  api::ReadReply reply{
      .clock = std::max(state_machine_.clock(), host_.wall_now()),
      .position = {.group = id_, .index = state_machine_.applied().index, .version = state_machine_.last_version()}};
  stamp(reply.position);
  return reply;
}

void Replica::set_served(api::ReadReply& reply, api::Consistency level) const {
  reply.served = level;
  reply.age.reset();
  if (level == api::Consistency::kLinearizable || level == api::Consistency::kLease) {
    reply.age = Millis(0);
  } else if (confirmed_ && confirmed_->index <= state_machine_.applied().index) {
    reply.age = std::chrono::ceil<Millis>(host_.loop().precise_now() - confirmed_->at);
  }
}

// A key whose deadline has passed by this leader's clock, but not yet by the log's, is expired by a command before the
// read is answered. Otherwise a later leader with a slower clock could show the key again.
void Replica::commit_expiry_then_read(const std::vector<kv::Overdue>& overdue, WaitingRead read) {
  FLUX_PROBE("a read meets a key that is overdue by the wall clock");
  const std::vector<api::Command> commands = expire_commands(overdue);
  const uint64_t ticket = next_ticket_++;
  read.wall_max = std::min(read.wall_max, host_.wall_now());
  reads_.add_expiring(ticket, std::move(read));
  write({.commands = commands}, lifetime_.guard([this, ticket](const api::WriteReply& reply) {
    expired_keys_ += count_expired(reply);
    WaitingRead waiting = reads_.take_expiring(ticket);
    if (reply.status.code() == ErrorCode::kNoSpace) {
      waiting.slot.free();
      return waiting.done({.status = reply.status});
    }
    if (!reply.status.ok()) return retry_read(std::move(waiting), reply.status);
    reads_.add_new(std::move(waiting));
    host_.wake(*this);
  }));
}

}  // namespace flux::node
