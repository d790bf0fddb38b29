// How a write ends: by the answer of the core or the leader, by the log, by its deadline, or with its replica.
#include <utility>

#include "api/errors.h"
#include "base/probe.h"
#include "node/replica/write_path.h"

namespace flux::node {
namespace {

// Whether the outcomes of some requests must be remembered for the nodes that sent them.
bool has_writes_of_blind_nodes(const Entry& entry) {
  const std::string_view data = entry.data.view();
  if (entry.type != EntryType::kCommand || data.size() <= kv::kEntryHeaderBytes) return false;
  for (std::string_view left = data.substr(kv::kEntryHeaderBytes); !left.empty();) {
    const std::optional<api::Origin> origin = api::take_origin(left);
    if (origin && !origin->sees_log) return true;
  }
  return false;
}

}  // namespace

void WritePath::on_proposal_result(raft::ProposalResult& result) {
  if (auto change = config_changes_.extract(result.ticket)) {
    if (!result.status.ok()) return change.mapped()(result.status);
    // An appended entry is not committed yet: another leader may replace it.
    std::vector<WriteWaiter> waiters;
    waiters.push_back(
        {.done = [done = std::move(change.mapped())](const api::WriteReply& reply) mutable { done(reply.status); },
         .deadline = host_.loop().now() + host_.replica_options().request_timeout.get(),
         .slot = replica_.take_slot()});
    return fail_unknown(queue_.appended().add(result.id, {.data = {}, .waiters = std::move(waiters)}));
  }
  ProposedEntry entry = queue_.take_proposed(result.ticket);
  const ErrorCode code = result.status.code();
  if (code == ErrorCode::kOk) return fail_unknown(queue_.appended().add(result.id, std::move(entry)));
  if (code != ErrorCode::kNotLeader && code != ErrorCode::kUnavailable) {
    return fail(std::move(entry.waiters), result.status);
  }
  FLUX_PROBE("leadership was lost before the proposal");
  // Leadership was lost, or is being handed over, since the requests were gathered. They were definitely not proposed,
  // and go to the next leader.
  for_each_request(entry.data.view(), entry.waiters, [this](std::string_view request, WriteWaiter waiter) {
    route({.request = std::string(request), .waiter = std::move(waiter)});
  });
}

void WritePath::on_forward_result(Term term, uint64_t number, const Result<std::string_view>& answer) {
  api::WriteReply reply = write_reply_of(answer);
  const ErrorCode code = reply.status.code();
  if (is_indeterminate(code)) {
    FLUX_PROBE("the log must show what became of a forwarded write");
    const Micros next_leader = kElectionsAwaited * host_.replica_options().election_timeout_max;
    return queue_.doubt_forwarded(term, number, host_.loop().now() + next_leader);
  }
  if (reply.position.group == replica_.id() && reply.position.index > told_committed_.index) {
    told_committed_ = {.index = reply.position.index, .term = term};
  }
  const bool held_back = holds_writes_back();
  std::optional<WaitingWrite> write = queue_.take_forwarded(term, number);
  if (!write) return;  // the log has answered it already, or its deadline has passed
  if (code == ErrorCode::kNotLeader || (!answer.ok() && code == ErrorCode::kUnavailable)) {
    FLUX_PROBE("a forwarded write comes back unproposed");
    keep_pending(std::move(*write));
  } else if (code == ErrorCode::kWrongShard && write->waiter.may_reroute) {
    send_elsewhere(std::move(*write));
  } else {
    if (reply.status.ok()) queue_.note_forwarded_served(write->waiter);
    write->waiter.slot.free();
    reply.stages.wait = count_wait(write->waiter, host_);
    write->waiter.done(std::move(reply));
  }
  if (held_back && !holds_writes_back()) retry_pending();
}

WritePath::Interest WritePath::interest_in(const Entry& entry) const {
  const bool is_own = queue_.appended().waits_for(entry.id());
  return {.is_awaited = is_own || queue_.has_forwarded(),
          .is_remembered = has_writes_of_blind_nodes(entry),
          .reader = is_own ? kNobody : core().id()};
}

void WritePath::on_applied(const Entry& entry, const Interest& interest, std::vector<api::WriteReply>& replies) {
  if (interest.is_remembered) remember_outcomes(entry, replies);
  if (interest.is_awaited) answer_writes(entry, replies);
}

void WritePath::remember_outcomes(const Entry& entry, std::span<const api::WriteReply> replies) {
  std::string_view requests = entry.data.view().substr(kv::kEntryHeaderBytes);
  api::DecodedRequest request;
  for (const api::WriteReply& reply : replies) {
    std::string_view own = requests;
    const std::optional<api::Origin> origin = api::take_origin(requests);
    if (!origin || origin->sees_log) continue;
    const bool is_run = api::value_bytes_of(reply) > 0 && api::take_request(own, request).ok() && request.mixed_run;
    is_run ? outcomes_.add_run(*origin, entry.index, request.commands, reply, host_.loop().now())
           : outcomes_.add(*origin, entry.index, reply);
  }
}

// The entry shows the outcome of its own writes, and of those that it has replaced.
void WritePath::answer_writes(const Entry& entry, std::vector<api::WriteReply>& replies) {
  auto [asked, waiters, stages, prepared] = take_decided(entry, replies);
  stages.decided = host_.loop().now();
  // A change of the membership has no commands, so its reply is empty.
  if (entry.type == EntryType::kConfig) replies.resize(waiters.size());
  FLUX_CHECK(waiters.empty() || waiters.size() == replies.size());
  if (!waiters.empty()) {
    rhythm_.answered(host_.loop().now(), waiters.size());
    if (entry.type == EntryType::kCommand) queue_.note_served(waiters.front().number);
  }
  for (auto& [place, reply] : prepared) {
    if (replies[place].status.ok()) replies[place].results = std::move(reply.results);
  }
  if (answers_.empty()) answers_.reserve(waiters.size());
  size_t at = kv::kEntryHeaderBytes;
  for (size_t i = 0; i < waiters.size(); ++i) {
    const size_t begin = std::exchange(at, at + waiters[i].bytes);
    if (!waiters[i].done) continue;
    if (replies[i].status.code() == ErrorCode::kWrongShard && waiters[i].may_reroute) {
      FLUX_PROBE("a shard moved away before a write to it was applied");
      const SharedBytes apart = std::exchange(waiters[i].request_apart, {});
      std::string request(apart.empty() ? asked.view().substr(begin, waiters[i].bytes) : apart.view());
      send_elsewhere({.request = std::move(request), .waiter = std::move(waiters[i])});
      continue;
    }
    replies[i].stages = stages;
    if (waiters[i].waits.has_waited() || stages.wait.why != api::Wait::kNone) {
      const api::Waited wait = longer(waiters[i].waits.longest(stages.decided), stages.wait);
      replies[i].stages.wait = host_.admission().waits().count(wait);
    }
    replica_.stamp(replies[i]);
    answers_.emplace_back(std::move(waiters[i].done), std::move(replies[i]));
  }
}

// Returns the waiters of the entry. Answers the forwarded writes in it, and sends again those that are lost now.
ProposedEntry WritePath::take_decided(const Entry& entry, std::span<api::WriteReply> replies) {
  const bool held_back = holds_writes_back();
  std::vector<WaitingWrite> lost;
  ProposedEntry resolved = queue_.appended().resolve(entry.id(), lost);
  answer_forwarded(entry, replies);
  take_lost_forwarded(entry.term, lost);
  if (!lost.empty()) repeat(std::move(lost));
  // New writes may go on only after the lost ones.
  if (held_back && !holds_writes_back()) retry_pending();
  return resolved;
}

// The leader of a term proposes forwarded writes in that term or not at all, and terms never go back in the log.
void WritePath::take_lost_forwarded(Term applied, std::vector<WaitingWrite>& lost) {
  if (!queue_.has_forwarded() || queue_.forwarded_in() >= applied) return;
  std::vector<WriteWaiter> unknown;
  for (WaitingWrite& write : queue_.take_lost_forwarded(unknown)) lost.push_back(std::move(write));
  fail_unknown(std::move(unknown));
}

// Answers the writes in an entry that this node has forwarded. The leader's own answer may come later, or never.
void WritePath::answer_forwarded(const Entry& entry, std::span<api::WriteReply> replies) {
  if (!queue_.has_forwarded() || entry.type != EntryType::kCommand) return;
  std::string_view requests = entry.data.view().substr(kv::kEntryHeaderBytes);
  for (api::WriteReply& reply : replies) {
    const std::optional<api::Origin> origin = api::take_origin(requests);
    if (!origin || origin->node != core().id()) continue;
    if (api::lacks_results(reply)) {
      FLUX_PROBE("the log has a forwarded write without its results");
      queue_.note_forwarded_applied(entry.term, origin->number);
      continue;
    }
    std::optional<WaitingWrite> write = queue_.take_forwarded(entry.term, origin->number);
    if (!write) continue;
    if (reply.status.code() == ErrorCode::kWrongShard && write->waiter.may_reroute) {
      send_elsewhere(std::move(*write));
    } else {
      if (reply.status.ok()) queue_.note_forwarded_served(write->waiter);
      replica_.stamp(reply);
      reply.stages.wait = count_wait(write->waiter, host_);
      answers_.push_back({.done = std::move(write->waiter.done), .reply = std::move(reply)});
    }
  }
}

void WritePath::repeat(std::vector<WaitingWrite> lost) {
  for (WaitingWrite& write : lost) {
    if (!write.waiter.done) continue;  // answered when its deadline passed
    const bool is_change_of_members = write.request.empty();
    if (!is_change_of_members && !write.waiter.only_in) {
      FLUX_PROBE("a lost write is sent again");
      keep_pending(std::move(write));
      continue;
    }
    const ErrorCode code = is_change_of_members ? ErrorCode::kUnavailable : ErrorCode::kNotLeader;
    write.waiter.slot.free();
    write.waiter.done({.status = Status(code, "the leader changed before the write was replicated")});
  }
  retry_pending();
}

void WritePath::on_start() {
  told_committed_ = {};
  outcomes_ = {};
  outcomes_.forget_through(state_machine_.applied().index);
}

void WritePath::on_installed(EntryId last) {
  outcomes_.forget_through(last.index);
  fail_unknown(queue_.appended().take_through(last.index));
  // Entries that this node has appended after that, as the leader of an earlier term, will never be committed.
  std::vector<WaitingWrite> replaced;
  const ProposedEntry included = queue_.appended().resolve(last, replaced);
  FLUX_CHECK(included.waiters.empty());
  queue_.hide_forwarded();
  std::vector<WaitingWrite> lost;
  take_lost_forwarded(last.term, lost);
  FLUX_CHECK(lost.empty(), "the snapshot may include them");
  repeat(std::move(replaced));
}

void WritePath::fail_late_unproposed(MonoTime now, const Status& no_leader) {
  queue_.extend_deadlines(now + host_.replica_options().request_timeout.get());
  const auto slow_disk = [] {
    return Status(ErrorCode::kUnavailable, "the disk did not answer in time; nothing was done");
  };
  fail(queue_.take_late_pending(now), ahead_.waits_for_sizes() && replica_.leads() ? slow_disk() : no_leader);
  // The Finish that ends their wait may be among the gathered writes.
  if (!queue_.is_retry_under_way() || !has_room_for_next()) scripts_.retry_locked();
  if (queue_.has_deferred()) retry_deferred();
  if (!has_room_for_next()) {
    fail(queue_.take_late_gathered(now),
         ahead_.fetches_for_scripts()
             ? slow_disk()
             : Status(ErrorCode::kOverloaded, "too much was waiting for a quorum, for too long; nothing was done"));
  }
}

void WritePath::fail_late_proposed(MonoTime now) {
  if (core().leader() != kNobody && queue_.forwarded_in() == core().term())
    queue_.put_off_forwarded_transactions(now, host_.replica_options().request_timeout);
  fail(queue_.take_late_forwarded(now), Status(ErrorCode::kOutcomeUnknown, "the leader did not answer in time"));
  // The leader cannot commit: its disk is full, or a majority is away or has full disks.
  for (api::WriteDone& done : queue_.appended().take_late(now)) {
    done({.status = Status(ErrorCode::kOutcomeUnknown, "the write was not committed in time, but may be later")});
  }
}

void WritePath::fail_all(const Status& why, const Status& unknown) {
  stop_programs();
  std::vector<WriteWaiter> proposed = queue_.take_all_proposed();
  std::vector<WaitingWrite> unproposed = queue_.take_all_unproposed();
  fail(std::move(proposed), unknown);
  for (WaitingWrite& write : unproposed) {
    write.waiter.slot.free();
    write.waiter.done({.status = why});
  }
}

void WritePath::fail_config_changes(const Status& why) {
  for (auto& [ticket, done] : std::exchange(config_changes_, {})) done(why);
}

void WritePath::fail(std::vector<WriteWaiter> waiters, const Status& status) {
  for (WriteWaiter& waiter : waiters) {
    if (!waiter.done) continue;
    waiter.slot.free();
    const MonoTime now = host_.loop().now();
    const api::Waited wait = longer(waiter.waits.longest(now), entry_waits_.longest(now));
    waiter.done({.status = status, .stages = {.wait = host_.admission().waits().count(wait)}});
  }
}

void WritePath::fail_unknown(std::vector<WriteWaiter> waiters) {
  fail(std::move(waiters),
       Status(ErrorCode::kOutcomeUnknown, "leadership was lost before the outcome of the write was known"));
}

}  // namespace flux::node
