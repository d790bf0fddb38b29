#include "server/etcd/tail.h"

#include <numeric>

#include "base/portion.h"
#include "server/etcd/wire.h"

namespace flux::server::etcd {
namespace {

constexpr size_t kRingBytes = 8_MiB;
// A leader that has vanished ends no wait, so the tail also reads this often.
constexpr Micros kPollInterval = Millis(250);

void fill(Batch& batch, std::string_view events) {
  store::for_each_record<store::DatedEvent>(events, [&](const store::DatedEvent& each) {
    const WireEvent& event = batch.events.emplace_back(each);
    batch.bytes += sizeof(event) + event.key.size() + event.present.size() + event.previous.size();
  });
  batch.by_key.resize(batch.events.size());
  std::iota(batch.by_key.begin(), batch.by_key.end(), 0);
  std::ranges::sort(batch.by_key, {}, [&](uint32_t place) -> const std::string& { return batch.events[place].key; });
}

// Finds the interval of a large revision's events, so that most watchers need not read them.
void measure(Link& link, const Terms& terms, std::shared_ptr<Batch> batch, const Outcome& outcome,
             const store::EventPage& page, BatchDone done) {
  if (!outcome.ok()) return done(outcome, nullptr);
  store::for_each_record<store::DatedEvent>(page.events, [&](const store::DatedEvent& each) {
    const Interval key = Interval::of({each.event.key});
    batch->large ? batch->large->extend(key) : void(batch->large = key);
  });
  if (page.next.sub == 0) return done(outcome, std::move(batch));
  link.ask(store::ReadEvents{batch->keys.range(), page.next, store::Moment::after(batch->from), false}, terms,
           [&link, terms, batch, done = std::move(done)](const Outcome& next, store::EventPage& more) mutable {
             measure(link, terms, batch, next, more, std::move(done));
           });
}

}  // namespace

WireEvent::WireEvent(const store::DatedEvent& dated)
    : revision(dated.at.revision), is_deletion(dated.event.is_deletion()), key(dated.event.key) {
  const store::Event& event = dated.event;
  const store::State state{dated.at, event.created, event.version, event.lease,
                           static_cast<uint32_t>(event.value.size())};
  present.reserve(wire::key_value_bytes(key, state) + 8);
  wire::add_number(present, 1, is_deletion ? 1 : 0);
  wire::add_key_value(present, 2, key, state, event.value);
  if (event.previous && dated.previous_value)
    wire::add_key_value(previous, 3, key, *event.previous, *dated.previous_value);
}

void WireEvent::add_to(std::string& out, bool with_previous) const {
  wire::add_prefix(out, 11, present.size() + (with_previous ? previous.size() : 0));
  out += present;
  if (with_previous) out += previous;
}

void read_batch(Link& link, const Terms& terms, Interval keys, int64_t from, int64_t through, BatchDone done) {
  const auto batch = std::make_shared<Batch>(Batch{std::move(keys), from, from, {}, {}, sizeof(Batch)});
  link.ask(store::ReadEvents{batch->keys.range(), {from, 0}, store::Moment::after(through)}, terms,
           [&link, terms, batch, done = std::move(done)](const Outcome& outcome, store::EventPage& page) mutable {
             if (!outcome.ok() || page.next.sub > 0) return measure(link, terms, batch, outcome, page, std::move(done));
             batch->through = page.next.revision - 1;
             fill(*batch, page.events);
             done(outcome, batch);
           });
}

uint64_t Tail::add(std::shared_ptr<Listener> listener) {
  listeners_.emplace(++last_number_, std::move(listener));
  if (!std::exchange(is_ticking_, true)) timer_.start(kPollInterval, [this] { tick(); });
  return last_number_;
}

void Tail::sync(bool needs_quorum, env::Task done) {
  unread_syncs_.push_back({.needs_quorum = needs_quorum, .done = std::move(done)});
  poll();
}

const Batch* Tail::find(int64_t revision) const {
  if (ring_.empty() || revision < ring_.front()->from || revision > through_) return nullptr;
  if (revision >= ring_.back()->from) return ring_.back().get();
  return std::ranges::lower_bound(ring_, revision, {}, [](const BatchPtr& each) { return each->through; })->get();
}

void Tail::poll() {
  must_read_again_ = is_reading_;
  if (std::exchange(is_reading_, true)) return;
  logins_.check_keyspace();
  const Terms terms{.rules = logins_.revision(), .freshness = Freshness::kBest};
  const size_t syncs = unread_syncs_.size();
  if (through_ == 0) {
    return link_.ask(store::ReadHead(), terms,
                     [this, syncs](const Outcome& outcome, store::Nothing&) { on_read(outcome, syncs, nullptr); });
  }
  read_batch(link_, terms, Interval::of(store::Range::all()), through_ + 1, store::kRevisionMax,
             [this, syncs](const Outcome& outcome, BatchPtr batch) { on_read(outcome, syncs, std::move(batch)); });
}

void Tail::on_read(const Outcome& outcome, size_t syncs, BatchPtr batch) {
  if (outcome.refusal == store::Refusal::kOldRules) {
    return logins_.catch_up(Freshness::kBest, [this](const rpc::CallStatus& status) {
      is_reading_ = false;
      if (is_ok(status)) poll();
    });
  }
  // The next tick tries again.
  const bool is_behind =
      !outcome.is_linearizable && outcome.keyspace == newest_.keyspace && outcome.head.revision < through_;
  if (is_behind || (!outcome.ok() && outcome.refusal != store::Refusal::kCompacted)) return void(is_reading_ = false);
  take(outcome, std::move(batch));
  for (; syncs > 0; --syncs, unread_syncs_.pop_front()) {
    Sync& first = unread_syncs_.front();
    first.revision = outcome.head.revision;
    (first.needs_quorum && !outcome.is_linearizable ? unread_syncs_ : syncs_).push_back(std::move(first));
  }
  for (const uint64_t number : std::exchange(woken_, {})) listeners_.at(number)->on_progress();
  for (; !syncs_.empty() && syncs_.front().revision <= through_; syncs_.pop_front()) syncs_.front().done();
  is_reading_ = false;
  if (listeners_.empty()) return;
  must_read_again_ || through_ < outcome.head.revision ? poll() : await();
}

void Tail::take(const Outcome& outcome, BatchPtr batch) {
  const bool is_other_store =
      through_ != 0 && (outcome.keyspace != newest_.keyspace || outcome.head.revision < through_);
  newest_ = outcome;
  if (std::exchange(told_rules_, logins_.revision()) != logins_.revision()) {
    for (const auto& [number, listener] : listeners_) listener->on_rules(), woken_.insert(number);
  }
  if (batch == nullptr || is_other_store) {
    index_.visit_overlapping({}, [this](const WatchIndex::Member& member) { wake(member, through_ + 1); });
    restart_at(outcome.head.revision);
    if (!is_other_store) return;
    for (const auto& [number, listener] : listeners_) listener->on_reset();
    return;
  }
  if (batch->through <= through_) return;
  wake_for(*batch);
  through_ = batch->through;
  ring_bytes_ += batch->bytes;
  ring_.push_back(std::move(batch));
  for (; ring_.size() > 1 && ring_bytes_ > portion(kRingBytes); ring_.pop_front()) ring_bytes_ -= ring_.front()->bytes;
}

void Tail::wake(const WatchIndex::Member& member, int64_t from) {
  listeners_.at(member.stream)->on_events(member.watcher, from);
  woken_.insert(member.stream);
}

void Tail::wake_for(const Batch& batch) {
  const auto wake_one = [&](const WatchIndex::Member& member) { wake(member, batch.from); };
  if (batch.large) index_.visit_overlapping(*batch.large, wake_one);
  ++batches_;
  for (const WireEvent& event : batch.events) index_.visit(event.key, batches_, wake_one);
}

void Tail::restart_at(int64_t revision) {
  through_ = revision;
  ring_.clear();
  ring_bytes_ = 0;
  for (Sync& each : syncs_) each.revision = revision;
}

void Tail::await() {
  if (!is_ticking_ || std::exchange(awaited_, through_) == through_) return;
  link_.await_change(through_, [this, revision = through_](bool is_answered) {
    if (awaited_ != revision) return;
    awaited_ = 0;
    if (is_answered && is_ticking_) poll();
  });
}

void Tail::tick() {
  std::erase_if(listeners_,
                [](const auto& each) { return !each.second->is_open() && (each.second->on_closed(), true); });
  if (listeners_.empty() && !is_reading_) {
    unread_syncs_.clear(), syncs_.clear();
    is_ticking_ = false;
    return restart_at(0);
  }
  timer_.start(kPollInterval, [this] { tick(); });
  for (const auto& [number, listener] : listeners_) listener->on_tick();
  if (!listeners_.empty() && !is_reading_) poll();
}

}  // namespace flux::server::etcd
