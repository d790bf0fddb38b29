// The service Watch. A stream sends only while its client reads, so one that never reads costs a few revisions.
#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <etcd/kv.pb.h>

#include "base/probe.h"
#include "server/etcd/methods.h"
#include "server/etcd/watcher.h"
#include "server/etcd/wire.h"

namespace flux::server::etcd {
namespace {

// The memory of one stream's watchers and unanswered requests.
constexpr size_t kWatchStreamBytesMax = 128_MiB;
constexpr size_t kSmallWatchStreamBytes = 1_MiB;
constexpr int64_t kNoWatcher = -1;

class WatchStream final : public Tail::Listener, public std::enable_shared_from_this<WatchStream> {
 public:
  WatchStream(Context& context, ExchangePtr exchange)
      : context_(context), tail_(context.tail), exchange_(std::move(exchange)), progress_at_(next_progress()) {}

  void start() { number_ = tail_.add(shared_from_this()); }

  void on_message(std::string_view message) {
    exchange_->count_received(message.size());
    etcdpb::WatchRequest& request = requests_.emplace_back();
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size())))
      return exchange_->finish(errors::kMalformed);
    bytes_ += bytes_of(request);
    share_.set(bytes_);
    if (bytes_ > kWatchStreamBytesMax || (bytes_ > kSmallWatchStreamBytes && share_.is_budget_exceeded()))
      return exchange_->finish(errors::kTooManyRequests);
    sync();
  }
  // The watchers go on.
  void on_end() {}

  bool is_open() const override { return exchange_->is_open(); }
  void on_events(int64_t id, int64_t from) override {
    if (!behind_.insert(id).second) return;
    int64_t& next = watchers_.at(id).next;
    next = std::max(next, from);
  }
  void on_progress() override { pump(); }
  void on_rules() override { must_check_rights_ = true; }
  void on_reset() override { reset_at_ = std::max<int64_t>(tail_.through(), 1), fetched_ = nullptr; }
  void on_tick() override {
    has_failed_ = false;
    if (is_blocked_) fetched_ = nullptr;  // the client may never read again
    if (context_.loop.now() >= progress_at_) is_progress_due_ = true, progress_at_ = next_progress();
    pump();
  }
  void on_closed() override {
    context_.facts.watchers -= watchers_.size();
    for (const auto& [id, watcher] : watchers_) tail_.index().remove(watcher.keys, {number_, id});
  }

 private:
  using Watchers = absl::btree_map<int64_t, Watcher>;

  static size_t bytes_of(const etcdpb::WatchRequest& request) { return request.SpaceUsedLong(); }
  static size_t bytes_of(const Watcher& watcher) {
    constexpr size_t kIndexBytes = 256, kCopiesOfKeys = 3;
    return sizeof(watcher) + kIndexBytes + kCopiesOfKeys * (watcher.keys.start.size() + watcher.keys.end.size());
  }
  MonoTime next_progress() const { return context_.loop.now() + context_.options.tuning.progress_interval; }

  // A request is answered when the tail has all that its client may know of.
  void sync() {
    if (synced_ == requests_.size() || std::exchange(is_syncing_, true)) return;
    tail_.sync(exchange_->caller().wants_leader, [weak = weak_from_this(), count = requests_.size() - synced_] {
      const auto self = weak.lock();
      if (self == nullptr) return;
      self->synced_ += count;
      self->is_syncing_ = false;
      self->has_synced_ = true;
      self->pump();
      self->sync();
    });
  }

  // --- Sending

  void pump() {
    if (!has_synced_ || is_blocked_ || !is_open()) return;
    has_output_ = false;
    drop_lost_watchers();
    for (; synced_ > 0 && can_send(); --synced_, requests_.pop_front()) answer(requests_.front());
    if (can_send() && serve_watchers()) tell_progress();
    share_.set(bytes_);
    if (has_output_) exchange_->flush();
  }

  // Otherwise pump() runs again later.
  bool can_send() {
    if (is_blocked_ || exchange_->is_writable()) return !is_blocked_;
    is_blocked_ = true;
    exchange_->when_writable([self = shared_from_this()] { self->is_blocked_ = false, self->pump(); });
    return false;
  }

  // Some clients resume after the revision in the header, so that must not be ahead of their watcher.
  std::string first_fields(int64_t id, int64_t revision) const {
    std::string fields = context_.header(revision, tail_.newest().position.term);
    wire::add_number(fields, 2, id);
    return fields;
  }
  void send(int64_t id, std::string_view fields) { send(id, tail_.through(), fields); }
  void send(int64_t id, int64_t revision, std::string_view fields) {
    const std::string first = first_fields(id, revision);
    exchange_->begin_message(first.size() + fields.size());
    exchange_->append(first);
    exchange_->append(fields);
    has_output_ = true;
  }

  // Returns whether all watchers have all that the tail has.
  bool serve_watchers() {
    std::optional<Interval> missing;
    int64_t missing_from = store::kRevisionMax;
    // The watchers take turns if the client is slow.
    auto each = behind_.lower_bound(resume_at_);
    for (size_t left = behind_.size(); left > 0; --left) {
      if (each == behind_.end()) each = behind_.begin();
      Watcher& watcher = watchers_.at(*each);
      if (serve(watcher)) {
        each = behind_.erase(each);
        continue;
      }
      ++each;
      if (is_blocked_) return resume_at_ = watcher.id == INT64_MAX ? 0 : watcher.id + 1, false;
      missing ? missing->extend(watcher.keys) : void(missing = watcher.keys);
      missing_from = std::min(missing_from, watcher.next);
    }
    fetched_ = nullptr;
    if (missing) fetch(*std::move(missing), missing_from);
    return missing_from == store::kRevisionMax;
  }

  const Batch* batch_for(const Watcher& watcher) const {
    if (const Batch* const batch = tail_.find(watcher.next)) return batch;
    const bool fits = fetched_ != nullptr && fetched_->from <= watcher.next && watcher.next <= fetched_->through;
    return fits && fetched_->keys.covers(watcher.keys) ? fetched_.get() : nullptr;
  }

  // Returns whether the watcher has all that the tail has.
  bool serve(Watcher& watcher) {
    while (watcher.next <= tail_.through()) {
      if (!can_send()) return false;
      size_t revisions = 0;
      const Batch* batch = batch_for(watcher);
      for (; batch != nullptr && Watcher::has_room(events_, revisions); batch = batch_for(watcher)) {
        if (batch->large && batch->large->overlaps(watcher.keys)) break;
        watcher.take(*batch, events_, revisions);
      }
      if (!events_.empty()) {
        send(watcher.id, watcher.next - 1, events_);
        watcher.is_idle = false;
        events_.size() > 4_KiB ? std::string().swap(events_) : events_.clear();
      } else if (revisions == 0 && watcher.next <= tail_.through()) {
        if (batch != nullptr && !has_failed_) send_large(watcher);
        return false;
      }
    }
    return true;
  }

  void send_large(Watcher& watcher) {
    is_blocked_ = true;
    watcher.is_idle = false;
    send_large_revision(context_, exchange_, watcher, first_fields(watcher.id, watcher.next),
                        [self = shared_from_this(), id = watcher.id](const Outcome& outcome) {
                          if (outcome.ok()) ++self->watchers_.at(id).next;
                          self->is_blocked_ = false;
                          self->go_on_after(outcome);
                        });
  }

  void fetch(Interval keys, int64_t from) {
    if (has_failed_ || std::exchange(is_fetching_, true)) return;
    FLUX_PROBE("a stream of watchers reads for itself");
    read_batch(context_.link, {.freshness = Freshness::kBest}, std::move(keys), from, tail_.through(),
               [self = shared_from_this()](const Outcome& outcome, BatchPtr batch) {
                 self->is_fetching_ = false;
                 const bool is_same_store = outcome.keyspace == self->tail_.newest().keyspace;
                 self->fetched_ =
                     is_same_store && batch != nullptr && batch->from <= batch->through ? std::move(batch) : nullptr;
                 self->has_failed_ = outcome.ok() && self->fetched_ == nullptr;
                 self->go_on_after(outcome);
               });
  }

  void go_on_after(const Outcome& outcome) {
    if (outcome.refusal == store::Refusal::kCompacted) {
      lost_ = outcome.head;
    } else if (!outcome.ok()) {
      has_failed_ = true;
    }
    pump();
  }

  // The tail's revision is a progress only for watchers that do not begin later. REQUIRES: none is behind.
  void tell_progress() {
    const auto has_reached = [this](const auto& each) { return each.second.next <= tail_.through() + 1; };
    if (wants_progress_ && std::ranges::all_of(watchers_, has_reached)) send(kNoWatcher, {}), wants_progress_ = false;
    if (!std::exchange(is_progress_due_, false)) return;
    for (auto& each : watchers_) {
      if (std::exchange(each.second.is_idle, true) && each.second.wants_progress && has_reached(each))
        send(each.first, {});
    }
  }

  // --- Beginning and ending watchers

  void answer(const etcdpb::WatchRequest& request) {
    bytes_ -= bytes_of(request);
    if (request.has_create_request()) create(request.create_request());
    if (request.has_progress_request()) wants_progress_ = true;
    if (!request.has_cancel_request()) return;
    if (const auto found = watchers_.find(request.cancel_request().watch_id()); found != watchers_.end()) cancel(found);
  }

  // Returns the reason why the client may not watch the keys, or nothing. Clients compare it with the text of an error.
  std::string check_right(const Interval& keys, bool is_new) {
    rpc::CallStatus why = errors::kDenied;
    const Rights* const rights = is_new ? context_.logins.identify(exchange_->caller(), why)
                                        : context_.logins.identify_again(exchange_->caller(), user_, why);
    if (rights != nullptr && !rights->user().empty()) user_ = rights->user();
    if (rights != nullptr && rights->allows(Use::kRead, keys.range())) return {};
    if (why.code == rpc::Code::kPermissionDenied) context_.audit_refusal(exchange_->caller(), "etcd watch");
    const std::string_view code = why.code == rpc::Code::kUnauthenticated    ? "Unauthenticated"
                                  : why.code == rpc::Code::kPermissionDenied ? "PermissionDenied"
                                                                             : "InvalidArgument";
    return std::string("rpc error: code = ").append(code).append(" desc = ").append(why.message);
  }

  void create(const etcdpb::WatchCreateRequest& request) {
    const auto filters = [&](int type) { return std::ranges::count(request.filters(), type) > 0; };
    const int64_t start = std::min(request.start_revision(), store::kRevisionMax);
    const int64_t compacted = tail_.newest().head.compacted;
    Watcher watcher{
        .id = request.watch_id(),
        .keys = Interval::of({request.key().empty() ? store::Range::kNoEnd : request.key(), request.range_end()}),
        .next = start == 0 ? tail_.through() + 1 : start,
        .previous_from = request.prev_kv() ? (start == 0 ? 0 : compacted + 1) : store::kRevisionMax,
        .skips_puts = filters(etcdpb::WatchCreateRequest::NOPUT),
        .skips_deletions = filters(etcdpb::WatchCreateRequest::NODELETE),
        .takes_fragments = request.fragment(),
        .wants_progress = request.progress_notify()};
    etcdpb::WatchResponse response;
    response.set_created(true);
    response.set_cancel_reason(watcher.keys.is_empty() ? "mvcc: watcher range is empty"
                                                       : check_right(watcher.keys, true));
    if (watcher.id == kNoWatcher || (watcher.id != 0 && watchers_.contains(watcher.id)))
      response.set_cancel_reason("mvcc: duplicate watch ID provided on the WatchStream");
    if (start < 0) response.set_cancel_reason(rpc::CallStatus(errors::kCompacted).message);
    response.set_canceled(!response.cancel_reason().empty());
    if (response.canceled()) return send(kNoWatcher, response.SerializeAsString());
    if (watcher.id == 0) {
      while (watchers_.contains(next_id_)) ++next_id_;
      watcher.id = next_id_++;
    }
    send(watcher.id, response.SerializeAsString());
    bytes_ += bytes_of(watcher);
    ++context_.facts.watchers;
    const bool is_compacted = start != 0 && watcher.next < compacted;
    tail_.index().add(watcher.keys, {number_, watcher.id});
    if (watcher.next <= tail_.through()) behind_.insert(watcher.id);
    const auto added = watchers_.emplace(int64_t{watcher.id}, std::move(watcher)).first;
    if (is_compacted) cancel(added, compacted);
  }

  Watchers::iterator cancel(Watchers::iterator watcher, int64_t compacted = 0, const std::string& reason = {}) {
    etcdpb::WatchResponse response;
    response.set_canceled(true);
    response.set_compact_revision(compacted);
    response.set_cancel_reason(reason);
    const bool is_behind = behind_.erase(watcher->first) > 0 && compacted == 0;
    send(watcher->first, is_behind ? std::min(watcher->second.next - 1, tail_.through()) : tail_.through(),
         response.SerializeAsString());
    tail_.index().remove(watcher->second.keys, {number_, watcher->first});
    bytes_ -= bytes_of(watcher->second);
    --context_.facts.watchers;
    return watchers_.erase(watcher);
  }

  void drop_lost_watchers() {
    if (!must_check_rights_ && !lost_ && reset_at_ == 0) return;
    for (auto each = watchers_.begin(); each != watchers_.end();) {
      const Watcher& watcher = each->second;
      const bool is_lost =
          lost_ && behind_.contains(watcher.id) && watcher.next < lost_->horizon && watcher.next <= tail_.through();
      const std::string reason = must_check_rights_ ? check_right(watcher.keys, false) : "";
      const int64_t compacted = is_lost ? lost_->compacted : reset_at_;
      each = compacted != 0 || !reason.empty() ? cancel(each, compacted, reason) : std::next(each);
    }
    must_check_rights_ = false, lost_.reset(), reset_at_ = 0;
  }

  Context& context_;
  Tail& tail_;
  const ExchangePtr exchange_;
  uint64_t number_ = 0;
  std::string user_;  // see Logins::identify_again()
  Watchers watchers_;
  absl::btree_set<int64_t> behind_;  // the other watchers have all that the tail has
  int64_t next_id_ = 0;
  int64_t resume_at_ = 0;
  size_t bytes_ = 0;
  ByteShare share_{context_.options.waiting_bytes};
  std::deque<etcdpb::WatchRequest> requests_;
  size_t synced_ = 0;  // so many first requests may be answered
  bool is_syncing_ = false;
  bool has_synced_ = false;
  BatchPtr fetched_;
  bool is_fetching_ = false;
  bool has_failed_ = false;  // a read; the next tick allows another
  bool is_blocked_ = false;  // by the client, or by a large revision
  bool has_output_ = false;
  std::string events_;
  // These wait until the stream can send.
  bool wants_progress_ = false;
  bool is_progress_due_ = false;
  bool must_check_rights_ = false;
  std::optional<store::Head> lost_;  // of a read that was too late
  int64_t reset_at_ = 0;
  MonoTime progress_at_;
};

std::unique_ptr<rpc::Receiver> receive_watch(Context& context, const ExchangePtr& exchange) {
  const auto stream = std::make_shared<WatchStream>(context, exchange);
  if (!context.streams.add(exchange, nullptr)) return nullptr;
  stream->start();
  return std::make_unique<WeakReceiver<WatchStream>>(stream);
}

}  // namespace

Methods watch_methods() {
  return {method<etcdpb::WatchRequest, etcdpb::WatchResponse>(
      "/etcdserverpb.Watch/Watch", "watch", {kRightsOfRequest, kNoLine, kAddsNothing}, receive_watch)};
}

}  // namespace flux::server::etcd
