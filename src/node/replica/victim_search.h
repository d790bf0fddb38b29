// Finds the keys that a policy evicts from one keyspace of a group.
//
// The search goes round the keys like the hand of a clock, and takes the worst of each stretch that it passes. A policy
// for keys with a deadline goes round the index of deadlines instead, so that other keys cost nothing.
//
// Owned by one worker; not thread-safe. All functions REQUIRE that the state machine can be read, and their errors are
// those of the engine.
#pragma once

#include <absl/functional/function_ref.h>

#include <string>
#include <vector>

#include "api/eviction.h"
#include "kv/state_machine.h"
#include "node/replica/key_uses.h"

namespace flux::node {

// The keys of one kv::Evict.
struct Victims {
  static constexpr size_t kKeysMax = 8'000;

  kv::Evict command;
  uint64_t bytes = 0;          // by which engine::Engine::data_bytes() will fall, approximately
  uint64_t key_bytes = 0;      // of their names
  bool may_find_more = false;  // a search has run out of steps before it has gone round

  // More keys would hold up the loop, or make the entry large.
  bool is_full() const { return command.victims.size() >= kKeysMax || key_bytes >= 1_MiB || bytes >= 64_MiB; }
};

class VictimSearch {
 public:
  // The references must outlive the search.
  VictimSearch(kv::StateMachine& state_machine, const KeyUses& uses, Rng& rng, api::KeyspaceRef keyspace,
               api::EvictionPolicy policy)
      : state_machine_(state_machine), uses_(uses), rng_(rng), keyspace_(keyspace), policy_(policy) {}

  api::EvictionPolicy policy() const { return policy_; }
  // Whether the keyspace has keys with a deadline. Call it at intervals: each call does a small part of the work, so
  // the answer may be late.
  Result<bool> has_volatile_keys();
  // Adds keys of about `bytes`, or fewer if that would take more than `steps` entries of the engine. `keys`: how many
  // the keyspace has here.
  Status find(uint64_t bytes, uint64_t keys, size_t steps, WallMillis now, Victims& victims);

 private:
  // The policy evicts keys with a high score first.
  using Score = uint64_t;
  using Visit = absl::FunctionRef<bool(std::string_view encoded_key, const kv::Record& record)>;

  // Calls `visit` for the keys from `place` on that may be evicted, until it returns false for a key that it does not
  // take, or until `steps` has run down. Moves `place` there; it is empty after the last key.
  Status walk(std::string& place, size_t& steps, Visit visit);
  // Looks only at the first keys. The index of deadlines may begin with millions of other keyspaces.
  Result<bool> begins_with_volatile_keys();
  Score score_of(std::string_view encoded_key, const kv::Record& record, WallMillis now);
  void remember(Score score, uint64_t keys);
  // The median of the whole keyspace, approximately.
  Score usual_score() const;

  kv::StateMachine& state_machine_;
  const KeyUses& uses_;
  Rng& rng_;
  const api::KeyspaceRef keyspace_;
  const api::EvictionPolicy policy_;
  std::string hand_;               // where find() goes on
  uint64_t ends_without_key_ = 0;  // that the hand has passed since its last key; two enclose a whole round
  std::vector<Score> scores_;      // a sample of those that the hand has seen in about one round
  std::string probe_;              // where has_volatile_keys() goes on
  bool has_probe_found_ = false;   // in this round
  bool has_volatile_keys_ = false;
};

}  // namespace flux::node
