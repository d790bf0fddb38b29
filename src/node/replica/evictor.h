// Evicts the keys of a group while its replica leads (docs/design/0036-caches.md). It proposes their deletion as a
// command, so that every replica erases the same keys at the same index of the log. At a follower it collects the keys
// that were read there, for the leader.
//
// Owned by the replica's worker; not thread-safe. Only for the memory engine.
#pragma once

#include <absl/functional/any_invocable.h>

#include <functional>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "node/replica/quota_account.h"
#include "node/replica/victim_search.h"

namespace flux::node {

class Evictor {
 public:
  // A follower keeps a sample of at most so many reads between two calls of take_reads().
  static constexpr size_t kReadsKeptMax = 4'096;

  // Proposes a command, and reports how many keys it has erased. Must not call back after the evictor is destroyed.
  using Propose = std::function<void(const kv::ShardCommand&, absl::AnyInvocable<void(uint64_t erased)>)>;

  // The references must outlive the evictor.
  Evictor(kv::StateMachine& state_machine, Rng& rng, Propose propose)
      : state_machine_(state_machine), rng_(rng), propose_(std::move(propose)) {}

  // Takes over the policies and the role, and returns the estimated bytes of the keys that may be evicted. Call it at
  // intervals. This and evict() REQUIRE that the state machine can be read, and their errors are those of the engine.
  Result<uint64_t> refresh(const api::EvictionPolicies& policies, bool leads);
  // Ends all eviction until the next refresh().
  void stop();

  // --- Uses of keys
  // False spares the next two calls.
  bool counts_uses() const { return counts_uses_; }
  // `items`: the answer to the read.
  void note_read(KeyspaceId keyspace, std::span<const std::string_view> keys, std::span<const api::Item> items,
                 WallMillis now);
  // For the requests that a leader takes into its log.
  void note_request(KeyspaceId keyspace, std::span<const api::Command> commands, WallMillis now);
  // The reads of a follower since the last call, which the leader passes to note_reads().
  std::vector<KeyHash> take_reads() { return read_count_ = 0, std::exchange(reads_, {}); }
  void note_reads(std::span<const KeyHash> keys, WallMillis now);
  // The answer to api::Aspect::kUse, which is valid until the next call.
  std::string_view tell_use(KeyspaceId keyspace, std::string_view key, WallMillis now);

  // --- Eviction
  // Asks the leader to bring the group's engine::Engine::data_bytes() down to `bytes` once. Later writes do not count.
  void shrink_to(uint64_t bytes);
  // Asks the leader to bring one keyspace down from `use` to `cap` once. Returns false if no key of it may be evicted.
  bool trim(KeyspaceId keyspace, SpaceUse use, SpaceUse cap);
  // Ends what trim() has begun, except in these keyspaces.
  void trim_only(const QuotaAccounts& accounts) {
    std::erase_if(excess_, [&](const auto& each) { return !accounts.contains(each.first); });
  }
  bool has_work() const { return (debt_ > 0 || !excess_.empty()) && proposed_bytes_ == 0; }
  // Proposes the next keys, or does a part of the search for them. REQUIRES: has_work().
  Status evict(WallMillis now);
  // The keys that this replica has evicted as the leader.
  uint64_t evicted_keys() const { return evicted_keys_; }

  // --- Backpressure. Large values can come faster than small keys go.
  // Whether the debt is so large that evictions and other writes must take turns.
  bool is_behind() const { return is_behind_; }
  // While the evictor is behind, other writes may have half as many bytes as it evicts.
  bool has_allowance() const { return allowance_ > 0; }
  void note_proposed(size_t bytes) { allowance_ -= static_cast<int64_t>(bytes); }

 private:
  struct Cache {
    VictimSearch search;
    uint64_t keys = 0;  // 0 also if none of them may be evicted
  };
  struct Excess {
    SpaceUse amount;
    uint64_t bytes_per_key = 0;
  };
  Status evict_excess(WallMillis now);
  void propose(Victims victims);
  // kNoEviction unless the group serves a part of the keyspace.
  api::EvictionPolicy policy_of(KeyspaceId keyspace) const;
  void note_use(KeyHash key, WallMillis now);
  void set_debt(uint64_t bytes);

  kv::StateMachine& state_machine_;
  Rng& rng_;
  const Propose propose_;
  bool leads_ = false;
  bool counts_uses_ = false;
  KeyUses uses_;                         // empty unless the replica leads
  std::map<KeyspaceId, Cache> caches_;   // the served keyspaces that have a policy
  std::map<KeyspaceId, Excess> excess_;  // of the caches above their quotas
  std::string told_use_;
  std::vector<KeyHash> reads_;
  uint64_t read_count_ = 0;      // of which reads_ is a sample
  uint64_t debt_ = 0;            // bytes that are still to be proposed
  uint64_t proposed_bytes_ = 0;  // of the command under way
  uint64_t evicted_keys_ = 0;
  bool is_behind_ = false;
  int64_t allowance_ = 0;
};

}  // namespace flux::node
