// When and how often the keys of a group were used, for the policies of eviction. It is a hint of the leader, and no
// part of the replicated state: a full table forgets some uses, and a key without an entry counts as last used
// when it was written.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "base/hlc.h"
#include "base/rng.h"
#include "base/types.h"

namespace flux::node {

// Names a key in the table. It is the same on all nodes, because followers send it to the leader.
using KeyHash = uint64_t;
KeyHash hash_of_key(KeyspaceId keyspace, std::string_view key);

class KeyUses {
 public:
  struct Use {
    uint64_t idle_ms = 0;
    // Grows with the logarithm of the number of uses, and falls by one for each minute without a use.
    uint8_t frequency = 0;
  };

  // Lets the table grow to an entry of 8 bytes for each of so many keys, but to no more than 64 MiB.
  void reserve(uint64_t keys);
  // Lets a full table forget the rarest uses first, instead of the oldest.
  void set_keeps_frequent(bool keeps) { keeps_frequent_ = keeps; }
  // Frees the memory.
  void clear() { sets_ = std::vector<Set>(); }

  // These do nothing before reserve().
  void note(KeyHash key, WallMillis now, Rng& rng);
  std::optional<Use> find(KeyHash key, WallMillis now) const;
  void forget(KeyHash key);

 private:
  struct Entry {
    uint32_t time = 0;      // in units of kTimeUnitMs; it wraps after two years
    uint32_t tag : 24 = 0;  // the high bits of the hash; 0: the entry is free
    uint32_t frequency : 8 = 0;
  };
  // One line of the processor's cache.
  struct alignas(64) Set {
    std::array<Entry, 8> entries;
  };

  static Use use_of(const Entry& entry, WallMillis now);
  size_t set_of(KeyHash key) const { return key & (sets_.size() - 1); }

  std::vector<Set> sets_;  // none, or a power of two
  bool keeps_frequent_ = false;
};

}  // namespace flux::node
