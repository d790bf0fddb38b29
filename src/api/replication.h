// How far the standbys and readers of each group are behind its leader. Value types.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "base/fields.h"
#include "base/replication_mode.h"
#include "base/types.h"

namespace flux::api {

struct Lag {
  uint64_t entries = 0;
  uint64_t bytes = 0;
  uint64_t micros = 0;  // the age of the oldest missing entry, by the leader's monotonic clock

  double seconds() const { return static_cast<double>(micros) / 1e6; }
  static void fields(auto& self, auto& io) { io(self.entries, self.bytes, self.micros); }
};

enum class CopyState : uint8_t { kSnapshot = 1, kCatchingUp = 2, kStreaming = 3, kSilent = 4 };
constexpr CopyState last_of(CopyState) { return CopyState::kSilent; }
constexpr std::string_view to_string(CopyState state) {
  constexpr std::string_view kNames[] = {"snapshot", "catching_up", "streaming", "silent"};
  return kNames[static_cast<size_t>(state) - 1];
}

// A learner, as its leader sees it.
struct CopyStatus {
  NodeId node;
  CopyState state = CopyState::kSilent;
  bool counts = false;  // it is a standby of the group's commit rule
  Lag synced;
  Lag applied;
  static void fields(auto& self, auto& io) { io(self.node, self.state, self.counts, self.synced, self.applied); }
};

struct GroupReplication {
  GroupId group;
  NodeId leader;  // kNobody: no leader has answered, and the other fields are not known
  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;
  uint64_t mode_revision = 0;   // the newest Topology::mode_revision that is committed in the group
  bool lacks_standbys = false;  // the group refuses writes and linearizable reads
  std::vector<CopyStatus> copies;
  static void fields(auto& self, auto& io) {
    io(self.group, self.leader, self.mode, self.fence_after_ms, self.mode_revision, self.lacks_standbys, self.copies);
  }
};

}  // namespace flux::api
