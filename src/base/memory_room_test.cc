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

TEST_F(Room, a_request_that_runs_long_keeps_the_next_one_waiting) {
  std::optional<MemoryRoom::Claim> slow(room);
  MemoryRoom::Claim next(room);
  ASSERT_EQ(ask(*slow, 300_MiB), kGranted);
  ASSERT_EQ(slow->ask_for_rest(200_MiB, 100_MiB, now), kGranted);
  used += 300_MiB;
  for (int i = 0; i < 60; ++i, pass(Millis(1'000))) {
    measure();
    ASSERT_EQ(ask(next, 200_MiB), kWait) << i;
  }
  slow.reset();
  used -= 200_MiB;
  EXPECT_EQ(ask(next, 200_MiB), kGranted);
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
  used = 200_MiB;
  EXPECT_EQ(ask(*younger, 390_MiB), kRefused);
  younger.reset();
  used = 100_MiB;
  EXPECT_EQ(ask(older, 300_MiB), kGranted);
}

TEST_F(Room, the_youngest_of_a_deadlock_goes_on_if_it_fits_while_the_others_wait) {
  MemoryRoom::Claim older(room), younger(room);
  for (MemoryRoom::Claim* const claim : {&older, &younger}) EXPECT_EQ(ask(*claim, 190_MiB), kGranted);
  EXPECT_EQ(ask(older, 380_MiB), kWait);
  EXPECT_EQ(ask(younger, 380_MiB), kGranted);
  EXPECT_EQ(ask(older, 380_MiB), kWait);
}

TEST_F(Room, a_few_small_claims_pass_those_that_have_all_the_room) {
  MemoryRoom::Claim large(room), waiting(room), first(room), second(room), third(room);
  EXPECT_EQ(ask(large, 400_MiB), kGranted);
  EXPECT_EQ(ask(waiting, 400_MiB), kWait);
  EXPECT_EQ(ask(first, 4_MiB), kGranted);
  EXPECT_EQ(ask(second, 4_MiB), kGranted);
  EXPECT_EQ(ask(third, 4_MiB), kWait);
  EXPECT_EQ(room->granted(), 400_MiB);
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
  room->note_time(now);
  EXPECT_EQ(room->granted(), 0);
  EXPECT_EQ(ask(other, 300_MiB), kGranted);
  EXPECT_EQ(ask(stalled, 300_MiB), kWait);
}

TEST_F(Room, a_claim_passes_those_that_wait_only_if_all_of_them_fit) {
  std::optional<MemoryRoom::Claim> first(room);
  MemoryRoom::Claim second(room), third(room), fourth(room);
  EXPECT_EQ(ask(*first, 390_MiB), kGranted);
  for (MemoryRoom::Claim* const claim : {&second, &third, &fourth}) EXPECT_EQ(ask(*claim, 150_MiB), kWait);
  first.reset();
  measure();
  EXPECT_EQ(ask(fourth, 150_MiB), kWait);
  EXPECT_EQ(ask(third, 150_MiB), kGranted);
  EXPECT_EQ(ask(second, 150_MiB), kGranted);
}

TEST_F(Room, a_small_claim_is_granted_also_above_the_ceiling) {
  used = 600_MiB, measure();
  MemoryRoom::Claim claim(room), arrived(room);
  EXPECT_EQ(ask(claim, 8_MiB), kGranted);
  EXPECT_EQ(claim.ask_for_rest(7_MiB, 1_MiB, now), kGranted);
  EXPECT_TRUE(arrived.insist(8_MiB, 1_MiB, now).ok());
}

TEST_F(Room, a_request_that_has_arrived_waits_again_if_its_memory_is_gone) {
  MemoryRoom::Claim claim(room);
  EXPECT_EQ(ask(claim, 300_MiB), kGranted);
  used = 305_MiB;
  EXPECT_EQ(claim.ask_for_rest(200_MiB, 100_MiB, now), kGranted);
  used = 400_MiB, measure(100_MiB);  // only its own bytes are passing
  EXPECT_EQ(claim.ask_for_rest(200_MiB, 100_MiB, now), kWait);
  pass(Millis(1'000));
  EXPECT_EQ(claim.ask_for_rest(200_MiB, 100_MiB, now), kRefused);
}

TEST_F(Room, a_request_that_cannot_wait_goes_first_unless_it_never_fits) {
  MemoryRoom::Claim earlier(room), arrived(room), too_large(room), later(room);
  EXPECT_EQ(too_large.insist(600_MiB, 100_MiB, now).code(), ErrorCode::kOutOfMemory);
  EXPECT_EQ(ask(earlier, 300_MiB), kGranted);
  EXPECT_TRUE(arrived.insist(300_MiB, 100_MiB, now).ok());
  EXPECT_EQ(ask(later, 10_MiB), kWait);
}

TEST_F(Room, a_large_reply_is_judged_by_a_new_measurement) {
  used = 450_MiB;
  EXPECT_FALSE(room->take(100_MiB));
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
