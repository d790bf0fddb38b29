#include "server/resp/pubsub/key_events.h"

#include <fmt/core.h>

#include <algorithm>
#include <span>
#include <utility>

#include "api/keyspace.h"
#include "api/slot.h"
#include "base/log.h"
#include "server/open_feed.h"

namespace flux::server::resp {
namespace {

constexpr size_t kHomeLoop = 0;  // the place of the first loop in PubSub

// Databases may be created at any time, and a feed that could not be opened is tried again.
constexpr Micros kReconcilePause = Millis(1'000);
constexpr Micros kReadyTimeout = Millis(5'000);

// The letters in the order in which Redis shows them. `A` stands for the first ones.
constexpr std::string_view kLetters = "g$lshzxetdnKEm";
constexpr size_t kLettersOfA = 10;
constexpr EventClasses kAll = (EventClasses{1} << kLettersOfA) - 1;

constexpr EventClasses class_of(char letter) { return EventClasses{1} << kLetters.find(letter); }
constexpr EventClasses kGeneric = class_of('g');
constexpr EventClasses kString = class_of('$');
constexpr EventClasses kOfHash = class_of('h');
constexpr EventClasses kOfCollections = class_of('l') | class_of('s') | class_of('z') | class_of('t');
constexpr EventClasses kExpired = class_of('x');
constexpr EventClasses kEvicted = class_of('e');
constexpr EventClasses kOfModules = class_of('d');
constexpr EventClasses kNew = class_of('n');
constexpr EventClasses kByKey = class_of('K');
constexpr EventClasses kByEvent = class_of('E');

std::string keyspace_of(int database) {
  return database == 0 ? std::string(api::kDefaultKeyspaceName) : std::to_string(database);
}

// Appends the changes that the commands of one request have made, in the order of the commands.
void append_steps(std::span<const api::Change> request, std::vector<api::Change>& out) {
  std::map<Version, api::Change> numbered;
  for (const api::Change& change : request) {
    if (change.steps.empty()) continue;
    for (const api::Change& step : api::steps_of(change)) numbered.emplace(step.version, step);
  }
  // The changes that were not joined have the remaining numbers.
  Version number(1);
  for (const api::Change& change : request) {
    while (change.steps.empty() && !numbered.emplace(number, change).second) number = number + 1;
  }
  for (const auto& [ignored, step] : numbered) out.push_back(step);
}

// The changes that each command has made, in the order in which Redis tells of them.
std::vector<api::Change> in_order_of_redis(const std::vector<api::Change>& changes) {
  std::vector<api::Change> steps;
  for (auto next = changes.begin(); next != changes.end();) {
    const auto end =
        std::find_if(next, changes.end(), [&](const api::Change& each) { return each.version != next->version; });
    append_steps({next, end}, steps);
    next = end;
  }
  // A group writes the new name before it deletes the old one.
  for (size_t i = 1; i < steps.size(); ++i) {
    if (api::event_of(steps[i - 1]) != "rename_to" || api::event_of(steps[i]) != "rename_from") continue;
    std::swap(steps[i - 1], steps[i]);
    ++i;
  }
  return steps;
}

}  // namespace

Result<EventClasses> parse_event_classes(std::string_view letters) {
  EventClasses classes = 0;
  for (const char letter : letters) {
    if (letter == 'A') {
      classes |= kAll;
    } else if (kLetters.find(letter) != std::string_view::npos) {
      classes |= class_of(letter);
    } else {
      return Status(ErrorCode::kInvalidArgument, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
    }
  }
  return classes;
}

std::string event_letters(EventClasses classes) {
  const bool has_all = (classes & kAll) == kAll;
  std::string letters = has_all ? "A" : "";
  for (const char letter : kLetters) {
    const bool is_in_a = has_all && ((class_of(letter) & kAll) != 0 || letter == 'n');
    if ((classes & class_of(letter)) != 0 && !is_in_a) letters += letter;
  }
  return letters;
}

std::vector<KeyEvent> events_of(const api::Change& change) {
  const std::string_view name = api::event_of(change);
  if (name.empty() || change.kind == api::ChangeKind::kRead || change.cause == api::ChangeCause::kMove) return {};
  std::vector<KeyEvent> events;
  if (change.kind == api::ChangeKind::kSet && change.previous == Version()) events.push_back({kNew, "new"});
  switch (change.cause) {
    case api::ChangeCause::kExpiry:
      events.push_back({kExpired, name});
      break;
    case api::ChangeCause::kOperation:
      // A document is a string here, and the value of a module in Redis.
      if (kLetters.find(change.event.front()) != std::string_view::npos)
        events.push_back({class_of(change.event.front()) | (name.starts_with("json.") ? kOfModules : 0), name});
      if (change.kind == api::ChangeKind::kDelete && name != "del" && name != "move_from" &&
          change.event != api::kEvictedEvent)
        events.push_back({kGeneric, "del"});
      break;
    case api::ChangeCause::kHashPut:
    case api::ChangeCause::kHashDelete:
    case api::ChangeCause::kHashIncrement:
    case api::ChangeCause::kHashIncrementFloat:
      events.push_back({kOfHash, name});
      if (change.kind == api::ChangeKind::kDelete) events.push_back({kGeneric, "del"});
      break;
    case api::ChangeCause::kPut:
    case api::ChangeCause::kSetBits:
    case api::ChangeCause::kIncrement:
    case api::ChangeCause::kIncrementFloat:
    case api::ChangeCause::kAppend:
    case api::ChangeCause::kSetRange:
      events.push_back({change.kind == api::ChangeKind::kSet ? kString : kGeneric, name});
      break;
    default:
      events.push_back({kGeneric, name});
  }
  if (change.cause == api::ChangeCause::kPut && change.deadline) events.push_back({kGeneric, "expire"});
  return events;
}

KeyEvents::KeyEvents(const LoopServices& services, PubSub& pubsub, const api::SlotOwners* owners)
    : services_(services), pubsub_(pubsub), owners_(owners) {
  pubsub_.set_on_listeners_changed([this] { reconcile_later(); });
}

KeyEvents::~KeyEvents() { services_.loop->cancel(timer_); }

void KeyEvents::set_classes(EventClasses classes) {
  classes_ = classes;
  reconcile_later();
}

bool KeyEvents::concerns(SubscriptionKind kind, std::string_view name) const {
  if (classes_ == 0 || (!may_match(kind, name, "__keyspace@") && !may_match(kind, name, "__keyevent@"))) return false;
  for (int database = 0; database < commands::kDatabases; ++database) {
    if (is_wanted(database)) return true;
  }
  return false;
}

void KeyEvents::when_ready(env::Loop& loop, Ready done) {
  services_.loop->post([this, &loop, done = std::move(done)]() mutable {
    waiters_.push_back({.loop = &loop, .done = std::move(done), .until = services_.loop->now() + kReadyTimeout});
    reconcile();
  });
}

void KeyEvents::answer(Waiter& waiter, const Status& status) {
  waiter.loop->post([done = std::move(waiter.done), status]() mutable { done(status); });
}

// --- Feeds -----------------------------------------------------------------------------------------------------------

bool KeyEvents::is_wanted(int database) const {
  const EventClasses classes = classes_;
  if ((classes & (kGeneric | kString | kOfHash | kOfCollections | kOfModules | kExpired | kEvicted | kNew)) == 0)
    return false;
  return ((classes & kByKey) != 0 && pubsub_.has_listeners(database, EventChannel::kKeyspace)) ||
         ((classes & kByEvent) != 0 && pubsub_.has_listeners(database, EventChannel::kKeyevent));
}

void KeyEvents::reconcile_later() {
  services_.loop->post([this] { reconcile(); });
}

void KeyEvents::reconcile() {
  bool any = false;
  for (int database = 0; database < commands::kDatabases; ++database) {
    if (!is_wanted(database)) {
      feeds_.erase(database);
      continue;
    }
    any = true;
    if (!feeds_.contains(database) && services_.admin->keyspace(keyspace_of(database))) open(database);
  }
  if (is_ready()) {
    for (Waiter& waiter : std::exchange(waiters_, {})) answer(waiter, {});
  }
  const bool needs_timer = any || !waiters_.empty();
  if (!needs_timer) services_.loop->cancel(std::exchange(timer_, {}));
  if (needs_timer && timer_ == env::TimerId()) {
    timer_ = services_.loop->call_after(kReconcilePause, [this] { on_timer(); });
  }
}

void KeyEvents::on_timer() {
  timer_ = {};
  const MonoTime now = services_.loop->now();
  for (auto feed = feeds_.begin(); feed != feeds_.end();) {
    const bool is_silent = feed->second->is_ready && now - feed->second->heard > kFeedSilenceMax;
    if (is_silent) disconnect_subscribers(feed->first, "its change feed is silent");
    feed = is_silent ? feeds_.erase(feed) : std::next(feed);
  }
  for (Waiter& waiter : waiters_) {
    if (now < waiter.until) continue;
    answer(waiter, Status(ErrorCode::kTimeout, "the events of keys cannot be read now; try again"));
    waiter.loop = nullptr;
  }
  std::erase_if(waiters_, [](const Waiter& waiter) { return waiter.loop == nullptr; });
  reconcile();
}

bool KeyEvents::is_ready() const {
  for (int database = 0; database < commands::kDatabases; ++database) {
    if (!is_wanted(database)) continue;
    // The default keyspace always exists, even if this node does not know it yet.
    const bool exists = database == 0 || services_.admin->keyspace(keyspace_of(database));
    const auto feed = feeds_.find(database);
    if (exists && (feed == feeds_.end() || !feed->second->is_ready)) return false;
  }
  return true;
}

void KeyEvents::open(int database) {
  const FeedPtr feed = feeds_[database] = std::make_shared<Feed>();
  open_key_feed(services_, keyspace_of(database),
                [this, database, weak = std::weak_ptr(feed)](Result<std::unique_ptr<api::FeedStream>> stream) {
                  const FeedPtr opened = weak.lock();
                  if (opened == nullptr) return;
                  if (!stream.ok()) {
                    log::warn("the events of database {} cannot be read: {} -> trying again", database,
                              stream.status().to_string());
                    feeds_.erase(database);
                    return;
                  }
                  opened->stream = std::move(stream).value();
                  read_on(database, opened);
                });
}

void KeyEvents::read_on(int database, const FeedPtr& feed) {
  feed->stream->next([this, database, weak = std::weak_ptr(feed)](const api::FeedBatch& batch) {
    if (const FeedPtr from = weak.lock()) take(database, from, batch);
  });
}

void KeyEvents::take(int database, const FeedPtr& feed, const api::FeedBatch& batch) {
  if (!batch.status.ok()) {  // the keyspace was dropped; another one may get its name
    feeds_.erase(database);
    return;
  }
  feed->heard = services_.loop->now();
  if (batch.has_gap) disconnect_subscribers(database, "some of its changes are lost");
  for (const api::Change& change : in_order_of_redis(batch.changes)) publish(database, change);
  if (!std::exchange(feed->is_ready, true)) reconcile();
  // The next changes wait until all loops have passed these on, so that they never pile up.
  pubsub_.when_delivered(kHomeLoop, [this, database, weak = std::weak_ptr(feed)] {
    if (const FeedPtr from = weak.lock()) read_on(database, from);
  });
}

void KeyEvents::disconnect_subscribers(int database, std::string_view why) {
  log::warn("database {}: {} -> the subscribers to its events are disconnected", database, why);
  pubsub_.disconnect_listeners(database);
}

void KeyEvents::publish(int database, const api::Change& change) {
  const EventClasses classes = classes_;
  const std::string key(api::decoded_key(change.key));
  if (owners_ != nullptr && !owners_->redirect(api::slot_of(key)).empty()) return;
  const auto send = [&](EventChannel channel, std::string_view name, std::string_view payload) {
    if (!pubsub_.has_listeners(database, channel)) return;
    pubsub_.publish_soon(std::make_shared<Message>(Message{
        .is_event = true, .channel = events_prefix(database, channel).append(name), .payload = std::string(payload)}));
  };
  for (const KeyEvent& event : events_of(change)) {
    if ((classes & event.of_class) == 0) continue;
    if ((classes & kByKey) != 0) send(EventChannel::kKeyspace, key, event.name);
    if ((classes & kByEvent) != 0) send(EventChannel::kKeyevent, event.name, key);
  }
}

}  // namespace flux::server::resp
