// Tells to which other nodes a published message must go (docs/design/0039-one-server.md). A node whose
// subscriptions are not known gets every message. Thread-safe.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <map>
#include <optional>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"
#include "server/resp/pubsub/audiences.h"

namespace flux::server::resp {

class Interests {
 public:
  using Nodes = absl::InlinedVector<NodeId, 8>;
  struct Unknown {
    NodeId node;
    MonoTime from = {};
  };

  void add(NodeId node, SubscriptionKind kind, std::string_view name);
  // REQUIRES: it was added.
  void remove(NodeId node, SubscriptionKind kind, std::string_view name);
  // nullopt: the subscriptions of no node are known.
  void set_unknown(std::optional<std::vector<Unknown>> nodes);

  // Ascending. nullopt: all nodes.
  std::optional<Nodes> receivers_of(std::string_view channel, bool is_sharded, MonoTime now) const;

 private:
  struct Count {
    NodeId node;
    size_t names = 0;  // several patterns may have the same prefix
  };
  using Listed = absl::InlinedVector<Count, 1>;
  using ByName = absl::flat_hash_map<std::string, Listed>;

  mutable std::shared_mutex mutex_;  // guards the rest
  std::optional<std::vector<Unknown>> unknown_;
  // A pattern stands here as its literal prefix, and the receiver matches the rest.
  std::array<ByName, kSubscriptionKinds.size()> nodes_;
  std::map<size_t, size_t> prefix_lengths_;  // to the number of patterns with such a prefix
};

}  // namespace flux::server::resp
