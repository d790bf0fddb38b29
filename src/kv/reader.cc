#include "kv/reader.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/errors.h"
#include "api/keyspace.h"
#include "api/limits.h"
#include "api/read_codec.h"
#include "api/slot.h"
#include "base/overloaded.h"
#include "base/portion.h"
#include "kv/queries.h"
#include "types/byte_string.h"
#include "types/etcd/sending.h"
#include "types/open_collections.h"

namespace flux::kv {

using engine::Family;

namespace {

// In a range keyspace, a random key is one of this many first keys of a random shard.
constexpr uint64_t kRandomKeyPasses = 64;

// Keys that are looked at together if only their existence matters.
constexpr size_t kKeysPerLook = 16;

// An outcome keeps the memory for this many items and this many bytes of keys.
constexpr size_t kItemsKept = 1024;
constexpr size_t kLookupBytesKept = 64_KiB;

// A run of reads ends when it has looked at so many bytes. Its other reads are sent again, and share the loop fairly.
constexpr size_t kRunWorkMax = 1_MiB;

constexpr size_t kFeedPageBytesMax = 4_MiB;

Status not_served() { return Status(ErrorCode::kWrongShard, "the group does not serve all of the requested keys"); }

}  // namespace

void ReadOutcome::clear() {
  if (items.capacity() > kItemsKept || lookup_keys.capacity() > kLookupBytesKept) {
    *this = {};
    return;
  }
  status = {};
  items.clear();
  count = 0;
  scan_resume.clear();
  overdue.clear();
  lookups.clear();
  lookup_keys.clear();
  copies.clear();
}

void Reader::read(const api::ReadRequest& request, WallMillis wall, Rng& rng, ReadOutcome& outcome) {
  FLUX_CHECK(!state_.has_unwritten);
  outcome.clear();
  // The restore asks whether there is data. It replaces an etcd store in one step, so that is never half loaded.
  if (state_.epoch.is_restoring() && !std::holds_alternative<api::CountRequest>(request.what) &&
      !types::etcd::is_read_of_store(request)) [[unlikely]] {
    outcome.status = api::loading();
    return;
  }
  clock_ = state_.clock();
  if (state_.epoch.is_importing(request.keyspace.id)) [[unlikely]]
    clock_ = wall = WallMillis();
  std::visit(Overloaded{
                 [&](const api::GetRequest& get) { read_get(get, request.keyspace, wall, outcome); },
                 [&](const api::ScanRequest& scan) { read_scan(scan, request.keyspace, wall, outcome); },
                 [&](const api::CountRequest&) {
                   const Result<uint64_t> count = count_served(request.keyspace);
                   outcome.status = count.status();
                   outcome.count = count.ok() ? *count : 0;
                 },
                 [&](const api::RandomKeyRequest&) { read_random(request.keyspace, wall, rng, outcome); },
                 [&](const api::FeedRequest& feed) { read_feed(feed, request.keyspace, outcome); },
                 [&](const api::CopiesRequest&) { outcome.status = invalid_argument("only a leader counts copies"); },
                 [&](const api::IndexRequest& index) { read_index(index, request.keyspace, wall, outcome); },
             },
             request.what);
}

Status Reader::check_indexes_answer(api::KeyspaceRef keyspace) const {
  if (state_.epoch.is_restoring()) return api::loading();
  if (!state_.epoch.is_importing(keyspace.id)) return {};
  return {ErrorCode::kPrecondition, "the indexes of the keyspace answer when its import has ended"};
}

Result<std::unique_ptr<IndexRead>> Reader::begin_read(const api::IndexRequest& request, api::KeyspaceRef keyspace,
                                                      WallMillis wall) {
  FLUX_CHECK(!state_.has_unwritten);
  FLUX_RETURN_IF_ERROR(check_indexes_answer(keyspace));
  FLUX_TRY(index::GroupQuestion question, read_fields<index::GroupQuestion>(request.question, "a read of an index"));
  IndexRead::Setting setting{
      .clock = state_.clock(), .wall = wall, .answer = {.served = state_.served_ranges(keyspace)}};
  const IndexState* const state = state_.indexes.find(question.index);
  if (state == nullptr || state->definition.keyspace != keyspace || state->definition.is_derived())
    return IndexRead::begin(std::move(setting), std::move(question));
  const index::Ranges unbuilt = state_.unbuilt_of(*state);
  index::GroupAnswer& answer = setting.answer;
  answer.is_built = unbuilt.empty();
  answer.built_percent = answer.is_built ? 100 : built_percent(state_.engine, answer.served, unbuilt);
  setting.index = state->definition;
  setting.snapshot = state_.engine.snapshot_to_read();
  return IndexRead::begin(std::move(setting), std::move(question));
}

void Reader::read_index(const api::IndexRequest& request, api::KeyspaceRef keyspace, WallMillis wall,
                        ReadOutcome& outcome) {
  const Result<std::unique_ptr<IndexRead>> read = begin_read(request, keyspace, wall);
  Result<bool> has_ended = read.ok() ? Result<bool>(false) : read.status();
  while (has_ended.ok() && !*has_ended) has_ended = (*read)->step();
  if (!has_ended.ok()) return void(outcome.status = has_ended.status());
  if (const std::optional<Overdue>& overdue = (*read)->overdue()) outcome.overdue.push_back(*overdue);
  outcome.items.push_back({.found = true, .value = outcome.copies.emplace_back(write_fields((*read)->answer()))});
}

void Reader::prefetch(api::KeyspaceRef keyspace, std::span<const std::string_view> keys) {
  std::array<std::string_view, kWindow> encoded;
  for (size_t i = 0; i < keys.size(); ++i) {
    std::string& bytes = prefetched_.at(i);
    bytes.clear();
    api::append_encoded_key(bytes, keyspace, keys[i]);
    encoded[i] = bytes;
  }
  state_.engine.prefetch(Family::kData, std::span(encoded).first(keys.size()));
}

bool Reader::visible(const Record& record, std::string_view encoded_key, WallMillis wall, ReadOutcome& outcome) const {
  const std::optional<WallMillis> due = record.due();
  if (!due) return true;
  if (record.expired_at(clock_)) return false;
  // If fields have expired by the log's clock, the sweeper is at work, and keeps that clock at the present.
  if (record.expired_at(wall) || (*due > clock_ && *due <= wall)) {
    outcome.overdue.push_back({.encoded_key = std::string(encoded_key), .deadline = *due});
  }
  return true;
}

Result<std::map<KeyspaceId, uint64_t>> Reader::counts() const {
  std::map<KeyspaceId, uint64_t> counts;
  uint64_t left = state_.engine.count();
  auto it = state_.engine.iterate(Family::kMeta, kCountPrefix, api::after_prefix(kCountPrefix));
  for (; it->valid(); it->next()) {
    const std::string_view id = it->key().substr(kCountPrefix.size());
    if (id.size() != sizeof(uint64_t))
      return Status(ErrorCode::kCorruption, "the key of a keyspace's count is malformed");
    FLUX_TRY(const uint64_t count, read_count(it->value()));
    counts.emplace(KeyspaceId(read_u64_ordered(id)), count);
    left -= std::min(left, count);
  }
  FLUX_RETURN_IF_ERROR(it->status());
  counts.emplace(api::kDefaultKeyspaceId, left);
  return counts;
}

Result<uint64_t> Reader::count_served(api::KeyspaceRef keyspace) const {
  FLUX_TRY(const auto all, counts());
  const auto found = all.find(keyspace.id);
  uint64_t count = found != all.end() ? found->second : 0;
  // Subtract the keys that are here but not served.
  for (const ShardInfo& shard : state_.shards.all()) {
    if (shard.served() || api::keyspace_at(shard.start) != keyspace) continue;
    count -= std::min(count, state_.engine.approximate_count(Family::kData, shard.start, shard.end));
  }
  return count;
}

void Reader::read_get(const api::GetRequest& request, api::KeyspaceRef keyspace, WallMillis wall,
                      ReadOutcome& outcome) {
  const bool is_operation = request.wanted().aspect == api::Aspect::kOperation;
  if (request.keys.size() > 1 && !api::is_for_many_keys(request.query.aspect) && !is_operation) {
    outcome.status = invalid_argument("this kind of read takes one key");
    return;
  }
  outcome.lookups.resize(request.keys.size());
  outcome.items.resize(request.keys.size());
  size_t bytes = 0;
  for (const std::string_view key : request.keys) bytes += key.size() + api::kEncodedKeyPrefixMax;
  outcome.lookup_keys.reserve(bytes);  // so that the keys of the lookups stay valid
  for (size_t i = 0; i < request.keys.size(); ++i) {
    const size_t begin = outcome.lookup_keys.size();
    api::append_encoded_key(outcome.lookup_keys, keyspace, request.keys[i]);
    outcome.lookups[i].key = std::string_view(outcome.lookup_keys).substr(begin);
    if (state_.sharded() && !state_.shards.use(outcome.lookups[i].key)) {
      outcome.status = not_served();
      return;
    }
  }
  if (!request.run.empty()) return read_run(request, keyspace, wall, outcome);
  if (is_operation) {
    outcome.items.resize(1);
    return read_operation(request.query, keyspace, request.keys, wall, outcome, outcome.items.front());
  }
  if (request.wanted().aspect == api::Aspect::kVersionSince)
    return read_versions(request.query.arguments, wall, outcome);
  if (request.wanted().aspect != api::Aspect::kNothing)
    return read_records(0, request.keys.size(), request.query, wall, outcome);
  // The values of one part are dropped before the next part is read.
  const size_t part = std::clamp<size_t>(kRunWorkMax / (state_.draft.disk_bytes_per_key() + 1), 1, kKeysPerLook);
  for (size_t from = 0; from < request.keys.size() && outcome.status.ok(); from += part) {
    read_records(from, std::min(request.keys.size(), from + part), request.wanted(), wall, outcome);
  }
}

void Reader::read_versions(std::string_view since, WallMillis wall, ReadOutcome& outcome) {
  const Result<Version> version = read_fields<Version>(since, "a version");
  if (!version.ok()) return void(outcome.status = invalid_argument(version.status().message()));
  for (size_t i = 0; i < outcome.items.size(); ++i) {
    const std::string_view key = outcome.lookups[i].key;
    const Result<std::optional<Record>> record = state_.draft.find(key);
    if (!record.ok()) return void(outcome.status = record.status());
    if (*record && visible(**record, key, wall, outcome)) {
      outcome.items[i] = item_of(**record);
    } else if ((*record && (*record)->version > *version) || state_.draft.erasures().may_have_erased(key, *version)) {
      outcome.items[i] = {.found = true, .version = Version(UINT64_MAX)};
    }
  }
}

LocksMet Reader::locks_met_by(const api::ReadRequest& request, WallMillis wall) {
  LocksMet met;
  const auto meet = [&](const HeldLock& lock) { met.oldest = std::min(met.oldest, lock.version); };
  if (const auto* get = std::get_if<api::GetRequest>(&request.what)) {
    for (const std::string_view each : get->keys) {
      const std::string key = api::encoded_key(request.keyspace, each);
      const HeldLock* const lock = state_.locks.holder_of(key);
      if (lock == nullptr) continue;
      meet(*lock);
      const Result<std::optional<Record>> record = state_.draft.find(key);  // the read itself reports an error
      const std::optional<WallMillis> due = record.ok() && *record ? (*record)->due() : std::nullopt;
      met.has_due_key = met.has_due_key || (due && *due <= std::max(wall, state_.clock()));
    }
  } else if (!std::holds_alternative<api::FeedRequest>(request.what)) {
    const auto* const scan = std::get_if<api::ScanRequest>(&request.what);
    const api::KeyRange range =
        scan != nullptr ? api::within(request.keyspace, scan->start, scan->end) : api::keyspace_range(request.keyspace);
    state_.locks.for_each_holder(range.start, range.end, meet);
  }
  return met;
}

inline Status Reader::get_all(std::span<engine::Lookup> lookups, size_t bytes_max) {
  constexpr size_t kKeysAtOnce = 256;
  if (lookups.size() <= kKeysAtOnce && state_.draft.meter().count(4 * lookups.size())) [[likely]]
    return state_.draft.get_many_stored(lookups, bytes_max);
  for (size_t bytes = 0; !lookups.empty();) {
    const std::span<engine::Lookup> some = lookups.first(std::min(lookups.size(), kKeysAtOnce));
    if (!state_.draft.meter().count(4 * some.size())) return types::WorkMeter::stopped();
    const Status status = state_.draft.get_many_stored(some, bytes_max - bytes);
    if (!status.ok()) return status.code() == ErrorCode::kTooLarge ? engine::values_too_large(bytes_max) : status;
    for (const engine::Lookup& lookup : some) bytes += lookup.found ? lookup.value.size() : 0;
    lookups = lookups.subspan(some.size());
  }
  return {};
}

void Reader::read_records(size_t from, size_t to, const api::Query& query, WallMillis wall, ReadOutcome& outcome) {
  const bool values = query.aspect != api::Aspect::kNothing;
  const auto lookups = std::span(outcome.lookups).subspan(from, to - from);
  const size_t bytes_max = state_.draft.limits().reply_bytes;
  outcome.status = get_all(lookups, values ? bytes_max : SIZE_MAX);
  for (size_t i = from, bytes = 0; i < to && outcome.status.ok(); ++i) {
    read_item(i, query, wall, outcome);
    bytes += outcome.items[i].value.size();  // the engine has seen only the heads of spread strings
    if (bytes > bytes_max) outcome.status = engine::values_too_large(bytes_max);
    if (!values) outcome.lookups[i].value = {};
  }
}

void Reader::read_operation(const api::Query& query, api::KeyspaceRef keyspace, std::span<const std::string_view> keys,
                            WallMillis wall, ReadOutcome& outcome, api::Item& item) {
  const auto note_overdue = [&](std::string_view key, const Record& record) { visible(record, key, wall, outcome); };
  const auto may_read = [&](std::string_view key) { return state_.admit_unnamed(keyspace, key); };
  outcome.status = ask_operation(state_.draft, query.arguments, keyspace, keys, clock_, {note_overdue, may_read},
                                 outcome.copies.emplace_back(), item);
}

void Reader::read_run(const api::GetRequest& run, api::KeyspaceRef keyspace, WallMillis wall, ReadOutcome& outcome) {
  const std::span<const api::Query> queries = run.run;
  outcome.status = get_all(outcome.lookups, api::kReadBytesMax);
  outcome.copies.reserve(queries.size());
  types::OpenCollections open(state_.draft);
  size_t next = 0;
  for (size_t work = 0; next < queries.size() && work < kRunWorkMax && outcome.status.ok(); ++next) {
    if (queries[next].aspect == api::Aspect::kOperation) {
      read_operation(queries[next], keyspace, run.keys.subspan(next, 1), wall, outcome, outcome.items[next]);
      work += outcome.items[next].value.size();
      continue;
    }
    read_item(next, queries[next], wall, outcome);
    if (outcome.items[next].found) work += outcome.lookups[next].value.size() + outcome.items[next].value.size();
    const bool reads_bits =
        queries[next].aspect == api::Aspect::kBitCount || queries[next].aspect == api::Aspect::kBitPosition;
    if (reads_bits && outcome.items[next].found && outcome.status.ok())
      work += types::size_of_string(*read_record(outcome.lookups[next].value.view()));
    if (api::looks_at_much(queries[next].aspect)) work += kRunWorkMax;
  }
  outcome.items.resize(next);
}

void Reader::read_item(size_t place, const api::Query& query, WallMillis wall, ReadOutcome& outcome) {
  const engine::Lookup& lookup = outcome.lookups[place];
  if (!lookup.found) return;
  const Result<Record> record = read_record(lookup.value.view());
  if (!record.ok()) outcome.status = record.status();
  if (!record.ok() || !visible(*record, lookup.key, wall, outcome)) return;
  api::Item& item = outcome.items[place] = item_of(*record);
  if (record->is_packed_string() && query.aspect == api::Aspect::kString) {
    item.value = record->value;
    return;
  }
  item.is_document = record->is_document && query.tells_document();
  std::string unused;
  std::string& buffer =
      api::is_for_many_keys(query.aspect) && !record->is_spread ? unused : outcome.copies.emplace_back();
  const Result<std::string_view> answer = answer_query(state_.draft, lookup.key, *record, query, clock_, buffer);
  answer.ok() ? void(item.value = *answer) : void(outcome.status = answer.status());
}

void Reader::read_scan(const api::ScanRequest& request, api::KeyspaceRef keyspace, WallMillis wall,
                       ReadOutcome& outcome) {
  const size_t keys_max = std::clamp<size_t>(request.keys_max, 1, api::kScanKeysMax);
  const api::KeyRange range = api::within(keyspace, request.start, request.end);
  if (range.empty()) return;
  if (!state_.serves(range.start, range.end)) {
    outcome.status = not_served();
    return;
  }
  if (state_.sharded()) state_.shards.use(range.start);
  auto it = state_.draft.iterate_stored(Family::kData, range.start, range.end);
  outcome.copies.reserve(keys_max * 2);
  size_t bytes = 0;
  // Expired keys count towards the page, too, so that one call does a bounded amount of work.
  for (size_t seen = 0; it->valid(); it->next()) {
    if (seen == keys_max || bytes >= portion(api::kScanBytesTarget)) {
      outcome.scan_resume = it->key();
      break;
    }
    if (!state_.draft.meter().count_record(it->key().size())) return void(outcome.status = types::WorkMeter::stopped());
    ++seen;
    bytes += it->key().size() + (request.values ? it->value().size() : 0);
    const Result<Record> record = read_record(it->value());
    if (!record.ok()) {
      outcome.status = record.status();
      return;
    }
    if (!visible(*record, it->key(), wall, outcome)) continue;
    api::Item item = item_of(*record);
    item.key = outcome.copies.emplace_back(api::decoded_key(it->key()));
    item.is_document = request.tells_documents && record->is_document;
    item.omitted_bytes = request.values ? types::omitted_bytes_of(*record) : 0;
    if (request.values && record->is_string() && item.omitted_bytes == 0) {
      std::string& copy = outcome.copies.emplace_back(record->packed_string());
      outcome.status = types::whole_string(state_.draft, it->key(), *record, copy).status();
      if (!outcome.status.ok()) return;
      item.value = copy;
      if (record->is_spread) bytes += copy.size();
    }
    outcome.items.push_back(item);
  }
  outcome.status = it->status();
}

void Reader::read_random(api::KeyspaceRef keyspace, WallMillis wall, Rng& rng, ReadOutcome& outcome) {
  const api::KeyRange all = api::keyspace_range(keyspace);
  // Searches from a random place to the end, then from the beginning. In a hash keyspace the place is a slot: keys
  // spread evenly over slots. In a range keyspace it is the start of a shard, and some keys are skipped.
  std::string from;
  uint64_t pass = 0;
  if (keyspace.kind == api::KeyspaceKind::kHash) {
    from = api::keyspace_prefix(keyspace) + api::slot_start(static_cast<uint16_t>(rng.below(api::kSlotCount)));
  } else if (const auto served = state_.served_parts(all.start, all.end); !served.empty()) {
    from = served[rng.below(served.size())].first;
    pass = rng.below(kRandomKeyPasses);
  }
  auto parts = state_.served_parts(from, all.end);
  for (auto& part : state_.served_parts(all.start, from)) parts.push_back(std::move(part));
  outcome.copies.reserve(1);
  for (const auto& [low, high] : parts) {
    auto it = state_.draft.iterate_stored(Family::kData, low, high);
    for (; it->valid(); it->next()) {
      if (!state_.draft.meter().count_record(0)) return void(outcome.status = types::WorkMeter::stopped());
      const Result<Record> record = read_record(it->value());
      if (!record.ok()) {
        outcome.status = record.status();
        return;
      }
      const auto earlier = static_cast<ptrdiff_t>(outcome.overdue.size());
      if (!visible(*record, it->key(), wall, outcome)) continue;
      // A skipped key is not returned, so its expiry does not matter.
      outcome.overdue.erase(outcome.overdue.begin(), outcome.overdue.begin() + earlier);
      outcome.copies.assign(1, std::string(api::decoded_key(it->key())));
      outcome.items.assign(1, item_of(*record));
      outcome.items.front().key = outcome.copies.front();
      if (pass-- == 0) return;
    }
    outcome.status = it->status();
    if (!outcome.status.ok()) return;
  }
}

bool Reader::has_part_of(api::KeyspaceRef keyspace) const {
  const std::span<const ShardInfo> shards = state_.shards.all();
  return std::any_of(shards.begin(), shards.end(), [&](const ShardInfo& shard) {
    const bool is_its_own = shard.served() || shard.state == ShardState::kPulling;
    return is_its_own && api::keyspace_at(shard.start) == keyspace;
  });
}

void Reader::read_feed(const api::FeedRequest& request, api::KeyspaceRef keyspace, ReadOutcome& outcome) {
  const KeyspaceId feed = request.keys_only ? key_feed_of(keyspace.id) : keyspace.id;
  const FeedHead* const head = state_.feeds.find(feed);
  if (head == nullptr) {
    outcome.status = api::feed_not_begun();
    return;
  }
  std::string changes;
  const Version after = std::max(request.after, head->begin);
  const size_t bytes_max = std::min(request.bytes_max, portion(kFeedPageBytesMax, 1_KiB));
  const Result<std::optional<Version>> through = ChangeFeeds::read(state_.engine, feed, after, bytes_max, changes);
  if (!through.ok()) {
    outcome.status = through.status();
    return;
  }
  // A transaction that holds a lock may still add changes after its lock version.
  const Version complete =
      std::min(through->value_or(state_.last_version), std::max(state_.resolved_version(), head->begin));
  if (!state_.locks.empty()) outcome.status = ChangeFeeds::keep_between(request.after, complete, changes);
  if (!outcome.status.ok()) return;
  // So a read that finds only other keys is answered, too: the reader need not look at them again.
  outcome.count = changes.size();
  if (!request.prefix.empty()) {
    std::string wanted;
    outcome.status = api::append_changes_of(request.prefix, changes, wanted);
    if (!outcome.status.ok()) return;
    changes = std::move(wanted);
  }
  const Result<StringHistory::Filled> filled = state_.feeds.fill_in(state_.engine, feed, after, bytes_max, changes);
  outcome.status = filled.status();
  if (!outcome.status.ok()) return;
  api::FeedPage page{.begin = filled->is_lost ? *filled->through : head->begin,
                     .through = filled->through.value_or(complete),
                     .peers = head->peers,
                     .has_part = has_part_of(keyspace),
                     .served = {},
                     .changes = changes};
  if (request.ranges) {
    const api::KeyRange all = api::keyspace_range(keyspace);
    for (auto& [start, end] : state_.served_parts(all.start, all.end)) {
      const bool continues = !page.served.empty() && page.served.back().end == start;
      if (!continues) page.served.push_back({.start = std::move(start), .end = {}});
      page.served.back().end = std::move(end);
    }
  }
  outcome.copies.push_back(write_fields(page));
  outcome.items.push_back({.found = true, .key = {}, .value = outcome.copies.back(), .version = page.through});
}

Result<types::Supply> Reader::supply(std::string_view encoded_key, const types::Wanted& wanted, WallMillis wall) {
  if (state_.epoch.is_restoring()) return api::loading();
  if (!state_.serves(encoded_key)) return Status(ErrorCode::kWrongShard, "the group does not serve the key");
  FLUX_TRY(const std::optional<Record> record, state_.draft.find(encoded_key));
  types::Context context{.store = state_.draft, .now = std::max(state_.clock(), wall)};
  const bool is_live = record && !record->expired_at(state_.clock());
  types::Supply found = types::supply_of(context, encoded_key, is_live ? &*record : nullptr, wanted);
  FLUX_RETURN_IF_ERROR(context.failure);
  return found;
}

}  // namespace flux::kv
