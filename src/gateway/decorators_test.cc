// Goal: coalescing and the cache spare the cluster reads, but never answer with an older value than a read allows; a
// breaker stops only the requests of its own group.
#include <gtest/gtest.h>

#include <deque>

#include "base/rng.h"
#include "env/testing/fake_net.h"
#include "gateway/coalescer.h"
#include "gateway/group_breakers.h"
#include "gateway/read_cache.h"

namespace flux::gateway {
namespace {

// A store in which all keys have the same value. A read sees the value at once, but is answered when the test says so.
class DecoratorTest : public ::testing::Test, public api::KvService {
 protected:
  void write(const api::WriteRequest&, api::WriteDone done) override {
    ++value;
    loop.post([done = std::move(done)]() mutable { done({}); });
  }
  void read(const api::ReadRequest&, api::ReadDone done) override {
    ++reads;
    held.emplace_back([this, text = std::to_string(value), now = loop.wall_now(), done = std::move(done)]() mutable {
      const api::Item item{.found = true, .value = text, .deadline = deadline};
      done({.status = outcome, .items = {&item, 1}, .clock = now});
    });
  }
  void answer(size_t place) {
    env::Task task = std::move(held.at(place));
    held.erase(held.begin() + static_cast<std::ptrdiff_t>(place));
    task();
  }
  void answer_all() {
    while (!held.empty()) answer(0);
    loop.settle();
  }

  static constexpr int kWaits = -1, kFailed = -2;
  // Returns the place of the answer.
  const int& get(api::KvService& kv, std::string_view key, api::Consistency level = {}, Millis age = {}) {
    int& seen = answers.emplace_back(kWaits);
    kv.read({.what = api::GetRequest{.keys = {&key, 1}}, .consistency = level, .age_max = age},
            [&seen](const api::ReadReply& reply) {
              seen = reply.status.ok() ? std::stoi(std::string(reply.items[0].value)) : kFailed;
            });
    loop.settle();
    return seen;
  }
  int cached(std::string_view key, Millis age = Millis(1'000)) {
    const int& seen = get(cache, key, api::Consistency::kBounded, age);
    answer_all();
    return seen;
  }
  void run(api::KvService& kv, const api::Command& command) {
    kv.write({.commands = {&command, 1}}, [](const api::WriteReply&) {});
    loop.settle();
  }
  // The key "b" is in group 1, "a" in group 2.
  static client::RoutingMap two_groups() {
    ctrl::Config config;
    config.keyspaces[KeyspaceId(1)] = {
        .id = KeyspaceId(1),
        .name = "default",
        .shards = {{.id = ShardId(1), .start = "", .group = GroupId(1)},
                   {.id = ShardId(2), .start = api::slot_start(8192), .group = GroupId(2)}}};
    return client::RoutingMap(config);
  }

  env::testing::FakeLoop loop;
  int value = 0;
  int reads = 0;
  Status outcome;
  std::optional<WallMillis> deadline;
  std::deque<env::Task> held;
  std::deque<int> answers;
  Stats stats;
  Coalescer coalescer{loop, *this, stats};
  CacheStore store{1'100};  // two keys
  ReadCache cache{loop, *this, store, stats};
  client::RoutingMap routes = two_groups();
  GroupBreakers breakers{loop, routes, stats};
  Breaking breaking{
      *this, [this](const api::ReadRequest& request, api::ReadDone done) { read(request, std::move(done)); }, breakers};
};

TEST_F(DecoratorTest, a_thousand_reads_of_a_key_are_two) {
  for (int i = 0; i < 1'000; ++i) get(coalescer, "a");
  answer_all();
  EXPECT_EQ(answers, std::deque<int>(1'000, 0));
  EXPECT_EQ(reads, 2);
  EXPECT_EQ(stats.coalesced.value(), 998U);
}

TEST_F(DecoratorTest, only_equal_reads_share_an_answer) {
  get(coalescer, "a");
  get(coalescer, "b");
  get(coalescer, "a", api::Consistency::kStale);
  EXPECT_EQ(reads, 3);
}

TEST_F(DecoratorTest, a_slow_read_holds_up_no_other) {
  const int& slow = get(coalescer, "a");
  const int& next = get(coalescer, "a");
  loop.advance(Coalescer::kGatherTime);
  answer(1);
  EXPECT_EQ(std::pair(slow, next), std::pair(kWaits, 0));
}

TEST_F(DecoratorTest, no_read_misses_a_write_that_was_answered_before_it) {
  ReadCache both(loop, coalescer, store, stats);
  Rng rng(1);
  std::vector<int> at_least;
  for (int step = 0; step < 5'000; ++step) {
    const uint64_t choice = rng.below(6);
    if (choice == 0) run(both, api::Put{.key = "a", .value = "v"});
    if (choice == 1) loop.advance(Millis(rng.below(8)));
    if (choice == 2 && !held.empty()) answer(rng.below(held.size()));
    if (choice < 3) continue;
    at_least.push_back(value);
    get(both, "a", choice == 3 ? api::Consistency::kDefault : api::Consistency::kBounded, Millis(1'000));
  }
  answer_all();
  for (size_t i = 0; i < answers.size(); ++i) ASSERT_GE(answers[i], at_least[i]) << i;
  EXPECT_GT(stats.cache_hits.value(), 0U);
}

TEST_F(DecoratorTest, the_age_of_a_value_counts_from_when_its_read_was_sent) {
  get(cache, "a", api::Consistency::kBounded, Millis(1'000));
  value = 1;
  loop.advance(Millis(600));
  answer_all();
  EXPECT_EQ(cached("a", Millis(600)), 0);
  EXPECT_EQ(get(cache, "a"), kWaits) << "it allows no age";
  EXPECT_EQ(cached("a", Millis(599)), 1);
}

TEST_F(DecoratorTest, the_cache_keeps_no_error_no_expired_key_and_nothing_after_a_flush) {
  outcome = Status(ErrorCode::kUnavailable, "no quorum");
  EXPECT_EQ(cached("a"), kFailed);
  outcome = {};
  EXPECT_EQ(cached("a"), 0);
  run(cache, api::DeleteAll{});
  deadline = loop.wall_now() + 100;
  EXPECT_EQ(cached("a"), 1);
  value = 2;
  loop.advance(Millis(99));
  EXPECT_EQ(cached("a"), 1);
  loop.advance(Millis(1));
  EXPECT_EQ(cached("a"), 2);
}

TEST_F(DecoratorTest, a_full_cache_drops_the_least_recently_used_key) {
  for (const char* key : {"a", "b", "a", "c"}) cached(key);
  value = 1;
  EXPECT_EQ(cached("a"), 0);
  EXPECT_EQ(cached("b"), 1);
}

TEST_F(DecoratorTest, a_silent_group_opens_only_its_own_breaker) {
  for (int i = 0; i < 20; ++i) get(breaking, "a");
  loop.advance(client::CircuitBreaker::kPatience);
  EXPECT_EQ(get(breaking, "a"), kFailed);
  run(breaking, api::Put{.key = "a", .value = "v"});
  EXPECT_EQ(value, 0);
  EXPECT_EQ(get(breaking, "b"), kWaits);
  EXPECT_EQ(get(breaking, "a", api::Consistency::kStale), kWaits);
  loop.advance(Millis(1'000));
  run(breaking, api::Put{.key = "a", .value = "the probe"});
  EXPECT_EQ(get(breaking, "a"), kWaits);
}

TEST_F(DecoratorTest, a_busy_group_that_answers_probes_keeps_its_breaker_closed) {
  for (int i = 0; i < 20; ++i) get(breaking, "a");
  loop.advance(client::CircuitBreaker::kPatience / 2);
  ASSERT_EQ(held.size(), 21U);
  answer(20);
  loop.advance(client::CircuitBreaker::kPatience);
  EXPECT_EQ(get(breaking, "a"), kWaits);
}

TEST_F(DecoratorTest, errors_of_clients_open_no_breaker) {
  for (const ErrorCode code : {ErrorCode::kOverloaded, ErrorCode::kPermissionDenied, ErrorCode::kUnavailable}) {
    outcome = Status(code, "refused");
    for (int i = 0; i < 30; ++i) get(breaking, "a");
    answer_all();
    EXPECT_EQ(get(breaking, "a"), code == ErrorCode::kUnavailable ? kFailed : kWaits);
    answer_all();
    loop.advance(Millis(20'000));
  }
}

}  // namespace
}  // namespace flux::gateway
