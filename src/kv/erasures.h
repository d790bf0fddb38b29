// Remembers which keys a replica has erased lately. WATCH of an absent key must notice that the key came and went.
//
// Replicas remember different things, so apply must not depend on this. A leader asks before it proposes.
// Not thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/crc32c.h"
#include "base/hlc.h"

namespace flux::kv {

class Erasures {
 public:
  static constexpr size_t kKeysMin = 8'192;  // at least so many are remembered

  void note_created(Version version) { newest_created_ = std::max(newest_created_, version); }
  // `written`: the version of the record that is erased.
  void note_erased(std::string_view encoded_key, Version written) {
    if (newer_.by_hash.size() >= kKeysMin) {
      forget_through(older_.newest);
      older_ = std::exchange(newer_, {});
    }
    Version& known = newer_.by_hash[crc32c(encoded_key)];
    known = std::max(known, written);
    newer_.newest = std::max(newer_.newest, written);
  }
  void note_range_erased() { forget_through(newest_created_); }
  // Any key may have been written up to this version, and erased.
  void forget_through(Version version) { forgotten_ = std::max(forgotten_, version); }
  Version newest_created() const { return newest_created_; }

  // No record of the key with a later version has been erased.
  Version erased_through(std::string_view encoded_key) const {
    const uint32_t hash = crc32c(encoded_key);
    return std::max({forgotten_, newer_.written(hash), older_.written(hash)});
  }
  // False only if no record of the key that was written after `since` has been erased.
  bool may_have_erased(std::string_view encoded_key, Version since) const {
    return erased_through(encoded_key) > since;
  }

 private:
  struct Generation {
    absl::flat_hash_map<uint32_t, Version> by_hash;
    Version newest;
    Version written(uint32_t hash) const {
      const auto found = by_hash.find(hash);
      return found == by_hash.end() ? Version() : found->second;
    }
  };
  Generation newer_;
  Generation older_;
  Version forgotten_;
  Version newest_created_;
};

}  // namespace flux::kv
