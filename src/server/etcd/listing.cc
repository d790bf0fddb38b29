#include "server/etcd/listing.h"

#include "base/portion.h"
#include "base/probe.h"

namespace flux::server::etcd {
namespace {

using etcdpb::RangeRequest;

// A list asks for values as long as it has fewer bytes.
constexpr size_t kEarlyBytes = 2_MiB;

uint64_t limit_of(const RangeRequest& request) {
  return request.count_only() ? 0 : request.limit() > 0 ? static_cast<uint64_t>(request.limit()) : UINT64_MAX;
}

bool is_sorted(const RangeRequest& request) {
  return request.sort_target() != RangeRequest::KEY || request.sort_order() == RangeRequest::DESCEND;
}

bool needs_all_keys(const RangeRequest& request) {
  return !request.count_only() &&
         (is_sorted(request) || request.min_mod_revision() != 0 || request.max_mod_revision() != 0 ||
          request.min_create_revision() != 0 || request.max_create_revision() != 0);
}

bool needs_all_values(const RangeRequest& request) {
  return !request.count_only() && request.sort_target() == RangeRequest::VALUE;
}

bool passes_filters(const RangeRequest& request, const store::State& state) {
  const auto is_within = [](int64_t revision, int64_t least, int64_t most) {
    return revision >= least && (most == 0 || revision <= most);
  };
  return is_within(state.at.revision, request.min_mod_revision(), request.max_mod_revision()) &&
         is_within(state.created, request.min_create_revision(), request.max_create_revision());
}

bool is_less(RangeRequest::SortTarget target, const Listing::Item& a, const Listing::Item& b) {
  switch (target) {
    case RangeRequest::VERSION:
      return a.state.version < b.state.version;
    case RangeRequest::CREATE:
      return a.state.created < b.state.created;
    case RangeRequest::MOD:
      return a.state.at.revision < b.state.at.revision;
    case RangeRequest::VALUE:
      return a.value < b.value;
    default:
      return a.key < b.key;
  }
}

size_t bytes_of(const Listing::Item& item) {
  return sizeof(item) + item.key.size() + (item.value ? item.value->size() : 0);
}

}  // namespace

store::Get Listing::first_page_of(const RangeRequest& request) {
  return {.range = range_of(request),
          .revision = std::max<int64_t>(request.revision(), 0),
          .limit = needs_all_keys(request) ? UINT64_MAX : limit_of(request),
          .values = !request.keys_only() || needs_all_values(request)};
}

bool Listing::has_more() const {
  return !request_.count_only() && (needs_all_keys(request_) ? matched_ : count_) > limit_of(request_);
}

void Listing::run(const std::optional<store::KeyPage>& first, env::Task done) {
  done_ = std::move(done);
  first ? take(*first) : read(request_.key());
}

void Listing::read(std::string_view from) {
  const uint64_t missing = limit_of(request_) - std::min<uint64_t>(items_.size(), limit_of(request_));
  const bool is_early =
      !request_.keys_only() && missing > 0 && call_->held_bytes() < portion(kEarlyBytes) && !needs_all_keys(request_);
  const store::ReadKeys read{.range = {from, request_.range_end()},
                             .before = before_,
                             .limit = needs_all_keys(request_) || missing == 0 ? UINT64_MAX : missing,
                             .values = is_early || needs_all_values(request_),
                             .counts = !counted_at_};
  call_->pin(before_);
  // Only the request under way keeps the listing and its callback alive.
  call_->ask_more(read, [self = shared_from_this(), done = std::move(done_)](store::KeyPage& page) mutable {
    self->done_ = std::move(done);
    self->take(page);
  });
}

void Listing::take(const store::KeyPage& page) {
  if (!counted_at_) counted_at_ = page.now, count_ = page.count_now;
  store::for_each_record<store::Entry>(page.entries, [this](const store::Entry& entry) { add(entry); });
  if (is_sorted(request_) && items_.size() / 2 > limit_of(request_)) sort();
  if (!call_->hold(bytes_, std::exchange(held_bytes_, bytes_))) return void(done_ = nullptr);
  if (!page.resume) return count_ = seen_, finish();
  if (needs_all_keys(request_) || items_.size() < limit_of(request_)) return read(*page.resume);
  if (before_ >= *counted_at_) return finish();
  const auto revisions_since = static_cast<uint64_t>(counted_at_->revision - before_.revision);
  seen_ + revisions_since < count_ ? correct_count(before_) : read(*page.resume);
}

void Listing::add(const store::Entry& entry) {
  ++seen_;
  if (request_.count_only() || !passes_filters(request_, entry.state)) return;
  if (++matched_ > limit_of(request_) && !is_sorted(request_)) return;
  items_.push_back({std::string(entry.key), entry.state, std::optional<std::string>(entry.value)});
  bytes_ += bytes_of(items_.back());
}

void Listing::sort() {
  const bool descends = request_.sort_order() == RangeRequest::DESCEND;
  std::ranges::sort(items_, [&](const Item& a, const Item& b) {
    if (is_less(request_.sort_target(), a, b)) return !descends;
    return is_less(request_.sort_target(), b, a) ? descends : a.key < b.key;
  });
  for (; items_.size() > limit_of(request_); items_.pop_back()) bytes_ -= bytes_of(items_.back());
}

void Listing::correct_count(store::Moment from) {
  FLUX_PROBE("a list of the past corrects the present count");
  call_->pin(before_);
  call_->ask_more(store::ReadEvents{range_of(request_), from, *counted_at_, false},
                  [self = shared_from_this(), done = std::move(done_)](store::EventPage& page) mutable {
                    self->done_ = std::move(done);
                    store::for_each_record<store::DatedEvent>(page.events, [&](const store::DatedEvent& each) {
                      if (each.event.is_deletion()) ++self->count_;
                      if (!each.event.previous) --self->count_;
                    });
                    page.next < *self->counted_at_ ? self->correct_count(page.next) : self->finish();
                  });
}

void Listing::finish() {
  if (is_sorted(request_)) sort();
  for (Item& item : items_) {
    if (request_.keys_only()) item.state.size = 0;
    if (item.state.size == 0) item.value.emplace();
  }
  if (!std::ranges::all_of(items_, [](const Item& item) { return item.value.has_value(); })) call_->pin(before_);
  std::exchange(done_, nullptr)();
}

}  // namespace flux::server::etcd
