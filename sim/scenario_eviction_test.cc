// Goal: a cache slows its writers down when they outrun eviction, and its replicas stay equal.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "scenario.h"

namespace flux::sim {
namespace {

TEST(EvictionScenario, large_values_wait_until_small_keys_have_made_room) {
  constexpr uint64_t kLimit = 4_MiB;
  Nodes nodes(1, 3, [](size_t, node::NodeOptions& options) { options.memory_bytes_max = kLimit; });
  const size_t leader = nodes.wait_leader();
  ASSERT_TRUE(nodes.change(leader, api::SetEviction{"default", api::EvictionPolicy::kAllKeysLru}).status.ok());
  const auto data_bytes = [&] { return nodes.replica(leader).engine().data_bytes(); };
  for (size_t next = 0; data_bytes() < kLimit * 3 / 4;) {
    std::vector<std::string> keys(2'000);
    std::vector<api::Command> puts;
    puts.reserve(keys.size());
    for (std::string& key : keys) puts.emplace_back(api::Put{.key = key = std::to_string(next++)});
    ASSERT_TRUE(nodes.write(leader, puts).status.ok());
  }

  for (size_t i = 0; i < nodes.size(); ++i) nodes.slow_log(i, 50);  // little comes between two looks at the size
  uint64_t peak = 0;
  nodes.watch([&] { peak = std::max(peak, data_bytes()); });
  const std::string value(256_KiB, 'v');
  nodes.send_all(60, 4, [&](size_t number) {
    const auto reply = nodes.begin_write(leader, {api::Put{.key = fmt::format("large{}", number), .value = value}});
    return [reply] {
      EXPECT_TRUE(!reply->has_value() || (*reply)->status.ok());
      return reply->has_value();
    };
  });
  nodes.watch(nullptr);
  EXPECT_LT(peak, 2 * kLimit);

  nodes.pass(Millis(2'000));
  nodes.settle();
  EXPECT_LT(data_bytes(), kLimit);
  EXPECT_GT(data_bytes(), kLimit / 2);
  for (size_t i = 0; i < nodes.size(); ++i) EXPECT_EQ(nodes.hash(i), nodes.hash(leader));
}

}  // namespace
}  // namespace flux::sim
