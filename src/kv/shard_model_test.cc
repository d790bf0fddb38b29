// Goal: while shards move, split and merge between three groups, and commands come in any order and repeatedly, each
// key is in one group only, the one that owns its shard, with its last value.
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "base/testing/seeds.h"
#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_world.h"

namespace flux::kv::testing {
namespace {

using engine::testing::TemporaryDir;

TEST(ShardModel, M35_shard_conservation) {
  const flux::testing::ExpectProbe reached(
      "a shard cannot be staged, because something else of its range is still here");
  const uint64_t seeds = flux::testing::seeds(6);
  size_t moves = 0, recuts = 0, started_over = 0, kept_answers = 0;
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    TemporaryDir dir;
    const auto store = std::move(engine::RocksStore::open(dir.path() + "/db", engine::testing::kSmallRocks)).value();
    api::StateLimits limits;
    if (seed % 3 != 0) limits.migration_log_records_max = 4;  // a log that overflows lets a copy start over
    ShardWorld world(seed, store.get(), seed % 2 == 0, limits);
    world.settle();
    for (int round = 0; round < 15; ++round) {
      for (int i = 0; i < 300; ++i) world.step();
      world.settle();
      if (::testing::Test::HasFailure()) return;
    }
    world.expect_logs_make_the_same();
    moves += world.moves;
    recuts += world.recuts;
    started_over += world.started_over;
    kept_answers += world.kept_answers;
    EXPECT_GT(world.without_effect, 100u);
    EXPECT_GT(world.away, 100u);
  }
  EXPECT_GT(moves, seeds * 10);
  EXPECT_GT(recuts, seeds * 3);
  EXPECT_GT(started_over, seeds / 4);
  EXPECT_GT(kept_answers, seeds * 3);
}

}  // namespace
}  // namespace flux::kv::testing
