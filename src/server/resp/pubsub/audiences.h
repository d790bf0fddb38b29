// Subscriptions by kind and name, and a table that counts those of which this node has no subscriber.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <vector>

namespace flux::server::resp {

// Shard channels are apart from other channels, even if they have the same names.
enum class SubscriptionKind : uint8_t { kChannel, kPattern, kShardChannel };
inline constexpr std::array kSubscriptionKinds = {SubscriptionKind::kChannel, SubscriptionKind::kPattern,
                                                  SubscriptionKind::kShardChannel};

constexpr std::string_view subscribe_command(SubscriptionKind kind) {
  return std::array{"subscribe", "psubscribe", "ssubscribe"}[static_cast<size_t>(kind)];
}
constexpr std::string_view unsubscribe_command(SubscriptionKind kind) {
  return std::array{"unsubscribe", "punsubscribe", "sunsubscribe"}[static_cast<size_t>(kind)];
}

// The number of subscriptions to one name.
struct Audience {
  uint8_t kind = 0;  // SubscriptionKind
  std::string name;
  uint64_t size = 0;
  static void fields(auto& self, auto& io) { io(self.kind, self.name, self.size); }
  bool gets(std::string_view channel, bool is_sharded) const;
};

// The first word of the request with which a gateway relays an Audience (docs/protocols/wire.md).
inline constexpr std::string_view kRelayedAudience = "flux.audience";

// Thread-safe.
class DistantAudiences {
 public:
  // REQUIRES: the size does not fall below 0.
  void change(SubscriptionKind kind, std::string_view name, int64_t by);

  uint64_t count(SubscriptionKind kind, std::string_view name) const;
  // Returns the number of subscriptions that a message reaches. It tries only the patterns that begin like the channel.
  uint64_t count_receivers(std::string_view channel, bool is_sharded) const;
  // The names with subscriptions that match `pattern`, in no order.
  std::vector<std::string> names(SubscriptionKind kind, std::string_view pattern) const;

 private:
  using Sizes = absl::flat_hash_map<std::string, uint64_t>;

  uint64_t size_of(SubscriptionKind kind, std::string_view name) const;

  std::atomic<uint64_t> total_ = 0;
  mutable std::shared_mutex mutex_;  // guards the rest
  std::array<Sizes, kSubscriptionKinds.size()> sizes_;
  // The patterns again: by the length of their literal prefix, and by that prefix.
  std::map<size_t, std::map<std::string, Sizes, std::less<>>> patterns_;
};

}  // namespace flux::server::resp
