// The reasons for which a request waits although the node is well. docs/internals/architecture.md says what ends each
// of them.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "base/types.h"

namespace flux::api {

enum class Wait : uint8_t {
  kNone,
  // For the earlier requests of its connection.
  kEarlierWrites,
  kEarlierReads,
  kEarlierMessages,
  kRound,
  // For room.
  kManyRequests,
  kUnreadReplies,
  kRate,
  kOtherClients,
  kClientPause,
  // Behind a command that changes what later ones find, or that waits by its nature.
  kBlockingCommand,
  kCopies,
  kWatch,
  kProgram,
  kUsers,
  kScripts,
  kDatabase,
  kIndex,
  kFeed,
  kOtherNodes,
  kSettings,
  kOperatorCommand,
  // In the router of a node.
  kRoute,
  kLane,
  // In a replica, by itself.
  kLeader,
  kBlockedClients,
  kSlowScript,
  kLock,
  kLongEntry,
  // In a replica, with all writes of the next entry.
  kQuorum,
  kEarlierEntries,
  kEngine,
  kMemory,
  kEviction,
  kDisk,
};
// The reasons before it are those of a RESP connection.
inline constexpr size_t kFirstWaitOfNode = static_cast<size_t>(Wait::kRoute);

// The names in metrics, by the numbers of the reasons.
// clang-format off
inline constexpr auto kWaitNames = std::to_array<std::string_view>({
    "none", "earlier_writes", "earlier_reads", "earlier_messages", "round",
    "many_requests", "unread_replies", "rate", "other_clients", "client_pause",
    "blocking_command", "copies", "watch", "program", "users", "scripts", "database", "index", "feed", "other_nodes",
    "settings", "operator_command",
    "route", "lane", "leader", "blocked_clients", "slow_script", "lock", "long_entry",
    "quorum", "earlier_entries", "engine", "memory", "eviction", "disk"});
// clang-format on
static_assert(kWaitNames.size() == static_cast<size_t>(Wait::kDisk) + 1);

constexpr std::string_view to_string(Wait wait) { return kWaitNames[static_cast<size_t>(wait)]; }

// One wait of a request.
struct Waited {
  Wait why = Wait::kNone;
  uint32_t micros = 0;

  static Waited of(Wait why, Micros time) {
    return {why, static_cast<uint32_t>(std::clamp<int64_t>(time.count(), 0, UINT32_MAX))};
  }
};
constexpr Waited longer(Waited a, Waited b) { return a.why != Wait::kNone && a.micros >= b.micros ? a : b; }

// Finds the longest wait of a request.
class WaitClock {
 public:
  // The request waits for this from now on; for Wait::kNone it goes on.
  void set(Wait why, MonoTime now) {
    if (why != present_) longest_ = longest(now), present_ = why, since_ = now;
  }
  bool has_waited() const { return since_ != MonoTime(); }
  Waited longest(MonoTime now) const {
    return present_ == Wait::kNone ? longest_ : longer(longest_, Waited::of(present_, now - since_));
  }

 private:
  MonoTime since_;
  Waited longest_;
  Wait present_ = Wait::kNone;
};

// How often requests have waited for one reason, and for how long.
template <typename Number>
struct WaitUsage {
  Number count = {};
  Number micros = {};  // of the waits that have ended
};
template <typename Number>
using WaitUsages = std::array<WaitUsage<Number>, kWaitNames.size()>;  // by Wait

}  // namespace flux::api
