#include <gtest/gtest.h>

#include <map>
#include <set>

#include "base/testing/expect_probe.h"
#include "client/feed_hub.h"
#include "env/testing/fake_net.h"

namespace flux::client {
namespace {

constexpr GroupId kLeft(1), kRight(2);

// Two groups without changes. Each page goes a little further than the last.
class IdleGroups final : public api::KvService {
 public:
  explicit IdleGroups(env::Loop& loop) : loop_(loop) {}

  void write(const api::WriteRequest&, api::WriteDone) override { FAIL() << "a reader writes"; }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    const GroupId group = std::get<api::FeedRequest>(request.what).group;
    loop_.call_after(Millis(10), [this, group, done = std::move(done)]() mutable {
      if (gone.contains(group)) return done({.status = {ErrorCode::kNotFound, "no such group"}});
      if (group == goes_after_page) gone.insert(group);
      const std::string page = write_fields(api::FeedPage{.begin = {},
                                                          .through = Version(++clock_),
                                                          .peers = {},
                                                          .has_part = true,
                                                          .served = {api::keyspace_range({})},
                                                          .changes = {}});
      const api::Item item{.found = true, .value = page};
      done({.items = {&item, 1}, .position = {.group = group, .config = config, .timeline = timelines[group]}});
    });
  }

  std::map<GroupId, uint64_t> timelines;
  ConfigNum config{1};
  GroupId goes_after_page = kNoGroup;
  std::set<GroupId> gone;

 private:
  env::Loop& loop_;
  uint64_t clock_ = 0;
};

class FeedTimeline : public ::testing::Test {
 protected:
  // Returns the timelines of the batches of the next second, each once, and a '!' for each gap.
  std::string follow() {
    seen_.clear();
    if (!std::exchange(is_following_, true)) ask();
    loop_.advance(Millis(1'000));
    return seen_;
  }
  void ask() {
    stream_->next([this](const api::FeedBatch& batch) {
      if (batch.has_gap) seen_ += '!';
      const std::string timeline = batch.timeline ? std::to_string(*batch.timeline) : "?";
      if (!seen_.ends_with(timeline)) seen_ += timeline;
      ask();
    });
  }

  env::testing::FakeLoop loop_;
  IdleGroups groups_{loop_};
  FeedHub hub_{loop_, groups_, [this](api::KeyspaceRef) {
                 return groups_.gone.empty() ? std::vector{kLeft, kRight} : std::vector{kRight};
               }};
  std::unique_ptr<api::FeedStream> stream_ = hub_.watch({}, std::nullopt);
  bool is_following_ = false;
  std::string seen_;
};

TEST_F(FeedTimeline, a_reader_is_told_of_one_gap_when_all_groups_have_the_new_timeline) {
  const testing::ExpectProbe reached("the timeline changes under a reader of a feed");
  EXPECT_EQ(follow(), "0");
  groups_.timelines[kLeft] = 1;
  follow();
  EXPECT_EQ(follow(), "");
  groups_.timelines[kRight] = 1;
  EXPECT_EQ(follow(), "!1");
}

TEST_F(FeedTimeline, a_new_reader_is_told_of_a_gap_if_a_group_goes_right_after_its_first_page) {
  groups_.goes_after_page = kLeft;
  EXPECT_EQ(follow(), "0!0");
}

TEST_F(FeedTimeline, a_replica_that_does_not_know_its_timeline_causes_no_gap) {
  groups_.timelines = {{kLeft, 2}, {kRight, 2}};
  EXPECT_EQ(follow(), "2");
  groups_.timelines.clear();
  groups_.config = {};
  EXPECT_EQ(follow(), "2");
}

TEST_F(FeedTimeline, a_reader_that_comes_back_is_told_of_the_gap_once_the_timeline_is_known) {
  groups_.config = {};
  stream_ = api::with_gaps_between_timelines(hub_.watch({}, Version(5)), 0);
  EXPECT_EQ(follow(), "0");
  groups_.timelines = {{kLeft, 1}, {kRight, 1}};
  groups_.config = ConfigNum(1);
  EXPECT_TRUE(follow().ends_with("!1"));
  EXPECT_EQ(follow(), "1");
}

}  // namespace
}  // namespace flux::client
