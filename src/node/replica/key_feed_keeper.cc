#include "node/replica/key_feed_keeper.h"

#include <algorithm>

namespace flux::node {

void KeyFeedKeeper::note_read(KeyspaceId keyspace, MonoTime now, uint64_t memory_bytes_max) {
  // A feed must not take the room of the data: above its limit, the node refuses writes.
  constexpr uint64_t kPartOfMemory = 64;
  constexpr uint64_t kBytesMax = 64_MiB;
  read_at_[keyspace] = now;
  if (feeds_.find(kv::key_feed_of(keyspace)) != nullptr) return;
  const uint64_t fair = memory_bytes_max == 0 ? kBytesMax : memory_bytes_max / kPartOfMemory;
  propose({.keyspace = keyspace, .bytes_max = std::clamp(fair, api::kFeedBytesMin, kBytesMax)});
}

void KeyFeedKeeper::end_idle_feeds(MonoTime now, bool leads) {
  const std::map<KeyspaceId, MonoTime> known = std::exchange(read_at_, {});
  if (!leads) return;
  for (const KeyspaceId keyspace : feeds_.key_feeds()) {
    const auto found = known.find(keyspace);
    const MonoTime read_at = read_at_[keyspace] = found == known.end() ? now : found->second;
    if (now - read_at > kIdleMax) propose({.keyspace = keyspace, .bytes_max = 0});
  }
}

void KeyFeedKeeper::propose(const kv::SetKeyFeed& command) {
  if (!std::exchange(is_proposing_, true)) propose_(command, [this] { is_proposing_ = false; });
}

}  // namespace flux::node
