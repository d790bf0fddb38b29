#include "base/memory_room.h"

#include <gtest/gtest.h>

#include <optional>

namespace flux {
namespace {

using enum MemoryRoom::Claim::Answer;

class Room : public testing::Test {
 protected:
  Room() { room->set_ceiling(500_MiB), measure(); }
  void measure(uint64_t passing = 0) { room->note_measured(used, passing, now); }
  MemoryRoom::Claim::Answer ask(MemoryRoom::Claim& claim, uint64_t bytes) { return claim.ask(bytes, bytes, now); }
  void pass(Millis time) { now = now + time; }

  uint64_t used = 100_MiB;
  MonoTime now = MonoTime() + Millis(100'000);
  const std::shared_ptr<MemoryRoom> room = std::make_shared<MemoryRoom>([this] { return used; }, true);
};

TEST_F(Room, claims_wait_for_earlier_ones_in_their_order) {
  std::optional<MemoryRoom::Claim> first(room);
  MemoryRoom::Claim large(room), small(room);
  EXPECT_EQ(ask(*first, 300_MiB), kGranted);
  for (int i = 0; i < 5; ++i, pass(Millis(1'000))) {
    EXPECT_EQ(ask(large, 300_MiB), kWait);
    EXPECT_EQ(ask(small, 10_MiB), kWait);
  }
  EXPECT_EQ(room->wanted(), 0);
  first.reset();
  EXPECT_EQ(ask(large, 300_MiB), kGranted);
  EXPECT_EQ(ask(small, 10_MiB), kGranted);
  EXPECT_EQ(room->granted(), 310_MiB);
}

TEST_F(Room, what_an_ended_claim_has_stored_counts_before_the_next_measurement) {
  std::optional<MemoryRoom::Claim> first(room);
  EXPECT_EQ(ask(*first, 300_MiB), kGranted);
  used = 300_MiB;
  first.reset();
  MemoryRoom::Claim second(room);
  EXPECT_EQ(ask(second, 300_MiB), kWait);
}

TEST_F(Room, a_lone_claim_is_refused_once_the_memory_has_stopped_falling) {
  MemoryRoom::Claim claim(room);
  EXPECT_EQ(ask(claim, 501_MiB), kRefused);
  for (; used > 60_MiB; used -= 10_MiB, pass(Millis(900))) EXPECT_EQ(ask(claim, 450_MiB), kWait);
  EXPECT_EQ(room->wanted(), 450_MiB);
  EXPECT_EQ(ask(claim, 450_MiB), kWait);
  pass(Millis(1'000));
  EXPECT_EQ(ask(claim, 450_MiB), kRefused);
  measure(20_MiB);
  EXPECT_EQ(ask(claim, 450_MiB), kWait);
}

TEST_F(Room, a_claim_waits_to_grow_and_the_youngest_ends_a_deadlock) {
  MemoryRoom::Claim older(room);
  std::optional<MemoryRoom::Claim> younger(room);
  EXPECT_EQ(ask(older, 30_MiB), kGranted);
  EXPECT_EQ(ask(*younger, 200_MiB), kGranted);
  EXPECT_EQ(ask(older, 150_MiB), kGranted);
  EXPECT_EQ(ask(*younger, 390_MiB), kWait);
  EXPECT_EQ(ask(older, 300_MiB), kWait);
  EXPECT_EQ(ask(*younger, 390_MiB), kRefused);
  younger.reset();
  EXPECT_EQ(ask(older, 300_MiB), kGranted);
}

TEST_F(Room, a_claim_that_may_grow_beyond_the_room_goes_alone) {
  MemoryRoom::Claim one(room), other(room);
  EXPECT_EQ(one.ask(10_MiB, 450_MiB, now), kGranted);
  EXPECT_EQ(ask(other, 10_MiB), kWait);
  EXPECT_EQ(ask(one, 390_MiB), kGranted);
}

TEST_F(Room, without_a_container_a_lone_claim_passes_the_ceiling) {
  const auto loose = std::make_shared<MemoryRoom>([] { return 600_MiB; }, false);
  loose->set_ceiling(500_MiB);
  loose->note_measured(600_MiB, 0, now);
  MemoryRoom::Claim one(loose), other(loose);
  EXPECT_EQ(ask(one, 10_MiB), kGranted);
  EXPECT_EQ(ask(one, 900_MiB), kGranted);
  EXPECT_EQ(ask(other, 10_MiB), kWait);
}

TEST_F(Room, a_sender_that_stalls_loses_its_claim) {
  MemoryRoom::Claim stalled(room), other(room);
  EXPECT_EQ(ask(stalled, 300_MiB), kGranted);
  EXPECT_EQ(ask(other, 300_MiB), kWait);
  pass(Millis(10'001));
  EXPECT_EQ(ask(other, 300_MiB), kGranted);
  EXPECT_EQ(ask(stalled, 300_MiB), kWait);
}

TEST_F(Room, replies_count_until_the_next_measurement) {
  EXPECT_TRUE(room->take(300_MiB));
  used = 400_MiB;
  EXPECT_FALSE(room->take(300_MiB));
}

TEST_F(Room, a_watch_stops_only_work_that_has_grown_beyond_an_enforced_ceiling) {
  const auto loose = std::make_shared<MemoryRoom>([this] { return used; }, false);
  loose->set_ceiling(500_MiB);
  used = 505_MiB;
  MemoryRoom::Watch watch(room), of_loose(loose);
  for (; used < 510_MiB; used += 1_MiB, pass(Millis(5))) EXPECT_FALSE(watch.must_stop(now) || of_loose.must_stop(now));
  used = 520_MiB;
  EXPECT_FALSE(of_loose.must_stop(now));
  EXPECT_TRUE(watch.must_stop(now));
  EXPECT_EQ(watch.refusal().code(), ErrorCode::kOutOfMemory);
}

}  // namespace
}  // namespace flux
