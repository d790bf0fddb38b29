#include "kv/change_feeds.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/keyspace.h"
#include "api/limits.h"
#include "base/planted.h"
#include "base/probe.h"
#include "kv/draft.h"
#include "kv/record_format.h"
#include "types/byte_string.h"

namespace flux::kv {
namespace {

using engine::Family;

// Larger changes are stored by themselves, so that pages stay small.
constexpr size_t kRecordBytesTarget = 256_KiB;
// A record must fit a frame between nodes. The largest value fits, with another one that it replaces.
constexpr size_t kRecordBytesMax = api::kPeerFrameBytesMax - 8_MiB;
static_assert(kRecordBytesMax > kRecordBytesTarget + 2 * api::kValueBytesMax + 1_MiB);

// A segment is complete when it has this part of the feed's limit in bytes or in time.
constexpr uint64_t kSegments = 64;

void append_u32_ordered(std::string& out, uint64_t value) {
  for (int shift = 24; shift >= 0; shift -= 8) out.push_back(static_cast<char>(value >> shift));
}

bool is_key_feed(KeyspaceId id) { return id > api::kKeyspaceIdMax; }

void append_feed_id(std::string& out, KeyspaceId id) {
  if (is_key_feed(id)) append_u32_ordered(out, 0);  // no keyspace has this id
  append_u32_ordered(out, id.value());
}

std::string head_key(KeyspaceId keyspace) {
  std::string key(kFeedPrefix);
  append_feed_id(key, keyspace);
  return key;
}

// The ids of shards, with which the keys of migration logs begin, never begin with this byte.
std::string record_key(KeyspaceId keyspace, Version last) {
  std::string key(1, '\xFF');
  append_feed_id(key, keyspace);
  append_u64_ordered(key, last.value());
  return key;
}

Version version_of(std::string_view record_key) {
  return Version(read_u64_ordered(record_key.substr(record_key.size() - 8)));
}

uint64_t age_ms(Version from, Version to) { return wall_of(to).value() - std::min(wall_of(from), wall_of(to)).value(); }

// The string of a change. It points into the record or into `buffer`.
std::string_view string_of(Draft& draft, std::string_view encoded_key, const Record& record, std::string& buffer) {
  const Result<std::string_view> whole = types::whole_string(draft, encoded_key, record, buffer);
  if (!whole.ok()) draft.fail(whole.status());
  return whole.ok() ? *whole : std::string_view();
}

// Of the changes that a request makes to one key, readers use the old value of the first and the value of the last.
// Removes all other values, and returns their bytes.
size_t drop_replaced_values(std::vector<api::Change>& changes) {
  size_t dropped = 0;
  std::map<std::string_view, api::Change*> newest;  // of the present request, by key
  for (size_t i = 0; i < changes.size(); ++i) {
    api::Change& change = changes[i];
    if (i > 0 && changes[i - 1].version != change.version) newest.clear();
    const bool is_last = i + 1 == changes.size() || changes[i + 1].version != change.version;
    const bool is_range = change.kind == api::ChangeKind::kClear || change.kind == api::ChangeKind::kTake;
    if (is_range || (is_last && newest.empty())) continue;
    api::Change* const before = std::exchange(newest[change.key], &change);
    if (before == nullptr) continue;
    if (!is_in_history(*before)) dropped += std::exchange(before->value, {}).size();
    dropped += std::exchange(change.old_value, std::nullopt).value_or("").size();
  }
  return dropped;
}

// Calls `put` with the bytes and the last version of each record that the changes fill. A record ends only between two
// versions. Returns false if one would be too large.
bool cut_into_records(std::span<const api::Change> changes, absl::FunctionRef<void(std::string&, Version)> put) {
  std::string record;
  for (size_t i = 0; i < changes.size(); ++i) {
    append_fields(record, changes[i]);
    if (record.size() > kRecordBytesMax) return false;
    const bool is_last = i + 1 == changes.size();
    if (!is_last && (record.size() < kRecordBytesTarget || changes[i + 1].version == changes[i].version)) continue;
    put(record, changes[i].version);
    record.clear();
  }
  return true;
}

}  // namespace

Status ChangeFeeds::load(engine::Engine& engine) {
  feeds_.clear();
  auto it = engine.iterate(Family::kMeta, kFeedPrefix, api::after_prefix(kFeedPrefix));
  for (; it->valid(); it->next()) {
    const std::string_view id = it->key().substr(kFeedPrefix.size());
    if (id.size() != 4 && id.size() != 8)
      return Status(ErrorCode::kCorruption, "the key of a feed's head is malformed");
    uint64_t keyspace = 0;
    for (const char byte : id) keyspace = keyspace << 8 | static_cast<uint8_t>(byte);
    const KeyspaceId feed = id.size() == 4 ? KeyspaceId(keyspace) : key_feed_of(KeyspaceId(keyspace));
    FLUX_TRY(feeds_.try_emplace(feed, feed).first->second.head,
             read_fields<FeedHead>(it->value(), "the head of a feed"));
  }
  FLUX_RETURN_IF_ERROR(it->status());
  for (auto& [keyspace, feed] : feeds_) {
    const std::deque<FeedHead::Segment>& segments = feed.head.segments;
    const Version complete = segments.empty() ? feed.head.begin : segments.back().through;
    auto open =
        engine.iterate(Family::kChanges, record_key(keyspace, complete + 1), record_key(keyspace, Version(UINT64_MAX)));
    for (; open->valid(); open->next()) feed.open_bytes += open->value().size();
    FLUX_RETURN_IF_ERROR(open->status());
    if (!is_key_feed(keyspace)) FLUX_RETURN_IF_ERROR(feed.strings.load(engine));
  }
  set_listens(!feeds_.empty());
  return {};
}

const FeedHead* ChangeFeeds::find(KeyspaceId keyspace) const {
  const auto found = feeds_.find(keyspace);
  return found == feeds_.end() ? nullptr : &found->second.head;
}

uint64_t ChangeFeeds::bytes() const {
  uint64_t sum = 0;
  for (const auto& [keyspace, feed] : feeds_) {
    sum += feed.open_bytes + feed.strings.bytes();
    for (const FeedHead::Segment& segment : feed.head.segments) sum += segment.bytes;
  }
  return sum;
}

Version ChangeFeeds::begin() const {
  Version latest;
  for (const auto& [keyspace, feed] : feeds_) {
    if (!is_key_feed(keyspace)) latest = std::max(latest, feed.head.begin);
  }
  return latest;
}

std::map<KeyspaceId, api::FeedLimits> ChangeFeeds::limits() const {
  std::map<KeyspaceId, api::FeedLimits> all;
  for (const auto& [keyspace, feed] : feeds_) {
    if (!is_key_feed(keyspace)) all.emplace(keyspace, feed.head.limits);
  }
  return all;
}

std::vector<KeyspaceId> ChangeFeeds::key_feeds() const {
  std::vector<KeyspaceId> all;
  for (const auto& [id, feed] : feeds_) {
    if (is_key_feed(id)) all.emplace_back(id.value() & api::kKeyspaceIdMax.value());
  }
  return all;
}

void ChangeFeeds::begin(Draft& draft, KeyspaceId keyspace, const api::FeedLimits& limits, Version version,
                        bool is_first) {
  const auto [place, is_new] = feeds_.try_emplace(keyspace, keyspace);
  FeedHead& head = place->second.head;
  if (!is_new && head.limits == limits) return;
  if (is_new) head.begin = is_first ? Version() : version;
  // Without the old values of earlier changes the feed would promise too much.
  if (!is_new && limits.old_values && !head.limits.old_values) {
    begin_anew(draft, keyspace, place->second, version);
  }
  head.limits = limits;
  draft.put_raw(Family::kMeta, head_key(keyspace), write_fields(head));
  set_listens(true);
}

void ChangeFeeds::begin_anew(Draft& draft, KeyspaceId keyspace, Feed& feed, Version version) {
  draft.erase_raw_range(Family::kChanges, record_key(keyspace, Version()), record_key(keyspace, version + 1));
  feed.strings.forget(draft, Version(UINT64_MAX));
  const api::FeedLimits limits = feed.head.limits;
  feed = Feed(keyspace);
  feed.head = {.limits = limits, .begin = version, .segments = {}, .peers = {}};
  feed.has_new_head = true;
}

void ChangeFeeds::end(Draft& draft, KeyspaceId keyspace) {
  const auto ended = feeds_.extract(keyspace);
  if (ended.empty()) return;
  ended.mapped().strings.forget(draft, Version(UINT64_MAX));
  draft.erase_raw(Family::kMeta, head_key(keyspace));
  draft.erase_raw_range(Family::kChanges, record_key(keyspace, Version()), record_key(keyspace, Version(UINT64_MAX)));
  set_listens(!feeds_.empty());
}

void ChangeFeeds::for_each_feed(std::string_view encoded_key, absl::FunctionRef<void(Feeds::value_type&)> visit) {
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(encoded_key);
  if (!keyspace) return;
  for (const KeyspaceId id : {keyspace->id, key_feed_of(keyspace->id)}) {
    if (const auto found = feeds_.find(id); found != feeds_.end()) visit(*found);
  }
}

void ChangeFeeds::append(Draft& draft, Feeds::value_type& feed, api::Change change) const {
  auto& [keyspace, to] = feed;
  if (change.version <= to.head.begin) return;  // the feed has begun anew with this request
  if (rules_ >= kVersion2) {
    append_fields(to.changes, change);
    // Waiting for twice the size keeps the work linear.
    if (to.changes.size() > std::max(2 * to.joined_bytes, kRecordBytesTarget))
      join(draft, keyspace, to, std::max(change.version, commit_end_));
    return;
  }
  const auto fits = [&] {
    const size_t old_bytes = change.old_value ? change.old_value->size() : 0;
    return to.changes.size() + change.key.size() + change.value.size() + change.edits.size() + old_bytes <=
           kRecordBytesMax;
  };
  if (!fits()) {
    FLUX_PROBE("a request replaces more than a page of its feed can hold");
    change.old_value.reset();
  }
  if (fits()) return append_fields(to.changes, change);
  FLUX_PROBE("a request writes more than a page of its feed can hold");
  begin_anew(draft, keyspace, to, change.version);
}

void ChangeFeeds::join(Draft& draft, KeyspaceId keyspace, Feed& feed, Version version) {
  std::vector<api::Change> changes = api::read_changes(feed.changes).value();  // append() has encoded them
  size_t bytes = feed.changes.size() - drop_replaced_values(changes);
  for (auto change = changes.rbegin(); change != changes.rend() && bytes > kRecordBytesMax; ++change) {
    bytes -= std::exchange(change->old_value, std::nullopt).value_or("").size();
  }
  if (bytes > kRecordBytesMax) return begin_anew(draft, keyspace, feed, version);
  if (bytes < feed.changes.size()) {
    std::string shorter;
    shorter.reserve(bytes);
    for (const api::Change& change : changes) append_fields(shorter, change);
    feed.changes = std::move(shorter);
  }
  feed.joined_bytes = feed.changes.size();
}

void ChangeFeeds::on_change(Draft& draft, const Change& change) {
  if (change.cause == api::ChangeCause::kMove) return;
  if (is_planted("feed_skips_expired_keys") && change.cause == api::ChangeCause::kExpiry) return;
  for_each_feed(change.encoded_key, [&](Feeds::value_type& feed) { add_change(draft, feed, change); });
}

void ChangeFeeds::add_change(Draft& draft, Feeds::value_type& feed, const Change& change) const {
  api::Change next{.cause = change.cause, .version = change.version, .key = change.encoded_key};
  const uint64_t omitted = change.record != nullptr ? types::omitted_bytes_of(*change.record) : 0;
  const bool is_for_history = rules_ >= kVersion3 && change.record != nullptr && change.record->is_string() &&
                              change.record->is_spread && omitted == 0 && !is_key_feed(feed.first);
  std::string value, old_value;
  if (change.old != nullptr) {
    next.previous = change.old->version;
    // The parts of a string that was written in place have its new value.
    const bool is_intact = rules_ < kVersion3 ? omitted == 0 : !is_in_place(change);
    const bool is_known = change.old->is_packed_string() || (is_intact && types::omitted_bytes_of(*change.old) == 0);
    if (feed.second.head.limits.old_values && change.old->is_string() && is_known) {
      next.old_value = string_of(draft, change.encoded_key, *change.old, old_value);
    }
  }
  if (change.old != nullptr && change.old->expired_at(clock_)) {
    const bool by_fields = change.old->last_field_deadline < change.old->deadline.value_or(types::kNever);
    next.kind = by_fields ? api::ChangeKind::kDelete : api::ChangeKind::kExpire;
    next.cause = by_fields ? api::ChangeCause::kOperation : api::ChangeCause::kExpiry;
    if (by_fields) next.event = api::kFieldsExpiredEvent;
    append(draft, feed, next);
    if (change.record == nullptr) return;
    FLUX_PROBE("a key is written again after its deadline, and before it was expired");
    next = {.cause = change.cause, .version = change.version, .key = change.encoded_key};
  }
  next.event = change.event;
  next.kind = change.record != nullptr ? api::ChangeKind::kSet : api::ChangeKind::kDelete;
  if (change.record != nullptr) {
    next.deadline = change.record->deadline;
    next.type = change.record->type;
  }
  if (is_for_history) {
    value = add_string(draft, feed, change, next);
    next.value = value;
  } else if (change.record != nullptr && !is_key_feed(feed.first)) {
    if (change.record->is_string() && omitted == 0)
      next.value = string_of(draft, change.encoded_key, *change.record, value);
    next.omitted_bytes = omitted;
    next.edits = change.edits;
  }
  append(draft, feed, next);
}

std::string ChangeFeeds::add_string(Draft& draft, Feeds::value_type& feed, const Change& change,
                                    api::Change& stored) const {
  auto& [keyspace, to] = feed;
  if (change.version <= to.head.begin) return {};  // see append()
  const StringHistory::Place place = to.strings.add(draft, change, to.head.limits.bytes_max);
  stored.omitted_bytes = types::size_of_string(*change.record);
  if (place.old_size && to.head.limits.old_values) stored.old_value.emplace();
  if (place.begins_chain()) to.base_bytes += stored.omitted_bytes;
  // A short script may touch any number of strings, and the draft holds their copies.
  if (to.base_bytes > api::kEntryWrittenBytesMax)
    begin_anew(draft, keyspace, to, std::max(change.version, commit_end_));
  return write_fields(place);
}

void ChangeFeeds::clear(Draft& draft, std::string_view start, std::string_view end, Version version) {
  for_each_feed(start, [&](Feeds::value_type& feed) {
    append(draft, feed,
           {.kind = api::ChangeKind::kClear,
            .cause = api::ChangeCause::kDeleteRange,
            .version = version,
            .key = start,
            .value = end});
  });
}

void ChangeFeeds::forget_all(Draft& draft, std::string_view start, Version version) {
  for_each_feed(start, [&](Feeds::value_type& feed) {
    FLUX_PROBE("a shard begins empty after its feed");
    begin_anew(draft, feed.first, feed.second, version);
    draft.put_raw(Family::kMeta, head_key(feed.first), write_fields(feed.second.head));
  });
}

void ChangeFeeds::take(Draft& draft, std::string_view start, std::string_view end, GroupId source, Version source_clock,
                       Version version) {
  for_each_feed(start, [&](Feeds::value_type& feed) {
    append(draft, feed,
           {.kind = api::ChangeKind::kTake,
            .cause = api::ChangeCause::kMove,
            .version = version,
            .previous = source_clock,
            .key = start,
            .value = end,
            .source = source});
    feed.second.head.peers[source] = version;
    feed.second.has_new_head = true;
  });
}

void ChangeFeeds::give(std::string_view start, GroupId to, Version version) {
  for_each_feed(start, [&](Feeds::value_type& feed) {
    feed.second.head.peers[to] = version;
    feed.second.has_new_head = true;
  });
}

void ChangeFeeds::end_request(Draft& draft, Version version) {
  for (auto& [keyspace, feed] : feeds_) {
    const bool is_joined = feed.changes.size() == feed.joined_bytes;
    if (rules_ >= kVersion2 && !is_joined && feed.changes.size() >= kRecordBytesTarget)
      join(draft, keyspace, feed, version);
    if (feed.changes.size() >= kRecordBytesTarget || feed.base_bytes > 0) store(draft, keyspace, feed, version);
  }
}

void ChangeFeeds::end_entry(Draft& draft, Version last) {
  for (auto& [keyspace, feed] : feeds_) {
    if (!feed.changes.empty()) store(draft, keyspace, feed, last);
    if (std::exchange(feed.has_new_head, false)) {
      draft.put_raw(Family::kMeta, head_key(keyspace), write_fields(feed.head));
    }
  }
}

void ChangeFeeds::begin_commit(Draft& draft, Version place, Version newest, WallMillis clock) {
  end_entry(draft, place);
  commit_end_ = newest;
  clock_ = clock;
}

Status ChangeFeeds::end_commit(Draft& draft, engine::Engine& engine) {
  for (auto& [keyspace, feed] : feeds_) {
    if (!feed.changes.empty()) FLUX_RETURN_IF_ERROR(merge(draft, engine, keyspace, feed));
    feed.base_bytes = 0;
  }
  commit_end_ = {};
  return {};
}

// The stored records keep their keys, so the segments keep their borders.
Status ChangeFeeds::merge(Draft& draft, engine::Engine& engine, KeyspaceId keyspace, Feed& feed) const {
  const std::string bytes = std::exchange(feed.changes, {});
  feed.joined_bytes = 0;
  FLUX_TRY(const std::vector<api::Change> changes, api::read_changes(bytes));
  std::span<const api::Change> left = changes;
  bool fits = true;
  while (fits && !left.empty()) {
    auto it = engine.iterate(Family::kChanges, record_key(keyspace, left.front().version),
                             record_key(keyspace, Version(UINT64_MAX)));
    FLUX_RETURN_IF_ERROR(it->status());
    if (!it->valid()) break;
    FLUX_PROBE("the changes of a transaction go between those that a feed has stored");
    const Version last = version_of(it->key());
    const std::string old(it->value());
    FLUX_TRY(const std::vector<api::Change> stored, api::read_changes(old));
    const auto end = std::ranges::upper_bound(left, last, {}, &api::Change::version);
    std::vector<api::Change> both;
    std::ranges::merge(stored, std::span(left.begin(), end), std::back_inserter(both), {}, &api::Change::version,
                       &api::Change::version);
    left = {end, left.end()};
    const auto segment = std::ranges::lower_bound(feed.head.segments, last, {}, &FeedHead::Segment::through);
    uint64_t& counted = segment != feed.head.segments.end() ? segment->bytes : feed.open_bytes;
    feed.has_new_head = feed.has_new_head || segment != feed.head.segments.end();
    counted -= old.size();
    fits = cut_into_records(both, [&](const std::string& record, Version version) {
      draft.put_raw(Family::kChanges, record_key(keyspace, version == both.back().version ? last : version), record);
      counted += record.size();
    });
  }
  fits = fits && cut_into_records(left, [&](std::string& record, Version version) {
           feed.changes = std::move(record);
           store(draft, keyspace, feed, version);
         });
  if (!fits) begin_anew(draft, keyspace, feed, commit_end_);
  return {};
}

Status ChangeFeeds::keep_between(Version after, Version through, std::string& changes) {
  FLUX_TRY(const std::vector<api::Change> all, api::read_changes(changes));
  std::string kept;
  for (const api::Change& change : all) {
    if (change.version > after && change.version <= through) append_fields(kept, change);
  }
  changes = std::move(kept);
  return {};
}

void ChangeFeeds::store(Draft& draft, KeyspaceId keyspace, Feed& feed, Version last) {
  draft.put_large(Family::kChanges, record_key(keyspace, last), feed.changes);
  feed.open_bytes += feed.changes.size();
  feed.changes.clear();
  feed.joined_bytes = 0;
  if (feed.changes.capacity() > 1_MiB) feed.changes.shrink_to_fit();
  std::deque<FeedHead::Segment>& segments = feed.head.segments;
  const Version opened = segments.empty() ? feed.head.begin : segments.back().through;
  const uint64_t of_strings = std::exchange(feed.base_bytes, 0) > 0 ? feed.strings.bytes_after(opened) : 0;
  const bool is_complete = feed.open_bytes + of_strings >= feed.head.limits.bytes_max / kSegments ||
                           age_ms(opened, last) >= feed.head.limits.age_max_ms / kSegments;
  if (!is_complete) return;
  segments.push_back({.through = last, .bytes = std::exchange(feed.open_bytes, 0)});
  cut(draft, keyspace, feed, last);
  feed.has_new_head = true;
}

void ChangeFeeds::cut(Draft& draft, KeyspaceId keyspace, Feed& feed, Version now) {
  FeedHead& head = feed.head;
  uint64_t bytes = 0;
  for (const FeedHead::Segment& segment : head.segments) bytes += segment.bytes;
  const Version begin = head.begin;
  // The newest segment stays, however large it is.
  while (head.segments.size() > 1 && (bytes + feed.strings.bytes() > head.limits.bytes_max ||
                                      age_ms(head.segments.front().through, now) > head.limits.age_max_ms)) {
    bytes -= head.segments.front().bytes;
    head.begin = head.segments.front().through;
    head.segments.pop_front();
    feed.strings.forget(draft, head.begin);
  }
  if (head.begin == begin) return;
  FLUX_PROBE("a feed forgets its oldest changes");
  draft.erase_raw_range(Family::kChanges, record_key(keyspace, begin), record_key(keyspace, head.begin + 1));
  std::erase_if(head.peers, [&](const auto& peer) { return peer.second <= head.begin; });
}

Result<StringHistory::Filled> ChangeFeeds::fill_in(engine::Engine& engine, KeyspaceId keyspace, Version after,
                                                   size_t bytes_wanted, std::string& changes) const {
  const StringHistory& strings = feeds_.at(keyspace).strings;
  if (strings.empty()) return StringHistory::Filled();
  return strings.fill_in(engine, after, bytes_wanted, kRecordBytesMax, changes);
}

Result<std::optional<Version>> ChangeFeeds::read(engine::Engine& engine, KeyspaceId keyspace, Version after,
                                                 size_t bytes_max, std::string& changes) {
  if (after == Version(UINT64_MAX)) return std::optional<Version>();
  auto it =
      engine.iterate(Family::kChanges, record_key(keyspace, after + 1), record_key(keyspace, Version(UINT64_MAX)));
  Version through = after;
  for (; it->valid(); it->next()) {
    if (!changes.empty() && changes.size() + it->value().size() > bytes_max) return std::optional(through);
    changes.append(it->value());
    through = version_of(it->key());
  }
  FLUX_RETURN_IF_ERROR(it->status());
  return std::optional<Version>();
}

}  // namespace flux::kv
