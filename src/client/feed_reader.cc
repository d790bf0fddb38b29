#include "client/feed_reader.h"

#include <algorithm>
#include <utility>

#include "base/probe.h"
#include "client/feed_join.h"

namespace flux::client {
namespace {

constexpr Micros kRetryPause = Millis(50);
constexpr Version kEnd{UINT64_MAX};

// Whether asking again would bring the same answer.
bool is_final(ErrorCode code) {
  return code == ErrorCode::kUnauthenticated || code == ErrorCode::kPermissionDenied ||
         code == ErrorCode::kInvalidArgument || code == ErrorCode::kUnsupported;
}

}  // namespace

FeedReader::FeedReader(env::Loop& loop, api::KvService& kv, Groups groups, Options options)
    : loop_(loop),
      kv_(kv),
      groups_(std::move(groups)),
      options_(std::move(options)),
      after_(options_.after),
      begin_(options_.after.value_or(Version())),
      resolved_(options_.after.value_or(Version())) {}

FeedReader::~FeedReader() {
  *alive_ = false;
  loop_.cancel(retry_);
}

void FeedReader::next(api::TakeBatch done) {
  FLUX_CHECK(next_ == nullptr);
  next_ = std::move(done);
  go_on();
}

uint64_t FeedReader::catch_up() {
  ++catch_ups_;
  go_on();
  return catch_ups_;
}

Version FeedReader::Source::delivered() const {
  if (page == nullptr || page->next == page->changes.size()) return through;
  return std::max(through, Version(page->changes[page->next].version.value() - 1));
}

// --- Sources ---------------------------------------------------------------------------------------------------------

void FeedReader::ask(GroupId group, Source& source) {
  const bool catches_up = is_started_ && source.caught_up < catch_ups_;
  if (source.page != nullptr || std::exchange(catches_up ? source.is_catching_up : source.is_asked, true)) return;
  kv_.read(
      {.what = api::FeedRequest{.group = group,
                                .after = source.through,
                                .bytes_max = options_.page_bytes,
                                .wait = is_started_ && !catches_up,
                                .until = catches_up    ? source.goal
                                         : is_started_ ? options_.until
                                                       : least_,
                                .ranges = !is_started_,
                                .prefix = options_.prefix,
                                .keys_only = options_.keys_only},
       .keyspace = options_.keyspace,
       .consistency = catches_up ? api::Consistency::kLinearizable : api::Consistency::kStale},
      [this, alive = alive_, group, start = starts_, count = catches_up ? catch_ups_ : 0](const api::ReadReply& reply) {
        if (*alive && start == starts_) take(group, reply, count);
      });
}

void FeedReader::take(GroupId group, const api::ReadReply& reply, uint64_t catches_up) {
  const auto found = sources_.find(group);
  if (found == sources_.end()) return;
  Source& source = found->second;
  (catches_up != 0 ? source.is_catching_up : source.is_asked) = false;
  // A page ends before the group's newest change if it is full, or if a transaction is under way.
  if (catches_up > source.caught_up && source.caught_up_at_goal == source.caught_up && reply.status.ok()) {
    source.caught_up_at_goal = catches_up;
    source.goal = reply.position.version;
  }
  if (source.page != nullptr) return;  // the other read has won
  if (reply.status.code() == ErrorCode::kNotFound) {
    drop(group);
    return is_started_ ? go_on() : retry_later();
  }
  if (is_final(reply.status.code())) {
    refusal_ = reply.status;
    return go_on();
  }
  if (!reply.status.ok() || reply.items.size() != 1) return retry_later();
  auto page = std::make_shared<Page>();
  if (reply.position.config != ConfigNum()) page->timeline = reply.position.timeline;
  if (is_started_ && !timeline_) timeline_ = page->timeline;
  if (is_started_ && page->timeline && page->timeline != timeline_) {
    FLUX_PROBE("the timeline changes under a reader of a feed");
    after_ = resolved_;
    start_again();
    return go_on();
  }
  page->bytes = reply.items[0].value;
  Result<api::FeedPage> head = read_fields<api::FeedPage>(page->bytes, "a page of a feed");
  Result<std::vector<api::Change>> changes = head.ok() ? api::read_changes(head->changes) : head.status();
  if (!changes.ok()) return retry_later();
  page->head = std::move(head).value();
  page->changes = std::move(changes).value();
  set_expiries_apart(page->changes, std::max(source.through, page->head.begin));
  join_repeated(page->changes, page->joined_texts);
  source.page = std::move(page);
  go_on();
}

// The group exists no longer. If it had given all its shards away before the last page, nothing is lost. Otherwise that
// page could not say who has them now, so the reader begins again.
void FeedReader::drop(GroupId group) {
  const Source gone = std::move(sources_.extract(group).mapped());
  const Version needed = needed_[group];
  gone_[group] = std::max(gone.through, needed);  // nothing more can be had
  if (is_started_ && !gone.has_part && gone.through >= needed) return;
  if (is_started_) {
    FLUX_PROBE("a group was removed with changes that a reader of the feed has not seen");
    batch_.has_gap = true;
    after_ = resolved_;
  }
  start_again();
}

void FeedReader::start_again() {
  is_started_ = false;
  sources_.clear();
  ++starts_;
}

void FeedReader::retry_later() {
  loop_.cancel(retry_);
  retry_ = loop_.call_after(kRetryPause, [this] { go_on(); });
}

void FeedReader::add_peers(const Source& source) {
  for (const auto& [peer, version] : source.page->head.peers) {
    if (version <= source.through || source.through == kEnd) continue;
    needed_[peer] = std::max(needed_[peer], version);
    const auto gone = gone_.find(peer);
    if (gone != gone_.end() && version <= gone->second) continue;
    // All changes that the peer made to its part are later than what was delivered of the feed as a whole.
    sources_.try_emplace(peer, Source{.through = resolved_, .page = nullptr});
  }
}

// --- The start -------------------------------------------------------------------------------------------------------

// The first page of each group says what it serves. Together the groups must serve the whole keyspace. Otherwise a
// shard was just handed over, and its new owner might be missing.
bool FeedReader::covers_keyspace() const {
  std::vector<api::KeyRange> served;
  for (const auto& [group, source] : sources_) {
    served.insert(served.end(), source.page->head.served.begin(), source.page->head.served.end());
  }
  std::sort(served.begin(), served.end(), [](const auto& a, const auto& b) { return a.start < b.start; });
  const api::KeyRange all = api::keyspace_range(options_.keyspace);
  std::string covered = all.start;
  for (const api::KeyRange& range : served) {
    if (range.start > covered) return false;
    if (range.end.empty() || (!all.end.empty() && range.end >= all.end)) return true;
    covered = std::max(covered, range.end);
  }
  return false;
}

// The first pages must not be older than the reader's place. What a group served before that says nothing about who has
// the shards now. And a new reader's place must not be before the beginning of any group's feed, or else whoever goes
// on from there would have to take that for a gap.
bool FeedReader::has_present_pages() {
  if (after_) least_ = *after_;
  for (const auto& [group, source] : sources_) {
    if (!after_) least_ = std::max(least_, source.page->head.begin);
  }
  bool all = true;
  for (auto& [group, source] : sources_) {
    if (source.page->head.through >= least_) continue;
    FLUX_PROBE("a reader of a feed begins at a replica that is behind");
    all = false;
    source.page = nullptr;
    ask(group, source);
  }
  return all;
}

// Just after a recovery, some replicas know of it and others do not.
bool FeedReader::agree_on_timeline() {
  timeline_.reset();
  for (const auto& [group, source] : sources_) timeline_ = std::max(timeline_, source.page->timeline);
  return std::ranges::all_of(sources_, [this](const auto& each) {
    return !each.second.page->timeline || each.second.page->timeline == timeline_;
  });
}

bool FeedReader::try_to_start() {
  if (sources_.empty()) {
    for (const GroupId group : groups_()) {
      sources_.emplace(group, Source{.through = after_.value_or(kEnd), .page = nullptr});
    }
  }
  for (auto& [group, source] : sources_) ask(group, source);
  const bool has_all =
      std::all_of(sources_.begin(), sources_.end(), [](const auto& each) { return each.second.page != nullptr; });
  if (!has_all || !has_present_pages()) return false;
  if (!agree_on_timeline() || !covers_keyspace()) {
    FLUX_PROBE("a reader of a feed begins while a shard is handed over, or a timeline begins");
    start_again();
    retry_later();
    return false;
  }
  is_started_ = true;
  if (after_) return true;
  // The feed is read from where each group is now.
  for (auto& [group, source] : sources_) {
    source.through = source.page->head.through;
    source.has_part = source.page->head.has_part;
    begin_ = std::max(begin_, source.through);
    source.page = nullptr;
  }
  resolved_ = least_through();
  return true;
}

// --- Delivery --------------------------------------------------------------------------------------------------------

void FeedReader::go_on() {
  if (next_ == nullptr || is_delivering_) return;
  if (!refusal_.ok()) {
    batch_.status = refusal_;
    return deliver();
  }
  if (is_started_ ? sources_.empty() : groups_().empty()) {
    batch_.status = Status(ErrorCode::kNotFound, "the keyspace has been dropped");
    return deliver();
  }
  if (!is_started_ && !try_to_start()) return;
  // A page that is finished may let another source go on.
  while (batch_.changes.empty() && finish_page()) {
  }
  resolved_ = std::max(resolved_, least_through());
  for (auto& [group, source] : sources_) ask(group, source);
  uint64_t caught_up = catch_ups_;
  for (const auto& [group, source] : sources_) caught_up = std::min(caught_up, source.caught_up);
  if (batch_.changes.empty() && !batch_.has_gap && resolved_ == batch_.resolved && caught_up <= batch_.caught_up)
    return;
  batch_.caught_up = std::max(batch_.caught_up, caught_up);
  batch_.resolved = resolved_;
  batch_.timeline = timeline_;
  deliver();
}

Version FeedReader::least_through() const {
  Version least = kEnd;
  for (const auto& [group, source] : sources_) least = std::min(least, source.delivered());
  return least;
}

bool FeedReader::finish_page() {
  std::vector<const Source*> with_page;
  for (const auto& [group, source] : sources_) {
    if (source.page != nullptr) with_page.push_back(&source);
  }
  for (const Source* each : with_page) add_peers(*each);
  for (auto& [group, source] : sources_) {
    if (source.page == nullptr) continue;
    const std::shared_ptr<const Page> page = source.page;
    const bool is_finished = collect(source);
    if (!batch_.changes.empty()) batch_.memory = page;
    if (is_finished) {
      if (source.page->head.through >= source.through || catch_ups_ == 0) source.has_part = source.page->head.has_part;
      source.through = std::max(source.through, source.page->head.through);
      if (source.through >= source.goal) source.caught_up = source.caught_up_at_goal;
      source.page = nullptr;
    }
    if (is_finished || !batch_.changes.empty()) return true;
  }
  return false;
}

bool FeedReader::collect(Source& source) {
  Page& page = *source.page;
  if (source.through < page.head.begin) {
    FLUX_PROBE("a reader of a feed comes too late");
    batch_.has_gap = true;
    source.through = page.head.begin;
  }
  for (; page.next < page.changes.size(); ++page.next) {
    const api::Change& change = page.changes[page.next];
    if (change.version <= source.through) continue;
    if (change.kind != api::ChangeKind::kTake) {
      batch_.changes.push_back(change);
      continue;
    }
    // Later changes of these keys must wait until those of their former owner were delivered.
    const auto former = sources_.find(change.source);
    if (former != sources_.end() && former->second.delivered() < change.previous) {
      FLUX_PROBE("a reader of a feed waits for the former owner of a shard");
      return false;
    }
  }
  return true;
}

void FeedReader::deliver() {
  is_delivering_ = true;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    is_delivering_ = false;
    const api::FeedBatch batch = std::exchange(batch_, {.resolved = resolved_, .caught_up = batch_.caught_up});
    // The callback may ask for the next batch, or destroy the reader.
    std::exchange(next_, nullptr)(batch);
  });
}

}  // namespace flux::client
