#include "kv/batch_data.h"

#include <algorithm>
#include <array>

#include "api/limits.h"
#include "kv/collection_format.h"
#include "kv/record_format.h"

namespace flux::kv {
namespace {

constexpr uint64_t kFirstBytesAhead = 8_KiB;
constexpr uint64_t kBytesAheadFactor = 4;
// A collection is read in small pieces, until its rounds have cost about as much as all of it would, or are so many
// that a command is walking it.
constexpr uint64_t kBytesAheadMax = 128_KiB;
constexpr uint64_t kBytesLikeRound = 128_KiB;
constexpr uint32_t kRoundsOfPiecesMax = 12;
constexpr size_t kRepeatedMissesMin = 1'024;

// Comparing numbers is much faster than comparing keys, whose first bytes mostly differ: they have the slot.
void sort_and_join(std::vector<WantedKey>& keys) {
  using Head = std::pair<uint64_t, uint64_t>;
  std::vector<std::pair<Head, WantedKey*>> order;
  order.reserve(keys.size());
  for (WantedKey& each : keys) {
    std::array<char, sizeof(Head)> bytes{};
    each.key.copy(bytes.data(), bytes.size());
    const std::string_view head(bytes.data(), bytes.size());
    order.emplace_back(Head(read_u64_ordered(head.substr(0, 8)), read_u64_ordered(head.substr(8))), &each);
  }
  std::ranges::sort(order, [](const auto& a, const auto& b) {
    return a.first != b.first ? a.first < b.first : a.second->key < b.second->key;
  });
  std::vector<WantedKey> joined;
  joined.reserve(keys.size());
  for (const auto& [head, each] : order) {
    if (!joined.empty() && joined.back().key == each->key) {
      joined.back().needs_value = joined.back().needs_value || each->needs_value;
    } else {
      joined.push_back(std::move(*each));
    }
  }
  keys = std::move(joined);
}

}  // namespace

void BatchData::Ranges::add(api::KeyRange range) {
  if (range.start >= range.end) return;
  auto next = ends_.upper_bound(range.start);
  if (next != ends_.begin() && std::prev(next)->second >= range.start) range.start = (--next)->first;
  for (; next != ends_.end() && next->first <= range.end; next = ends_.erase(next)) {
    range.end = std::max(range.end, next->second);
  }
  ends_.emplace(std::move(range.start), std::move(range.end));
}

std::string_view BatchData::Ranges::first_outside(std::string_view key) const {
  const auto next = ends_.upper_bound(key);
  return next == ends_.begin() ? key : std::max<std::string_view>(key, std::prev(next)->second);
}

class BatchData::Cursor final : public engine::Iterator {
 public:
  // `is_new`: the batch has made the collection, so no group has parts of it.
  Cursor(const BatchData& data, bool is_of_parts, bool is_new, std::string_view low, std::string_view high)
      : data_(data),
        is_of_parts_(is_of_parts),
        table_(is_of_parts ? data.parts_ : data.records_),
        high_(high),
        end_(is_new ? high : std::min(high, table_.known.first_outside(low))),
        at_(table_.items.lower_bound(low)) {}

  // A caller who stops at the last fetched key has missed nothing, so the miss is noted only when he looks further.
  bool valid() const override {
    if (at_ != table_.items.end() && at_->first < end_) return true;
    if (end_ < high_ && status_.ok()) status_ = data_.miss(is_of_parts_, end_, high_);
    return false;
  }
  void next() override { ++at_; }
  std::string_view key() const override { return at_->first; }
  std::string_view value() const override { return at_->second; }
  Status status() const override { return status_; }

 private:
  const BatchData& data_;
  const bool is_of_parts_;
  const Table& table_;
  const std::string high_;
  const std::string end_;
  decltype(Table::items)::const_iterator at_;
  mutable Status status_;
};

Status BatchData::add(const Fetched& fetched) {
  for (const api::IndexDefinition& index : fetched.unique_indexes) unique_indexes_.try_emplace(index.id, index);
  for (const auto& [claim, keys] : fetched.holders) std::ranges::copy(keys, std::back_inserter(holders_[claim]));
  for (const Fetched::Key& each : fetched.keys) {
    const std::string key(each.key);
    for (const std::string& claim : each.claims) held_claims_.emplace(key, claim), bytes_ += key.size() + claim.size();
    const Known known{.lacks_value = each.lacks_value, .erased = each.erased};
    bytes_ += key.size();
    if (each.record) FLUX_RETURN_IF_ERROR(add_record(key, *each.record, known));
    Version& erased = keys_.try_emplace(key, known).first->second.erased;
    erased = std::max(erased, each.erased);  // answers may pass each other
  }
  for (const Fetched::Span& span : fetched.spans) {
    (span.is_of_parts ? parts_ : records_).known.add(span.range);
    for (const Fetched::Item& item : span.items) {
      if (!span.is_of_parts) {
        FLUX_RETURN_IF_ERROR(add_record(item.key, item.value, {.lacks_value = item.lacks_value}));
      } else if (parts_.items.emplace(item.key, item.value).second) {
        bytes_ += item.key.size() + item.value.size();
      }
    }
  }
  return {};
}

Status BatchData::add_record(const std::string& key, const std::string& bytes, Known known) {
  const auto [place, is_new] = keys_.try_emplace(key, known);
  if (!is_new && (known.lacks_value || !place->second.lacks_value)) return {};
  place->second.lacks_value = known.lacks_value;
  records_.items[key] = bytes;
  bytes_ += key.size() + bytes.size();
  FLUX_TRY(const Record record, read_record(bytes));
  if (!record.is_spread) return {};
  FLUX_TRY(const CollectionHead head, read_head(record));
  collections_.emplace(parts_prefix(key, record), Collection{key, head.bytes, kFirstBytesAhead});
  return {};
}

bool BatchData::need_key(std::string_view key, bool needs_value) const {
  const auto found = keys_.find(absl::string_view(key.data(), key.size()));
  if (found != keys_.end() ? !(needs_value && found->second.lacks_value) : records_.known.has(key)) return true;
  ++misses_.count;
  // A script may miss one key a million times.
  if (misses_.keys.size() >= kRepeatedMissesMin && misses_.keys.size() == misses_.keys.capacity()) {
    sort_and_join(misses_.keys);
    misses_.keys.reserve(8 * misses_.keys.size());
  }
  misses_.keys.push_back({std::string(key), needs_value});
  return false;
}

bool BatchData::need_lock(const api::KeyRange& range) const {
  if (locked_.first_outside(range.start) >= range.end) return true;
  ++misses_.count;
  if (std::ranges::find(misses_.ranges, range) == misses_.ranges.end()) misses_.ranges.push_back(range);
  return false;
}

const std::vector<std::string>* BatchData::need_holders(const std::string& claim, api::KeyspaceRef keyspace) const {
  if (const auto found = holders_.find(claim); found != holders_.end()) return &found->second;
  ++misses_.count;
  misses_.claims.emplace(claim, keyspace);
  return nullptr;
}

Version BatchData::erased_through(std::string_view key) const {
  const auto found = keys_.find(absl::string_view(key.data(), key.size()));
  return found != keys_.end() ? found->second.erased : Version(UINT64_MAX);
}

std::string_view BatchData::fetched_value(std::string_view key) const {
  const auto found = records_.items.find(key);
  if (found == records_.items.end()) return {};
  return read_record(found->second).value().value;  // add_record() has read it
}

std::string_view BatchData::fetched_part(std::string_view part_key) const {
  const auto found = parts_.items.find(part_key);
  return found != parts_.items.end() ? found->second : std::string_view();
}

BatchData::Collections::const_iterator BatchData::collection_of(std::string_view part_key) const {
  const auto next = collections_.upper_bound(part_key);
  const bool has_one = next != collections_.begin() && part_key.starts_with(std::prev(next)->first);
  return has_one ? std::prev(next) : collections_.end();
}

Status BatchData::miss(bool is_of_parts, std::string_view from, std::string_view high) const {
  ++misses_.count;
  Misses::Span span{.wanted = {is_of_parts, {std::string(from), std::string(high)}, record_bytes_ahead_}};
  if (is_of_parts) {
    const auto& [prefix, collection] = *collection_of(from);
    span.key = collection.key;
    span.wanted.range.end = api::after_prefix(prefix);
    span.wanted.bytes_max = collection.bytes_ahead;
    if (collection.bytes <= collection.bytes_ahead) {  // all of it
      span.wanted.range.start = parts_.known.first_outside(prefix);
      span.wanted.bytes_max = UINT64_MAX;
    }
  }
  misses_.spans.push_back(std::move(span));
  return {ErrorCode::kUnavailable, "the data is not fetched yet"};
}

bool BatchData::need_rest() const {
  for (const auto& [prefix, collection] : collections_) {
    if (!collection.is_wanted_whole) continue;
    const std::string_view rest = parts_.known.first_outside(prefix);
    if (rest.starts_with(prefix)) static_cast<void>(miss(true, rest, {}));
  }
  return misses_.count > 0;
}

Misses BatchData::take_misses() {
  Misses misses = std::exchange(misses_, {});
  sort_and_join(misses.keys);
  const auto start_of = [](const Misses::Span& span) { return std::tie(span.key, span.wanted.range.start); };
  std::ranges::sort(misses.spans, {}, start_of);
  misses.spans.erase(std::ranges::unique(misses.spans, {}, start_of).begin(), misses.spans.end());
  for (auto first = misses.spans.begin(); first != misses.spans.end();) {
    const auto end = std::find_if(first, misses.spans.end(), [&](const auto& each) { return each.key != first->key; });
    if (first->key.empty()) {
      record_bytes_ahead_ = std::min(record_bytes_ahead_ * kBytesAheadFactor, api::kFetchedBytesMax);
    } else {
      Collection& collection = collections_.at(collection_of(first->wanted.range.start)->first);
      // The misses of one collection share what it may read ahead.
      for (auto each = first; each != end; ++each) each->wanted.bytes_max /= static_cast<uint64_t>(end - first);
      collection.is_wanted_whole = collection.bytes <= collection.bytes_ahead;
      const bool fits = bytes_ + collection.bytes <= api::kFetchedBytesMax;
      const uint32_t rounds = ++collection.rounds;
      const bool pays = rounds > 1 && (rounds >= kRoundsOfPiecesMax || rounds * kBytesLikeRound >= collection.bytes);
      collection.bytes_ahead = collection.is_wanted_whole || (pays && fits)
                                   ? collection.bytes
                                   : std::min(collection.bytes_ahead * kBytesAheadFactor, kBytesAheadMax);
    }
    first = end;
  }
  return misses;
}

Result<bool> BatchData::get(engine::Family family, std::string_view key, std::string& value) const {
  if (family != engine::Family::kData && family != engine::Family::kParts) return false;
  const bool is_of_parts = family == engine::Family::kParts;
  const Table& table = is_of_parts ? parts_ : records_;
  if (const auto found = table.items.find(key); found != table.items.end()) return value = found->second, true;
  if (!is_of_parts) return need_key(key, false), false;  // only the command knows whether it needs the value
  if (table.known.has(key) || collection_of(key) == collections_.end()) return false;
  return miss(true, key, {});
}

std::unique_ptr<engine::Iterator> BatchData::iterate(engine::Family family, std::string_view low,
                                                     std::string_view high) const {
  FLUX_CHECK(!high.empty() && (family == engine::Family::kData || family == engine::Family::kParts));
  const bool is_of_parts = family == engine::Family::kParts;
  return std::make_unique<Cursor>(*this, is_of_parts, is_of_parts && collection_of(low) == collections_.end(), low,
                                  high);
}

std::unique_ptr<engine::Iterator> BatchData::iterate_backward(engine::Family, std::string_view,
                                                              std::string_view) const {
  FLUX_CHECK(false, "a draft never iterates backward");
  return nullptr;
}

}  // namespace flux::kv
