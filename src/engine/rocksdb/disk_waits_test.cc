// Goal: a store counts as slow while its lookups wait for the disk, and not for the kernel's cache or a paused thread.
#include "engine/rocksdb/disk_waits.h"

#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include <thread>

namespace flux::engine {
namespace {

using std::chrono::microseconds;

class Waits : public ::testing::Test {
 protected:
  void look_up(int times, uint64_t blocks, microseconds time) {
    for (int i = 0; i < times; ++i) waits.note(Family::kParts, blocks, time, now += time);
  }
  bool is_slow() const { return waits.is_slow(Family::kParts, now); }

  DiskWaits waits;
  DiskWaits::Clock::time_point now{std::chrono::hours(1)};
};

TEST_F(Waits, a_few_reads_of_a_slow_disk_suffice) {
  look_up(3, 1, microseconds(1'000));
  EXPECT_TRUE(is_slow());
  EXPECT_FALSE(waits.is_slow(Family::kData, now));
}

TEST_F(Waits, large_values_get_few_readers) {
  now = DiskWaits::Clock::now() + std::chrono::hours(1);  // so that no pause of the test ends the waits
  look_up(3, 1, microseconds(1'000));
  waits.note_value(100'000);
  EXPECT_TRUE(waits.wants_many_readers());
  waits.note_value(16'000'000);
  EXPECT_FALSE(waits.wants_many_readers());
}

TEST_F(Waits, cached_blocks_and_pauses_are_no_waits) {
  look_up(1'000, 8, microseconds(200));
  look_up(1'000, 0, microseconds(5'000));
  look_up(1, 1, microseconds(500'000));
  EXPECT_FALSE(is_slow());
}

TEST_F(Waits, a_store_recovers_by_fast_lookups_or_by_none) {
  look_up(1'000, 1, microseconds(100));
  EXPECT_TRUE(is_slow());
  EXPECT_FALSE(waits.is_slow(Family::kParts, now + std::chrono::seconds(3)));
  now += std::chrono::milliseconds(100);
  look_up(1'000, 0, microseconds(2));
  EXPECT_FALSE(is_slow());
}

TEST_F(Waits, rare_waits_among_hits_in_memory_make_no_store_slow) {
  for (int i = 0; i < 100; ++i) {
    look_up(1, 1, microseconds(1'000));
    EXPECT_FALSE(is_slow());
    waits.note_hits(Family::kParts, 256);
  }
}

TEST_F(Waits, the_many_lookups_of_one_command_do_not_hide_its_waits) {
  look_up(3, 1, microseconds(1'000));
  look_up(4'000, 0, microseconds(2));
  EXPECT_TRUE(is_slow());
}

TEST_F(Waits, lookups_that_are_watched_together_share_their_time) {
  const auto look_up_together = [&](size_t lookups) {
    now = DiskWaits::Clock::now();
    const DiskWaits::Watch watch(waits, Family::kParts, lookups);
    rocksdb::get_perf_context()->block_read_count += lookups;
    std::this_thread::sleep_for(std::chrono::milliseconds(4));
  };
  look_up_together(200'000);  // so many that no pause of the test makes them slow
  EXPECT_FALSE(is_slow());
  look_up_together(4);
  EXPECT_TRUE(is_slow());
}

}  // namespace
}  // namespace flux::engine
