#include "node/replica/evictor.h"

#include <algorithm>

#include "api/command_scope.h"
#include "api/elements.h"

namespace flux::node {
namespace {

// The entries of the engine that the search for one command looks at. The keyspaces share them by their sizes, and
// get a quarter more in equal parts.
constexpr size_t kSearchStepsMax = 56'000;

bool depends_on_uses(api::EvictionPolicy policy) { return api::is_lru(policy) || api::is_lfu(policy); }

// `bytes` * `part` / `whole`, rounded up.
uint64_t part_of(uint64_t bytes, uint64_t part, uint64_t whole) {
  if (part == 0 || whole == 0) return 0;
  return static_cast<uint64_t>(static_cast<double>(bytes) * static_cast<double>(part) / static_cast<double>(whole)) + 1;
}

}  // namespace

Result<uint64_t> Evictor::refresh(const api::EvictionPolicies& policies, bool leads) {
  std::map<KeyspaceId, api::KeyspaceRef> served;
  for (const kv::ShardInfo& shard : state_machine_.shards()) {
    const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(shard.start);
    if (!shard.served() || !keyspace || state_machine_.epoch().is_importing(keyspace->id)) continue;
    if (policies.contains(keyspace->id)) served.emplace(keyspace->id, *keyspace);
  }
  std::erase_if(caches_, [&](const auto& each) {
    return !served.contains(each.first) || policies.at(each.first) != each.second.search.policy();
  });
  FLUX_TRY(auto counts, state_machine_.counts());
  uint64_t evictable_keys = 0, keys_with_uses = 0;
  counts_uses_ = false;
  for (const auto& [id, keyspace] : served) {
    const api::EvictionPolicy policy = policies.at(id);
    Cache& cache = caches_.try_emplace(id, Cache{{state_machine_, uses_, rng_, keyspace, policy}}).first->second;
    FLUX_TRY(const bool has_any, api::is_volatile(policy) ? cache.search.has_volatile_keys() : Result<bool>(true));
    cache.keys = has_any ? counts[id] : 0;
    evictable_keys += cache.keys;
    if (depends_on_uses(policy)) counts_uses_ = true, keys_with_uses += cache.keys;
  }
  leads_ = leads;
  uses_.set_keeps_frequent(
      std::ranges::any_of(caches_, [](const auto& each) { return api::is_lfu(each.second.search.policy()); }));
  (leads && counts_uses_) ? uses_.reserve(keys_with_uses) : uses_.clear();
  if (!leads) set_debt(0);
  std::erase_if(excess_, [&](const auto& each) { return !leads || !caches_.contains(each.first); });
  const engine::Engine& engine = state_machine_.engine();
  return part_of(engine.data_bytes(), evictable_keys, engine.count());
}

void Evictor::stop() {
  caches_.clear();
  excess_.clear();
  uses_.clear();
  counts_uses_ = false;
  set_debt(0);
}

// --- Uses of keys ----------------------------------------------------------------------------------------------------

api::EvictionPolicy Evictor::policy_of(KeyspaceId keyspace) const {
  const auto found = caches_.find(keyspace);
  return found == caches_.end() ? api::EvictionPolicy::kNoEviction : found->second.search.policy();
}

void Evictor::note_use(KeyHash key, WallMillis now) {
  if (leads_) return uses_.note(key, now, rng_);
  if (++read_count_ <= kReadsKeptMax) return reads_.push_back(key);
  if (const uint64_t place = rng_.below(read_count_); place < kReadsKeptMax) reads_[place] = key;
}

void Evictor::note_read(KeyspaceId keyspace, std::span<const std::string_view> keys, std::span<const api::Item> items,
                        WallMillis now) {
  if (!depends_on_uses(policy_of(keyspace))) return;
  for (size_t i = 0; i < keys.size(); ++i) {
    // An operation has one item for all its keys.
    if (items.size() != keys.size() || items[i].found) note_use(hash_of_key(keyspace, keys[i]), now);
  }
}

void Evictor::note_request(KeyspaceId keyspace, std::span<const api::Command> commands, WallMillis now) {
  const api::EvictionPolicy policy = policy_of(keyspace);
  if (!depends_on_uses(policy)) return;
  for (const api::Command& command : commands) {
    // The version of a key has the time of its last write, so the most frequent write needs no entry.
    if (api::is_lru(policy) && std::holds_alternative<api::Put>(command)) continue;
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) note_use(hash_of_key(keyspace, each.key), now);
  }
}

void Evictor::note_reads(std::span<const KeyHash> keys, WallMillis now) {
  for (const KeyHash key : keys) uses_.note(key, now, rng_);
}

std::string_view Evictor::tell_use(KeyspaceId keyspace, std::string_view key, WallMillis now) {
  const api::EvictionPolicy policy = policy_of(keyspace);
  if (!depends_on_uses(policy)) return {};
  const KeyUses::Use use = uses_.find(hash_of_key(keyspace, key), now).value_or(KeyUses::Use{.idle_ms = INT64_MAX});
  api::Numbers numbers = {static_cast<int64_t>(use.idle_ms)};
  if (api::is_lfu(policy)) numbers.emplace_back(use.frequency);
  return told_use_ = write_fields(numbers);
}

// --- Eviction --------------------------------------------------------------------------------------------------------

void Evictor::shrink_to(uint64_t bytes) {
  const uint64_t present = state_machine_.engine().data_bytes();
  const uint64_t expected = present - std::min(present, proposed_bytes_);
  if (leads_) set_debt(std::max(debt_, expected - std::min(expected, bytes)));
}

void Evictor::set_debt(uint64_t bytes) {
  debt_ = bytes;
  // The limit of a node is a ninth above the size at which eviction begins.
  is_behind_ = debt_ > 0 && debt_ > state_machine_.engine().data_bytes() / 10;
  if (!is_behind_) allowance_ = 0;
}

bool Evictor::trim(KeyspaceId keyspace, SpaceUse use, SpaceUse cap) {
  // A group keeps its last key. Else a quota of fewer keys than groups would empty the cache.
  cap.keys = std::max<uint64_t>(cap.keys, 1);
  const SpaceUse amount{use.bytes - std::min(use.bytes, cap.bytes), use.keys - std::min(use.keys, cap.keys)};
  const auto cache = caches_.find(keyspace);
  if ((amount.bytes == 0 && amount.keys == 0) || use.keys <= 1 || !leads_ || cache == caches_.end())
    return excess_.erase(keyspace), true;
  if (cache->second.keys == 0) return !api::is_volatile(cache->second.search.policy());
  // `use` still has the keys of a command that is under way.
  if (proposed_bytes_ == 0) excess_[keyspace] = {.amount = amount, .bytes_per_key = use.bytes / use.keys};
  if (const auto open = excess_.find(keyspace); open != excess_.end()) {
    SpaceUse& left = open->second.amount;
    left = {std::min(left.bytes, amount.bytes), std::min(left.keys, amount.keys)};
  }
  return true;
}

Status Evictor::evict_excess(WallMillis now) {
  constexpr uint64_t kBytesBesideKey = 128;  // more than a search adds to the size of a small key
  const auto drawn = std::next(excess_.begin(), static_cast<ptrdiff_t>(rng_.below(excess_.size())));
  const KeyspaceId id = drawn->first;
  auto& [amount, bytes_per_key] = drawn->second;
  Cache& cache = caches_.at(id);
  Victims victims;
  const uint64_t bytes = amount.bytes != 0 ? amount.bytes : amount.keys * (bytes_per_key + kBytesBesideKey);
  FLUX_RETURN_IF_ERROR(cache.search.find(bytes, cache.keys, kSearchStepsMax, now, victims));
  std::vector<kv::Evict::Victim>& chosen = victims.command.victims;
  if (amount.bytes == 0) chosen.resize(std::min<size_t>(chosen.size(), amount.keys));
  for (const kv::Evict::Victim& victim : chosen) uses_.forget(hash_of_key(id, api::decoded_key(victim.encoded_key)));
  amount.bytes -= std::min(amount.bytes, victims.bytes);
  amount.keys -= std::min<uint64_t>(amount.keys, chosen.size());
  if ((amount.bytes == 0 && amount.keys == 0) || (chosen.empty() && !victims.may_find_more)) excess_.erase(id);
  if (!chosen.empty()) propose(std::move(victims));
  return {};
}

Status Evictor::evict(WallMillis now) {
  if (!excess_.empty() && (debt_ == 0 || rng_.chance(0.5))) return evict_excess(now);
  uint64_t keys = 0;
  for (const auto& [id, cache] : caches_) keys += cache.keys;
  // A large debt takes several commands, and each of them is spread over the keyspaces by their sizes.
  const engine::Engine& engine = state_machine_.engine();
  const uint64_t bytes = std::min(debt_, part_of(engine.data_bytes(), Victims::kKeysMax, engine.count()));
  Victims victims;
  for (auto& [id, cache] : caches_) {
    if (cache.keys == 0 || victims.is_full()) continue;
    const size_t before = victims.command.victims.size();
    const size_t steps = part_of(kSearchStepsMax, cache.keys, keys) + kSearchStepsMax / 4 / caches_.size();
    FLUX_RETURN_IF_ERROR(cache.search.find(part_of(bytes, cache.keys, keys), cache.keys, steps, now, victims));
    for (const kv::Evict::Victim& victim : std::span(victims.command.victims).subspan(before)) {
      uses_.forget(hash_of_key(id, api::decoded_key(victim.encoded_key)));
    }
  }
  if (victims.bytes == 0 && victims.may_find_more) return {};
  // If nothing was found, the nodes ask again.
  set_debt(victims.bytes == 0 ? 0 : debt_ - std::min(debt_, victims.bytes));
  if (victims.bytes != 0) propose(std::move(victims));
  return {};
}

void Evictor::propose(Victims victims) {
  proposed_bytes_ = victims.bytes;
  propose_(std::move(victims.command), [this](uint64_t erased) {
    allowance_ = std::min<int64_t>(allowance_, 0) + static_cast<int64_t>(std::exchange(proposed_bytes_, 0) / 2);
    evicted_keys_ += erased;
    if (erased == 0) set_debt(0), excess_.clear();  // the command may have been refused, and would be again
  });
}

}  // namespace flux::node
