// Goal: a node that has joined a cluster lets nobody in before it knows the cluster's users.
#include "node/control/user_registry.h"

#include <gtest/gtest.h>

#include "env/testing/fake_fs.h"
#include "env/testing/fake_net.h"

namespace flux::node {
namespace {

class ImmediateExecutor final : public env::Executor {
  void submit(env::Loop&, env::Task write, env::Task sync, env::Task done) override { write(), sync(), done(); }
};

TEST(UserRegistry, a_node_that_joins_stays_closed_until_it_has_applied_its_announcement) {
  constexpr std::string_view kOpen = "on nopass ~* +@all";
  env::testing::FakeFs fs;
  env::testing::FakeLoop loop;
  ImmediateExecutor executor;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  const Identity identity{.node = NodeId(4), .joined = true};
  UserRegistry registry(fs, "/data", executor, loop);
  ASSERT_TRUE(registry.open(std::string(kOpen), identity).ok());
  const auto rules_after = [&](const ctrl::Config& config) {
    ClusterState state;
    state.config = std::make_shared<const ctrl::Config>(config);
    registry.set_cluster_state(state);
    return registry.users()->records.at("default").rules;
  };
  ctrl::Config config;
  EXPECT_EQ(rules_after(config), api::kClosedRules);
  config.nodes[identity.node] = {};
  EXPECT_EQ(rules_after(config), api::kClosedRules);
  config.nodes[identity.node].announced = true;
  EXPECT_EQ(rules_after(config), kOpen);

  UserRegistry restarted(fs, "/data", executor, loop);
  ASSERT_TRUE(restarted.open(std::string(kOpen), identity).ok());
  EXPECT_FALSE(restarted.is_joining());
}

}  // namespace
}  // namespace flux::node
