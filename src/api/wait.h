// The reasons for which a request waits although the node is well. docs/internals/architecture.md says what ends each
// of them.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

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
};

// The names in metrics, by the numbers of the reasons.
inline constexpr auto kWaitNames = std::to_array<std::string_view>({"none",
                                                                    "earlier_writes",
                                                                    "earlier_reads",
                                                                    "earlier_messages",
                                                                    "round",
                                                                    "many_requests",
                                                                    "unread_replies",
                                                                    "rate",
                                                                    "other_clients",
                                                                    "client_pause",
                                                                    "blocking_command",
                                                                    "copies",
                                                                    "watch",
                                                                    "program",
                                                                    "users",
                                                                    "scripts",
                                                                    "database",
                                                                    "index",
                                                                    "feed",
                                                                    "other_nodes",
                                                                    "settings",
                                                                    "operator_command"});
static_assert(kWaitNames.size() == static_cast<size_t>(Wait::kOperatorCommand) + 1);

constexpr std::string_view to_string(Wait wait) { return kWaitNames[static_cast<size_t>(wait)]; }

}  // namespace flux::api
