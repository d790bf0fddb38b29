// A client that fills a keyspace with a policy of eviction far beyond the memory of the nodes. A key must have its
// newest value or none, a key that the policy spares must stay, and in the end the keyspace must fit.
#include "actors/cast.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kCacheKeyspace = "cache";
constexpr size_t kCachedBytes = 1'500;
constexpr uint64_t kCachedKeys = 300;

class CacheClient final : public Actor {
 public:
  CacheClient(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  struct Cached {
    std::string value;
    bool is_spared = false;
    MonoTime sent;
  };

  void prepare() override {
    insist("a keyspace for a cache", [this] {
      return change(api::CreateKeyspace{.name = kCacheKeyspace, .shards = 2}).ok() &&
             change(api::SetEviction{kCacheKeyspace, policy_}).ok();
    });
  }

  void step() override {
    if (!rest(Millis(0), Millis(200))) return;
    const std::string key = std::to_string(rng_.below(kCachedKeys));
    if (in_doubt_.contains(key)) return;
    if (rng_.chance(0.3)) return judge(key, connection_.ask({"get", key}));
    Words command = {"set", key, fmt::format("{:<{}}", ++writes_, kCachedBytes)};
    const bool has_deadline = rng_.chance(0.97);
    if (has_deadline) command.insert(command.end(), {"ex", std::to_string(rng_.between(3'000, 4'000))});
    const MonoTime sent = now();
    const RespReply reply = connection_.ask(command);
    if (is_unknown(reply)) in_doubt_.insert(key), cached_.erase(key);
    if (!is_error(reply))
      cached_[key] = {.value = command[2], .is_spared = !has_deadline && api::is_volatile(policy_), .sent = sent};
  }

  void judge(const std::string& key, const RespReply& reply) {
    const auto cached = cached_.find(key);
    if (is_error(reply) || (is_null(reply) && cached == cached_.end())) return;
    if (is_null(reply) && cluster_.flushes().may_follow(cached->second.sent)) return void(cached_.erase(cached));
    if (is_null(reply) && !cached->second.is_spared) {
      FLUX_PROBE("check: a key is seen to be evicted");
      return void(cached_.erase(cached));
    }
    if (cached == cached_.end() || cached->second.value != reply.text)
      report(fmt::format("key {} of the cache has '{}'", key, history::to_text(reply)));
  }

  void audit() override {
    for (const auto& [key, cached] : std::map(cached_)) {
      if (cached.is_spared) judge(key, connection_.insist({"get", key}));
    }
    const auto spared =
        static_cast<size_t>(std::ranges::count_if(cached_, [](const auto& each) { return each.second.is_spared; }));
    insist("eviction down to the limit", [&] {
      return std::ranges::all_of(cluster_.members(), [&](size_t host) {
        return keys_at_voter(host) <= spared + in_doubt_.size() + cluster_.knobs().node.memory_bytes_max / kCachedBytes;
      });
    });
  }

  // In the replicas that vote.
  uint64_t keys_at_voter(size_t host) {
    const api::KeyRange range =
        api::keyspace_range(cluster_.cluster_state(host)->config->keyspace(kCacheKeyspace)->ref());
    uint64_t keys = 0;
    for (const GroupId group : cluster_.all_groups()) {
      node::Replica* const replica = cluster_.replica(host, group);
      if (replica == nullptr || !replica->core().membership().is_voter(cluster_.node_id(host))) continue;
      keys += replica->engine().count_range(engine::Family::kData, range.start, range.end).value();
    }
    return keys;
  }

  const api::EvictionPolicy policy_ =
      static_cast<api::EvictionPolicy>(rng_.between(2, api::kEvictionPolicyNames.size()));
  RespConnection connection_{*this, rng_.fork(), {{"select", kCacheKeyspace}}};
  std::map<std::string, Cached> cached_;
  std::set<std::string> in_doubt_;
  uint64_t writes_ = 0;
};

}  // namespace

void add_cache_client(Stage& stage, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<CacheClient>(stage, rng));
}

}  // namespace flux::sim
