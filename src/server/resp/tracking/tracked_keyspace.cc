#include "server/resp/tracking/tracked_keyspace.h"

#include <algorithm>
#include <utility>

#include "base/planted.h"

namespace flux::server::resp {
namespace {

constexpr Micros kTrackingCheckPause = Millis(500);
// The memory of a registered key beside its name, and of each member that has registered it.
constexpr size_t kTrackedKeyBytes = 96;
constexpr size_t kRegistrationBytes = 16;
constexpr size_t kChangeTimes = 4'096;

size_t place_of_change(std::string_view key) { return std::hash<std::string_view>()(key) % kChangeTimes; }

}  // namespace

TrackedKeyspace::TrackedKeyspace(env::Loop& loop, api::FeedService& feeds, CallerPtr caller, api::KeyspaceRef keyspace,
                                 std::function<size_t()> bytes_max)
    : loop_(loop),
      feeds_(feeds),
      caller_(std::move(caller)),
      keyspace_(keyspace),
      bytes_max_(std::move(bytes_max)),
      advanced_at_(loop.now()),
      changed_at_(kChangeTimes) {
  on_timer();
}

TrackedKeyspace::~TrackedKeyspace() { loop_.cancel(timer_); }

// --- Members ---------------------------------------------------------------------------------------------------------

TrackedKeyspace::MemberId TrackedKeyspace::join(KeyTracker& tracker) {
  members_.emplace(++last_member_, Member{.tracker = &tracker});
  return last_member_;
}

void TrackedKeyspace::await_start(MemberId id) {
  Member& member = members_.at(id);
  member.awaits_start = !has_started_;
  if (has_started_) member.tracker->on_started({});
}

void TrackedKeyspace::answer_waiting(const Status& status) {
  for (auto& [id, member] : members_) {
    if (std::exchange(member.awaits_start, false)) member.tracker->on_started(status);
  }
}

void TrackedKeyspace::note_read(MemberId id, std::string_view key) {
  Member& member = members_.at(id);
  member.has_read = true;
  if (!member.tracker->prefixes().empty()) return;
  auto entry = table_.lower_bound(key);
  if (entry == table_.end() || entry->first != key) {
    entry = table_.emplace_hint(entry, key, Table::mapped_type());
    table_bytes_ += key.size() + kTrackedKeyBytes;
  }
  const auto place = std::ranges::lower_bound(entry->second, id);
  if (place != entry->second.end() && *place == id) return;
  entry->second.insert(place, id);
  table_bytes_ += kRegistrationBytes;
  make_room();
}

bool TrackedKeyspace::may_have_changed(std::string_view key, MonoTime since) const {
  return std::max(all_changed_at_, changed_at_[place_of_change(key)]) >= since;
}

bool TrackedKeyspace::catch_up(MemberId id) {
  const uint64_t number = stream_ != nullptr ? stream_->catch_up() : 0;
  number != 0 ? void(catching_up_.emplace_back(number, id)) : invalidate_all(Whom::kReaders);
  return number != 0;
}

void TrackedKeyspace::answer_caught_up(uint64_t number) {
  // A member may ask again from its callback.
  for (size_t left = catching_up_.size(); left > 0 && catching_up_.front().first <= number; --left) {
    const auto member = members_.find(catching_up_.front().second);
    catching_up_.pop_front();
    if (member != members_.end()) member->second.tracker->on_caught_up();
  }
}

bool TrackedKeyspace::forget(MemberId id, std::string_view key) {
  const auto entry = table_.find(key);
  if (entry == table_.end()) return false;
  const auto place = std::ranges::lower_bound(entry->second, id);
  if (place == entry->second.end() || *place != id) return false;
  entry->second.erase(place);
  table_bytes_ -= kRegistrationBytes;
  if (entry->second.empty()) invalidate(entry, {});
  return true;
}

// A table above a limit that has just fallen shrinks with each key that is added.
void TrackedKeyspace::make_room() {
  constexpr size_t kDroppedAtOnceMax = 1'024;
  const size_t bytes_max = bytes_max_();
  for (size_t dropped = 0; dropped < kDroppedAtOnceMax && table_bytes_ > bytes_max; ++dropped) {
    const auto next = table_.upper_bound(dropped_last_);
    const auto entry = next == table_.end() ? table_.begin() : next;
    dropped_last_ = entry->first;
    invalidate(entry, {});
  }
}

// --- Invalidation ----------------------------------------------------------------------------------------------------

void TrackedKeyspace::invalidate(Table::iterator entry, Version version) {
  if (is_planted("no_invalidation")) return;
  const KeyTracker::Change change{.key = entry->first, .version = version};
  Table::mapped_type kept;
  for (const MemberId id : entry->second) {
    const auto member = members_.find(id);
    if (member != members_.end() && !member->second.tracker->on_changes(keyspace_.id, {&change, 1})) kept.push_back(id);
  }
  table_bytes_ -= (entry->second.size() - kept.size()) * kRegistrationBytes;
  if (!kept.empty()) return void(entry->second = std::move(kept));
  table_bytes_ -= entry->first.size() + kTrackedKeyBytes;
  table_.erase(entry);
}

void TrackedKeyspace::invalidate_all(Whom whom) {
  all_changed_at_ = loop_.now();
  table_.clear();
  table_bytes_ = 0;
  for (auto& [id, member] : members_) {
    // A client with prefixes may fill its cache through other connections.
    const bool is_meant = whom == Whom::kAll || (whom == Whom::kExposed && !member.tracker->prefixes().empty());
    if (std::exchange(member.has_read, false) || (is_meant && !member.awaits_start)) member.tracker->on_all_changed();
  }
}

// The changes are sorted, so that the work grows with the messages, and not with clients times changes.
void TrackedKeyspace::tell_prefixes(std::vector<KeyTracker::Change> changes) {
  bool is_sorted = false;
  for (auto& [id, member] : members_) {
    for (const std::string& prefix : member.tracker->prefixes()) {
      if (!std::exchange(is_sorted, true)) std::ranges::sort(changes, {}, &KeyTracker::Change::key);
      const auto first = std::ranges::lower_bound(changes, std::string_view(prefix), {}, &KeyTracker::Change::key);
      const auto last = std::partition_point(
          first, changes.end(), [&](const KeyTracker::Change& change) { return change.key.starts_with(prefix); });
      if (first != last && !member.awaits_start) member.tracker->on_changes(keyspace_.id, {first, last});
    }
  }
}

// --- The feed --------------------------------------------------------------------------------------------------------

void TrackedKeyspace::read_on() {
  stream_->next([this](const api::FeedBatch& batch) { take(batch); });
}

void TrackedKeyspace::take(const api::FeedBatch& batch) {
  if (!batch.status.ok()) {
    has_started_ = false;
    const bool was_dropped = std::exchange(is_dropped_, batch.status.code() == ErrorCode::kNotFound);
    invalidate_all(was_dropped ? Whom::kReaders : Whom::kExposed);
    answer_waiting(batch.status);
    stream_.reset();
    return answer_caught_up(UINT64_MAX);
  }
  if (!has_started_ || batch.resolved > resolved_) advanced_at_ = loop_.now();
  resolved_ = batch.resolved;
  is_dropped_ = false;
  if (!std::exchange(has_started_, true) || batch.has_gap) {
    invalidate_all(Whom::kExposed);
    answer_waiting({});
  }
  std::vector<KeyTracker::Change> changes;
  bool is_cleared = false;
  for (const api::Change& change : batch.changes) {
    is_cleared = is_cleared || change.kind == api::ChangeKind::kClear;
    if (change.kind == api::ChangeKind::kClear) continue;
    changes.push_back({.key = api::decoded_key(change.key), .version = change.version});
    changed_at_[place_of_change(changes.back().key)] = loop_.now();
    const auto entry = table_.find(changes.back().key);
    if (entry != table_.end()) invalidate(entry, change.version);
  }
  if (!changes.empty()) tell_prefixes(std::move(changes));
  if (is_cleared) invalidate_all(Whom::kAll);
  answer_caught_up(batch.caught_up);
  read_on();
}

void TrackedKeyspace::on_timer() {
  timer_ = loop_.call_after(kTrackingCheckPause, [this] { on_timer(); });
  if (stream_ == nullptr) {
    stream_ = feeds_.watch_keys(keyspace_);
    read_on();
  }
  if (loop_.now() - advanced_at_ < kSilenceMax) return;
  invalidate_all(is_dropped_ ? Whom::kReaders : Whom::kExposed);
  answer_waiting({ErrorCode::kUnavailable, "the changes of keys cannot be read now; try again"});
  answer_caught_up(UINT64_MAX);
}

std::shared_ptr<TrackedKeyspace> TrackedKeyspaces::open(api::FeedService& feeds, CallerPtr caller,
                                                        api::KeyspaceRef keyspace) {
  std::erase_if(open_, [](const auto& each) { return each.second.expired(); });
  std::weak_ptr<TrackedKeyspace>& known = open_[{&feeds, keyspace.id}];
  std::shared_ptr<TrackedKeyspace> found = known.lock();
  if (found != nullptr) return found;
  known = found = std::make_shared<TrackedKeyspace>(loop_, feeds, std::move(caller), keyspace,
                                                    [this] { return bytes_max_() / open_.size(); });
  return found;
}

}  // namespace flux::server::resp
