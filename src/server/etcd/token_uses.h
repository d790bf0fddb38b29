// Lets a token last beyond the time that it names, as long as clients use it at this door. Thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"

namespace flux::server::etcd {

class TokenUses {
 public:
  static constexpr size_t kTokensMax = 200'000;

  // Returns whether the token, which names the end `until`, holds now. It then holds for `lifetime` from now on.
  // REQUIRES: its signature is right.
  bool use(std::string_view token, WallMillis until, WallMillis now, Millis lifetime) {
    constexpr size_t kSignatureDigits = 32;
    const absl::string_view key(token.data() + token.size() - kSignatureDigits, kSignatureDigits);
    const WallMillis renewed = now + static_cast<uint64_t>(lifetime.count());
    const std::lock_guard lock(mutex_);
    if (const auto found = ends_.find(key); found != ends_.end())
      return now <= std::max(until, found->second) && (found->second = renewed, true);
    if (now > until) return false;
    if (ends_.size() == kTokensMax) forget_older_half();
    return ends_.emplace(key, renewed), true;
  }

 private:
  // These fall back to the ends that they name.
  void forget_older_half() {
    std::vector<WallMillis> ends;
    for (const auto& [key, end] : ends_) ends.push_back(end);
    const auto middle = ends.begin() + std::ssize(ends) / 2;
    std::ranges::nth_element(ends, middle);
    absl::erase_if(ends_, [&](const auto& each) { return each.second <= *middle; });
  }

  std::mutex mutex_;
  absl::flat_hash_map<std::string, WallMillis> ends_;  // guarded by mutex_
};

}  // namespace flux::server::etcd
