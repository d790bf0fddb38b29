// Goal: a limit grants its rate and its burst, and no more, also if several gateways share it.
#include "gateway/rate_limit.h"

#include <gtest/gtest.h>

#include "env/testing/fake_net.h"

namespace flux::gateway {
namespace {

int take_all(TokenBucket& bucket, Millis when) {
  int count = 0;
  while (count < 1'000 && bucket.take(MonoTime(when)).is_granted) ++count;
  return count;
}

TEST(TokenBucket, earns_tokens_at_its_rate_up_to_its_burst) {
  TokenBucket bucket({.per_second = 10, .burst = 20});
  EXPECT_EQ(bucket.take(MonoTime(Millis(1'000))).remaining, 19U);
  EXPECT_EQ(take_all(bucket, Millis(1'000)), 19);
  EXPECT_EQ(bucket.take(MonoTime(Millis(1'040))).wait, Millis(60));
  EXPECT_EQ(take_all(bucket, Millis(1'500)), 5);
  EXPECT_EQ(take_all(bucket, Millis(60'000)), 20);
}

TEST(TokenBucket, a_user_has_one_bucket) {
  UserBuckets buckets({.per_second = 1, .burst = 1});
  const auto alice = buckets.of("alice");
  EXPECT_NE(buckets.of("bob"), alice);
  EXPECT_EQ(buckets.of("alice"), alice);
}

class SharedRateTest : public ::testing::Test, public api::KvService {
 protected:
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    ++writes;
    const auto& increment = std::get<api::Increment>(request.commands[0]);
    api::WriteReply reply{.status = outcome};
    reply.results.emplace_back().integer = counters[std::string(increment.key)] += increment.delta;
    loop.call_after(Millis(3), [reply, done = std::move(done)]() mutable { done(reply); });
  }
  void read(const api::ReadRequest&, api::ReadDone) override { FAIL(); }

  // Each of three gateways gets a request after each pause, for ten seconds. Returns how many were granted.
  int offer(Millis pause) {
    int granted = 0;
    for (Millis time{0}; time < Millis(10'000); time += pause) {
      for (SharedRate& rate : rates) granted += rate.take(loop.wall_now(), *this) ? 1 : 0;
      loop.advance(pause);
    }
    return granted;
  }

  env::testing::FakeLoop loop;
  SharedRate rates[3] = {SharedRate(200), SharedRate(200), SharedRate(200)};
  std::map<std::string, int64_t> counters;
  Status outcome;
  int writes = 0;
};

TEST_F(SharedRateTest, gateways_together_grant_the_rate) {
  EXPECT_NEAR(offer(Millis(1)), 2'000, 20);
  EXPECT_LT(writes, 150);
}

TEST_F(SharedRateTest, nothing_is_refused_below_the_rate) { EXPECT_EQ(offer(Millis(25)), 1'200); }

TEST_F(SharedRateTest, nothing_is_refused_while_the_cluster_cannot_count) {
  outcome = Status(ErrorCode::kUnavailable, "no quorum");
  EXPECT_EQ(offer(Millis(1)), 30'000);
  EXPECT_EQ(writes, 30);
}

}  // namespace
}  // namespace flux::gateway
