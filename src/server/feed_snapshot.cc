#include "server/feed_snapshot.h"

#include <algorithm>
#include <map>
#include <utility>

#include "api/elements.h"
#include "api/limits.h"
#include "base/lifetime.h"
#include "base/probe.h"
#include "server/feed_snapshot_collections.h"
#include "server/listing.h"

namespace flux::server {
namespace {

class FeedWithSnapshot final : public api::FeedStream {
 public:
  FeedWithSnapshot(const LoopServices& services, api::KeyspaceRef keyspace, std::string prefix,
                   std::optional<Version> after, std::optional<api::KeysRead> keys_read,
                   std::optional<uint64_t> timeline)
      : services_(services),
        keyspace_(keyspace),
        prefix_(std::move(prefix)),
        state_(keys_read ? State::kReading
               : after   ? State::kFollowing
                         : State::kBeginning),
        at_(std::move(keys_read).value_or(api::KeysRead())),
        timeline_(timeline),
        feed_(watch(state_ == State::kReading ? at_.start : after)),
        collections_(*services.kv, keyspace),
        after_(after.value_or(Version())),
        told_timeline_(timeline) {}

  void next(api::TakeBatch done) override {
    FLUX_CHECK(done_ == nullptr);
    done_ = std::move(done);
    if (!collections_.is_done()) return read_collections();
    if (state_ == State::kReading) return read_page(std::make_shared<KeysPage>());
    feed_->next([this](const api::FeedBatch& batch) { take(batch); });
  }

 private:
  enum class State : uint8_t {
    kBeginning,  // the feed's place is not known yet
    kReading,    // the keys
    kFollowing,  // the changes
  };

  std::unique_ptr<api::FeedStream> watch(std::optional<Version> after) const {
    return api::with_gaps_between_timelines(services_.feeds->watch_prefix(keyspace_, after, std::nullopt, prefix_),
                                            timeline_);
  }

  void take(const api::FeedBatch& batch) {
    if (!batch.status.ok()) return give(batch);
    timeline_ = batch.timeline;
    if (state_ == State::kBeginning) {
      const Version start = std::max(batch.resolved, gap_);
      at_ = {.start = start, .newest = start, .cursor = {}};
      state_ = State::kReading;
      // The feed has passed this version in some groups. Those changes are needed, too.
      feed_ = watch(at_.start);
      return give({.status = {}, .changes = {}, .memory = nullptr, .resolved = {}, .keys_read = at_});
    }
    if (!batch.has_gap) return take_changes(batch);
    FLUX_PROBE("the keys are read anew after a gap in their feed");
    state_ = State::kBeginning;
    gap_ = batch.resolved;
    feed_ = watch(std::nullopt);
    give({.status = {}, .changes = {}, .memory = nullptr, .resolved = {}, .has_gap = true});
  }

  // Passes changes on. The collections whose changes do not list their edits are read before the next batch.
  void take_changes(api::FeedBatch batch) {
    std::map<std::string_view, api::Change> unlisted;  // by key, with the key's last change
    for (const api::Change& change : batch.changes) {
      if (change.kind != api::ChangeKind::kSet || change.type == api::ValueType::kString) {
        unlisted.erase(change.key);
      } else if (unlisted.contains(change.key) || api::read_hash_change(change.edits).is_unlisted) {
        unlisted[change.key] = change;
      }
    }
    for (auto& [key, last] : unlisted) {
      last.previous = last.version;
      if (api::decoded_key(key).starts_with(prefix_)) collections_.add(last);
    }
    // A client that comes back before it has the elements must get these changes again.
    if (!collections_.is_done()) held_ = std::exchange(batch.resolved, after_);
    give(std::move(batch));
  }

  void read_collections() {
    collections_.next([this](const Status& status, const std::shared_ptr<KeysPage>& page) {
      if (!status.ok()) return give({.status = status, .changes = {}, .memory = nullptr, .resolved = {}});
      if (state_ == State::kReading) return give_keys(page);
      const Version resolved = collections_.is_done() ? held_ : Version();
      give({.status = {}, .changes = std::move(page->keys), .memory = page, .resolved = resolved});
    });
  }

  void read_page(const std::shared_ptr<KeysPage>& page) {
    const ListRequest request{.keyspace = keyspace_,
                              .level = {.consistency = api::Consistency::kLinearizable, .after = {}},
                              .prefix = prefix_,
                              .range = api::keyspace_range(keyspace_),
                              .cursor = at_.cursor,
                              .keys_max = api::kScanKeysMax};
    list_page(
        *services_.kv, request,
        [this, alive = lifetime_.watch(), page](const api::Item& item, WallMillis) -> size_t {
          if (!*alive) return 0;
          at_.newest = std::max(at_.newest, item.version);
          // The feed brings the whole value of a string, but only the edits of a collection.
          const bool is_string = item.type == api::ValueType::kString;
          if (is_string && item.version > at_.start) return 0;
          const api::Change read{.kind = api::ChangeKind::kRead,
                                 .version = std::min(item.version, at_.start),
                                 .previous = at_.start,
                                 .deadline = item.deadline,
                                 .key = page->keep(api::encoded_key(keyspace_, item.key)),
                                 .value = page->keep(std::string(item.value)),
                                 .type = item.type,
                                 .omitted_bytes = item.omitted_bytes};
          is_string ? page->keys.push_back(read) : collections_.add(read);
          return item.key.size() + item.value.size();
        },
        lifetime_.guard([this, page](const Result<std::string>& cursor) { take_page(page, cursor); }));
  }

  void take_page(const std::shared_ptr<KeysPage>& page, const Result<std::string>& cursor) {
    if (!cursor.ok()) return give({.status = cursor.status(), .changes = {}, .memory = nullptr, .resolved = {}});
    at_.cursor = *cursor;
    give_keys(page);
  }

  void give_keys(const std::shared_ptr<KeysPage>& page) {
    // Another stream can go on from the cursor only when the client has the collections before it.
    if (!collections_.is_done())
      return give({.status = {}, .changes = std::move(page->keys), .memory = page, .resolved = {}});
    at_.newest = std::max(at_.newest, collections_.newest());
    at_.is_complete = at_.cursor.empty();
    if (at_.is_complete) state_ = State::kFollowing;
    give({.status = {}, .changes = std::move(page->keys), .memory = page, .resolved = at_.start, .keys_read = at_});
  }

  void give(api::FeedBatch batch) {
    const bool has_all_keys = state_ == State::kFollowing && batch.resolved >= at_.newest;
    batch.resolved = has_all_keys ? std::max(batch.resolved, told_) : told_;
    told_ = batch.resolved;
    // A client that comes back before it has the keys of a new timeline must be told of the gap again.
    if (has_all_keys) told_timeline_ = timeline_;
    batch.timeline = told_timeline_;
    if (batch.keys_read) batch.keys_read->timeline = timeline_;
    std::exchange(done_, nullptr)(batch);
  }

  const LoopServices& services_;
  const api::KeyspaceRef keyspace_;
  const std::string prefix_;
  State state_;
  api::KeysRead at_;                  // keys that have changed after its start are left out
  std::optional<uint64_t> timeline_;  // of the feed's last batch
  std::unique_ptr<api::FeedStream> feed_;
  CollectionReader collections_;
  const Version after_;                    // the client had all changes up to here when it came
  Version held_;                           // the feed's resolved version, while collections are read between changes
  Version told_;                           // the last resolved version that the client got
  std::optional<uint64_t> told_timeline_;  // with told_
  Version gap_;  // the keys that follow a gap must be later than what the client has seen before it
  api::TakeBatch done_;
  Lifetime lifetime_;
};

}  // namespace

std::unique_ptr<api::FeedStream> watch_with_snapshot(const LoopServices& services, api::KeyspaceRef keyspace,
                                                     std::string prefix, std::optional<Version> after,
                                                     std::optional<api::KeysRead> keys_read,
                                                     std::optional<uint64_t> timeline) {
  return std::make_unique<FeedWithSnapshot>(services, keyspace, std::move(prefix), after, std::move(keys_read),
                                            timeline);
}

}  // namespace flux::server
