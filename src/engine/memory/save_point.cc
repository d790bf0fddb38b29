#include "engine/memory/save_point.h"

#include <algorithm>
#include <utility>

#include "base/portion.h"
#include "base/probe.h"
#include "engine/memory/table_iterator.h"

namespace flux::engine {
namespace {

// Each thread holds the mutex for at most so many old values.
constexpr size_t kOldValuesAtOnce = 4'096;

// The smallest key of a bucket. Empty behind the last one. REQUIRES: number > 0.
std::string first_key_of_bucket(uint32_t number) {
  if (number == kBucketCount) return {};
  std::string key(1, static_cast<char>(number >> 8));
  if ((number & 0xFF) != 0) key.push_back(static_cast<char>(number & 0xFF));
  return key;
}

}  // namespace

class SavePoint::Pass final : public Iterator {
 public:
  Pass(SavePoint& point, Family family) : point_(point), family_(family) { settle(); }

  bool valid() const override { return place_ < records_.size(); }
  void next() override { ++place_, settle(); }
  std::string_view key() const override { return records_[place_].key; }
  std::string_view value() const override { return records_[place_].value; }
  Status status() const override { return {}; }

 private:
  void settle() {
    while (!valid()) {
      records_.clear(), place_ = 0, stretch_ = {}, old_values_.clear();
      if (!point_.take_next(family_, stretch_, old_values_)) return;
      load_records();
    }
  }

  void load_records() {
    if (stretch_.leaf) records_ = stretch_.leaf->records();
    std::erase_if(records_, [&](const Leaf::Record& record) {
      const auto key_of = [](const auto& each) { return std::string_view(each.first); };
      return !is_within(record.key, stretch_.low, stretch_.high) ||
             std::ranges::binary_search(old_values_, record.key, {}, key_of);
    });
    for (const auto& [key, value] : old_values_) {
      if (value) records_.push_back({key, *value});
    }
    std::ranges::sort(records_, {}, &Leaf::Record::key);
  }

  SavePoint& point_;
  const Family family_;
  Stretch stretch_;
  OldValues old_values_;
  std::vector<Leaf::Record> records_;  // ascending; they point into those two
  size_t place_ = 0;
};

class SavePoint::Source final : public SnapshotSource {
 public:
  explicit Source(std::shared_ptr<SavePoint> point) : point_(std::move(point)) {}
  ~Source() override { point_->drop_all(); }
  std::unique_ptr<Iterator> all_of(Family family) const override { return std::make_unique<Pass>(*point_, family); }

 private:
  const std::shared_ptr<SavePoint> point_;
};

SavePoint::SavePoint(const std::vector<Table>& tables, std::shared_ptr<MemoryMeter> of_tables,
                     std::shared_ptr<MemoryMeter> kept)
    : tables_(tables), of_tables_(std::move(of_tables)), kept_(std::move(kept)) {}

std::unique_ptr<SnapshotSource> SavePoint::source_of(std::shared_ptr<SavePoint> point) {
  return std::make_unique<Source>(std::move(point));
}

size_t SavePoint::bytes_of(const std::string& key, const OldValue& value) {
  constexpr size_t kEntryBytes = 112;  // its place in the map, and the allocator's rounding
  return kEntryBytes + key.size() + (value ? value->size() : 0);
}

const Root& SavePoint::root_of(Family family) const {
  const Cow<Root>& frozen = families_[static_cast<size_t>(family)].frozen;
  return frozen ? *frozen : *tables_[static_cast<size_t>(family)].root();
}

void SavePoint::keep(Family family, std::string_view key) {
  OfFamily& own = families_[static_cast<size_t>(family)];
  if (is_in_hand(family, key)) return count_in_hand(family, key);
  if (!own.watches(key)) return;
  const auto [place, is_new] = own.old_values.try_emplace(std::string(key));
  if (!is_new) return;
  if (std::string_view value; tables_[static_cast<size_t>(family)].get(key, value)) place->second.emplace(value);
  kept_->add(bytes_of(place->first, place->second));
}

bool SavePoint::is_in_hand(Family family, std::string_view key) const {
  const std::optional<std::string>& end = families_[static_cast<size_t>(family)].unread_from;
  return in_hand_.family == family && key >= in_hand_.low && (!end || key < *end);
}

// The leaf of the pass has the old value, so no copy is needed.
void SavePoint::count_in_hand(Family family, std::string_view key) {
  const auto [place, is_new] = in_hand_.changed_keys.emplace(key);
  if (!is_new) return;
  size_t bytes = bytes_of(*place, std::nullopt);
  if (std::string_view value; tables_[static_cast<size_t>(family)].get(key, value)) bytes += value.size();
  in_hand_.kept_bytes += bytes;
  kept_->add(bytes);
}

void SavePoint::keep_range(Family family, std::string_view low, std::string_view high) {
  OfFamily& own = families_[static_cast<size_t>(family)];
  if (own.frozen || !own.unread_from) return;
  size_t records_left = portion(kOldValuesAtOnce, 4), bytes = 0;
  TableWalk walk(root_of(family));
  for (walk.seek(std::max<std::string_view>(low, *own.unread_from)); walk.valid(); walk.next()) {
    if (!is_within(walk.record().key, low, high)) return;
    if (records_left-- == 0 || (bytes += walk.record().value.size()) > 4_MiB) {
      FLUX_PROBE("a long range is erased while a snapshot is saved");
      return keep_leaves(family, std::string(walk.record().key), high);
    }
    keep(family, walk.record().key);
  }
}

void SavePoint::keep_leaves(Family family, std::string low, std::string_view high) {
  OfFamily& own = families_[static_cast<size_t>(family)];
  do {
    Stretch stretch = stretch_from(family, std::move(low));
    if (!high.empty() && is_within(high, {}, stretch.high)) stretch.high = high;
    low = stretch.high;
    if (own.erased_at(stretch.low) == nullptr) own.erased.emplace(std::string(stretch.low), std::move(stretch));
  } while (!low.empty() && is_within(low, {}, high));
}

const SavePoint::Stretch* SavePoint::OfFamily::erased_at(std::string_view key) const {
  const auto after = erased.upper_bound(key);
  if (after == erased.begin()) return nullptr;
  const Stretch& before = std::prev(after)->second;
  return is_within(key, before.low, before.high) ? &before : nullptr;
}

SavePoint::Stretch SavePoint::stretch_from(Family family, std::string low) const {
  const OfFamily& own = families_[static_cast<size_t>(family)];
  if (const Stretch* const erased = own.erased_at(low)) return {std::move(low), erased->high, erased->leaf};
  Stretch stretch{.low = std::move(low), .high = {}, .leaf = {}};
  const Root& root = root_of(family);
  const uint32_t first = bucket_number(stretch.low);
  uint32_t number = first;
  while (number < kBucketCount && root.bucket(number) == nullptr)
    number = root.pages[number >> 8] ? number + 1 : (number | 0xFF) + 1;
  if (number < kBucketCount) {
    const Bucket& bucket = *root.bucket(number);
    const size_t i = number == first ? bucket.leaf_of(stretch.low) : 0;
    stretch.leaf = bucket.leaf(i);
    stretch.high = i + 1 < bucket.size() ? std::string(bucket.low(i + 1)) : first_key_of_bucket(number + 1);
  }
  const auto next = own.erased.upper_bound(stretch.low);
  if (next != own.erased.end() && is_within(next->first, {}, stretch.high)) stretch.high = next->first;
  return stretch;
}

void SavePoint::freeze() {
  for (size_t i = 0; i < kFamilyCount; ++i) {
    if (!families_[i].frozen && families_[i].unread_from) families_[i].frozen = tables_[i].root();
  }
}

bool SavePoint::take_next(Family family, Stretch& stretch, OldValues& old_values) {
  OfFamily& own = families_[static_cast<size_t>(family)];
  Cow<Root> read_through;  // is freed without the mutex
  const std::lock_guard lock(mutex_);
  kept_->subtract(std::exchange(in_hand_, {}).kept_bytes);
  if (!own.unread_from) return false;
  stretch = stretch_from(family, *own.unread_from);
  in_hand_.family = family;
  in_hand_.low = stretch.low;
  auto end = own.old_values.begin();
  for (; end != own.old_values.end() && is_within(end->first, {}, stretch.high); ++end) {
    if (old_values.size() == portion(kOldValuesAtOnce, 4)) {
      stretch.high = end->first;
      break;
    }
    in_hand_.kept_bytes += bytes_of(end->first, end->second);
    old_values.emplace_back(end->first, std::move(end->second));
  }
  own.old_values.erase(own.old_values.begin(), end);
  // `stretch` holds the leaf, so it is not freed under the mutex.
  if (const Stretch* const erased = own.erased_at(stretch.low); erased != nullptr && erased->high == stretch.high)
    own.erased.erase(own.erased.begin());
  own.unread_from = stretch.high.empty() ? std::nullopt : std::optional(stretch.high);
  if (!own.unread_from) read_through = std::exchange(own.frozen, {});
  return true;
}

void SavePoint::drop_all() {
  std::array<OfFamily, kFamilyCount> dropped;
  for (OfFamily& each : dropped) each.unread_from.reset();
  std::unique_lock lock(mutex_);
  families_.swap(dropped);
  kept_->subtract(std::exchange(in_hand_, {}).kept_bytes);
  lock.unlock();
  for (const OfFamily& each : dropped) {
    for (const auto& [key, value] : each.old_values) kept_->subtract(bytes_of(key, value));
  }
  has_ended_ = true;
}

}  // namespace flux::engine
