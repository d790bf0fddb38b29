// Goal: memory that a process needs beside its data shrinks a cache only if the need lasts, and never empties it.
#include "node/memory_pressure.h"

#include <gtest/gtest.h>

#include "base/types.h"

namespace flux::node {
namespace {

TEST(MemoryPressureTest, only_lasting_buffers_shrink_a_cache) {
  MemoryPressure pressure;
  pressure.set_load(0, {.data_bytes = 800_MiB, .engine_bytes = 800_MiB, .evictable_bytes = 800_MiB});
  pressure.note_process(810_MiB);
  pressure.note_process(2'000_MiB);
  EXPECT_EQ(pressure.part_to_evict(1'000_MiB), 0.0);

  for (int i = 0; i < 10; ++i) pressure.note_process(2'000_MiB);
  EXPECT_NEAR(pressure.part_to_evict(1'000_MiB), 0.5, 0.05);
}

TEST(MemoryPressureTest, a_cache_loses_the_whole_excess_even_if_its_size_is_underestimated) {
  MemoryPressure pressure;
  pressure.set_load(0, {.data_bytes = 1'000_MiB, .engine_bytes = 1'000_MiB, .evictable_bytes = 1_MiB});
  EXPECT_GE(pressure.part_to_evict(1'000_MiB), 100.0);
}

TEST(MemoryPressureTest, the_caches_of_all_workers_share_the_excess) {
  MemoryPressure pressure;
  pressure.set_load(0, {.data_bytes = 600_MiB, .engine_bytes = 600_MiB, .evictable_bytes = 600_MiB});
  pressure.set_load(1, {.data_bytes = 400_MiB, .engine_bytes = 400_MiB, .evictable_bytes = 400_MiB});
  pressure.set_load(2, {.data_bytes = 100_MiB, .engine_bytes = 100_MiB, .evictable_bytes = 0});
  pressure.note_process(1'100_MiB);
  EXPECT_EQ(pressure.evictable_bytes(), 1'000_MiB);
  EXPECT_NEAR(pressure.part_to_evict(1'000_MiB), 0.2, 0.02);
}

}  // namespace
}  // namespace flux::node
