// A primary with standbys and readers, for the scenarios of docs/design/0026-standbys.md.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "scenario_recovery.h"
#include "scenario_shards.h"

namespace flux::sim {

struct Layout {
  uint32_t voters = 1;  // the first nodes; each has every group
  uint32_t standbys = 1;
  uint32_t groups = 1;
  ReplicationMode mode = ReplicationMode::kAsync;
  uint64_t fence_after_ms = 0;
  Micros round_trip{0};  // between the founders and all other nodes
  Nodes::Adjust adjust = nullptr;
};

enum class Loss : uint8_t { kRefused, kAccepted };

class Sites : public Nodes {
 public:
  // Returns when all standbys count, and all groups have the mode. Shards stay where they are.
  Sites(uint64_t seed, Layout layout);

  // The founders, and the nodes that were added.
  std::vector<size_t> first_site() const;
  std::vector<size_t> second_site() const;
  // Adds a node to the second site and starts it. Does not wait for it.
  size_t add(api::NodeRole role);
  // Waits until each group has the mode and the learners of the topology, and all of them have its log.
  void wait_in_step();
  // Cuts all links between the sites.
  void split();
  // Ends all cuts. The distance between the sites stays.
  void reconnect();
  void lose_first_site();
  void restart(size_t i);

  // `fluxctl promote --force`, with the endpoints of the second site.
  Result<backup::RecoveryReport> fail_over(const std::vector<size_t>& promoted, Loss loss = Loss::kRefused,
                                           size_t changes_left = SIZE_MAX);
  api::ClusterReply begin_switchover(size_t through, const std::vector<size_t>& promoted);
  // Waits until these nodes are the voters of all groups, and the cluster is at rest.
  void expect_voters(const std::vector<size_t>& voters);
  // `fluxctl replication status`.
  api::ReplicationStatus replication(size_t through);

 private:
  bool is_in_step();

  const Layout layout_;
};

struct Read {
  api::Consistency consistency = api::Consistency::kSession;
  std::vector<api::Position> after = {};
  Millis age_max{0};
};
// Returns the value, "absent", or the error.
std::string read(Nodes& nodes, size_t through, std::string_view key, const Read& how);
// Writes a value, and returns its position.
api::Position put_at(Nodes& nodes, size_t through, std::string_view key, std::string_view value);
// Returns a key of the group.
std::string key_of(Nodes& nodes, GroupId group);
// Breaks off the snapshots of data groups, so that new members never get their first sync.
Fate drop_data_snapshots(Passing& passing);

}  // namespace flux::sim
