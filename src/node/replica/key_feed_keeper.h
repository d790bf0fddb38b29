// Keeps the key feeds of a group (kv/change_feeds.h) while they are read. The leader answers all their reads, so it
// begins a feed with the first read, and ends it when no more come. A reader that dies leaves nothing behind.
//
// Owned by one worker.
#pragma once

#include <absl/functional/any_invocable.h>

#include <functional>
#include <map>
#include <utility>

#include "kv/change_feeds.h"
#include "kv/shard_command.h"

namespace flux::node {

class KeyFeedKeeper {
 public:
  // Longer than a reader waits for a silent feed.
  static constexpr Micros kIdleMax = Millis(20'000);

  // Proposes a command, and calls `done` when it has ended in any way, unless the keeper is gone by then.
  using Propose = std::function<void(const kv::SetKeyFeed& command, absl::AnyInvocable<void()> done)>;

  // `feeds` must outlive the keeper.
  KeyFeedKeeper(const kv::ChangeFeeds& feeds, Propose propose) : feeds_(feeds), propose_(std::move(propose)) {}

  // Call it for each read at the leader. `memory_bytes_max`: the limit of the node; 0: none.
  void note_read(KeyspaceId keyspace, MonoTime now, uint64_t memory_bytes_max);
  // Call it at intervals.
  void end_idle_feeds(MonoTime now, bool leads);

 private:
  void propose(const kv::SetKeyFeed& command);

  const kv::ChangeFeeds& feeds_;
  const Propose propose_;
  std::map<KeyspaceId, MonoTime> read_at_;  // the last read, or when this leader first saw the feed
  bool is_proposing_ = false;
};

}  // namespace flux::node
