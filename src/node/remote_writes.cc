#include "node/remote_writes.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "base/probe.h"
#include "client/retry.h"

namespace flux::node {
namespace {

// The time between two questions to the replicas, and between two attempts to send a write.
constexpr Micros kWatchInterval = Millis(50);

}  // namespace

RemoteWrites::RemoteWrites(GroupId group, ConfigNum born, NodeId self, Worker& worker)
    : group_(group), born_(born), self_(self), worker_(worker), next_number_(worker.fork_rng().next() / 2) {}

RemoteWrites::~RemoteWrites() {
  lifetime_.end();
  if (timer_) worker_.loop().cancel(*timer_);
}

void RemoteWrites::submit(WaitingWrite write) {
  if (!has_room_for(write.request, unsent_.size() + sent_.size(), bytes_, worker_.admission().queue_bytes_max())) {
    return answer_later(worker_.loop(), std::move(write.waiter.done),
                        {.status = Status(ErrorCode::kOverloaded, "too many requests are waiting for a group")});
  }
  bytes_ += api::queued_bytes(write.request.size());
  write.waiter.allow_time_for(write.request, worker_.options().request_timeout);
  unsent_.emplace(next_number_++, Write{.pending = std::move(write), .after = {}, .sent_at = {}});
  if (leader_ == kNobody && !timer_) ask();
  send_unsent();
  watch();
}

void RemoteWrites::end() {
  while (!unsent_.empty()) worker_.routing().reroute(take(unsent_, unsent_.begin()));
  while (!sent_.empty()) {
    const Status unknown(ErrorCode::kOutcomeUnknown, "the group was removed before it answered");
    answer_later(worker_.loop(), std::move(take(sent_, sent_.begin()).waiter.done), {.status = unknown});
  }
}

std::vector<WaitingWrite> RemoteWrites::take_unsent() {
  std::vector<WaitingWrite> taken;
  // A write that has come back stays while later ones are out. They may come back too, and would be sent before it.
  auto next = sent_.empty() ? unsent_.begin() : unsent_.upper_bound(sent_.rbegin()->first);
  if (next != unsent_.begin()) FLUX_PROBE("a write that has come back waits for later ones");
  while (next != unsent_.end()) taken.push_back(take(unsent_, next++));
  return taken;
}

void RemoteWrites::send_unsent() {
  while (!unsent_.empty() && leader_ != kNobody && !in_doubt_ && !has_later_of_lane_out(*unsent_.begin())) {
    const auto sent = sent_.insert(unsent_.extract(unsent_.begin())).position;
    const uint64_t number = sent->first;
    sent->second.after = seen_;
    sent->second.sent_at = worker_.loop().now();
    worker_.forward_write({.leader = leader_,
                           .group = group_,
                           .term = term_,
                           .request = sent->second.pending.request,
                           .origin = {.node = self_, .number = number, .sees_log = false},
                           .lane = sent->second.pending.waiter.order.lane,
                           .script_head = sent->second.pending.waiter.script_head},
                          lifetime_.guard([this, term = term_, number](const Result<std::string_view>& answer) {
                            on_result(term, number, answer);
                          }));
  }
}

void RemoteWrites::on_result(Term term, uint64_t number, const Result<std::string_view>& answer) {
  const auto sent = term == term_ ? sent_.find(number) : sent_.end();
  if (sent == sent_.end()) return;  // a replica has told the outcome already, or the deadline has passed
  api::WriteReply reply = write_reply_of(answer);
  const ErrorCode code = reply.status.code();
  if (is_indeterminate(code)) {
    in_doubt_ = true;
    const Micros next_leader = kElectionsAwaited * worker_.options().election_timeout_max;
    sent->second.doubt_ends = worker_.loop().now() + next_leader;
  } else if (code != ErrorCode::kWrongShard && client::worth_another_try(reply.status)) {
    // The leader has not proposed it. It goes to the next one, or to the same one a little later.
    leader_ = kNobody;
    sent->second.refusal = reply.status;
    sent->second.is_overtaken ? fail_as_passed(sent_, sent) : void(unsent_.insert(sent_.extract(sent)));
  } else {
    // The reply to a repeated write of a session has the position of the first one, which may be in another group.
    if (reply.position.group == group_) seen_ = std::max(seen_, reply.position.index);
    if (reply.status.ok()) note_served(sent);
    WaitingWrite write = take(sent_, sent);
    send_unsent();
    finish(std::move(write), std::move(reply));
  }
}

void RemoteWrites::note_served(Writes::iterator served) {
  newest_served_ = served->first;
  patient_until_ = worker_.loop().now() + worker_.options().request_timeout.get();
  fail_passed(served);
}

void RemoteWrites::fail_passed(Writes::iterator passing) {
  const uint64_t lane = passing->second.pending.waiter.order.lane;
  for (auto earlier = sent_.begin(); lane != 0 && earlier != passing; ++earlier) {
    if (earlier->second.pending.waiter.order.lane == lane) earlier->second.is_overtaken = true;
  }
  for (auto next = unsent_.begin(); lane != 0 && next != unsent_.end() && next->first < passing->first;) {
    const auto earlier = next++;
    if (earlier->second.pending.waiter.order.lane == lane) fail_as_passed(unsent_, earlier);
  }
}

void RemoteWrites::fail_as_passed(Writes& writes, Writes::iterator refused) {
  FLUX_PROBE("a later write has passed one that its leader has refused");
  const Status why(ErrorCode::kUnavailable, "a later write of this connection came first, so nothing was written. " +
                                                refused->second.refusal.message());
  answer_later(worker_.loop(), std::move(take(writes, refused).waiter.done), {.status = why});
}

bool RemoteWrites::has_later_of_lane_out(const Writes::value_type& write) const {
  const uint64_t lane = write.second.pending.waiter.order.lane;
  return lane != 0 && std::any_of(sent_.upper_bound(write.first), sent_.end(),
                                  [lane](const auto& later) { return later.second.pending.waiter.order.lane == lane; });
}

WaitingWrite RemoteWrites::take(Writes& writes, Writes::iterator at) {
  WaitingWrite write = std::move(at->second.pending);
  writes.erase(at);
  bytes_ -= api::queued_bytes(write.request.size());
  FLUX_CHECK(!unsent_.empty() || !sent_.empty() || bytes_ == 0);
  if (sent_.empty()) in_doubt_ = false;
  return write;
}

void RemoteWrites::finish(WaitingWrite write, api::WriteReply reply) {
  if (reply.status.code() == ErrorCode::kWrongShard) return worker_.routing().reroute(std::move(write));
  write.waiter.done(std::move(reply));
}

// --- Questions to the replicas ---------------------------------------------------------------------------------------

void RemoteWrites::ask() {
  const ctrl::Group* group = worker_.cluster_state()->config->group(group_);
  if (group == nullptr) return;
  std::vector<NodeId> replicas(group->voters.begin(), group->voters.end());
  std::erase(replicas, self_);
  if (replicas.empty()) return;
  const auto next = std::upper_bound(replicas.begin(), replicas.end(), asked_);
  asked_ = next == replicas.end() ? replicas.front() : *next;
  const uint64_t last = next_number_ - 1;
  uint64_t first = last;
  for (const Writes* writes : {&sent_, &unsent_}) {
    if (!writes->empty()) first = std::min(first, writes->begin()->first);
  }
  const OutcomesCall call{.group = group_, .first = first, .last = last};
  worker_.call(asked_, PeerMessage::kOutcomes, write_fields(call),
               lifetime_.guard([this, node = asked_, term = term_, last](const Result<std::string_view>& answer) {
                 on_outcomes(node, term, last, answer);
               }));
}

void RemoteWrites::on_outcomes(NodeId node, Term asked_in, uint64_t last, const Result<std::string_view>& answer) {
  if (!answer.ok()) return;
  std::string_view left = *answer;
  if (!take_status(left).ok()) return;
  const Result<OutcomesReply> told = read_fields<OutcomesReply>(left, "the outcomes of writes");
  if (!told.ok()) return;
  if (node == leader_ && told->leader == node && told->term == term_) leader_heard_ = worker_.loop().now();

  std::vector<std::pair<WaitingWrite, api::WriteReply>> finished;
  Decoder outcomes(told->outcomes);
  while (outcomes.remaining() > 0) {
    const uint64_t number = outcomes.u64();
    api::WriteReply reply;
    const Status decoded = api::decode_results(outcomes.bytes(), reply);
    const auto sent = sent_.find(number);
    if (!outcomes.ok() || !decoded.ok() || sent == sent_.end()) continue;
    // The replica has not kept a large reply, which may still be on its way from the leader.
    const bool lacks_reads = std::ranges::count(reply.results, ErrorCode::kOverloaded, &api::CommandResult::code) > 0;
    if ((lacks_reads || is_indeterminate(reply.status.code())) && !in_doubt_ && told->term == term_) continue;
    FLUX_PROBE("a replica tells the outcome of a write whose leader did not answer");
    if (reply.status.ok()) note_served(sent);
    if (is_indeterminate(reply.status.code())) fail_passed(sent);
    finished.emplace_back(take(sent_, sent), std::move(reply));
  }
  // Terms never go back in the log, so the log will never have a write of term_ that it does not have yet.
  while (asked_in == term_ && told->applied.term > term_ && !sent_.empty() && sent_.begin()->first <= last) {
    const auto sent = sent_.begin();
    if (told->forgotten_through <= sent->second.after && !sent->second.is_overtaken) {
      FLUX_PROBE("a write to another node's group is sent again");
      sent->second.doubt_ends = MonoTime::infinite();
      unsent_.insert(sent_.extract(sent));
      continue;
    }
    api::WriteReply unknown{.status = Status(ErrorCode::kOutcomeUnknown,
                                             "the leader was lost, and no replica remembers the outcome of the write")};
    fail_passed(sent);
    finished.emplace_back(take(sent_, sent), std::move(unknown));
  }
  if (sent_.empty()) in_doubt_ = false;
  seen_ = std::max(seen_, told->applied.index);
  if (told->term == term_ || (told->term > term_ && sent_.empty())) {
    term_ = told->term;
    leader_ = told->leader == self_ ? kNobody : told->leader;
  } else if (told->term > term_) {
    // The next question will also be about the writes that were sent after this one.
    leader_ = kNobody;
  }
  send_unsent();
  for (auto& [write, reply] : finished) finish(std::move(write), std::move(reply));
}

// Asks again at intervals while there is no leader, or while it does not answer: if its host is gone, no connection is
// reset.
void RemoteWrites::watch() {
  if (timer_ || (unsent_.empty() && sent_.empty())) return;
  timer_ = worker_.loop().call_after(kWatchInterval, [this] {
    timer_.reset();
    const MonoTime now = worker_.loop().now();
    const bool is_silent =
        !sent_.empty() && now - sent_.begin()->second.sent_at >= worker_.options().election_timeout_min;
    if (leader_ == kNobody || in_doubt_ || is_silent) {
      ask();
      expire(now);
      send_unsent();  // the writes in doubt may have been late
    }
    watch();
  });
}

void RemoteWrites::expire(MonoTime now) {
  // A leader answers by its own deadline, which it puts off while it applies a long entry.
  const Micros timeout = worker_.options().request_timeout;
  const bool is_leader_there = !in_doubt_ && leader_ != kNobody && leader_heard_ && now - *leader_heard_ < timeout / 2;
  for (auto& [number, write] : sent_) {
    if (is_leader_there && write.pending.waiter.deadline <= now && !is_inner_step(write.pending.request))
      write.pending.waiter.put_off(timeout);
  }
  std::vector<std::pair<WaitingWrite, Status>> late;
  const auto take_late = [&](Writes& writes, const Status& why) {
    for (auto it = writes.begin(); it != writes.end();) {
      const auto at = it++;
      const WriteWaiter& waiter = at->second.pending.waiter;
      const bool queue_advances = waiter.order.lane != 0 && at->first > newest_served_ && now < patient_until_;
      const bool is_over = std::min(worker_.admission().grace().end_of(waiter.deadline), at->second.doubt_ends) <= now;
      if (!is_over || (!in_doubt_ && queue_advances)) continue;
      if (is_indeterminate(why.code())) fail_passed(at);
      late.emplace_back(take(writes, at), why);
    }
  };
  take_late(unsent_, Status(ErrorCode::kUnavailable, "the keys' group has no leader that takes writes"));
  take_late(sent_, Status(ErrorCode::kOutcomeUnknown, "the leader of the group did not answer in time"));
  for (auto& [write, why] : late) write.waiter.done({.status = why});
}

}  // namespace flux::node
