#include "server/resp/pubsub/pubsub.h"

#include <fmt/core.h>

#include <algorithm>
#include <mutex>
#include <utility>

#include "base/glob.h"
#include "base/planted.h"
#include "base/portion.h"
#include "base/probe.h"

namespace flux::server::resp {
namespace {

// The size of messages that wait for one loop. Above it, the loop gets no others.
constexpr size_t kWaitingBytesMax = 64_MiB;

// A message is matched against every pattern, so a loop delivers for this long, and then does other work.
constexpr Micros kDeliveryTime = Millis(2);

size_t place_of(SubscriptionKind kind) { return static_cast<size_t>(kind); }

}  // namespace

bool may_match(SubscriptionKind kind, std::string_view name, std::string_view prefix) {
  if (kind == SubscriptionKind::kShardChannel) return false;
  if (kind == SubscriptionKind::kChannel) return name.starts_with(prefix);
  const std::string beginning = glob_prefix(name);
  return beginning.starts_with(prefix) || prefix.starts_with(beginning);
}

std::string events_prefix(int database, EventChannel channel) {
  return fmt::format("__key{}@{}__:", channel == EventChannel::kKeyspace ? "space" : "event", database);
}

PubSub::PubSub(std::vector<env::Loop*> loops) {
  for (env::Loop* const loop : loops) {
    parts_.push_back(std::make_unique<Part>());
    parts_.back()->loop = loop;
  }
}

// --- Subscriptions ---------------------------------------------------------------------------------------------------

void PubSub::add(size_t loop, Subscriber& subscriber, SubscriptionKind kind, const std::string& name) {
  parts_[loop]->subscribers[place_of(kind)][name].insert(&subscriber);
  if (kind == SubscriptionKind::kPattern) ++parts_[loop]->patterns;
  {
    const std::unique_lock lock(mutex_);
    Entry& entry = index_[place_of(kind)][name];
    entry.by_loop.resize(parts_.size());
    ++entry.total;
    ++entry.by_loop[loop];
    note_changed(kind, name);
  }
  count_listener(kind, name, true);
}

void PubSub::remove(size_t loop, Subscriber& subscriber, SubscriptionKind kind, const std::string& name) {
  auto& subscribers = parts_[loop]->subscribers[place_of(kind)];
  const auto own = subscribers.find(name);
  if (own == subscribers.end() || own->second.erase(&subscriber) == 0) return;
  if (own->second.empty()) subscribers.erase(own);
  if (kind == SubscriptionKind::kPattern) --parts_[loop]->patterns;
  {
    const std::unique_lock lock(mutex_);
    const auto entry = index_[place_of(kind)].find(name);
    --entry->second.by_loop[loop];
    if (--entry->second.total == 0) index_[place_of(kind)].erase(entry);
    note_changed(kind, name);
  }
  count_listener(kind, name, false);
}

void PubSub::add_further(SubscriptionKind kind, const std::string& name, int64_t count) {
  distant_.change(kind, name, count);
  const std::unique_lock lock(mutex_);
  index_[place_of(kind)].at(name).further += static_cast<uint64_t>(count);
  note_changed(kind, name);
}

void PubSub::note_changed(SubscriptionKind kind, const std::string& name) {
  if (!on_changed_) return;
  if (changed_.empty()) on_changed_();
  changed_.emplace(kind, name);
}

std::set<PubSub::Name> PubSub::take_changed() {
  const std::unique_lock lock(mutex_);
  return std::exchange(changed_, {});
}

std::set<PubSub::Name> PubSub::all_names() const {
  const std::shared_lock lock(mutex_);
  std::set<Name> all;
  for (const SubscriptionKind kind : kSubscriptionKinds) {
    for (const auto& [name, entry] : index_[place_of(kind)]) all.emplace_hint(all.end(), kind, name);
  }
  return all;
}

Audience PubSub::audience_of(const Name& name) const {
  const std::shared_lock lock(mutex_);
  const auto entry = index_[place_of(name.first)].find(name.second);
  const bool exists = entry != index_[place_of(name.first)].end();
  return {static_cast<uint8_t>(name.first), name.second, exists ? entry->second.total + entry->second.further : 0};
}

std::vector<std::string> PubSub::names(SubscriptionKind kind, std::string_view pattern) const {
  const std::shared_lock lock(mutex_);
  std::vector<std::string> found;
  for (const auto& [name, entry] : index_[place_of(kind)]) {
    if (glob_match(pattern, name)) found.push_back(name);
  }
  return found;
}

size_t PubSub::count(SubscriptionKind kind, std::string_view name) const {
  const std::shared_lock lock(mutex_);
  const auto entry = index_[place_of(kind)].find(name);
  return entry == index_[place_of(kind)].end() ? 0 : entry->second.total;
}

size_t PubSub::count_receivers(std::string_view channel, bool is_sharded) const {
  if (is_sharded) return count(SubscriptionKind::kShardChannel, channel);
  size_t receivers = count(SubscriptionKind::kChannel, channel);
  const std::shared_lock lock(mutex_);
  for (const auto& [pattern, entry] : index_[place_of(SubscriptionKind::kPattern)]) {
    if (glob_match(pattern, channel)) receivers += entry.total;
  }
  return receivers;
}

std::vector<Audience> PubSub::audiences(std::span<const std::string_view> likely, size_t bytes_max) const {
  using enum SubscriptionKind;
  const std::shared_lock lock(mutex_);
  std::vector<Audience> found;
  std::set<const Entry*> taken;
  size_t bytes = 0;
  const auto take = [&](SubscriptionKind kind, const auto& named) {
    if (bytes >= bytes_max) return false;
    if (!taken.insert(&named.second).second) return true;
    bytes += named.first.size() + sizeof(Audience);
    found.push_back({.kind = static_cast<uint8_t>(kind), .name = named.first, .size = named.second.total});
    return true;
  };
  for (const SubscriptionKind kind : {kChannel, kShardChannel}) {
    const auto& by_name = index_[place_of(kind)];
    for (const std::string_view name : likely) {
      if (const auto named = by_name.find(name); named != by_name.end()) take(kind, *named);
    }
  }
  for (const SubscriptionKind kind : {kPattern, kChannel, kShardChannel}) {
    for (const auto& named : index_[place_of(kind)]) {
      if (!take(kind, named)) break;
    }
  }
  return found;
}

PubSubStats PubSub::stats() const {
  PubSubStats stats{.messages = messages_};
  for (const auto& part : parts_) stats.dropped += part->dropped;
  const std::shared_lock lock(mutex_);
  stats.channels = index_[place_of(SubscriptionKind::kChannel)].size();
  stats.patterns = index_[place_of(SubscriptionKind::kPattern)].size();
  stats.shard_channels = index_[place_of(SubscriptionKind::kShardChannel)].size();
  return stats;
}

// --- Messages --------------------------------------------------------------------------------------------------------

size_t PubSub::deliver(const Part& part, const Message& message) {
  size_t count = 0;
  Handout handout{message};
  const auto& by_name =
      part.subscribers[place_of(message.is_sharded ? SubscriptionKind::kShardChannel : SubscriptionKind::kChannel)];
  if (const auto found = by_name.find(message.channel); found != by_name.end()) {
    for (Subscriber* const each : found->second) each->receive(handout, nullptr);
    count += found->second.size();
  }
  if (message.is_sharded) return count;
  for (const auto& [pattern, subscribers] : part.subscribers[place_of(SubscriptionKind::kPattern)]) {
    if (!glob_match(pattern, message.channel)) continue;
    for (Subscriber* const each : subscribers) each->receive(handout, &pattern);
    count += subscribers.size();
  }
  return count;
}

std::vector<size_t> PubSub::count_by_loop(const Message& message, bool assumes_match) const {
  std::vector<size_t> counts(parts_.size());
  const auto add = [&](const Entry& entry) {
    for (size_t i = 0; i < counts.size(); ++i) counts[i] += entry.by_loop[i];
  };
  const std::shared_lock lock(mutex_);
  const auto& by_name =
      index_[place_of(message.is_sharded ? SubscriptionKind::kShardChannel : SubscriptionKind::kChannel)];
  if (const auto found = by_name.find(message.channel); found != by_name.end()) add(found->second);
  if (message.is_sharded) return counts;
  if (assumes_match) {
    for (size_t i = 0; i < counts.size(); ++i) counts[i] += parts_[i]->patterns;
    return counts;
  }
  for (const auto& [pattern, entry] : index_[place_of(SubscriptionKind::kPattern)]) {
    if (glob_match(pattern, message.channel)) add(entry);
  }
  return counts;
}

size_t PubSub::publish(size_t loop, MessagePtr message) {
  ++messages_;
  const bool delivers_now = parts_[loop]->waiting_bytes == 0;
  size_t count = delivers_now ? deliver(*parts_[loop], *message) : 0;
  if (delivers_now && parts_.size() == 1) return count;
  const std::vector<size_t> counts = count_by_loop(*message, false);
  for (size_t i = 0; i < counts.size(); ++i) {
    if ((i == loop && delivers_now) || counts[i] == 0) continue;
    count += counts[i];
    pass_on(*parts_[i], message);
  }
  return count;
}

size_t PubSub::publish(size_t loop, Message&& message) {
  if (parts_.size() != 1 || parts_[loop]->waiting_bytes != 0)
    return publish(loop, std::make_shared<const Message>(std::move(message)));
  ++messages_;
  return deliver(*parts_[loop], message);
}

void PubSub::publish_soon(const MessagePtr& message) {
  ++messages_;
  const std::vector<size_t> counts = count_by_loop(*message, true);
  for (size_t i = 0; i < counts.size(); ++i) {
    if (counts[i] != 0) pass_on(*parts_[i], message);
  }
}

void PubSub::pass_on(Part& part, const MessagePtr& message) {
  if (part.waiting_bytes > waiting_budget(kWaitingBytesMax) && !message->is_event) {
    FLUX_PROBE("a loop of a node does not keep up with published messages");
    ++part.dropped;
    return;
  }
  part.waiting_bytes += message->cost();
  add_waiting(part, message);
}

void PubSub::add_waiting(Part& part, std::variant<MessagePtr, env::Task> next) {
  const std::lock_guard lock(part.mutex);
  if (part.waiting.empty()) part.loop->post([&part] { deliver_waiting(part); });
  part.waiting.push_back(std::move(next));
  if (is_planted("messages_overtake") && part.waiting.size() > 2) std::swap(part.waiting[1], part.waiting.back());
}

// The first one keeps its place until it is done, so that no second task is posted meanwhile.
void PubSub::deliver_waiting(Part& part) {
  const env::ScopedActivity activity(*part.loop, {"delivering published messages"});
  const MonoTime until = part.loop->precise_now() + kDeliveryTime;
  std::unique_lock lock(part.mutex);
  do {
    std::variant<MessagePtr, env::Task> next = std::move(part.waiting.front());
    lock.unlock();
    if (const MessagePtr* const message = std::get_if<MessagePtr>(&next)) {
      deliver(part, **message);
      part.waiting_bytes -= (*message)->cost();
    } else {
      std::get<env::Task>(next)();
    }
    const bool is_late = part.loop->precise_now() >= until;
    lock.lock();
    part.waiting.pop_front();
    if (is_late && !part.waiting.empty()) return part.loop->post([&part] { deliver_waiting(part); });
  } while (!part.waiting.empty());
}

void PubSub::when_delivered(size_t loop, env::Task done) {
  if (parts_.size() == 1 && parts_.front()->waiting_bytes == 0) return done();
  struct Delivery {
    env::Task done;
    std::atomic<size_t> left = 0;
  };
  const auto wait = std::make_shared<Delivery>();
  wait->done = std::move(done);
  wait->left = parts_.size();
  for (const auto& part : parts_) {
    add_waiting(*part, env::Task([wait, &home = *parts_[loop]->loop] {
      if (--wait->left == 0) home.post(std::move(wait->done));
    }));
  }
}

// --- Events of keys --------------------------------------------------------------------------------------------------

void PubSub::count_listener(SubscriptionKind kind, std::string_view name, bool comes) {
  if (!may_match(kind, name, "__keyspace@") && !may_match(kind, name, "__keyevent@")) return;
  bool changes = false;
  for (int database = 0; database < commands::kDatabases; ++database) {
    for (const EventChannel channel : kEventChannels) {
      if (!may_match(kind, name, events_prefix(database, channel))) continue;
      std::atomic<size_t>& count = event_listeners_[static_cast<size_t>(database)][static_cast<size_t>(channel)];
      changes = (comes ? count++ == 0 : --count == 0) || changes;
    }
  }
  if (changes && on_listeners_changed_) on_listeners_changed_();
}

void PubSub::disconnect_listeners(int database) {
  disconnect_if([database](SubscriptionKind kind, std::string_view name) {
    return may_match(kind, name, events_prefix(database, EventChannel::kKeyspace)) ||
           may_match(kind, name, events_prefix(database, EventChannel::kKeyevent));
  });
}

void PubSub::disconnect_all() {
  disconnect_if([](SubscriptionKind, std::string_view) { return true; });
}

void PubSub::disconnect_if(const std::function<bool(SubscriptionKind, std::string_view name)>& matches) {
  const auto disconnect = [matches](const Part& part) {
    for (const SubscriptionKind kind : kSubscriptionKinds) {
      for (const auto& [name, subscribers] : part.subscribers[place_of(kind)]) {
        if (!matches(kind, name)) continue;
        for (Subscriber* const each : subscribers) each->disconnect();
      }
    }
  };
  for (const auto& part : parts_) add_waiting(*part, env::Task([disconnect, &part = *part] { disconnect(part); }));
}

}  // namespace flux::server::resp
