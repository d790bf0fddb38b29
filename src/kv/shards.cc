#include "kv/shards.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/codec.h"
#include "base/planted.h"
#include "base/probe.h"
#include "kv/draft.h"

namespace flux::kv {
namespace {

using engine::Family;

// One key of kSampleEvery operations is sampled, and the last kSampleKeys of them are kept, each cut to
// kSampleKeyBytes. That is enough to find the middle of the load.
constexpr uint64_t kSampleEvery = 16;
constexpr size_t kSampleKeys = 64;
constexpr size_t kSampleKeyBytes = 64;

std::string shard_key(ShardId shard) {
  std::string key(kShardPrefix);
  append_u64_ordered(key, shard.value());
  return key;
}

std::string migration_log_head_key(ShardId shard) {
  std::string key;
  append_u64_ordered(key, shard.value());
  return key;
}

Result<ShardInfo> decode_shard(ShardId shard, std::string_view bytes) {
  FLUX_TRY(ShardInfo info, read_fields<ShardInfo>(bytes, "a shard's record"));
  info.shard = shard;
  return info;
}

Status read_migration_log_head(engine::Engine& engine, ShardInfo& info) {
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine.get(Family::kChanges, migration_log_head_key(info.shard), value));
  if (!exists) return Status(ErrorCode::kCorruption, "a shard's migration log has no head");
  Decoder decoder(value.view());
  info.migration_log->epoch = Version(decoder.u64());
  info.migration_log->first = decoder.u64();
  info.migration_log->length = decoder.u64() - info.migration_log->first;
  return decoder.finish("the head of a migration log");
}

// The first eight bytes, filled up with zeros. If the words of two keys differ, the keys have the same order.
uint64_t first_word(std::string_view key) {
  uint64_t word = 0;
  if (key.size() >= sizeof(word)) return __builtin_bswap64(get_fixed_at<uint64_t>(key.data()));
  for (size_t i = 0; i < key.size(); ++i) word |= uint64_t{static_cast<uint8_t>(key[i])} << (56 - 8 * i);
  return word;
}

}  // namespace

std::string migration_log_key(ShardId shard, uint64_t sequence) {
  std::string key = migration_log_head_key(shard);
  append_u64_ordered(key, sequence);
  return key;
}

Result<MigrationLogRecord> read_migration_log_record(std::string_view bytes) {
  using Kind = MigrationLogRecord::Kind;
  const auto kind = static_cast<Kind>(Decoder(bytes).u8());
  if (kind < Kind::kKey || kind > Kind::kPrefix) {
    return Status(ErrorCode::kCorruption, "a record of a migration log has an unknown kind");
  }
  return MigrationLogRecord{.kind = kind, .key = bytes.substr(1)};
}

Status Shards::load(engine::Engine& engine) {
  config_num_ = {};
  table_.clear();
  index_borders();
  count_migration_log(-static_cast<int>(migration_logs_));
  changed_ = true;
  engine::PinnedValue value;
  FLUX_TRY(const bool exists, engine.get(Family::kMeta, kConfigKey, value));
  if (exists) {
    Decoder decoder(value.view());
    config_num_ = ConfigNum(decoder.u64());
    FLUX_RETURN_IF_ERROR(decoder.finish("the number of the configuration"));
  }
  auto it = engine.iterate(Family::kMeta, kShardPrefix, {});
  for (; it->valid() && it->key().starts_with(kShardPrefix); it->next()) {
    const std::string_view id = it->key().substr(kShardPrefix.size());
    if (id.size() != sizeof(uint64_t)) return Status(ErrorCode::kCorruption, "a shard's record has a malformed key");
    FLUX_TRY(ShardInfo info, decode_shard(ShardId(read_u64_ordered(id)), it->value()));
    table_.push_back(std::move(info));
  }
  FLUX_RETURN_IF_ERROR(it->status());
  std::sort(table_.begin(), table_.end(), [](const ShardInfo& a, const ShardInfo& b) { return a.start < b.start; });
  index_borders();
  for (size_t i = 0; i < table_.size(); ++i) {
    if (i > 0 && before_end(table_[i].start, table_[i - 1].end)) {
      return Status(ErrorCode::kCorruption,
                    fmt::format("the ranges of shards {} and {} overlap", table_[i - 1].shard, table_[i].shard));
    }
    if (!table_[i].migration_log) continue;
    count_migration_log(1);
    FLUX_RETURN_IF_ERROR(read_migration_log_head(engine, table_[i]));
  }
  return {};
}

const ShardInfo* Shards::find(ShardId shard) const {
  const auto it = std::find_if(table_.begin(), table_.end(), [&](const ShardInfo& s) { return s.shard == shard; });
  return it == table_.end() ? nullptr : &*it;
}

ShardInfo* Shards::mutable_find(ShardId shard) {
  const auto it = std::find_if(table_.begin(), table_.end(), [&](const ShardInfo& s) { return s.shard == shard; });
  FLUX_CHECK(it != table_.end(), "shard {}", shard);
  return &*it;
}

const ShardInfo* Shards::at(std::string_view encoded_key) const {
  if (start_words_.empty()) return nullptr;
  // Every read and write comes here, with keys that no branch predictor can guess. So the search has no branch.
  const uint64_t word = first_word(encoded_key);
  size_t place = 0;
  for (size_t left = start_words_.size(); left > 1; left -= left / 2) {
    place += start_words_[place + left / 2] <= word ? left / 2 : 0;
  }
  if (start_words_[place] >= word) {  // the first bytes do not decide
    const auto above = std::ranges::upper_bound(table_, encoded_key, std::less<std::string_view>(), &ShardInfo::start);
    if (above == table_.begin()) return nullptr;
    place = static_cast<size_t>(above - table_.begin()) - 1;
  }
  return word < end_words_[place] || before_end(encoded_key, table_[place].end) ? &table_[place] : nullptr;
}

void Shards::index_borders() {
  start_words_.resize(table_.size());
  std::ranges::transform(table_, start_words_.begin(), first_word, &ShardInfo::start);
  end_words_.resize(table_.size());
  std::ranges::transform(table_, end_words_.begin(), first_word, &ShardInfo::end);
}

bool Shards::serves(std::string_view encoded_key) const {
  const ShardInfo* const info = at(encoded_key);
  return info != nullptr && info->served();
}

bool Shards::serves(std::string_view low, std::string_view high) const {
  if (!before_end(low, high)) return true;  // the range is empty
  for (const ShardInfo* info = at(low);; ++info) {
    const bool follows = info != nullptr && info != table_.data() + table_.size() && info->start <= low;
    if (!follows || !info->served()) return false;
    if (info->end.empty() || (!high.empty() && high <= info->end)) return true;
    low = info->end;
  }
}

bool Shards::use(std::string_view encoded_key) {
  const ShardInfo* const info = at(encoded_key);
  if (info == nullptr || !info->served()) return false;
  const uint64_t operations = ++table_[static_cast<size_t>(info - table_.data())].operations;
  if (operations % kSampleEvery == 0) sample(info->shard, encoded_key);
  return true;
}

void Shards::sample(ShardId shard, std::string_view encoded_key) {
  if (samples_.size() > table_.size()) {
    std::erase_if(samples_, [&](const auto& each) { return find(each.first) == nullptr; });
  }
  Sample& sample = samples_[shard];
  if (sample.keys.size() < kSampleKeys) sample.keys.emplace_back();
  sample.keys[sample.next % kSampleKeys] = encoded_key.substr(0, kSampleKeyBytes);
  ++sample.next;
}

std::string Shards::busy_middle(ShardId shard) const {
  const auto found = samples_.find(shard);
  if (found == samples_.end() || found->second.keys.size() < kSampleKeys) return {};
  std::vector<std::string> keys = found->second.keys;
  const auto middle = keys.begin() + kSampleKeys / 2;
  std::nth_element(keys.begin(), middle, keys.end());
  return *middle;
}

bool Shards::settled() const {
  return std::all_of(table_.begin(), table_.end(), [](const ShardInfo& info) {
    return info.state == ShardState::kServing || info.state == ShardState::kStaged ||
           info.state == ShardState::kErasing;
  });
}

void Shards::put(Draft& draft, ShardInfo info) {
  changed_ = true;
  write(draft, info);
  const auto same =
      std::find_if(table_.begin(), table_.end(), [&](const ShardInfo& s) { return s.shard == info.shard; });
  if (same != table_.end()) {
    FLUX_CHECK(same->start == info.start);
    FLUX_CHECK(same->end == info.end);
    FLUX_CHECK(same->migration_log.has_value() == info.migration_log.has_value());
    *same = std::move(info);
    return;
  }
  const auto place = std::upper_bound(table_.begin(), table_.end(), info.start,
                                      [](std::string_view key, const ShardInfo& s) { return key < s.start; });
  table_.insert(place, std::move(info));
  index_borders();
}

void Shards::remove(Draft& draft, ShardId shard) {
  changed_ = true;
  ShardInfo& info = *mutable_find(shard);
  if (info.migration_log) forget_migration_log(draft, info);
  draft.erase_raw(Family::kMeta, shard_key(shard));
  table_.erase(table_.begin() + (&info - table_.data()));
  index_borders();
}

void Shards::set_config_num(Draft& draft, ConfigNum num) {
  changed_ = true;
  config_num_ = num;
  std::string value;
  Encoder(value).u64(num.value());
  draft.put_raw(Family::kMeta, kConfigKey, value);
}

void Shards::add(Draft& draft, ConfigNum num, std::vector<ShardInfo> added) {
  set_config_num(draft, num);
  if (added.empty()) return;
  const auto kept = std::ranges::lower_bound(table_, added.front().start, {}, &ShardInfo::start) - table_.begin();
  for (ShardInfo& info : added) write(draft, table_.emplace_back(std::move(info)));
  std::ranges::sort(table_.begin() + kept, table_.end(), {}, &ShardInfo::start);  // new keyspaces mostly come last
  index_borders();
}

void Shards::replace(Draft& draft, ConfigNum num, std::vector<ShardInfo> table) {
  set_config_num(draft, num);
  std::sort(table.begin(), table.end(), [](const ShardInfo& a, const ShardInfo& b) { return a.start < b.start; });
  std::map<ShardId, ShardInfo> old;
  for (ShardInfo& before : table_) old.emplace(before.shard, std::move(before));
  table_ = std::move(table);
  index_borders();
  for (const ShardInfo& now : table_) {
    auto before = old.extract(now.shard);
    if (!before.empty() && before.mapped().migration_log && !now.migration_log)
      forget_migration_log(draft, before.mapped());
    if (before.empty() || before.mapped() != now) write(draft, now);
  }
  for (auto& [shard, gone] : old) {
    if (gone.migration_log) forget_migration_log(draft, gone);
    draft.erase_raw(Family::kMeta, shard_key(shard));
  }
}

void Shards::begin_migration_log(Draft& draft, ShardId shard, uint64_t plan, uint32_t step, Version epoch) {
  changed_ = true;
  ShardInfo& info = *mutable_find(shard);
  if (info.migration_log) forget_migration_log(draft, info);
  count_migration_log(1);
  info.migration_log = {.plan = plan, .step = step, .epoch = epoch};
  write(draft, info);
  write_migration_log_head(draft, info);
}

void Shards::end_migration_log(Draft& draft, ShardId shard) {
  changed_ = true;
  ShardInfo& info = *mutable_find(shard);
  forget_migration_log(draft, info);
  write(draft, info);
}

void Shards::renumber_migration_log(Draft& draft, ShardId shard, Version epoch) {
  ShardInfo& info = *mutable_find(shard);
  FLUX_CHECK(epoch >= info.migration_log->epoch);
  draft.erase_raw_range(Family::kChanges, migration_log_key(shard, 0), migration_log_key(shard, UINT64_MAX));
  info.migration_log->epoch = epoch;
  info.migration_log->first = 1;
  info.migration_log->length = 0;
  write_migration_log_head(draft, info);
}

void Shards::trim_migration_log(Draft& draft, ShardId shard, uint64_t through) {
  ShardInfo& info = *mutable_find(shard);
  FLUX_CHECK(through >= info.migration_log->first);
  FLUX_CHECK(through <= info.migration_log->next());
  draft.erase_raw_range(Family::kChanges, migration_log_key(shard, info.migration_log->first),
                        migration_log_key(shard, through));
  info.migration_log->length -= through - info.migration_log->first;
  info.migration_log->first = through;
  write_migration_log_head(draft, info);
}

void Shards::on_change(Draft& draft, const Change& change) {
  log_change(draft, change.encoded_key, {.key = change.encoded_key}, draft.place());
}

void Shards::on_part_change(Draft& draft, const PartChange& change) {
  using Kind = MigrationLogRecord::Kind;
  log_change(draft, change.encoded_key,
             {.kind = change.is_prefix ? Kind::kPrefix : Kind::kPart, .key = change.part_key}, draft.place());
}

void Shards::log_change(Draft& draft, std::string_view encoded_key, const MigrationLogRecord& record, Version version) {
  const ShardInfo* const found = at(encoded_key);
  if (found == nullptr || !found->migration_log || is_planted("change_not_fed")) return;
  ShardInfo& info = table_[static_cast<size_t>(found - table_.data())];
  if (info.migration_log->length >= migration_log_records_max_) {
    FLUX_PROBE("a migration log is full, and its readers must start over");
    // The epoch stays below the versions of later requests. It repeats only within this request, where no reader sees
    // it.
    renumber_migration_log(draft, info.shard, std::min(info.migration_log->epoch + 1, version));
    return;
  }
  std::string value(1, static_cast<char>(record.kind));
  value.append(record.key);
  draft.put_raw(Family::kChanges, migration_log_key(info.shard, info.migration_log->next()), value);
  ++info.migration_log->length;
  write_migration_log_head(draft, info);
}

void Shards::on_clear(Draft& draft, std::string_view low, std::string_view high, Version version) {
  for (const ShardInfo& shard : table_) {
    const bool overlaps = (high.empty() || shard.start < high) && (shard.end.empty() || shard.end > low);
    if (!overlaps || !shard.migration_log || shard.migration_log->epoch >= version) continue;
    renumber_migration_log(draft, shard.shard, version);
  }
}

void Shards::write(Draft& draft, const ShardInfo& info) {
  draft.put_raw(Family::kMeta, shard_key(info.shard), write_fields(info));
}

void Shards::write_migration_log_head(Draft& draft, const ShardInfo& info) {
  std::string value;
  Encoder encoder(value);
  encoder.u64(info.migration_log->epoch.value());
  encoder.u64(info.migration_log->first);
  encoder.u64(info.migration_log->next());
  draft.put_raw(Family::kChanges, migration_log_head_key(info.shard), value);
}

void Shards::forget_migration_log(Draft& draft, ShardInfo& info) {
  count_migration_log(-1);
  draft.erase_raw(Family::kChanges, migration_log_head_key(info.shard));
  draft.erase_raw_range(Family::kChanges, migration_log_key(info.shard, 0), migration_log_key(info.shard, UINT64_MAX));
  info.migration_log.reset();
}

}  // namespace flux::kv
