// Goal: a turn counts by the processor time of its thread, and has the name of the activity that took most of it.
#include "env/posix/turn_meter.h"

#include <gtest/gtest.h>

#include <ctime>
#include <thread>

namespace flux::env {
namespace {

void compute_for(Millis time) {
  const auto used = [] {
    timespec now{};
    ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return Millis(now.tv_sec * 1'000 + now.tv_nsec / 1'000'000);
  };
  for (const Millis end = used() + time; used() < end;) {
  }
}

TEST(TurnMeter, names_the_activity_of_the_longest_turn) {
  TurnMeter meter;
  meter.begin_turn({"reading"});
  EXPECT_EQ(meter.set_activity({"applying entries", GroupId(3)}), Activity{"reading"});
  compute_for(Millis(80));
  meter.end_turn();
  meter.begin_turn({"reading"});
  compute_for(Millis(20));
  meter.end_turn();
  const LongTurn turn = meter.longest(TurnMeter::kRemembered);
  EXPECT_GE(turn.length, Millis(60));
  EXPECT_EQ(turn.activity, "applying entries of group 3");
}

TEST(TurnMeter, does_not_count_a_wait_for_the_processor) {
  TurnMeter meter;
  meter.begin_turn({"starting"});
  meter.end_turn();
  meter.begin_turn({"waiting"});
  std::this_thread::sleep_for(Millis(100));
  meter.end_turn();
  EXPECT_LT(meter.longest(TurnMeter::kRemembered).length, Millis(50));
}

TEST(TurnMeter, forgets_an_old_turn) {
  TurnMeter meter;
  meter.begin_turn({"computing"});
  compute_for(Millis(30));
  meter.end_turn();
  std::this_thread::sleep_for(Millis(50));
  EXPECT_EQ(meter.longest(Millis(20)).length, Micros(0));
}

}  // namespace
}  // namespace flux::env
