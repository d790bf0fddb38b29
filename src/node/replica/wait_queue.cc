#include "node/replica/wait_queue.h"

#include <algorithm>

#include "api/limits.h"

namespace flux::node {
namespace {

constexpr Micros kWaitTick = Millis(100);

void send_offer(api::ReadDone& done, const types::Offer& offer, uint64_t number, GroupId group) {
  const std::string bytes = write_fields(offer);
  const api::Item item{.found = true, .value = bytes, .version = Version(number)};
  done({.items = {&item, 1}, .position = {.group = group}});
}

}  // namespace

WaitQueue::WaitQueue(ReplicaContext& replica)
    : replica_(replica),
      loop_(replica.host().loop()),
      state_machine_(replica.state_machine()),
      offer_time_(replica.host().replica_options().election_timeout_max) {}

Status WaitQueue::take(WaitingRead& read, GroupId group) {
  using enum types::Await::Step;
  const api::ReadRequest request = read.view(read_keys_);
  const auto& get = std::get<api::GetRequest>(request.what);
  Result<types::Await> await = read_fields<types::Await>(get.query.arguments, "a wait");
  if (!await.ok() || await->wanted.size() != get.keys.size() || get.keys.empty())
    return invalid_argument("a wait is malformed");
  if (await->step == kWait && waiters_.size() >= api::kWaitersMax)
    return {ErrorCode::kOverloaded, "too many clients are blocked"};
  std::vector<std::string> keys;
  std::vector<types::Supply> supplies;
  for (size_t i = 0; i < get.keys.size(); ++i) {
    keys.push_back(api::encoded_key(request.keyspace, get.keys[i]));
    if (await->step == kLeave) continue;
    FLUX_TRY(supplies.emplace_back(), supply_of(keys.back(), await->wanted[i]));
  }
  serve_changed();  // earlier clients come first
  types::Offer offer;
  uint64_t offer_number = 0;
  std::vector<Line*> lines;
  std::vector<size_t> freed;  // the keys at which the ticket has given up an offer
  for (size_t i = 0; i < keys.size(); ++i) {
    const uint64_t supply = await->step == kLeave                                 ? 0
                            : await->step == kBegin && supplies[i].has_other_type ? types::Supply::kForAll
                                                                                  : supplies[i].waiters;
    if (await->step == kBegin) offer.last_ids.push_back(supplies[i].last_id);
    // Most keys of a worker are empty, and a new ticket has no place at them.
    if (await->step == kBegin && supply == 0) continue;
    Line* const line = await->step == kWait || supply != 0 ? &line_of(keys[i], await->wanted[i])
                                                           : find_line(keys[i], await->wanted[i]);
    if (line == nullptr) continue;
    if (await->step == kWait) lines.push_back(line);
    if (line->offers.contains(await->ticket)) freed.push_back(i);
    withdraw(*line, await->ticket);
    if (!offer.key && try_offer(keys[i], *line, *await, supply)) {
      offer.key = static_cast<uint32_t>(i);
      offer_number = number_of(*line, await->ticket);
    }
    if (line->waiting.empty()) used_.emplace_back(keys[i], await->wanted[i]);
  }
  for (const size_t i : freed) serve(keys[i], await->wanted[i], line_of(keys[i], await->wanted[i]));
  const bool waits = await->step == kWait && !offer.key;
  if (waits) {
    const uint64_t number = next_number_++;
    for (Line* const line : lines) line->waiting.emplace_hint(line->waiting.end(), await->ticket, number);
    waiters_.emplace(number, Waiter{std::move(read.done), loop_.now() + api::kAwaitMax, *std::move(await),
                                    std::move(keys), std::move(lines)});
  }
  erase_empty_lines();
  if (!empty() && !std::exchange(is_ticking_, true)) timer_.start(kWaitTick, [this] { tick(); });
  send_answers();
  if (!waits) send_offer(read.done, offer, offer_number, group);
  return {};
}

Result<types::Supply> WaitQueue::supply_of(const std::string& key, const types::Wanted& wanted) {
  return state_machine_.supply(key, wanted, wanted.claims() ? replica_.host().wall_now() : WallMillis());
}

WaitQueue::Line& WaitQueue::line_of(const std::string& key, const types::Wanted& wanted) {
  const auto [lines, is_new] = keys_.try_emplace(key);
  if (is_new) state_machine_.watched().watch(key);
  if (wanted.claims()) claimed_.insert(key);
  return lines->second.lines[wanted];
}

WaitQueue::Line* WaitQueue::find_line(const std::string& key, const types::Wanted& wanted) {
  const auto lines = keys_.find(key);
  if (lines == keys_.end()) return nullptr;
  const auto line = lines->second.lines.find(wanted);
  return line != lines->second.lines.end() ? &line->second : nullptr;
}

void WaitQueue::withdraw(Line& line, types::Ticket ticket) {
  if (const auto offer = line.offers.extract(ticket)) end_offer(line, offer.mapped());
  if (const auto own = line.waiting.find(ticket); own != line.waiting.end()) dismiss(own->second, nullptr);
}

void WaitQueue::end_offer(Line& line, const Held& offer) {
  settle(offer.number);
  offers_.erase(offer.number);
  line.held -= offer.elements;
}

bool WaitQueue::try_offer(const std::string& key, Line& line, const types::Await& await, uint64_t supply) {
  if (supply <= line.held) return false;
  if (supply == types::Supply::kForAll) return true;
  Held& offer = line.offers[await.ticket];
  end_offer(line, offer);
  offer = {.until = loop_.now() + offer_time_,
           .elements = std::clamp<uint64_t>(await.count, 1, supply - line.held),
           .number = ++last_offer_};
  line.held += offer.elements;
  offers_.emplace(offer.number, &line);
  if (await.step != types::Await::Step::kBegin) line.owed.insert(offer.number);
  lapses_.push_back({.at = loop_.now() + offer_time_, .key = key});
  return true;
}

void WaitQueue::serve_changed() {
  if (!state_machine_.watched().has_changed()) return;
  ++progress_;
  for (const std::string& key : state_machine_.watched().take_changed()) {
    const auto lines = keys_.find(key);
    if (lines == keys_.end()) continue;
    for (auto& [wanted, line] : lines->second.lines) serve(key, wanted, line);
  }
  erase_empty_lines();
  send_answers();
}

void WaitQueue::serve(const std::string& key, const types::Wanted& wanted, Line& line) {
  if (line.waiting.empty()) return;
  const Result<types::Supply> supply = supply_of(key, wanted);
  while (!line.waiting.empty()) {
    const uint64_t number = line.waiting.begin()->second;
    if (!supply.ok()) {
      dismiss(number, nullptr);  // its next request gets the error
      continue;
    }
    if (supply->waiters <= line.held) break;
    // One entry of the log may have filled several of the waiter's keys, and it prefers the first.
    const Waiter& waiter = waiters_.at(number);
    for (size_t i = 0;; ++i) {
      Line& own = *waiter.lines[i];
      if (own.waiting.empty() || own.waiting.begin()->second != number) continue;
      const Result<types::Supply> has = &own == &line ? supply : supply_of(waiter.keys[i], waiter.await.wanted[i]);
      if (!has.ok() || !try_offer(waiter.keys[i], own, waiter.await, has->waiters)) continue;
      dismiss(number, &own);
      break;
    }
  }
}

void WaitQueue::erase_empty_lines() {
  for (const auto& [key, wanted] : std::exchange(used_, {})) {
    const auto lines = keys_.find(key);
    if (lines == keys_.end()) continue;
    const auto line = lines->second.lines.find(wanted);
    if (line != lines->second.lines.end() && line->second.waiting.empty() && line->second.offers.empty())
      lines->second.lines.erase(line);
    if (!lines->second.lines.empty()) continue;
    keys_.erase(lines);
    claimed_.erase(key);
    state_machine_.watched().unwatch(key);
  }
}

void WaitQueue::dismiss(uint64_t number, const Line* offered) {
  Waiter waiter = std::move(waiters_.extract(number).mapped());
  const uint64_t offer_number = offered != nullptr ? number_of(*offered, waiter.await.ticket) : 0;
  types::Offer offer;
  for (size_t i = 0; i < waiter.keys.size(); ++i) {
    Line& line = *waiter.lines[i];
    line.waiting.erase(waiter.await.ticket);
    if (&line == offered && !offer.key) offer.key = static_cast<uint32_t>(i);
    if (line.waiting.empty()) used_.emplace_back(waiter.keys[i], waiter.await.wanted[i]);
  }
  answers_.push_back({std::move(waiter.done), std::move(offer), offer_number});
}

uint64_t WaitQueue::number_of(const Line& line, types::Ticket ticket) const {
  const auto offer = line.offers.find(ticket);
  return offer != line.offers.end() && state_machine_.cluster_version() >= kVersion3 ? offer->second.number : 0;
}

void WaitQueue::dismiss_all() {
  while (!waiters_.empty()) dismiss(waiters_.begin()->first, nullptr);
  for (const auto& [key, lines] : std::exchange(keys_, {})) state_machine_.watched().unwatch(key);
  claimed_.clear();
  offers_.clear();
  ++progress_;
  lapses_.clear();
  used_.clear();
  send_answers();
}

void WaitQueue::send_answers() {
  for (Answer& each : std::exchange(answers_, {})) send_offer(each.done, each.offer, each.number, GroupId());
}

void WaitQueue::tick() {
  const MonoTime now = loop_.now();
  while (!waiters_.empty() && waiters_.begin()->second.until <= now) dismiss(waiters_.begin()->first, nullptr);
  kv::WatchedKeys::Keys due;
  for (; !lapses_.empty() && lapses_.front().at <= now; lapses_.pop_front()) due.insert(std::move(lapses_.front().key));
  for (const std::string& key : due) {
    const auto lines = keys_.find(key);
    if (lines == keys_.end()) continue;
    for (auto& [wanted, line] : lines->second.lines) {
      for (auto offer = line.offers.begin(); offer != line.offers.end();) {
        const bool has_lapsed = offer->second.until <= now;
        if (has_lapsed) end_offer(line, offer->second);
        offer = has_lapsed ? line.offers.erase(offer) : std::next(offer);
      }
      if (line.offers.empty()) used_.emplace_back(key, wanted);
    }
    state_machine_.watched().touch(key);
  }
  erase_empty_lines();
  for (const std::string& key : claimed_) state_machine_.watched().touch(key);
  is_ticking_ = !empty();
  is_ticking_ ? timer_.start(kWaitTick, [this] { tick(); }) : lapses_.clear();
  if (state_machine_.watched().has_changed()) replica_.wake();
  send_answers();
}

// --- For the gate ----------------------------------------------------------------------------------------------------

WaitQueue::Demand WaitQueue::demand_at(const std::string& key) const {
  const auto found = keys_.find(key);
  if (found == keys_.end()) return {};
  Demand demand{.last_write = found->second.last_write};
  for (const api::ValueType type : {api::ValueType::kList, api::ValueType::kSortedSet}) {
    const auto line = found->second.lines.find({.type = type});
    if (line == found->second.lines.end()) continue;
    demand.has_waiters = demand.has_waiters || !line->second.waiting.empty();
    demand.is_owed = demand.is_owed || !line->second.owed.empty();
  }
  return demand;
}

void WaitQueue::note_write(const std::string& key, uint64_t number) {
  const auto found = keys_.find(key);
  if (found != keys_.end()) found->second.last_write = number;
}

bool WaitQueue::must_follow(uint64_t offer) const {
  const auto line = offers_.find(offer);
  return line != offers_.end() && !line->second->owed.empty() && *line->second->owed.begin() < offer;
}

void WaitQueue::settle(uint64_t offer) {
  if (const auto line = offers_.find(offer); line != offers_.end()) progress_ += line->second->owed.erase(offer);
}

}  // namespace flux::node
