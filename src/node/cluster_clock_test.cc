// Goal: a node without others to ask does not give its log the time of a clock that has jumped.
#include "node/cluster_clock.h"

#include <gtest/gtest.h>

namespace flux::node {
namespace {

class LoneClock : public ::testing::Test {
 protected:
  static constexpr int64_t kYear = 365 * int64_t{86'400'000};

  // Returns by how much the time of writes is wrong, `seconds` after the start, while the wall clock is off by `error`.
  int64_t error_of_writes(int64_t seconds, int64_t error) {
    const int64_t right = 50 * kYear + seconds * 1'000;
    const WallMillis ours(static_cast<uint64_t>(right + error));
    return static_cast<int64_t>(clock_.bound(ours, MonoTime(Millis(seconds * 1'000))).value()) - right;
  }

 private:
  ClusterClock clock_;
};

TEST_F(LoneClock, a_short_jump_ahead_is_left_out) {
  EXPECT_EQ(error_of_writes(0, 0), 0);
  EXPECT_EQ(error_of_writes(1, kYear), 0);
  EXPECT_EQ(error_of_writes(2, 0), 0);
  EXPECT_EQ(error_of_writes(5'000, kYear), 0) << "each jump gets the whole patience";
}

TEST_F(LoneClock, small_steps_and_lasting_jumps_are_believed) {
  EXPECT_EQ(error_of_writes(0, 0), 0);
  EXPECT_EQ(error_of_writes(1, 60'000), 60'000);
  EXPECT_EQ(error_of_writes(2, kYear), 60'000);
  EXPECT_EQ(error_of_writes(601, kYear), 60'000);
  EXPECT_EQ(error_of_writes(602, kYear), kYear);
}

TEST_F(LoneClock, the_return_from_a_jump_back_is_no_jump) {
  EXPECT_EQ(error_of_writes(0, 0), 0);
  EXPECT_EQ(error_of_writes(1, -kYear), -kYear);
  EXPECT_EQ(error_of_writes(2, 0), 0);
}

}  // namespace
}  // namespace flux::node
