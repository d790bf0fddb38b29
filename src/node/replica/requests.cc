#include "node/replica/requests.h"

#include <algorithm>
#include <iterator>

#include "api/request_codec.h"
#include "kv/txn_step.h"

namespace flux::node {

std::string with_script_head(std::string_view request, const api::SharedText& head) {
  api::DecodedRequest decoded;
  Status status = api::decode_one_request(request, decoded);
  FLUX_CHECK(status.ok(), "{}", status.to_string());
  std::get<api::Script>(decoded.commands.back()).head = &head;
  std::string whole;
  status = api::append_request(whole, decoded.view());
  FLUX_CHECK(status.ok(), "{}", status.to_string());
  return whole;
}

bool is_inner_step(std::string_view request) {
  if (!api::is_txn_step(request)) return false;
  const Result<kv::Step> step = kv::step_of(request);
  return !step.ok() || !std::holds_alternative<kv::Run>(*step);
}

bool flushes_all(std::span<const api::Command> commands) {
  return std::ranges::any_of(commands, [](const api::Command& command) {
    const auto* const range = std::get_if<api::DeleteRange>(&command);
    return range != nullptr ? range->start.empty() && range->end.empty()
                            : std::holds_alternative<api::DeleteAll>(command);
  });
}

Status keyspaces_not_known() {
  return {ErrorCode::kTimeout,
          "FLUSHALL needs the list of keyspaces, and the controller did not answer in time; nothing was written. "
          "FLUSHDB works without it. See 'fluxctl status'"};
}

api::WriteReply write_reply_of(const Result<std::string_view>& answer) {
  api::WriteReply reply;
  if (!answer.ok()) {
    reply.status = answer.status();
  } else if (!api::decode_results(*answer, reply).ok()) {
    reply.status = Status(ErrorCode::kOutcomeUnknown, "the answer of another node is malformed");
  }
  return reply;
}

void answer_later(env::Loop& loop, api::WriteDone done, api::WriteReply reply) {
  loop.post([done = std::move(done), reply = std::move(reply)]() mutable { done(std::move(reply)); });
}

void answer_later(env::Loop& loop, api::ReadDone done, Status status) {
  loop.post([done = std::move(done), status = std::move(status)]() mutable { done({.status = status}); });
}

Result<WaitingRead> WaitingRead::decode(std::string_view bytes, api::ReadDone on_done, MonoTime until) {
  FLUX_TRY(api::OwnedRead read, api::OwnedRead::decode(bytes, Sender::kNode));
  return WaitingRead(std::move(read), std::move(on_done), until);
}

std::vector<WriteWaiter> Waiters::add(EntryId id, ProposedEntry entry) {
  std::vector<WriteWaiter> overtaken;
  for (; !entries_.empty() && entries_.back().id.index >= id.index; entries_.pop_back()) {
    FLUX_CHECK(entries_.back().id.term < id.term);
    std::vector<WriteWaiter>& back = entries_.back().content.waiters;
    std::move(back.begin(), back.end(), std::back_inserter(overtaken));
  }
  for (const WriteWaiter& waiter : entry.waiters) {
    earliest_deadline_ = std::min(earliest_deadline_, waiter.deadline);
  }
  entries_.push_back({.id = id, .content = std::move(entry)});
  return overtaken;
}

void Waiters::note_synced(Index index, MonoTime now) {
  for (auto it = entries_.rbegin(); it != entries_.rend() && it->content.stages.synced == MonoTime(); ++it) {
    if (it->id.index <= index) it->content.stages.synced = now;
  }
}

ProposedEntry Waiters::resolve(EntryId id, std::vector<WaitingWrite>& lost) {
  while (waits_for(id)) {
    Entry front = std::move(entries_.front());
    entries_.pop_front();
    if (front.id == id) return std::move(front.content);
    for_each_request(front.content.data.view(), front.content.waiters,
                     [&lost](std::string_view request, WriteWaiter waiter) {
                       lost.push_back({.request = std::string(request), .waiter = std::move(waiter)});
                     });
  }
  return {};
}

std::vector<api::WriteDone> Waiters::take_late(MonoTime now) {
  std::vector<api::WriteDone> late;
  if (now < earliest_deadline_) return late;
  earliest_deadline_ = MonoTime::infinite();
  for (Entry& entry : entries_) {
    for (WriteWaiter& waiter : entry.content.waiters) {
      if (!waiter.done) continue;
      if (waiter.deadline <= now) {
        late.push_back(std::exchange(waiter.done, nullptr));
        waiter.slot.free();
      } else {
        earliest_deadline_ = std::min(earliest_deadline_, waiter.deadline);
      }
    }
  }
  return late;
}

std::vector<WriteWaiter> Waiters::take_through(Index index) {
  std::vector<WriteWaiter> all;
  for (; !entries_.empty() && entries_.front().id.index <= index; entries_.pop_front()) {
    std::vector<WriteWaiter>& front = entries_.front().content.waiters;
    std::move(front.begin(), front.end(), std::back_inserter(all));
  }
  return all;
}

std::vector<WriteWaiter> Waiters::take_all() { return take_through(Index(UINT64_MAX)); }

size_t Waiters::count() const {
  size_t count = 0;
  for (const Entry& entry : entries_) {
    count += static_cast<size_t>(std::count_if(entry.content.waiters.begin(), entry.content.waiters.end(),
                                               [](const WriteWaiter& waiter) { return bool(waiter.done); }));
  }
  return count;
}

void Waiters::check_invariants() const {
  for (size_t i = 1; i < entries_.size(); ++i) {
    FLUX_CHECK(entries_[i - 1].id.index < entries_[i].id.index);
    FLUX_CHECK(entries_[i - 1].id.term <= entries_[i].id.term);
  }
}

}  // namespace flux::node
