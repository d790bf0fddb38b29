// Which standbys must have a write (docs/design/0026-standbys.md): the mode of a cluster, or the durability of a
// request.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace flux {

// Stored: never change a number.
enum class ReplicationMode : uint8_t {
  kAsync = 1,  // none
  kSemi = 2,   // one standby of the write's group
  kFull = 3,   // all standbys of the write's group
};
constexpr ReplicationMode last_of(ReplicationMode) { return ReplicationMode::kFull; }

constexpr std::string_view to_string(ReplicationMode mode) {
  return mode == ReplicationMode::kAsync ? "async" : mode == ReplicationMode::kSemi ? "semi" : "full";
}

constexpr std::optional<ReplicationMode> parse_replication_mode(std::string_view word) {
  for (const ReplicationMode mode : {ReplicationMode::kAsync, ReplicationMode::kSemi, ReplicationMode::kFull}) {
    if (word == to_string(mode)) return mode;
  }
  return std::nullopt;
}

}  // namespace flux
