// Goal: a cache slows its writers down when they outrun eviction, and its replicas stay equal.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "lua/interpreter.h"
#include "scenario.h"
#include "server/resp/scripts/script_engine.h"

namespace flux::sim {
namespace {

// A cache that is three quarters full of small keys.
class EvictionScenario : public ::testing::Test {
 protected:
  static constexpr uint64_t kLimit = 4_MiB;

  void SetUp() override {
    ASSERT_TRUE(nodes.change(leader, api::SetEviction{"default", api::EvictionPolicy::kAllKeysLru}).status.ok());
    for (size_t next = 0; data_bytes() < kLimit * 3 / 4;) {
      std::vector<std::string> keys(2'000);
      std::vector<api::Command> puts;
      puts.reserve(keys.size());
      for (std::string& key : keys) puts.emplace_back(api::Put{.key = key = std::to_string(next++)});
      ASSERT_TRUE(nodes.write(leader, puts).status.ok());
    }
    for (size_t i = 0; i < nodes.size(); ++i) nodes.slow_log(i, 50);  // little comes between two looks at the size
  }

  uint64_t data_bytes() { return nodes.replica(leader).engine().data_bytes(); }

  // Sends 60 requests, four at a time, which must all succeed while the data stays below twice the limit.
  void flood(const std::function<Pending<api::WriteReply>(size_t number)>& begin) {
    uint64_t peak = 0;
    nodes.watch([&] { peak = std::max(peak, data_bytes()); });
    nodes.send_all(60, 4, [&](size_t number) {
      return [reply = begin(number)] {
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

  Pending<api::WriteReply> put_large(size_t number) {
    return nodes.begin_write(leader, {api::Put{.key = fmt::format("large{}", number), .value = large}});
  }

  Nodes nodes{1, 3, [](size_t, node::NodeOptions& options) {
                options.memory_bytes_max = kLimit;
                options.script_steps_on_loop_max = 20;
              }};
  const size_t leader = nodes.wait_leader();
  const std::string large = std::string(256_KiB, 'v');
};

TEST_F(EvictionScenario, large_values_wait_until_small_keys_have_made_room) {
  flood([&](size_t number) { return put_large(number); });
}

TEST_F(EvictionScenario, slow_scripts_end_while_writers_wait) {
  constexpr std::string_view kText = "for i = 1, 50000 do end return redis.call('incr', 'count')";
  const std::string sha = lua::sha1_hex(kText);
  const std::string script = write_fields(server::ScriptRequest{.sha = sha, .text = kText});
  flood([&](size_t number) {
    if (number % 3 != 0) return put_large(number);
    return nodes.begin_write(leader, {api::declared("count"), api::Script{.key = "count", .bytes = script}});
  });
  EXPECT_EQ(nodes.get(leader, "count").value, "20");
}

}  // namespace
}  // namespace flux::sim
