#include "client/feed_hub.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "base/lifetime.h"
#include "base/probe.h"

namespace flux::client {
namespace {

bool has_large_edit_outside(const api::FeedBatch& batch, std::string_view prefix) {
  using enum api::ChangeCause;
  constexpr size_t kLargeBytes = 256_KiB;
  return !prefix.empty() && std::ranges::any_of(batch.changes, [&](const api::Change& change) {
    const bool is_edit = change.cause == kSetBits || change.cause == kSetRange || change.cause == kAppend;
    return is_edit && change.value.size() >= kLargeBytes && !api::decoded_key(change.key).starts_with(prefix);
  });
}

// Each reader gives an expiry its version by its own place (set_expiries_apart()). So the tail may have chosen one that
// a watcher's own reader has resolved without it.
bool has_expiry_at(const api::FeedBatch& batch, Version version) {
  return std::ranges::any_of(batch.changes, [version](const api::Change& change) {
    return change.kind == api::ChangeKind::kExpire && change.version == version;
  });
}

}  // namespace

// The newest batches of one keyspace.
class FeedHub::Tail : public std::enable_shared_from_this<Tail> {
 public:
  Tail(FeedHub& hub, api::KeyspaceRef keyspace) : hub_(hub), keyspace_(keyspace), reader_(open({})) {}

  std::unique_ptr<FeedReader> open(std::optional<Version> after, std::string_view prefix = {}) const {
    return hub_.open(keyspace_, after, {}, prefix);
  }

  struct Entry {
    api::FeedBatch batch;
    Version newest;  // no change in this batch or an earlier one has a later version
    size_t bytes = 0;
  };
  // Null: the batch with this number is forgotten, or does not exist yet.
  const Entry* find(uint64_t number) const {
    return number < first_ || number >= end() ? nullptr : &entries_[number - first_];
  }
  uint64_t first() const { return first_; }
  uint64_t end() const { return first_ + entries_.size(); }
  // The batches have every change after this version.
  Version begin() const { return reader_->begin(); }
  // Whether somebody waits for the next batch. Otherwise the last one may be old.
  bool is_reading() const { return is_reading_; }

  // Calls the watcher when there is another batch.
  void wait(uint64_t number, Watcher* watcher) {
    waiting_.emplace(number, watcher);
    read_on();
  }
  void forget(uint64_t number) { waiting_.erase(number); }
  uint64_t number_watcher() { return ++watchers_; }

 private:
  void read_on() {
    if (std::exchange(is_reading_, true)) return;
    reader_->next([this](const api::FeedBatch& batch) { add(batch); });
  }
  void add(const api::FeedBatch& batch);

  FeedHub& hub_;
  const api::KeyspaceRef keyspace_;
  std::unique_ptr<FeedReader> reader_;
  bool is_reading_ = false;
  std::deque<Entry> entries_;
  uint64_t first_ = 0;  // the number of the oldest entry
  size_t bytes_ = 0;
  uint64_t watchers_ = 0;
  std::map<uint64_t, Watcher*> waiting_;  // by number, so that their order is the same in every run
};

class FeedHub::Watcher final : public api::FeedStream {
 public:
  Watcher(env::Loop& loop, std::shared_ptr<Tail> tail, std::optional<Version> after, std::string_view prefix)
      : loop_(loop),
        tail_(std::move(tail)),
        prefix_(prefix),
        place_(tail_->end()),
        resolved_(after.value_or(Version())) {
    if (after) own_reader_ = tail_->open(after, prefix_);
    is_new_ = !after;
  }
  ~Watcher() override {
    lifetime_.end();
    tail_->forget(number_);
  }

  void next(api::TakeBatch done) override;

  // The tail has the next batch.
  void wake() {
    loop_.post(lifetime_.guard([this] { take_shared(); }));
  }

 private:
  void take_own(const api::FeedBatch& batch);
  void take_shared();

  env::Loop& loop_;
  const std::shared_ptr<Tail> tail_;
  const std::string prefix_;
  Version apart_through_;  // the watcher joins the others only after this version
  const uint64_t number_ = tail_->number_watcher();
  std::unique_ptr<FeedReader> own_reader_;  // null: the watcher reads the batches of the tail
  uint64_t place_;                          // the number of the next batch
  Version resolved_;
  Version seen_;         // all changes up to here were delivered before it joined the others
  bool is_new_ = false;  // it begins before the next change, and has not asked yet
  api::TakeBatch done_;
  Lifetime lifetime_;
};

void FeedHub::Watcher::next(api::TakeBatch done) {
  FLUX_CHECK(done_ == nullptr);
  done_ = std::move(done);
  const bool is_first = std::exchange(is_new_, false) && tail_->end() > tail_->first();
  if (is_first && !tail_->is_reading()) {
    FLUX_PROBE("a new watcher of a feed finds that no other one has asked for a while");
    own_reader_ = tail_->open({}, prefix_);
  } else if (is_first) {
    // Others read the feed already. So its place is known, and the caller can go on at once.
    const api::FeedBatch& last = tail_->find(tail_->end() - 1)->batch;
    resolved_ = last.resolved;
    return loop_.post(lifetime_.guard([this, timeline = last.timeline] {
      const api::FeedBatch place{
          .status = {}, .changes = {}, .memory = nullptr, .resolved = resolved_, .timeline = timeline};
      std::exchange(done_, nullptr)(place);
    }));
  }
  if (own_reader_ == nullptr && place_ < tail_->first()) {
    FLUX_PROBE("a watcher of a feed is too slow to share its reader");
    own_reader_ = tail_->open(resolved_, prefix_);
  }
  if (own_reader_ != nullptr) return own_reader_->next([this](const api::FeedBatch& batch) { take_own(batch); });
  place_ < tail_->end() ? wake() : tail_->wait(number_, this);
}

void FeedHub::Watcher::take_own(const api::FeedBatch& batch) {
  resolved_ = batch.resolved;
  // All changes of the batches before its place have been delivered.
  for (place_ = tail_->first(); place_ < tail_->end(); ++place_) {
    if (tail_->find(place_)->newest > resolved_) break;
  }
  const bool is_complete = resolved_ >= std::max(tail_->begin(), own_reader_->begin());
  const bool has_caught_up = resolved_ > apart_through_ && place_ > tail_->first() && is_complete && batch.status.ok();
  if (has_caught_up) {
    FLUX_PROBE("a watcher of a feed has caught up with the others");
    // This runs inside a callback of the reader.
    loop_.post([former = std::move(own_reader_)]() mutable { former.reset(); });
    seen_ = resolved_;
  }
  std::exchange(done_, nullptr)(batch);
}

void FeedHub::Watcher::take_shared() {
  const Tail::Entry* const entry = tail_->find(place_);
  if (entry == nullptr) return next(std::exchange(done_, nullptr));  // forgotten meanwhile
  if (seen_ == resolved_ && has_expiry_at(entry->batch, seen_)) {
    FLUX_PROBE("a watcher of a feed has resolved the version of a shared expiry");
    own_reader_ = tail_->open(resolved_, prefix_);
    apart_through_ = seen_;
    return next(std::exchange(done_, nullptr));
  }
  ++place_;
  resolved_ = std::max(resolved_, entry->batch.resolved);
  if (entry->batch.status.ok() && has_large_edit_outside(entry->batch, prefix_)) {
    own_reader_ = tail_->open(resolved_, prefix_);
    apart_through_ = Version(UINT64_MAX);
  }
  if (entry->batch.resolved >= seen_ && entry->batch.changes.empty()) {
    return std::exchange(done_, nullptr)(entry->batch);
  }
  api::FeedBatch rest = entry->batch;
  std::erase_if(rest.changes, [this](const api::Change& change) { return change.version <= seen_; });
  rest.resolved = resolved_;
  std::exchange(done_, nullptr)(rest);
}

void FeedHub::Tail::add(const api::FeedBatch& batch) {
  is_reading_ = false;
  size_t bytes = sizeof(Entry) + batch.changes.size() * sizeof(api::Change);
  Version newest = entries_.empty() ? batch.resolved : std::max(entries_.back().newest, batch.resolved);
  for (const api::Change& change : batch.changes) {
    bytes += change.key.size() + change.value.size() + change.edits.size() + change.steps.size() +
             (change.old_value ? change.old_value->size() : 0);
    newest = std::max(newest, change.version);
  }
  entries_.push_back({.batch = batch, .newest = newest, .bytes = bytes});
  bytes_ += bytes;
  while (entries_.size() > 1 && bytes_ > hub_.bytes_max_) {
    bytes_ -= entries_.front().bytes;
    entries_.pop_front();
    ++first_;
  }
  const std::shared_ptr<Tail> self = shared_from_this();
  for (const auto& [number, watcher] : std::exchange(waiting_, {})) watcher->wake();
}

FeedHub::FeedHub(env::Loop& loop, api::KvService& kv, Groups groups, size_t bytes_max)
    : loop_(loop), kv_(kv), groups_(std::move(groups)), bytes_max_(bytes_max) {}

FeedHub::~FeedHub() = default;

std::unique_ptr<FeedReader> FeedHub::open(api::KeyspaceRef keyspace, std::optional<Version> after, Version until,
                                          std::string_view prefix) {
  return std::make_unique<FeedReader>(
      loop_, kv_, [this, keyspace] { return groups_(keyspace); },
      FeedReader::Options{.keyspace = keyspace, .after = after, .until = until, .prefix = std::string(prefix)});
}

std::unique_ptr<api::FeedStream> FeedHub::read(api::KeyspaceRef keyspace, Version after, Version until) {
  return watch_prefix(keyspace, after, until, {});
}

std::unique_ptr<api::FeedStream> FeedHub::watch_keys(api::KeyspaceRef keyspace) {
  return api::with_gaps_between_timelines(std::make_unique<FeedReader>(
      loop_, kv_, [this, keyspace] { return groups_(keyspace); },
      FeedReader::Options{.keyspace = keyspace, .after = {}, .keys_only = true}));
}

std::unique_ptr<api::FeedStream> FeedHub::watch(api::KeyspaceRef keyspace, std::optional<Version> after) {
  return watch_prefix(keyspace, after, std::nullopt, {});
}

std::unique_ptr<api::FeedStream> FeedHub::watch_prefix(api::KeyspaceRef keyspace, std::optional<Version> after,
                                                       std::optional<Version> until, std::string_view prefix) {
  if (after && until) return api::with_gaps_between_timelines(open(keyspace, after, *until, prefix));
  std::erase_if(tails_, [](const auto& each) { return each.second.expired(); });
  std::weak_ptr<Tail>& known = tails_[keyspace.id];
  std::shared_ptr<Tail> tail = known.lock();
  if (tail == nullptr) known = tail = std::make_shared<Tail>(*this, keyspace);
  return api::with_gaps_between_timelines(std::make_unique<Watcher>(loop_, std::move(tail), after, prefix));
}

}  // namespace flux::client
