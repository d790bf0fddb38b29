// A time between two cuts that lie far apart, because the agent was away or a group had no leader. The stored log has
// every entry between them, so a restore applies it up to that time (docs/design/0023-backup.md).
#pragma once

#include "backup/inventory.h"

namespace flux::backup {

// A cut stands for the times up to so much after it.
inline constexpr uint64_t kCutAgeMaxMs = 1'000;
// If a group comes or goes between two cuts, no time between them has all logs. More time than this is a gap then.
inline constexpr uint64_t kGroupChangeMaxMs = 2'000;

struct Moment {
  WallMillis time;
  LinkNumber last_link;                     // that of the next cut
  ClusterVersion version;                   // likewise
  std::map<api::GroupLife, Index> through;  // the last entry of each group
  // Later steps that finish a transaction whose decision is forgotten by then. They may be repetitions.
  std::vector<std::pair<api::GroupLife, std::string>> finishes = {};
};

// Chooses the entries that were stamped before `time`, and those without which a transaction or a move would be torn.
// `cut` is the newest one before that time. None: the cut stands for the time. kNotFound: the time is in a gap.
Result<std::optional<Moment>> find_moment(const Repository& repository, const Inventory& inventory, LinkNumber cut,
                                          WallMillis time);

}  // namespace flux::backup
