#include "server/etcd/watcher.h"

#include <absl/container/inlined_vector.h>

#include "base/portion.h"
#include "base/probe.h"
#include "server/etcd/wire.h"

namespace flux::server::etcd {
namespace {

class LargeRevision final : public std::enable_shared_from_this<LargeRevision> {
 public:
  using Done = absl::AnyInvocable<void(const Outcome&)>;
  LargeRevision(Context& context, ExchangePtr exchange, Watcher watcher, std::string first_fields, Done done)
      : context_(context),
        exchange_(std::move(exchange)),
        watcher_(std::move(watcher)),
        first_fields_(std::move(first_fields)),
        done_(std::move(done)) {}

  void read(uint32_t sub) {
    context_.link.ask(store::ReadEvents{.range = watcher_.keys.range(),
                                        .from = {watcher_.next, sub},
                                        .until = store::Moment::after(watcher_.next),
                                        .previous_values = watcher_.next >= watcher_.previous_from},
                      {.freshness = Freshness::kBest},
                      [self = shared_from_this()](const Outcome& outcome, store::EventPage& page) {
                        if (self->exchange_->is_open()) self->take(outcome, page);
                      });
  }

 private:
  void take(const Outcome& outcome, const store::EventPage& page) {
    if (!outcome.ok()) return has_begun_ ? give_up() : done_(outcome);
    if (outcome.keyspace != keyspace_ || outcome.head.revision < watcher_.next) return give_up();
    std::string events;
    store::for_each_record<store::DatedEvent>(page.events,
                                              [&](const auto& each) { watcher_.add(WireEvent(each), events); });
    const bool is_last = page.next.sub == 0;
    if (watcher_.takes_fragments) {
      send_fragment(std::move(events), is_last);
    } else if (!has_begun_) {
      bytes_left_ += events.size();
      if (is_last && bytes_left_ > 0) return begin_message();
    } else {
      // A compaction may have freed the previous values meanwhile.
      if (events.size() > bytes_left_ || (is_last && events.size() < bytes_left_)) return give_up();
      bytes_left_ -= events.size();
      exchange_->append(events);
    }
    exchange_->flush();
    if (is_last) return done_(outcome);
    exchange_->when_writable([self = shared_from_this(), sub = page.next.sub] { self->read(sub); });
  }

  void send_fragment(std::string events, bool is_last) {
    if (events.empty() && !(is_last && has_begun_)) return;
    has_begun_ = true;
    wire::add_number(events, 7, is_last ? 0 : 1);
    exchange_->add_message(first_fields_ + events);
  }

  void begin_message() {
    if (bytes_left_ + first_fields_.size() > INT32_MAX)
      return exchange_->finish(Error{rpc::Code::kResourceExhausted, "a revision has over 2 GiB; watch with fragments"});
    has_begun_ = true;
    exchange_->begin_message(first_fields_.size() + bytes_left_);
    exchange_->append(first_fields_);
    read(0);
  }

  // Clients resume their watches after this error.
  void give_up() { exchange_->finish(errors::kTimedOut); }

  Context& context_;
  const ExchangePtr exchange_;
  const Watcher watcher_;
  const std::string first_fields_;
  const KeyspaceId keyspace_ = context_.tail.newest().keyspace;
  Done done_;
  size_t bytes_left_ = 0;
  bool has_begun_ = false;
};

}  // namespace

bool Watcher::has_room(const std::string& out, size_t revisions) {
  constexpr size_t kResponseBytes = 64_KiB, kRevisionsMax = 1'000;
  return out.size() < portion(kResponseBytes) && revisions < kRevisionsMax;
}

void Watcher::take(const Batch& batch, std::string& out, size_t& revisions) {
  const auto key_at = [&](uint32_t place) -> const std::string& { return batch.events[place].key; };
  absl::InlinedVector<uint32_t, 16> places;
  for (auto each = std::ranges::lower_bound(batch.by_key, keys.start, {}, key_at);
       each != batch.by_key.end() && keys.reaches_beyond(key_at(*each)); ++each) {
    if (batch.events[*each].revision >= next) places.push_back(*each);
  }
  std::ranges::sort(places);
  for (const uint32_t place : places) {
    const WireEvent& event = batch.events[place];
    if (event.revision >= next) {
      if (!has_room(out, revisions)) return;
      next = event.revision + 1, ++revisions;
    }
    add(event, out);
  }
  next = batch.through + 1;
}

void send_large_revision(Context& context, ExchangePtr exchange, Watcher watcher, std::string first_fields,
                         absl::AnyInvocable<void(const Outcome&)> done) {
  FLUX_PROBE("a watcher gets a revision that is too large for a batch");
  std::make_shared<LargeRevision>(context, std::move(exchange), std::move(watcher), std::move(first_fields),
                                  std::move(done))
      ->read(0);
}

}  // namespace flux::server::etcd
