#include "server/resp/nodes/audience_exchange.h"

#include <algorithm>
#include <utility>

#include "base/glob.h"
#include "base/probe.h"

namespace flux::server::resp {
namespace {

// A node that has something to tell calls this often. After the silence, its subscribers count no longer.
constexpr Micros kNewsPause = Millis(1'000);
constexpr Micros kNewsSilenceMax = Millis(3'000);
constexpr size_t kNewsBytesTarget = 256_KiB;

bool is_valid_audience(const Audience& audience) {
  const bool is_pattern = audience.kind == static_cast<uint8_t>(SubscriptionKind::kPattern);
  return audience.kind < kSubscriptionKinds.size() && audience.size <= UINT32_MAX &&
         audience.name.size() <= (is_pattern ? kPatternBytesMax : kChannelBytesMax);
}

}  // namespace

AudienceExchange::AudienceExchange(env::Loop& loop, OtherDoors& doors, PubSub& pubsub, KeyEvents& key_events)
    : loop_(loop), doors_(doors), pubsub_(pubsub), key_events_(key_events) {
  pubsub_.set_on_changed([this] { loop_.post([this] { spread(); }); });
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
    waiters_.push_back({round_ + 1, loop_.now() + OtherDoors::kPatience, &home, std::move(done)});
    spread();
    release_waiters();
  });
}

// --- Telling ---------------------------------------------------------------------------------------------------------

void AudienceExchange::spread() {
  const std::set<PubSub::Name> changed = pubsub_.take_changed();
  const std::vector<NodeId> nodes = doors_.nodes();
  std::erase_if(listeners_, [&](const auto& each) { return std::ranges::count(nodes, each.first) == 0; });
  ++round_;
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
  if (!status.ok()) {
    const bool has_forgotten = status.code() == ErrorCode::kNotFound;
    if (has_forgotten) FLUX_PROBE("a node has forgotten the subscribers of another");
    listener = {.knows_round = has_forgotten ? listener.knows_round : round_};
  } else if (news.begins) {
    listener = {.series = news.series, .untold = pubsub_.all_names(), .knows_round = round};
  } else {
    listener.is_called = false;
    listener.knows_round = round;
  }
  if (listener.knows_round < round_) tell(node, listener);
  release_waiters();
}

void AudienceExchange::release_waiters() {
  uint64_t known = round_;
  for (const auto& [node, listener] : listeners_) {
    if (!doors_.is_late(node)) known = std::min(known, listener.knows_round);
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
  if (news.begins) forget(teller), teller.series = news.series;
  if (teller.series != news.series) return {ErrorCode::kNotFound, "this node lacks the earlier news"};
  teller.heard = loop_.now();
  for (const Audience& each : news.audiences)
    set_size(teller, {static_cast<SubscriptionKind>(each.kind), each.name}, each.size);
  return {};
}

void AudienceExchange::set_size(Teller& teller, const PubSub::Name& name, uint64_t size) {
  const uint64_t before = std::exchange(teller.sizes[name], size);
  pubsub_.distant().change(name.first, name.second, static_cast<int64_t>(size - before));
  if (size == 0) teller.sizes.erase(name);
}

void AudienceExchange::forget(Teller& teller) {
  for (const auto& [name, size] : std::exchange(teller.sizes, {}))
    pubsub_.distant().change(name.first, name.second, -static_cast<int64_t>(size));
}

// --- Time ------------------------------------------------------------------------------------------------------------

void AudienceExchange::keep_ticking() {
  if (!std::exchange(is_ticking_, true)) ticker_.start(kNewsPause, [this] { tick(); });
}

// A node without subscribers and without a setting tells nothing, so an idle cluster stays quiet.
void AudienceExchange::tick() {
  is_ticking_ = false;
  for (auto& [node, teller] : tellers_) {
    if (loop_.now() - teller.heard >= kNewsSilenceMax) forget(teller), teller.series = 0;
  }
  std::erase_if(tellers_, [](const auto& each) { return each.second.series == 0; });
  const PubSubStats own = pubsub_.stats();
  if (events_.stamp != 0 || own.channels + own.patterns + own.shard_channels != 0) spread();
  if (!tellers_.empty()) keep_ticking();
}

}  // namespace flux::server::resp
