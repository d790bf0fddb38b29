#include "feed_watcher.h"

#include <fmt/core.h>

#include <utility>

#include "api/key_text.h"
#include "client/feed_reader.h"
#include "types/byte_string.h"

namespace flux::sim {
namespace {

// How often the watcher looks whether its process is still there.
constexpr Micros kVisitEvery = Millis(300);
// In an idle cluster the resolved version advances every two seconds.
constexpr Micros kSilenceMax = Millis(5'000);

}  // namespace

// The part of the watcher that runs in the process of a node. It has a reader of its own, or shares that of the doors
// with a neighbour, who comes and goes. Then both are slow now and then.
struct FeedWatcher::Guest {
  Guest(FeedWatcher& owner, size_t at, std::optional<Version> after)
      : watcher(owner),
        host(at),
        loop(watcher.cluster_.loop(host)),
        hub(*watcher.cluster_.doors(host).services().feeds) {
    if (after && watcher.rng_.chance(0.5)) {
      stream = hub.watch({}, after);
      replace_neighbour();
    } else {
      node::Node& node = watcher.cluster_.node(host);
      const client::FeedReader::Options options{
          .keyspace = {}, .after = after, .page_bytes = watcher.rng_.chance(0.5) ? 300u : 100'000u};
      stream = std::make_unique<client::FeedReader>(
          loop, node.kv(0), [&admin = node.admin(0)] { return admin.groups_of({}); }, options);
    }
    stream = api::with_gaps_between_timelines(std::move(stream), watcher.timeline_);
    ask();
  }
  ~Guest() { lifetime.end(); }

  void ask() {
    stream->next([this](const api::FeedBatch& batch) {
      watcher.take(batch);
      neighbour != nullptr&& watcher.rng_.chance(0.05) ? later([this] { ask(); }) : ask();
    });
  }
  void replace_neighbour() {
    neighbour = hub.watch({}, std::nullopt);
    ask_as_neighbour();
  }
  void ask_as_neighbour() {
    neighbour->next([this](const api::FeedBatch& batch) {
      if (!batch.status.ok()) return;
      watcher.rng_.chance(0.02) ? later([this] { replace_neighbour(); }) : ask_as_neighbour();
    });
  }
  void later(std::function<void()> task) {
    watcher.world_.at(watcher.world_.now() + Millis(watcher.rng_.between(1, 2'000)), loop,
                      lifetime.guard(std::move(task)));
  }

  FeedWatcher& watcher;
  const size_t host;
  SimLoop& loop;
  api::FeedService& hub;
  std::unique_ptr<api::FeedStream> stream;
  std::unique_ptr<api::FeedStream> neighbour;
  Lifetime lifetime;
};

FeedWatcher::FeedWatcher(World& world, Cluster& cluster, Rng rng) : world_(world), cluster_(cluster), rng_(rng) {}

FeedWatcher::~FeedWatcher() { lifetime_.end(); }

void FeedWatcher::visit() {
  world_.after(kVisitEvery, lifetime_.guard([this] { visit(); }));
  // A node that was removed, or is cut off, sends nothing more.
  const bool is_stuck = world_.now() - heard_ > kSilenceMax;
  const bool moves_on = is_stuck || (!is_finishing_ && rng_.chance(0.05));
  if (guest_.lock() != nullptr && !moves_on) return;
  const size_t host = rng_.below(cluster_.hosts());
  if (!cluster_.up(host)) return;
  world_.at(world_.now(), cluster_.loop(host), lifetime_.guard([this, host] {
    if (!cluster_.node(host).admin(0).has_feed({})) return begin_feed(host);
    if (const std::shared_ptr<Guest> former = guest_.lock()) cluster_.end_guest(former.get());
    const auto guest = std::make_shared<Guest>(*this, host, resolved_);
    guest_ = guest;
    world_.say("follows the feed after {}", to_string(resolved_.value_or(Version())));
    heard_ = world_.now();
    cluster_.add_guest(host, guest);
  }));
}

void FeedWatcher::begin_feed(size_t host) {
  cluster_.node(host).admin(0).change_cluster(
      {.request = api::SetFeed{.keyspace = std::string(api::kDefaultKeyspaceName), .limits = api::FeedLimits()},
       .expected = {}},
      [](const api::ClusterReply&) {});
}

void FeedWatcher::take(const api::FeedBatch& batch) {
  heard_ = world_.now();
  if (!batch.status.ok()) return cluster_.report_anomaly("a feed ends: " + batch.status.to_string());
  if (resolved_ && batch.resolved < *resolved_)
    return cluster_.report_anomaly("the resolved version of a feed goes back");
  if (batch.has_gap) {
    // A group was removed while nobody read its part of the feed, or the timeline has changed.
    ++gaps_;
    keys_.clear();
    newest_.clear();
  }
  for (const api::Change& change : batch.changes) take(change);
  if (resolved_ != batch.resolved) world_.say("feed: resolved {}", to_string(batch.resolved));
  resolved_ = batch.resolved;
  timeline_ = batch.timeline;
}

void FeedWatcher::take(const api::Change& change) {
  ++changes_;
  world_.say("feed: {} '{}' {}", static_cast<int>(change.kind), api::key_text(change.key), to_string(change.version));
  if (change.kind == api::ChangeKind::kClear) {
    std::erase_if(keys_, [&](const auto& each) {
      return each.first >= change.key && (change.value.empty() || each.first < change.value) &&
             each.second.version < change.version;
    });
    return;
  }
  const auto newest = newest_.try_emplace(std::string(change.key)).first;
  if (change.version <= newest->second && newest->second != Version()) return;  // it was delivered before
  const auto known = keys_.find(change.key);
  const Version before = known != keys_.end() ? known->second.version : Version();
  if (before != change.previous && gaps_ == 0) {
    return cluster_.report_anomaly(fmt::format("a feed has left out a change of '{}': {} was replaced by {}, not {}",
                                               api::key_text(change.key), to_string(change.previous),
                                               to_string(change.version), to_string(before)));
  }
  newest->second = change.version;
  if (change.kind == api::ChangeKind::kSet) {
    Known& now = keys_[std::string(change.key)] = {.value = {}, .version = change.version};
    if (change.type == api::ValueType::kString) now.value = change.value;
  } else if (known != keys_.end()) {
    keys_.erase(known);
  }
}

FeedWatcher::Keys FeedWatcher::keys_of(const std::vector<const kv::StateMachine*>& groups) {
  Keys keys;
  for (const kv::StateMachine* const group : groups) {
    for (const kv::ShardInfo& shard : group->shards()) {
      if (!shard.served() || api::keyspace_at(shard.start) != api::KeyspaceRef()) continue;
      engine::Engine& engine = const_cast<kv::StateMachine*>(group)->engine();
      kv::Draft draft(engine);
      auto it = engine.iterate(engine::Family::kData, shard.start, shard.end);
      for (; it->valid(); it->next()) {
        const kv::Record record = kv::read_record(it->value()).value();
        Known& known = keys[std::string(it->key())] = {.value = {}, .version = record.version};
        std::string buffer;
        if (record.is_string()) known.value = types::whole_string(draft, it->key(), record, buffer).value();
      }
    }
  }
  return keys;
}

bool FeedWatcher::knows(const std::vector<const kv::StateMachine*>& groups) const {
  // After a gap it does not know the keys that have not changed since.
  if (gaps_ == 0) return keys_of(groups) == keys_;
  const Keys all = keys_of(groups);
  return std::all_of(keys_.begin(), keys_.end(), [&](const auto& each) {
    const auto found = all.find(each.first);
    return found != all.end() && found->second == each.second;
  });
}

std::string FeedWatcher::difference(const std::vector<const kv::StateMachine*>& groups) const {
  const Keys all = keys_of(groups);
  for (const auto& [key, known] : keys_) {
    const auto found = all.find(key);
    if (found != all.end() && found->second == known) continue;
    return fmt::format("'{}' is {} in the feed and {} in its group", api::key_text(key), to_string(known.version),
                       found == all.end() ? "deleted" : to_string(found->second.version));
  }
  for (const auto& [key, record] : all) {
    if (!keys_.contains(key))
      return fmt::format("'{}' of {} is not in the feed", api::key_text(key), to_string(record.version));
  }
  return "nothing";
}

std::string FeedWatcher::describe() const {
  return fmt::format("{} changes and {} gaps, resolved to {}, heard at {} us", changes_, gaps_,
                     to_string(resolved_.value_or(Version())), heard_.since_start().count());
}

}  // namespace flux::sim
