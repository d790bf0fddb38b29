#include "node/replica/write_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "api/limits.h"

namespace flux::node {
namespace {

constexpr size_t kReservedWritesMax = 1'024;

}  // namespace

// --- Gathered --------------------------------------------------------------------------------------------------------

Status WriteQueue::gather(WriteWaiter& waiter, absl::FunctionRef<Status(std::string&)> append) {
  const bool is_new = gathered_.empty() || gathered_.back().is_closed ||
                      gathered_.back().bytes.size() >= entry_bytes_target_ ||
                      gathered_.back().work_bytes + waiter.work.bytes > api::kEntryWorkTarget;
  if (is_new) {
    EntryDraft& draft = gathered_.emplace_back();
    draft.waiters.reserve(last_writes_);
    kv::begin_entry(draft.bytes);
  }
  std::string& entry = gathered_.back().bytes;
  const size_t before = entry.size();
  if (Status status = append(entry); !status.ok()) {
    FLUX_CHECK(entry.size() == before);
    if (is_new) gathered_.pop_back();
    return status;
  }
  FLUX_CHECK(entry.size() > before);
  waiter.bytes = entry.size() - before;
  gathered_bytes_ += api::queued_bytes(waiter.bytes);
  if (!api::fits_log(waiter.bytes)) waiter.work.is_staged = true;
  const bool has_scripts = api::has_scripts({entry.data() + before, waiter.bytes});
  if (!is_new && entry.size() > api::kEntryBytesMax) {
    // The request does not fit behind the others: it begins an entry of its own.
    const std::string request = entry.substr(before);
    entry.resize(before);
    std::string& next = gathered_.emplace_back().bytes;
    kv::begin_entry(next);
    next.append(request);
  }
  if (has_scripts || waiter.work.is_staged || waiter.work.is_link) gathered_.back().has_scripts = true;
  gathered_.back().work_bytes += waiter.work.bytes;
  if (waiter.work.copies) gathered_.back().copies = true;
  gathered_.back().waiters.push_back(std::move(waiter));
  return {};
}

EntryDraft WriteQueue::take_gathered() {
  EntryDraft entry = std::move(gathered_.front());
  gathered_.pop_front();
  last_writes_ = std::min(entry.waiters.size(), kReservedWritesMax);
  if (entry.bytes.size() <= api::kRequestBytesMax) {
    gathered_bytes_ -= entry.bytes.size() - kv::kEntryHeaderBytes;
  } else {
    for (const WriteWaiter& waiter : entry.waiters) gathered_bytes_ -= api::queued_bytes(waiter.bytes);
  }
  return entry;
}

void WriteQueue::gather_first(std::vector<WaitingWrite> writes) {
  if (writes.empty()) return;
  std::deque<EntryDraft> others = std::exchange(gathered_, {});
  for (WaitingWrite& write : writes) {
    const Status kept = gather(write.waiter, [&](std::string& out) { return out.append(write.request), Status(); });
    FLUX_CHECK(kept.ok());
  }
  std::move(others.begin(), others.end(), std::back_inserter(gathered_));
}

void WriteQueue::retry_first(std::vector<WaitingWrite> writes) {
  gather_first(std::move(writes));
  if (has_gathered()) gathered_.back().ends_retry = true;
}

bool WriteQueue::is_retry_under_way() const { return std::ranges::any_of(gathered_, &EntryDraft::ends_retry); }

void WriteQueue::gather_alone_first(WaitingWrite write) {
  std::vector<WaitingWrite> one;
  one.push_back(std::move(write));
  gather_first(std::move(one));
  close_next_entry();
}

void WriteQueue::add_latched(WaitingWrite write) {
  latched_bytes_ += api::queued_bytes(write.request.size());
  latched_.push_back(std::move(write));
}

std::vector<WaitingWrite> WriteQueue::take_latched() {
  latched_bytes_ = 0;
  return std::exchange(latched_, {});
}

void WriteQueue::add_deferred(WaitingWrite write) {
  deferred_bytes_ += api::queued_bytes(write.request.size());
  deferred_.push_back(std::move(write));
}

std::vector<WaitingWrite> WriteQueue::take_deferred() {
  deferred_bytes_ = 0;
  return std::exchange(deferred_, {});
}

uint64_t WriteQueue::first_under_way() const {
  uint64_t first = has_gathered() ? next_write_number() : UINT64_MAX;
  if (has_latched()) first = std::min(first, latched_.front().waiter.number);
  if (!proposed_.empty()) first = std::min(first, proposed_.begin()->second.waiters.front().number);
  return appended_.empty() ? first : std::min(first, appended_.first_number());
}

// --- Proposed, forwarded, pending ------------------------------------------------------------------------------------

void WriteQueue::add_proposed(uint64_t ticket, ProposedEntry entry) {
  FLUX_CHECK(!entry.waiters.empty());
  const bool added = proposed_.emplace(ticket, std::move(entry)).second;
  FLUX_CHECK(added);
}

ProposedEntry WriteQueue::take_proposed(uint64_t ticket) {
  auto node = proposed_.extract(ticket);
  FLUX_CHECK(!node.empty());
  return std::move(node.mapped());
}

const WaitingWrite& WriteQueue::add_forwarded(Term term, WaitingWrite write) {
  FLUX_CHECK(forwarded_.empty() || forwarded_in_ == term);
  forwarded_in_ = term;
  const uint64_t number = write.waiter.number;
  const auto [it, added] = forwarded_.emplace(number, Forwarded{.write = std::move(write)});
  FLUX_CHECK(added);
  return it->second.write;
}

std::optional<WaitingWrite> WriteQueue::take_forwarded(Term term, uint64_t number) {
  if (forwarded_in_ != term) return std::nullopt;
  auto node = forwarded_.extract(number);
  if (node.empty()) return std::nullopt;
  if (node.mapped().in_doubt) --in_doubt_;
  return std::move(node.mapped().write);
}

std::vector<WaitingWrite> WriteQueue::take_lost_forwarded(std::vector<WriteWaiter>& unknown) {
  std::vector<WaitingWrite> lost;
  for (auto& [number, each] : std::exchange(forwarded_, {})) {
    const auto served = newest_served_.find(each.write.waiter.order.lane);
    const bool is_overtaken = served != newest_served_.end() && served->second > number;
    each.may_be_applied || is_overtaken ? unknown.push_back(std::move(each.write.waiter))
                                        : lost.push_back(std::move(each.write));
  }
  in_doubt_ = 0;
  return lost;
}

void WriteQueue::note_forwarded_served(const WriteWaiter& waiter) {
  note_served(waiter.number);
  if (waiter.order.lane == 0 || forwarded_.empty() || forwarded_.begin()->first > waiter.number) return;
  uint64_t& newest = newest_served_[waiter.order.lane];
  newest = std::max(newest, waiter.number);
}

void WriteQueue::doubt_forwarded(Term term, uint64_t number, MonoTime until) {
  const auto it = forwarded_in_ == term ? forwarded_.find(number) : forwarded_.end();
  if (it == forwarded_.end() || std::exchange(it->second.in_doubt, true)) return;
  ++in_doubt_;
  it->second.doubt_ends = until;
}

void WriteQueue::hide_forwarded() {
  for (auto& [number, each] : forwarded_) each.may_be_applied = true;
}

void WriteQueue::note_forwarded_applied(Term term, uint64_t number) {
  const auto it = forwarded_in_ == term ? forwarded_.find(number) : forwarded_.end();
  if (it != forwarded_.end()) it->second.may_be_applied = true;
}

void WriteQueue::add_pending(WaitingWrite write) {
  pending_bytes_ += api::queued_bytes(write.request.size());
  const uint64_t number = write.waiter.number;
  const bool added = pending_.emplace(number, std::move(write)).second;
  FLUX_CHECK(added);
}

std::vector<WaitingWrite> WriteQueue::take_pending() {
  pending_bytes_ = 0;
  std::vector<WaitingWrite> all;
  all.reserve(pending_.size());
  for (auto& [number, write] : std::exchange(pending_, {})) all.push_back(std::move(write));
  return all;
}

// --- Deadlines, and removal ------------------------------------------------------------------------------------------

void WriteQueue::extend_deadlines(MonoTime deadline) {
  const uint64_t oldest = forwarded_.empty() ? UINT64_MAX : forwarded_.begin()->first;
  std::erase_if(newest_served_, [oldest](const auto& each) { return each.second < oldest; });
  const uint64_t served = std::exchange(first_served_, UINT64_MAX);
  if (served == UINT64_MAX) return;
  for_each_in_line([&](WriteWaiter& waiter) {
    if (waiter.order.lane != 0 && waiter.number > served) waiter.deadline = std::max(waiter.deadline, deadline);
  });
}

void WriteQueue::put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused) {
  for_each_in_line([&](WriteWaiter& waiter) {
    waiter.deadline = std::max(waiter.deadline, earliest);
    if (paused) waiter.waits.set(api::Wait::kLongEntry, *paused);
  });
}

void WriteQueue::put_off_forwarded_transactions(MonoTime now, Micros timeout) {
  for (auto& [number, each] : forwarded_) {
    WriteWaiter& waiter = each.write.waiter;
    const std::string_view request = each.write.request;
    if (waiter.deadline <= now && !each.in_doubt && api::is_txn_step(request) && !is_inner_step(request))
      waiter.put_off(timeout);
  }
}

void WriteQueue::for_each_in_line(absl::FunctionRef<void(WriteWaiter&)> visit) {
  for (WaitingWrite& write : deferred_) visit(write.waiter);
  for (EntryDraft& draft : gathered_) std::ranges::for_each(draft.waiters, visit);
  for (WaitingWrite& write : latched_) visit(write.waiter);
  appended_.for_each(visit);
  for (auto& [number, each] : forwarded_) {
    if (!each.in_doubt) visit(each.write.waiter);
  }
}

std::vector<WriteWaiter> WriteQueue::take_gathered_if(absl::FunctionRef<bool(const WriteWaiter&)> is_taken) {
  std::vector<WriteWaiter> taken;
  if (std::none_of(gathered_.begin(), gathered_.end(), [&](const EntryDraft& draft) {
        return std::any_of(draft.waiters.begin(), draft.waiters.end(), is_taken);
      })) {
    return taken;
  }
  gathered_bytes_ = 0;
  for (EntryDraft& draft : std::exchange(gathered_, {})) {
    for_each_request(draft.bytes, draft.waiters, [&](std::string_view request, WriteWaiter waiter) {
      if (is_taken(waiter)) return taken.push_back(std::move(waiter));
      const Status kept = gather(waiter, [request](std::string& out) { return out.append(request), Status(); });
      FLUX_CHECK(kept.ok());
    });
  }
  return taken;
}

std::vector<WriteWaiter> WriteQueue::take_late_pending(MonoTime now) {
  std::vector<WriteWaiter> late;
  for (auto it = pending_.begin(); it != pending_.end();) {
    WaitingWrite& write = it->second;
    const bool over = write.waiter.deadline <= now;
    if (over) pending_bytes_ -= api::queued_bytes(write.request.size());
    if (over) late.push_back(std::move(write.waiter));
    it = over ? pending_.erase(it) : std::next(it);
  }
  return late;
}

std::vector<WriteWaiter> WriteQueue::take_late_forwarded(MonoTime now) {
  std::vector<WriteWaiter> late;
  for (auto it = forwarded_.begin(); it != forwarded_.end();) {
    const bool over = std::min(it->second.write.waiter.deadline, it->second.doubt_ends) <= now;
    if (over && it->second.in_doubt) --in_doubt_;
    if (over) late.push_back(std::move(it->second.write.waiter));
    it = over ? forwarded_.erase(it) : std::next(it);
  }
  return late;
}

std::vector<WriteWaiter> WriteQueue::take_all_proposed() {
  std::vector<WriteWaiter> all = appended_.take_all();
  for (auto& [ticket, entry] : std::exchange(proposed_, {})) {
    std::move(entry.waiters.begin(), entry.waiters.end(), std::back_inserter(all));
  }
  for (auto& [number, each] : std::exchange(forwarded_, {})) all.push_back(std::move(each.write.waiter));
  in_doubt_ = 0;
  return all;
}

std::vector<WaitingWrite> WriteQueue::take_all_unproposed() {
  std::vector<WaitingWrite> all;
  gather_latched();
  while (has_gathered()) {
    EntryDraft draft = take_gathered();
    for_each_request(draft.bytes, draft.waiters, [&](std::string_view request, WriteWaiter waiter) {
      all.push_back({.request = std::string(request), .waiter = std::move(waiter)});
    });
  }
  for (WaitingWrite& write : take_deferred()) all.push_back(std::move(write));
  for (WaitingWrite& write : take_pending()) all.push_back(std::move(write));
  return all;
}

// --- Checks ----------------------------------------------------------------------------------------------------------

size_t WriteQueue::count() const {
  size_t count = deferred_.size() + latched_.size() + appended_.count() + pending_.size() + forwarded_.size();
  for (const EntryDraft& draft : gathered_) count += draft.waiters.size();
  for (const auto& [ticket, entry] : proposed_) count += entry.waiters.size();
  return count;
}

void WriteQueue::check_invariants() const {
  size_t gathered = 0;
  for (const EntryDraft& draft : gathered_) {
    FLUX_CHECK(!draft.waiters.empty());
    size_t bytes = 0;
    for (const WriteWaiter& waiter : draft.waiters) bytes += waiter.bytes, gathered += api::queued_bytes(waiter.bytes);
    FLUX_CHECK(draft.bytes.size() == kv::kEntryHeaderBytes + bytes);
  }
  FLUX_CHECK(gathered_bytes_ == gathered);
  size_t pending = 0;
  for (const auto& [number, write] : pending_) pending += api::queued_bytes(write.request.size());
  FLUX_CHECK(pending_bytes_ == pending);
  size_t in_doubt = 0;
  for (const auto& [number, each] : forwarded_) in_doubt += each.in_doubt ? 1 : 0;
  FLUX_CHECK(in_doubt_ == in_doubt);
  appended_.check_invariants();
}

}  // namespace flux::node
