#include "server/resp/nodes/audience_exchange.h"

#include <algorithm>
#include <utility>

#include "base/glob.h"
#include "base/probe.h"

namespace flux::server::resp {
namespace {

constexpr Micros kNewsTick = Millis(1'000);
// A node that misses news sends no messages to the new subscribers. A lost link is back after about this time.
constexpr Micros kNewsRetry = Millis(100);
// After this many pauses without news of a node, its subscribers count no longer.
constexpr int kSilentPausesMax = 3;
// It ends before a subscriber's node stops waiting for its holder.
constexpr Micros kAudienceLease = OtherDoors::kPatience * 4 / 5;
constexpr size_t kNewsBytesTarget = 256_KiB;

// A node that has something to tell repeats its news after this pause. So its calls a second do not grow with the
// cluster.
Micros news_pause(size_t other_nodes) {
  constexpr size_t kCallsPerTick = 16;
  return kNewsTick * static_cast<int64_t>(1 + other_nodes / kCallsPerTick);
}

// In a large cluster, the calls for leases would cost more than the messages that they save.
bool uses_leases(size_t other_nodes) { return news_pause(other_nodes) == kNewsTick; }

bool is_valid_audience(const Audience& audience) {
  const bool is_pattern = audience.kind == static_cast<uint8_t>(SubscriptionKind::kPattern);
  return audience.kind < kSubscriptionKinds.size() && audience.size <= UINT32_MAX &&
         audience.name.size() <= (is_pattern ? kPatternBytesMax : kChannelBytesMax);
}

}  // namespace

AudienceExchange::AudienceExchange(env::Loop& loop, OtherDoors& doors, PubSub& pubsub, KeyEvents& key_events)
    : loop_(loop),
      doors_(doors),
      pubsub_(pubsub),
      key_events_(key_events),
      stalls_(loop, kAudienceLease, 2 * kNewsTick) {
  pubsub_.set_on_changed([this] { loop_.post([this] { spread(); }); });
  // In a large cluster, a node that has started would wait long for the next news.
  loop_.post([this] {
    started_ = loop_.now();
    start_.start(kNewsTick, [this] {
      if (!uses_leases(doors_.nodes().size())) ask();
    });
  });
}

void AudienceExchange::set_event_classes(EventClasses classes) {
  key_events_.set_classes(classes);
  loop_.post([this, classes] {
    events_ = {.stamp = std::max(events_.stamp + 1, loop_.wall_now().value()), .classes = classes};
    key_events_.set_classes(classes);  // older news may have come meanwhile
    spread();
  });
}

void AudienceExchange::when_known(env::Loop& home, env::Task done) {
  if (doors_.nodes().empty()) return done();
  loop_.post([this, &home, done = std::move(done)]() mutable {
    waiters_.push_back({round_ + 1, loop_.precise_now() + OtherDoors::kPatience, &home, std::move(done)});
    spread();
    release_waiters();
  });
}

// --- Telling ---------------------------------------------------------------------------------------------------------

void AudienceExchange::spread() {
  const std::set<PubSub::Name> changed = pubsub_.take_changed();
  const std::vector<NodeId> nodes = doors_.nodes();
  std::erase_if(listeners_, [&](const auto& each) { return !std::ranges::binary_search(nodes, each.first); });
  ++round_;
  spread_at_ = loop_.now();
  for (const NodeId node : nodes) {
    Listener& listener = listeners_[node];
    if (listener.series != 0) listener.untold.insert(changed.begin(), changed.end());
    tell(node, listener);
  }
  keep_ticking();
}

// A series begins without names, so a node that is down costs no copy of them.
void AudienceExchange::tell(NodeId node, Listener& listener) {
  if (std::exchange(listener.is_called, true)) return;
  const bool begins = listener.series == 0;
  AudienceNews news{.series = begins ? ++last_series_ : listener.series, .begins = begins, .events = events_};
  for (size_t bytes = 0; !listener.untold.empty() && bytes < kNewsBytesTarget;) {
    news.audiences.push_back(pubsub_.audience_of(listener.untold.extract(listener.untold.begin()).value()));
    bytes += sizeof(Audience) + news.audiences.back().name.size();
  }
  news.is_complete = !begins && listener.untold.empty();
  const std::string body = write_fields(news);
  news.audiences = {};
  const uint64_t round = begins || !listener.untold.empty() ? listener.knows_round : round_;
  doors_.call(node, DoorRequest::kAudiences, body, [this, node, news, round](const Result<std::string>& answer) {
    on_answer(node, news, round, answer.status());
  });
}

void AudienceExchange::on_answer(NodeId node, const AudienceNews& news, uint64_t round, const Status& status) {
  const auto found = listeners_.find(node);
  if (found == listeners_.end()) return;
  Listener& listener = found->second;
  const bool has_forgotten = status.code() == ErrorCode::kNotFound;
  if (!status.ok()) {
    if (!news.begins || may_have_lease(node)) retry_.start(kNewsRetry, [this] { tell_missed(); });
    if (has_forgotten) FLUX_PROBE("a node has forgotten the subscribers of another");
    listener = {.knows_round = has_forgotten ? listener.knows_round : round_};
  } else if (news.begins) {
    listener = {.series = news.series, .untold = pubsub_.all_names(), .knows_round = round};
  } else {
    listener.is_called = false;
    listener.knows_round = round;
  }
  if (listener.knows_round < round_ || has_forgotten || (status.ok() && !news.is_complete)) tell(node, listener);
  release_waiters();
}

void AudienceExchange::tell_missed() {
  for (const NodeId node : doors_.nodes()) {
    if (Listener& listener = listeners_[node]; listener.series == 0) tell(node, listener);
  }
}

void AudienceExchange::release_waiters() {
  uint64_t known = round_;
  for (const auto& [node, listener] : listeners_) {
    const bool has_lease = may_have_lease(node);
    if (has_lease && listener.series == 0) known = 0;
    if (has_lease || !doors_.is_late(node)) known = std::min(known, listener.knows_round);
  }
  for (; !waiters_.empty(); waiters_.pop_front()) {
    Waiter& first = waiters_.front();
    if (first.round > known && first.until > loop_.now())
      return patience_.start(first.until - loop_.now(), [this] { release_waiters(); });
    first.home->post(std::move(first.done));
  }
  patience_.cancel();
}

// --- Hearing ---------------------------------------------------------------------------------------------------------

Status AudienceExchange::receive(NodeId from, std::string_view body) {
  FLUX_TRY(const AudienceNews news, read_fields<AudienceNews>(body, "news of subscribers"));
  if (!std::ranges::all_of(news.audiences, is_valid_audience)) return invalid_argument("an audience is malformed");
  if (news.events > events_) key_events_.set_classes((events_ = news.events).classes);
  keep_ticking();
  Teller& teller = tellers_[from];
  if (news.begins) forget(from, teller), teller.series = news.series;
  if (teller.series != news.series) return {ErrorCode::kNotFound, "this node lacks the earlier news"};
  teller.heard = loop_.now();
  for (const Audience& each : news.audiences)
    set_size(from, teller, {static_cast<SubscriptionKind>(each.kind), each.name}, each.size);
  if (std::exchange(teller.is_complete, news.is_complete) != news.is_complete) list_unknown();
  return {};
}

void AudienceExchange::set_size(NodeId node, Teller& teller, const PubSub::Name& name, uint64_t size) {
  const uint64_t before = std::exchange(teller.sizes[name], size);
  pubsub_.distant().change(name.first, name.second, static_cast<int64_t>(size - before));
  if (before == 0 && size != 0) interests_.add(node, name.first, name.second);
  if (before != 0 && size == 0) interests_.remove(node, name.first, name.second);
  if (size == 0) teller.sizes.erase(name);
}

// Other loops publish meanwhile, so the node counts as unknown before its names go.
void AudienceExchange::forget(NodeId node, Teller& teller) {
  if (std::exchange(teller.is_complete, false)) list_unknown();
  while (!teller.sizes.empty()) set_size(node, teller, PubSub::Name(teller.sizes.begin()->first), 0);
}

// --- Routing ---------------------------------------------------------------------------------------------------------

std::optional<Interests::Nodes> AudienceExchange::receivers_of(const Message& message, MonoTime now) {
  if (ask_at_.load(std::memory_order_relaxed) <= now && ask_at_.exchange(now + kAudienceLease / 2) <= now)
    loop_.post([this] { ask(); });
  if (!stalls_.is_steady(now)) return std::nullopt;
  return interests_.receivers_of(message.channel, message.is_sharded, now);
}

void AudienceExchange::list_unknown() {
  if (tellers_.empty()) return interests_.set_unknown(std::nullopt), stalls_.set_on(false);
  const std::vector<NodeId> nodes = doors_.nodes();
  stalls_.set_on(!uses_leases(nodes.size()));
  std::vector<Interests::Unknown> unknown;
  for (const NodeId node : nodes) {
    const auto teller = tellers_.find(node);
    if (teller == tellers_.end() || !teller->second.is_complete) {
      unknown.push_back({.node = node});
    } else if (uses_leases(nodes.size())) {
      unknown.push_back({.node = node, .from = teller->second.leased_until});
    }
  }
  interests_.set_unknown(std::move(unknown));
}

void AudienceExchange::ask() {
  keep_ticking();
  const std::vector<NodeId> nodes = doors_.nodes();
  const bool wants_lease = uses_leases(nodes.size());
  const MonoTime now = loop_.now();
  for (const NodeId node : nodes) {
    const auto teller = tellers_.find(node);
    const bool is_silent = teller == tellers_.end() || now - teller->second.heard > news_pause(nodes.size());
    if (!(wants_lease || is_silent) || !asked_.insert(node).second) continue;
    doors_.call(node, DoorRequest::kAskAudiences, {}, [this, node, now, wants_lease](const Result<std::string>& lease) {
      asked_.erase(node);
      if (!wants_lease || !lease.ok() || lease->empty()) return;
      tellers_[node].leased_until = now + kAudienceLease;
      list_unknown();
    });
  }
}

std::string AudienceExchange::on_asked(NodeId by) {
  Listener& listener = listeners_[by];
  const bool knows_all = listener.series != 0 && !listener.is_called && listener.untold.empty();
  if (knows_all) leases_granted_[by] = loop_.precise_now();
  tell(by, listener);
  return knows_all ? "\1" : "";
}

bool AudienceExchange::may_have_lease(NodeId node) const {
  const auto granted = leases_granted_.find(node);
  return loop_.now() < (granted != leases_granted_.end() ? granted->second : started_) + OtherDoors::kPatience;
}

// --- Time ------------------------------------------------------------------------------------------------------------

void AudienceExchange::keep_ticking() {
  if (!std::exchange(is_ticking_, true)) ticker_.start(kNewsTick, [this] { tick(); });
}

// A node without subscribers and without a setting tells nothing, so an idle cluster stays quiet.
void AudienceExchange::tick() {
  is_ticking_ = false;
  const Micros pause = news_pause(doors_.nodes().size());
  for (auto& [node, teller] : tellers_) {
    if (loop_.now() - teller.heard >= kSilentPausesMax * pause) forget(node, teller), teller.series = 0;
  }
  std::erase_if(tellers_, [](const auto& each) { return each.second.series == 0; });
  list_unknown();
  // No message reaches such a node any more, and nothing else would tell its subscribers.
  if (doors_.is_shut_out()) pubsub_.disconnect_all();
  const PubSubStats own = pubsub_.stats();
  const bool has_news = events_.stamp != 0 || own.channels + own.patterns + own.shard_channels != 0;
  if (has_news) loop_.now() + kNewsTick - spread_at_ >= pause ? spread() : tell_missed();
  if (has_news || !tellers_.empty()) keep_ticking();
}

}  // namespace flux::server::resp
