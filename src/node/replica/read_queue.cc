#include "node/replica/read_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace flux::node {
namespace {

void take_late(std::vector<WaitingRead>& reads, MonoTime now, std::vector<WaitingRead>& late) {
  std::erase_if(reads, [&late, now](WaitingRead& read) {
    if (read.deadline > now) return false;
    late.push_back(std::move(read));
    return true;
  });
}

}  // namespace

std::vector<WaitingRead> ReadQueue::take_fetched(uint64_t ended) {
  std::vector<WaitingRead> all;
  for (; !fetching_.empty() && fetching_.begin()->first <= ended; fetching_.erase(fetching_.begin())) {
    std::vector<WaitingRead>& reads = fetching_.begin()->second;
    all.empty() ? all.swap(reads) : void(std::ranges::move(reads, std::back_inserter(all)));
  }
  return all;
}

void ReadQueue::add_new(WaitingRead&& read) {
  if (read.consistency == api::Consistency::kLease) ++new_by_lease_;
  if (new_.empty()) new_.reserve(last_batch_);
  new_.push_back(std::move(read));
}

std::vector<WaitingRead> ReadQueue::take_new() {
  new_by_lease_ = 0;
  last_batch_ = new_.size();
  return std::exchange(new_, {});
}

void ReadQueue::ask(uint64_t ticket, MonoTime now) {
  FLUX_CHECK(!new_.empty());
  const bool added = asked_.emplace(ticket, Asked{.reads = take_new(), .at = now}).second;
  FLUX_CHECK(added);
}

ReadQueue::Asked ReadQueue::take_asked(uint64_t ticket) {
  auto node = asked_.extract(ticket);
  return node.empty() ? Asked() : std::move(node.mapped());
}

void ReadQueue::add_confirmed(Index index, std::vector<WaitingRead> reads) {
  if (reads.empty()) return;
  std::vector<WaitingRead>& waiting = confirmed_[index].reads;
  if (waiting.empty()) {
    waiting = std::move(reads);
  } else {
    std::move(reads.begin(), reads.end(), std::back_inserter(waiting));
  }
}

// Flattened, because every read is moved and destroyed here.
[[gnu::flatten]] void ReadQueue::take_ready(Index applied, std::vector<WaitingRead>& reads) {
  reads.clear();
  if (confirmed_.empty() || confirmed_.begin()->first > applied) return;
  auto& [waiting, taken] = confirmed_.begin()->second;
  const api::KeyspaceRef keyspace = waiting[taken].keyspace();
  const auto fits = [&](const WaitingRead& next) { return next.single_key() && next.keyspace() == keyspace; };
  const size_t end = fits(waiting[taken]) ? std::min(waiting.size(), taken + kTogetherMax) : taken + 1;
  do {
    reads.push_back(std::move(waiting[taken++]));
  } while (taken < end && fits(waiting[taken]));
  if (taken == waiting.size()) confirmed_.erase(confirmed_.begin());
}

std::span<const WaitingRead> ReadQueue::peek_ready(Index applied) const {
  if (confirmed_.empty() || confirmed_.begin()->first > applied) return {};
  return std::span(confirmed_.begin()->second.reads).subspan(confirmed_.begin()->second.taken);
}

std::vector<WaitingRead> ReadQueue::take_confirmed() {
  std::vector<WaitingRead> all;
  for (auto& [index, confirmed] : std::exchange(confirmed_, {})) {
    std::move(confirmed.reads.begin() + static_cast<ptrdiff_t>(confirmed.taken), confirmed.reads.end(),
              std::back_inserter(all));
  }
  return all;
}

bool ReadQueue::retry_pending() {
  if (pending_.empty()) return false;
  for (WaitingRead& read : std::exchange(pending_, {})) add_new(std::move(read));
  return true;
}

void ReadQueue::put_off_deadlines(MonoTime earliest, std::optional<MonoTime> paused) {
  const auto put_off = [&](WaitingRead& read) {
    if (read.feed() != nullptr) return;
    read.deadline = std::max(read.deadline, earliest);
    if (paused) read.waits.set(api::Wait::kLongEntry, *paused);
  };
  for (auto& [fetch, reads] : fetching_) std::ranges::for_each(reads, put_off);
  for (auto& [ticket, asked] : asked_) std::ranges::for_each(asked.reads, put_off);
  for (auto& [index, confirmed] : confirmed_) std::ranges::for_each(confirmed.reads, put_off);
  for (Locked& each : locked_) put_off(each.read);
}

std::vector<WaitingRead> ReadQueue::take_late_unconfirmed(MonoTime now) {
  std::vector<WaitingRead> late;
  take_late(pending_, now, late);
  for (auto& [ticket, asked] : asked_) take_late(asked.reads, now, late);
  for (auto& [fetch, reads] : fetching_) take_late(reads, now, late);
  return late;
}

std::vector<WaitingRead> ReadQueue::take_late_confirmed(MonoTime now, Index applied) {
  std::vector<WaitingRead> late;
  for (auto it = confirmed_.upper_bound(applied); it != confirmed_.end();) {
    auto& [reads, taken] = it->second;
    reads.erase(reads.begin(), reads.begin() + static_cast<ptrdiff_t>(std::exchange(taken, 0)));
    take_late(reads, now, late);
    it = reads.empty() ? confirmed_.erase(it) : std::next(it);
  }
  return late;
}

WaitingRead ReadQueue::take_expiring(uint64_t ticket) {
  auto node = expiring_.extract(ticket);
  FLUX_CHECK(!node.empty());
  return std::move(node.mapped());
}

ReadQueue::Searching ReadQueue::take_searching() {
  Searching search = std::move(searching_.front());
  searching_.pop_front();
  return search;
}

size_t ReadQueue::long_search_count() const {
  const auto is_long = [](const auto& each) { return each.second.has_had_turn; };
  return searching_.size() + static_cast<size_t>(std::ranges::count_if(apart_, is_long));
}

std::optional<ReadQueue::Searching> ReadQueue::take_apart(uint64_t ticket) {
  auto node = apart_.extract(ticket);
  return node.empty() ? std::nullopt : std::optional(std::move(node.mapped()));
}

std::vector<WaitingRead> ReadQueue::take_all() {
  std::vector<WaitingRead> all = take_new();
  const auto take = [&all](std::vector<WaitingRead>& more) {
    std::move(more.begin(), more.end(), std::back_inserter(all));
    more.clear();
  };
  take(pending_);
  take(watching_);
  for (Locked& each : take_locked()) all.push_back(std::move(each.read));
  while (!searching_.empty()) all.push_back(take_searching().read);
  for (auto& [ticket, search] : std::exchange(apart_, {})) all.push_back(std::move(search.read));
  for (auto& [ticket, asked] : std::exchange(asked_, {})) take(asked.reads);
  std::vector<WaitingRead> confirmed = take_confirmed();
  take(confirmed);
  for (auto& [fetch, reads] : std::exchange(fetching_, {})) take(reads);
  return all;
}

size_t ReadQueue::count() const {
  size_t count = new_.size() + pending_.size() + watching_.size() + expiring_.size() + locked_.size() +
                 searching_.size() + apart_.size();
  for (const auto& [index, confirmed] : confirmed_) count += confirmed.reads.size() - confirmed.taken;
  for (const auto& [ticket, asked] : asked_) count += asked.reads.size();
  for (const auto& [fetch, reads] : fetching_) count += reads.size();
  return count;
}

}  // namespace flux::node
