#include "engine/rocksdb/rocks_engine.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <utility>

#include "engine/rocksdb/compactor.h"
#include "engine/snapshot_file.h"

namespace flux::engine {
namespace {

using Found = Batch::Found;

// Records that are read are copied into the open layer up to this size, and so many bytes of them at once.
constexpr size_t kCopiedValueBytesMax = 4_KiB;
constexpr size_t kCopiedBytesAtOnceMax = 256_KiB;
// While room is short, only one of so many reads is copied. So keys that are read once rarely push out the others.
constexpr uint64_t kReadsForCopy = 8;
// The files may be full of values that are erased.
constexpr size_t kAssumedBytesMax = 1_MiB;
// A layer that has erased much is sealed after this time. Only then is disk space freed, and walks get fast again.
constexpr std::chrono::seconds kErasedMuchPause{1};

// Keeps the snapshot that it reads.
class OwningIterator final : public Iterator {
 public:
  OwningIterator(std::unique_ptr<Snapshot> state, std::unique_ptr<Iterator> it)
      : state_(std::move(state)), it_(std::move(it)) {}
  bool valid() const override { return it_->valid(); }
  void next() override { it_->next(); }
  std::string_view key() const override { return it_->key(); }
  std::string_view value() const override { return it_->value(); }
  Status status() const override { return it_->status(); }

 private:
  const std::unique_ptr<Snapshot> state_;
  const std::unique_ptr<Iterator> it_;
};

bool is_all_data(Family family, std::string_view low, std::string_view high) {
  return family == Family::kData && low.empty() && high.empty();
}

}  // namespace

RocksEngine::RocksEngine(LayerHost& host, GroupId group, uint64_t hash_seed)
    : host_(host),
      budget_(host.budget()),
      stored_(host.stored(group)),
      hash_seed_(hash_seed),
      open_(std::make_shared<Layer>(budget_, hash_seed)),
      fetcher_(stored_, host) {
  budget_.add_groups(1);
}

Result<std::unique_ptr<Engine>> RocksEngine::open(LayerHost& host, GroupId group, uint64_t hash_seed) {
  std::unique_ptr<RocksEngine> engine(new RocksEngine(host, group, hash_seed));
  FLUX_RETURN_IF_ERROR(host.writer().wait(group));  // for what an earlier engine of the group has left
  FLUX_TRY(engine->count_, engine->stored_->open());
  if (engine->count_ > 0) {
    const uint64_t average = engine->approximate_bytes(Family::kData, {}, {}) / engine->count_;
    engine->fetcher_.assume_size(std::min<uint64_t>(average, kAssumedBytesMax));
  }
  return std::unique_ptr<Engine>(std::move(engine));
}

RocksEngine::~RocksEngine() {
  seal_open();
  drop_saved(true);
  budget_.add_groups(-1);
  host_.engine_closed(stored_->id());
}

// --- Reading ---------------------------------------------------------------------------------------------------------

Found RocksEngine::find_below_open(Family family, std::string_view key, PinnedValue& value) {
  for (const std::shared_ptr<Layer>& layer : sealed_) {
    if (const Found found = layer->find(family, key, value); found != Found::kNothing) return found;
  }
  return family == Family::kData ? fetcher_.find(key, value) : Found::kNothing;
}

Result<bool> RocksEngine::get(Family family, std::string_view key, PinnedValue& value) {
  Found found = open_->find(family, key, value);
  if (found == Found::kNothing) found = find_below_open(family, key, value);
  if (found == Found::kNothing) return stored_->get(family, key, value);
  // Otherwise a queue that meets a cold page now and then would have each of its commands rehearsed.
  constexpr uint64_t kHitsAtOnce = 64;
  if (family == Family::kParts && ++part_hits_ % kHitsAtOnce == 0) stored_->note_hits(family, kHitsAtOnce);
  return found == Found::kPut;
}

void RocksEngine::prefetch(Family family, std::span<const std::string_view> keys) { open_->prefetch(family, keys); }

Found RocksEngine::find_in_memory(std::string_view key, PinnedValue& value) {
  const Found found = open_->find(Family::kData, key, value);
  return found != Found::kNothing ? found : find_below_open(Family::kData, key, value);
}

bool RocksEngine::fetch(std::span<const std::string_view> keys, std::vector<Rehearsal> rehearsals,
                        absl::AnyInvocable<void()> done) {
  constexpr size_t kWindow = 16;
  std::vector<std::string_view> missing;
  PinnedValue value;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (i % kWindow == 0 && i + 1 < keys.size())
      prefetch(Family::kData, keys.subspan(i, std::min(kWindow, keys.size() - i)));
    const Found found = find_in_memory(keys[i], value);
    found == Found::kNothing ? missing.push_back(keys[i]) : fetcher_.note_size(found == Found::kPut ? value.size() : 0);
  }
  std::vector<absl::AnyInvocable<void()>> others;
  others.reserve(rehearsals.size());
  for (Rehearsal& each : rehearsals)
    others.emplace_back(
        [rehearse = std::move(each), now = state(StoredGroup::Use::kWalk)]() mutable { rehearse(*now); });
  return fetcher_.fetch(missing, std::move(others), std::move(done));
}

Status RocksEngine::multi_get(std::span<Lookup> lookups, size_t bytes_max) {
  missing_.clear();
  size_t bytes = 0;
  std::array<std::string_view, 16> keys;
  for (size_t begin = 0; begin < lookups.size(); begin += keys.size()) {
    const std::span<Lookup> some = lookups.subspan(begin, std::min(keys.size(), lookups.size() - begin));
    std::ranges::transform(some, keys.begin(), &Lookup::key);
    if (some.size() > 1) prefetch(some.front().family, std::span(keys).first(some.size()));
    for (Lookup& lookup : some) {
      Found found = open_->find(lookup.family, lookup.key, lookup.value);
      if (found == Found::kNothing) {
        found = find_below_open(lookup.family, lookup.key, lookup.value);
        if (found == Found::kPut) note_read(lookup);
        if (found == Found::kNothing) missing_.push_back(&lookup);
      }
      lookup.found = found == Found::kPut;
      if (lookup.found) bytes += lookup.value.size();
    }
  }
  if (bytes > bytes_max) return values_too_large(bytes_max);
  if (missing_.empty()) return {};
  const Status status = stored_->multi_get(missing_, bytes_max - bytes);
  if (!status.ok()) return status.code() == ErrorCode::kTooLarge ? values_too_large(bytes_max) : status;
  for (const Lookup* const lookup : missing_) {
    if (lookup->found) note_read(*lookup);
  }
  return {};
}

void RocksEngine::note_read(const Lookup& lookup) {
  if (lookup.value.size() > kCopiedValueBytesMax || lookup.key.size() > kKeyBytesMax) return;
  if (read_.bytes() >= kCopiedBytesAtOnceMax || !budget_.has_room()) return;
  if (budget_.has_much_room() || ++reads_ % kReadsForCopy == 0)
    read_.put(lookup.family, lookup.key, lookup.value.view());
}

std::unique_ptr<Snapshot> RocksEngine::state(StoredGroup::Use use) const {
  // The layers are chosen before RocksDB's state is taken. If one is saved in between, both have its changes.
  const auto saved = std::ranges::find_if(
      sealed_, [](const auto& layer) { return layer->has_changes() && layer->stage() == LayerStage::kSaved; });
  std::unique_ptr<Snapshot> state = stored_->snapshot(use);
  for (auto it = std::make_reverse_iterator(saved); it != sealed_.rend(); ++it) {
    if ((*it)->has_changes()) state = (*it)->changes().on_top_of(std::move(state));
  }
  return open_->has_changes() ? open_->changes().on_top_of(std::move(state)) : std::move(state);
}

std::unique_ptr<Iterator> RocksEngine::iterate(Family family, std::string_view low, std::string_view high) {
  std::unique_ptr<Snapshot> now = state(StoredGroup::Use::kWalk);
  std::unique_ptr<Iterator> it = now->iterate(family, low, high);
  return std::make_unique<OwningIterator>(std::move(now), std::move(it));
}

std::unique_ptr<Iterator> RocksEngine::iterate_backward(Family family, std::string_view low, std::string_view high) {
  std::unique_ptr<Snapshot> now = state(StoredGroup::Use::kWalk);
  std::unique_ptr<Iterator> it = now->iterate_backward(family, low, high);
  return std::make_unique<OwningIterator>(std::move(now), std::move(it));
}

Result<uint64_t> RocksEngine::count_range(Family family, std::string_view low, std::string_view high) const {
  if (is_all_data(family, low, high)) return count_;
  const std::unique_ptr<Snapshot> now = state(StoredGroup::Use::kCopy);
  const std::unique_ptr<Iterator> it = now->iterate(family, low, high);
  uint64_t keys = 0;
  for (; it->valid(); it->next()) ++keys;
  FLUX_RETURN_IF_ERROR(it->status());
  return keys;
}

template <typename Measure>
uint64_t RocksEngine::estimate(Family family, std::string_view low, std::string_view high, Measure measure) const {
  uint64_t sum = measure(open_->changed());
  if (open_->hides(family, low, high)) return sum;
  for (const std::shared_ptr<Layer>& layer : sealed_) {
    if (layer->stage() == LayerStage::kSaved) continue;
    sum += measure(layer->changed());
    if (layer->hides(family, low, high)) return sum;
  }
  return sum + measure(*stored_);
}

uint64_t RocksEngine::approximate_count(Family family, std::string_view low, std::string_view high) const {
  if (is_all_data(family, low, high)) return count_;
  const uint64_t keys =
      estimate(family, low, high, [&](const auto& part) { return part.approximate_count(family, low, high); });
  return family == Family::kData ? std::min(keys, count_) : keys;
}

uint64_t RocksEngine::approximate_bytes(Family family, std::string_view low, std::string_view high) const {
  return estimate(family, low, high, [&](const auto& part) { return part.approximate_bytes(family, low, high); });
}

// --- Writing ---------------------------------------------------------------------------------------------------------

Status RocksEngine::check_writable() const {
  if (host_.is_read_only()) return {ErrorCode::kUnsupported, "RocksDB is open only for reading"};
  return failure_.ok() ? host_.writer().failure() : failure_;
}

Status RocksEngine::write(Batch&& batch) {
  FLUX_RETURN_IF_ERROR(write_part(std::move(batch)));
  is_whole_ = true;
  maintain();
  return {};
}

Status RocksEngine::write_part(Batch&& batch) {
  FLUX_RETURN_IF_ERROR(check_writable());
  FLUX_RETURN_IF_ERROR(check_key_sizes(batch));
  is_whole_ = is_whole_ && batch.empty();
  for (size_t i = 0; i < batch.size() && failure_.ok(); ++i) {
    const Batch::Change change = batch.change(i);
    failure_ = change.kind == Batch::Kind::kEraseRange ? erase_range(change) : change_key(change);
  }
  return failure_;
}

bool RocksEngine::put_now(Family family, std::string_view key, std::string_view value, Existed existed) {
  const bool is_data = family == Family::kData;
  if (key.size() > kKeyBytesMax || (is_data && existed == Existed::kUnknown))
    return false;  // write() can report errors
  is_whole_ = false;
  open_->put(family, key, value);
  if (is_data) fetcher_.note_size(value.size());
  if (is_data && existed == Existed::kNo) ++count_;
  return true;
}

Status RocksEngine::change_key(const Batch::Change& change) {
  if (change.key.size() > kKeyBytesMax) return {};  // an erasure of a key that cannot exist
  const bool puts = change.kind == Batch::Kind::kPut;
  if (change.family == Family::kData) {
    bool existed = change.existed == Existed::kYes;
    if (PinnedValue value; change.existed == Existed::kUnknown) {
      FLUX_TRY(existed, get(change.family, change.key, value));
    }
    if (puts) fetcher_.note_size(change.value.size());
    count_ = count_ + (puts ? 1 : 0) - (existed ? 1 : 0);
  }
  puts ? open_->put(change.family, change.key, change.value) : open_->erase(change.family, change.key);
  // A few keys may have been large.
  if (!puts && count_ == 0 && change.family == Family::kData && !erased_much_at_) erased_much_at_ = host_.now();
  return {};
}

Status RocksEngine::erase_range(const Batch::Change& change) {
  const Family family = change.family;
  const std::string_view low = change.key, high = change.value;
  if (!high.empty() && high <= low) return {};
  if (family == Family::kData) {
    FLUX_TRY(const uint64_t erased, change.keys ? Result<uint64_t>(*change.keys) : count_range(family, low, high));
    count_ -= erased;
  }
  if (!erased_much_at_ && approximate_bytes(family, low, high) >= kErasedBytesMany) erased_much_at_ = host_.now();
  open_->erase_range(family, low, high);
  return {};
}

Status RocksEngine::clear() {
  return replace(0, [this] { return stored_->clear(); });
}

Status RocksEngine::load(SnapshotReader& reader) {
  FLUX_RETURN_IF_ERROR(reader.verify());
  return replace(reader.info().records[static_cast<size_t>(Family::kData)], [&] { return stored_->load(reader); });
}

Status RocksEngine::replace(uint64_t count, absl::FunctionRef<Status()> change) {
  FLUX_RETURN_IF_ERROR(host_.writer().wait(stored_->id()));
  sealed_.clear();
  fetcher_.forget();
  open_ = std::make_shared<Layer>(budget_, hash_seed_);
  read_.clear();
  erased_much_at_.reset();
  is_whole_ = true;
  failure_ = change();
  count_ = failure_.ok() ? count : 0;
  return failure_;
}

// --- Layers ----------------------------------------------------------------------------------------------------------

bool RocksEngine::is_behind() const {
  const uint64_t bytes = open_->measured_bytes();
  // After a failure the next write must come, to report it.
  if (!budget_.is_full(bytes) || budget_.may_seal() || !host_.writer().failure().ok()) return false;
  // Waiting does not free a disk, but a deletion later in the log may.
  return !host_.writer().lacks_space() || budget_.is_exhausted();
}

void RocksEngine::maintain() {
  if (!read_.empty()) open_->keep_copies(std::exchange(read_, {}));
  fetcher_.drop_old();
  const uint64_t bytes = open_->measure();
  if (!erased_much_at_ && open_->erasures() >= kErasedKeysMany) erased_much_at_ = host_.now();
  const bool is_due = budget_.is_full(bytes) || (erased_much_at_ && host_.now() - *erased_much_at_ >= kErasedMuchPause);
  if (is_due && (budget_.may_seal() || !open_->has_changes())) seal_open();
  if (host_.writer().lacks_space() && is_whole_ && failure_.ok() && open_->has_changes())
    unsaved_->offer(*open_, count_);
  drop_saved(false);
}

// Without space, each call would add a layer to those that wait, and make room for as many changes again.
void RocksEngine::seal() {
  if (!host_.writer().lacks_space()) seal_open();
}

void RocksEngine::seal_open() {
  if (!is_whole_ || !failure_.ok() || (open_->measure() == 0 && !open_->has_changes())) return;
  read_.clear();  // the layer's changes may be newer
  erased_much_at_.reset();
  const std::shared_ptr<Layer> layer = std::exchange(open_, std::make_shared<Layer>(budget_, hash_seed_));
  sealed_.push_front(layer);
  if (!layer->has_changes()) return layer->set_stage(LayerStage::kSaved);
  unsaved_->add(layer, count_);
  host_.writer().submit(stored_->id(), [stored = stored_, unsaved = unsaved_] { return unsaved->save_next(*stored); });
}

// The oldest layer goes first: without a newer one, its records would be out of date.
void RocksEngine::drop_saved(bool all) {
  while (!sealed_.empty() && sealed_.back()->stage() == LayerStage::kSaved &&
         (all || sealed_.size() > 1 || !budget_.has_room())) {
    if (sealed_.back()->has_changes()) fetcher_.forget();
    // Freeing a large layer takes too long for a loop.
    host_.writer().submit(stored_->id(), [layer = std::move(sealed_.back())] { return Status(); });
    sealed_.pop_back();
  }
}

}  // namespace flux::engine
