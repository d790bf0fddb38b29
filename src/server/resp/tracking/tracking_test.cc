// Goal: no invalidation is lost or comes too early, however the feed and the replies interleave.
#include "server/resp/tracking/tracking.h"
#include "base/testing/expect_probe.h"

#include <gtest/gtest.h>

#include <utility>

#include "env/testing/fake_net.h"

namespace flux::server::resp {
namespace {

using SentInvalidations = std::vector<std::vector<std::string>>;

// A connection with NOLOOP. The test decides when its replies leave, and what its feed says.
class TrackingClient final : public TrackingConnection, public api::FeedService {
 public:
  TrackingClient() {
    start({.skips_own_writes = true});
    give({});
  }

  void start(TrackingOptions options) {
    tracking_.start(std::move(options), [](const Status&) {});
  }
  // Lets the feed fail, and waits until the next one is open.
  void fail_feed(ErrorCode code) {
    give({.status = Status(code, "")});
    loop_.advance(Millis(500));
  }
  void request(const std::vector<std::string_view>& words) {
    tracking_.on_request(requests_++, *command_table().find(words.front()), words);
  }
  void send_next_reply() { tracking_.send_due(++replies_); }
  void give(const api::FeedBatch& batch) { std::exchange(take_batch_, nullptr)(batch); }
  void give_change_of(std::string_view key) {
    const std::string encoded = api::encoded_key({}, key);
    give({.changes = {api::Change{.version = Version(9), .key = encoded}}});
  }
  // A message for the client has come. The feed has nothing more.
  void begin_message() {
    tracking_.await_invalidations();
    give({.caught_up = 1});
    loop_.settle();
  }
  SentInvalidations take_sent() { return std::exchange(sent_, {}); }

 private:
  struct Stream final : api::FeedStream {
    explicit Stream(api::TakeBatch& place) : waiting(place) {}
    void next(api::TakeBatch done) override { waiting = std::move(done); }
    uint64_t catch_up() override { return 1; }
    api::TakeBatch& waiting;
  };

  std::unique_ptr<api::FeedStream> watch(api::KeyspaceRef, std::optional<Version>) override { return nullptr; }
  std::unique_ptr<api::FeedStream> read(api::KeyspaceRef, Version, Version) override { return nullptr; }
  std::unique_ptr<api::FeedStream> watch_keys(api::KeyspaceRef) override {
    return std::make_unique<Stream>(take_batch_);
  }

  api::KeyspaceRef keyspace() const override { return {}; }
  std::optional<api::KeyspaceRef> keyspace_of_database(std::string_view) override { return std::nullopt; }
  std::shared_ptr<TrackedKeyspace> open_tracked(api::KeyspaceRef of) override { return tables_.open(*this, {}, of); }
  bool may_read(std::string_view) override { return true; }
  bool has_replied(uint64_t slot) const override { return slot < replies_; }
  void send_invalidation(Invalidation message) override { sent_.push_back(std::move(message.keys)); }
  void release_messages() override { sent_.push_back({"the message"}); }

  env::testing::FakeLoop loop_;
  api::TakeBatch take_batch_;
  uint64_t requests_ = 0;
  uint64_t replies_ = 0;
  SentInvalidations sent_;
  TrackedKeyspaces tables_{loop_, []() -> size_t { return 64_MiB; }};
  Tracking tracking_{*this, loop_};
};

const SentInvalidations kOneForAllKeys(1);

TEST(TrackingTest, a_gap_in_the_feed_invalidates_everything) {
  TrackingClient tracked;
  tracked.request({"get", "k"});
  tracked.send_next_reply();
  tracked.give({.has_gap = true});
  EXPECT_EQ(tracked.take_sent(), kOneForAllKeys);
}

TEST(TrackingTest, a_second_start_hides_no_invalidation) {
  TrackingClient tracked;
  tracked.fail_feed(ErrorCode::kUnavailable);
  tracked.request({"get", "k"});
  tracked.send_next_reply();
  tracked.start({});
  tracked.give({});
  EXPECT_EQ(tracked.take_sent(), kOneForAllKeys);
}

TEST(TrackingTest, a_dropped_keyspace_invalidates_everything_once) {
  TrackingClient tracked;
  tracked.start({.prefixes = {""}});
  tracked.send_next_reply();
  for (int i = 0; i < 20; ++i) tracked.fail_feed(ErrorCode::kNotFound);
  EXPECT_EQ(tracked.take_sent(), kOneForAllKeys);
}

TEST(TrackingTest, too_many_waiting_invalidations_still_cover_every_read) {
  TrackingClient tracked;
  tracked.request({"get", "first"});
  tracked.give_change_of("first");
  std::vector<std::string> keys;
  for (int i = 0; i < 150; ++i) keys.push_back(std::to_string(i) + std::string(10'000, 'k'));
  std::vector<std::string_view> words = {"mget"};
  words.insert(words.end(), keys.begin(), keys.end());
  tracked.request(words);
  for (const std::string& key : keys) tracked.give_change_of(key);
  EXPECT_TRUE(tracked.take_sent().empty());

  tracked.send_next_reply();
  EXPECT_EQ(tracked.take_sent(), kOneForAllKeys);
  tracked.send_next_reply();
  EXPECT_TRUE(tracked.take_sent().at(0).empty());
}

TEST(TrackingTest, a_foreign_change_is_told_after_an_own_write_that_changed_nothing) {
  TrackingClient tracked;
  tracked.request({"get", "k"});
  tracked.send_next_reply();
  tracked.request({"setnx", "k", "v"});
  tracked.give_change_of("k");
  tracked.send_next_reply();
  EXPECT_EQ(tracked.take_sent(), SentInvalidations(1, std::vector<std::string>{"k"}));
}

TEST(TrackingTest, a_message_follows_the_invalidation_of_a_key_that_the_client_is_writing) {
  const flux::testing::ExpectProbe reached("a message waits for the end of its client's own write");
  TrackingClient tracked;
  tracked.request({"get", "k"});
  tracked.send_next_reply();
  tracked.request({"setnx", "k", "v"});
  tracked.give_change_of("k");
  tracked.begin_message();
  tracked.send_next_reply();
  EXPECT_EQ(tracked.take_sent(), (SentInvalidations{{"k"}, {"the message"}}));
}

}  // namespace
}  // namespace flux::server::resp
