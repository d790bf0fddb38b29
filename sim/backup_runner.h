// Runs the backup agent during a trial, on a store that fails now and then, and kills it now and then. Checks every cut
// that the agent stores.
#pragma once

#include "backup/agent.h"
#include "backup/replay.h"
#include "backup/testing/memory_store.h"
#include "cluster.h"
#include "tool_connection.h"

namespace flux::sim {

// Problems go to Cluster::report().
class BackupRunner {
 public:
  BackupRunner(World& world, Cluster& cluster, Invariants& invariants, Rng rng);

  // Runs the world until about that time.
  void run(MonoTime until);
  // Call this when the cluster has come to rest. Checks that the backup leads to its state.
  void finish();

 private:
  bool failed() const { return !cluster_.problem().empty(); }
  void report(const Status& status);
  Status step();
  Status check_new_cuts();
  Status check_replay(const backup::Inventory& inventory, backup::LinkNumber cut, bool is_final);

  World& world_;
  Cluster& cluster_;
  Invariants& invariants_;
  Rng rng_;
  ToolConnection<Cluster> connection_;
  const std::shared_ptr<backup::testing::MemoryStore> store_ = std::make_shared<backup::testing::MemoryStore>();
  std::unique_ptr<backup::Repository> repository_;
  backup::AgentOptions options_;
  backup::WorkspaceOptions workspace_;
  std::unique_ptr<backup::Agent> agent_;
  uint64_t cut_began_ = 0;                           // EntryOrder::now() at the newest api::TakeCut
  std::map<std::string, uint64_t> unchecked_links_;  // with cut_began_ at their first put
  std::vector<backup::LinkNumber> cuts_;
};

}  // namespace flux::sim
