// Goal: a reader of a change feed gets every change, each key's in order, while shards move between the groups that it
// reads. Whoever goes on from a resolved version misses nothing.
#include <gtest/gtest.h>

#include <map>
#include <optional>

#include "api/read_codec.h"
#include "base/testing/seeds.h"
#include "client/feed_hub.h"
#include "env/testing/fake_net.h"
#include "kv/testing/shard_world.h"

namespace flux::sim {
namespace {

using api::FeedBatch;
using client::FeedHub;
using client::FeedReader;
using kv::testing::ShardWorld;

// Passes reads on to the groups. Those that wait for a change wait until poll().
class FeedService final : public api::KvService {
 public:
  FeedService(env::testing::FakeLoop& loop, ShardWorld& world) : loop_(loop), world_(world) {}

  void write(const api::WriteRequest&, api::WriteDone) override { FAIL(); }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    const auto& feed = std::get<api::FeedRequest>(request.what);
    kv::testing::ShardGroup& group = world_.group(feed.group.value());
    // An idle group moves its clock on for the reader.
    while (group.machine().last_version() < feed.until) group.shard(kv::EndFeed{});
    kv::ReadOutcome outcome;
    group.machine().read(request, WallMillis(0), rng_, outcome);
    if (feed.wait && outcome.status.ok() && outcome.count == 0) {
      waiting_.emplace_back(request, std::move(done));
      return;
    }
    auto owned =
        std::make_unique<api::OwnedReadReply>(api::ReadReply{.status = outcome.status, .items = outcome.items});
    loop_.post([owned = std::move(owned), done = std::move(done)]() mutable { done(owned->view()); });
  }
  void poll() {
    for (auto& [request, done] : std::exchange(waiting_, {})) {
      api::ReadRequest now = request;
      std::get<api::FeedRequest>(now.what).wait = false;
      read(now, std::move(done));
    }
    loop_.settle();
  }

 private:
  env::testing::FakeLoop& loop_;
  ShardWorld& world_;
  Rng rng_{1};
  std::vector<std::pair<api::ReadRequest, api::ReadDone>> waiting_;
};

// Keeps the state that the changes lead to.
class Watcher {
 public:
  using Open = std::function<std::unique_ptr<api::FeedStream>(Version after)>;
  Watcher(Open open, Rng& chance) : open_(std::move(open)), chance_(chance) { begin(Version()); }

  struct Known {
    std::string value;
    Version version;
  };
  std::map<std::string, Known> keys;  // by encoded key
  size_t changes = 0, repeated = 0;

 private:
  void begin(Version after) {
    reader_ = open_(after);
    ask();
  }
  void ask() {
    reader_->next([this](const FeedBatch& batch) {
      ASSERT_TRUE(batch.status.ok()) << batch.status.to_string();
      EXPECT_FALSE(batch.has_gap);
      EXPECT_GE(batch.resolved, resolved_);
      for (const api::Change& change : batch.changes) take(change);
      resolved_ = batch.resolved;
      // The reader may end between any two batches.
      chance_.chance(0.03) ? begin(resolved_) : ask();
    });
  }
  void take(const api::Change& change) {
    ++changes;
    if (change.kind == api::ChangeKind::kClear) {
      std::erase_if(keys, [&](const auto& each) {
        return each.first >= change.key && (change.value.empty() || each.first < change.value) &&
               each.second.version < change.version;
      });
      return;
    }
    const std::string key(change.key);
    Version& newest = newest_[key];
    if (change.version <= newest) {
      ++repeated;
      return;
    }
    newest = change.version;
    const auto known = keys.find(key);
    EXPECT_EQ(known != keys.end() ? known->second.version : Version(), change.previous) << "a change is missing";
    if (change.kind == api::ChangeKind::kSet) {
      keys[key] = {.value = std::string(change.value), .version = change.version};
    } else {
      keys.erase(key);
    }
  }

  const Open open_;
  Rng& chance_;
  std::unique_ptr<api::FeedStream> reader_;
  std::map<std::string, Version> newest_;  // also of deleted keys
  Version resolved_;
};

TEST(Feed, M31_every_change_arrives_in_order_while_shards_move) {
  const uint64_t seeds = flux::testing::seeds(20);
  size_t moves = 0, changes = 0, repeated = 0;
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    Rng chance(seed);
    ShardWorld world(seed, nullptr, true);
    world.settle();
    env::testing::FakeLoop loop;
    FeedService service(loop, world);
    const auto groups = [&world] { return world.owners(); };
    // So small that watchers often have to read by themselves.
    FeedHub hub(loop, service, [&](api::KeyspaceRef) { return groups(); }, chance.between(1, 30'000));
    const auto read_alone = [&](Version after) {
      return std::make_unique<FeedReader>(
          loop, service, groups,
          FeedReader::Options{.keyspace = {}, .after = after, .page_bytes = chance.chance(0.5) ? 100u : 100'000u});
    };
    const auto share = [&](Version after) { return hub.watch({}, after); };
    // Others can only join a reader that somebody keeps going.
    const std::unique_ptr<api::FeedStream> first = hub.watch({}, {});
    std::function<void(const FeedBatch&)> go_on = [&](const FeedBatch&) { first->next(go_on); };
    first->next(go_on);
    std::vector<std::unique_ptr<Watcher>> watchers;
    for (int round = 0; round < 10; ++round) {
      watchers.push_back(
          std::make_unique<Watcher>(round % 2 == 0 ? Watcher::Open(read_alone) : Watcher::Open(share), chance));
      for (int i = 0; i < 300; ++i) {
        world.step();
        if (chance.chance(0.3)) service.poll();
        if (chance.chance(0.3)) loop.advance(Millis(50));
      }
      if (::testing::Test::HasFailure()) return;
    }
    world.settle();
    for (int i = 0; i < 100; ++i) {
      service.poll();
      loop.advance(Millis(50));
    }
    for (const auto& watcher : watchers) {
      EXPECT_EQ(watcher->keys.size(), world.expected().size());
      for (const auto& [key, expected] : world.expected()) {
        const auto found = watcher->keys.find(api::encoded_key({}, key));
        ASSERT_NE(found, watcher->keys.end()) << key;
        EXPECT_EQ(found->second.value, expected.value) << key;
        EXPECT_EQ(found->second.version, expected.version) << key;
      }
      changes += watcher->changes;
      repeated += watcher->repeated;
    }
    if (::testing::Test::HasFailure()) return;
    moves += world.moves;
  }
  EXPECT_GT(moves, seeds * 5);
  EXPECT_GT(changes, seeds * 1'000);
  EXPECT_GT(repeated, 0u);
}

TEST(Feed, a_watcher_that_joins_others_misses_nothing_from_before_they_began) {
  size_t changes = 0;
  for (uint64_t seed = 1; seed <= flux::testing::seeds(50); ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    ShardWorld world(seed, nullptr, true);
    for (int i = 0; i < 200; ++i) world.step();
    world.settle();
    env::testing::FakeLoop loop;
    FeedService service(loop, world);
    const auto groups = [&world] { return world.owners(); };
    FeedHub hub(loop, service, [&](api::KeyspaceRef) { return groups(); });
    // The groups are not equally far, so this one misses what some have done since its resolved version.
    const std::unique_ptr<api::FeedStream> first = hub.watch({}, {});
    std::optional<Version> begin;
    std::function<void(const FeedBatch&)> go_on = [&](const FeedBatch& batch) {
      if (!begin) begin = batch.resolved;
      first->next(go_on);
    };
    first->next(go_on);
    loop.settle();
    ASSERT_TRUE(begin);
    std::vector<std::unique_ptr<api::FeedStream>> streams;
    streams.push_back(hub.watch({}, begin));
    streams.push_back(
        std::make_unique<FeedReader>(loop, service, groups, FeedReader::Options{.keyspace = {}, .after = begin}));
    std::map<std::pair<std::string, Version>, int> seen[2];
    std::function<void(size_t)> read_on = [&](size_t which) {
      streams[which]->next([&, which](const FeedBatch& batch) {
        for (const api::Change& change : batch.changes) ++seen[which][{std::string(change.key), change.version}];
        read_on(which);
      });
    };
    read_on(0);
    read_on(1);
    for (int i = 0; i < 100; ++i) {
      world.step();
      service.poll();
      loop.advance(Millis(50));
    }
    for (const auto& [change, times] : seen[1]) EXPECT_TRUE(seen[0].contains(change)) << change.second.value();
    if (::testing::Test::HasFailure()) return;
    changes += seen[1].size();
  }
  EXPECT_GT(changes, 1'000u);
}

TEST(Feed, a_new_watcher_begins_with_the_present_even_if_the_others_have_stopped_reading) {
  ShardWorld world(1, nullptr, true);
  world.settle();
  env::testing::FakeLoop loop;
  FeedService service(loop, world);
  FeedHub hub(loop, service, [&](api::KeyspaceRef) { return world.owners(); });
  const std::unique_ptr<api::FeedStream> slow = hub.watch({}, {});
  bool has_begun = false;
  slow->next([&](const FeedBatch&) { has_begun = true; });
  loop.settle();
  ASSERT_TRUE(has_begun);
  for (int i = 0; i < 500; ++i) world.step();
  world.settle();
  Version present;
  for (const GroupId group : world.owners()) {
    present = std::max(present, world.group(group.value()).machine().last_version());
  }
  const std::unique_ptr<api::FeedStream> late = hub.watch({}, {});
  size_t batches = 0;
  std::function<void(const FeedBatch&)> go_on = [&](const FeedBatch& batch) {
    ++batches;
    for (const api::Change& change : batch.changes) EXPECT_GT(change.version, present);
    late->next(go_on);
  };
  late->next(go_on);
  for (int i = 0; i < 100; ++i) {
    service.poll();
    loop.advance(Millis(50));
  }
  EXPECT_GT(batches, 0u);
}

}  // namespace
}  // namespace flux::sim
