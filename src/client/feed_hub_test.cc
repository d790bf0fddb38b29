#include "client/feed_hub.h"

#include <gmock/gmock.h>

#include <deque>

#include "base/testing/expect_probe.h"
#include "env/testing/fake_net.h"

namespace flux::client {
namespace {

// One group whose reads wait until the test answers them.
class HeldGroup final : public api::KvService {
 public:
  explicit HeldGroup(env::testing::FakeLoop& loop) : loop_(loop) {}

  void write(const api::WriteRequest&, api::WriteDone) override { FAIL() << "a reader writes"; }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    asked_.emplace(std::get<api::FeedRequest>(request.what).after.value(), std::move(done));
  }

  // Answers a read of the changes after a version. Returns false if there is none.
  bool answer(uint64_t after, uint64_t through, std::span<const api::Change> changes = {}) {
    loop_.advance(Millis(1));
    auto asked = asked_.extract(after);
    if (asked.empty()) return false;
    std::string encoded;
    for (const api::Change& change : changes) append_fields(encoded, change);
    const std::string page = write_fields(api::FeedPage{.begin = {},
                                                        .through = Version(through),
                                                        .peers = {},
                                                        .has_part = true,
                                                        .served = {api::keyspace_range({})},
                                                        .changes = encoded});
    const api::Item item{.found = true, .value = page};
    asked.mapped()({.items = {&item, 1}});
    loop_.advance(Millis(1));
    return true;
  }

 private:
  env::testing::FakeLoop& loop_;
  std::multimap<uint64_t, api::ReadDone> asked_;
};

// Notes each change of a stream as "version<previous".
void follow(api::FeedStream& stream, std::vector<std::string>& seen) {
  stream.next([&](const api::FeedBatch& batch) {
    for (const api::Change& change : batch.changes)
      seen.push_back(fmt::format("{}<{}", change.version.value(), change.previous.value()));
    follow(stream, seen);
  });
}

TEST(FeedHub, a_watcher_that_joins_just_before_an_expiry_does_not_miss_it) {
  const testing::ExpectProbe reached("a watcher of a feed has resolved the version of a shared expiry");
  env::testing::FakeLoop loop;
  HeldGroup group(loop);
  FeedHub hub(loop, group, [](api::KeyspaceRef) { return std::vector{GroupId(1)}; });
  std::vector<std::string> by_first, by_second;
  const std::unique_ptr<api::FeedStream> first = hub.watch({}, std::nullopt);
  follow(*first, by_first);
  ASSERT_TRUE(group.answer(UINT64_MAX, 6));
  const std::unique_ptr<api::FeedStream> second = hub.watch({}, Version(5));
  follow(*second, by_second);
  ASSERT_TRUE(group.answer(5, 8));

  const api::Change rewritten[] = {
      {.kind = api::ChangeKind::kExpire, .version = Version(9), .previous = Version(3), .key = "a"},
      {.kind = api::ChangeKind::kSet, .version = Version(9), .key = "a"}};
  ASSERT_TRUE(group.answer(6, 9, rewritten));
  while (group.answer(8, 9, rewritten)) continue;
  EXPECT_THAT(by_first, ::testing::ElementsAre("8<3", "9<0"));
  EXPECT_THAT(by_second, ::testing::ElementsAre("9<3"));
}

}  // namespace
}  // namespace flux::client
