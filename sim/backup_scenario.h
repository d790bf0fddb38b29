// A cluster with a repository, for scenarios of backups and restores.
#pragma once

#include <gtest/gtest.h>

#include "backup/agent.h"
#include "backup/restore.h"
#include "backup/testing/memory_store.h"
#include "scenario_shards.h"
#include "tool_connection.h"

namespace flux::sim {

// A cluster, and a tool's way to it.
struct Site {
  Site(uint64_t seed, size_t size, Nodes::Adjust adjust)
      : nodes(seed, size, std::move(adjust)),
        connection(
            nodes.world(), nodes, [this] { return nodes.size(); },
            [this](Micros time, const std::function<bool()>& done) { nodes.until(done, time); }, Rng(seed)) {
    balance(nodes, "off");
  }

  struct Stored {
    std::string value;  // a string, or the fields of a hash
    std::optional<WallMillis> deadline;
    Version version;
    bool operator==(const Stored&) const = default;
  };
  using Contents = std::map<std::string, Stored>;  // by keyspace, '/' and key
  // Returns the keys that the leaders serve.
  Contents contents();
  std::map<std::string, std::string> values();

  Nodes nodes;
  ToolConnection<Nodes> connection;
  backup::Target target{connection};
};

class BackupScenario : public ::testing::Test {
 protected:
  using StoreFate = backup::testing::MemoryStore::Fate;

  BackupScenario();
  void start(Nodes::Adjust adjust = with(2, 3, 4), uint64_t seed = 330);
  std::unique_ptr<backup::Agent> make_agent(const backup::AgentOptions& options, Site* of = nullptr);
  // Steps an agent for some time. Returns its first error.
  Status run(backup::Agent& agent, Micros time);
  // Stores a single backup.
  void create();
  backup::Inventory inventory() { return backup::read_inventory(*repository).value(); }
  Result<backup::Restored> restore(Site& into, const backup::RestoreOptions& options);
  // The values that a whole restore into a new cluster has.
  std::map<std::string, std::string> restored(std::optional<WallMillis> at = {});
  void put(const std::string& key, const std::string& value);
  void put_many(const std::string& prefix, size_t count, size_t value_bytes = 10);
  void put_hash(const std::string& key, size_t fields);
  WallMillis now() { return site->nodes.loop(somebody(site->nodes)).wall_now(); }

  static constexpr backup::AgentOptions kFollowing{.is_continuous = true, .interval = Millis(100)};
  const std::shared_ptr<backup::testing::MemoryStore> store = std::make_shared<backup::testing::MemoryStore>();
  std::unique_ptr<backup::Repository> repository;
  std::unique_ptr<Site> site;
};

}  // namespace flux::sim
