// Goal: objects open only as they were sealed, and a repository finds its newest link among many.
#include <gtest/gtest.h>

#include <mutex>
#include <thread>

#include "backup/key_ranges.h"
#include "backup/repository.h"
#include "backup/testing/memory_store.h"
#include "base/rng.h"

namespace flux::backup {
namespace {

Sealer sealer_of(uint64_t id, const std::optional<std::string>& secret) {
  return Sealer::open(Sealer::make_config(api::RepositoryId(id), secret).value(), secret).value();
}

TEST(Sealer, every_changed_byte_and_every_other_name_is_refused) {
  for (const std::optional<std::string>& secret : {std::optional<std::string>(), std::optional<std::string>("key")}) {
    const Sealer sealer = sealer_of(1, secret);
    const std::string object = sealer.seal("log/1", "the contents").value();
    EXPECT_EQ(sealer.unseal("log/1", object).value(), "the contents");
    EXPECT_EQ(object.find("the contents") == std::string::npos, secret.has_value());
    EXPECT_NE(fingerprint_of(sealer.seal("log/1", "the contents").value()), fingerprint_of(object));
    EXPECT_FALSE(sealer.unseal("log/2", object).ok());
    EXPECT_FALSE(sealer_of(2, secret).unseal("log/1", object).ok());
    for (size_t at = 0; at < object.size(); ++at) {
      std::string changed = object;
      changed[at] ^= 1;
      EXPECT_FALSE(sealer.unseal("log/1", changed).ok()) << at;
      EXPECT_FALSE(sealer.unseal("log/1", object.substr(0, at)).ok()) << at;
    }
    EXPECT_EQ(sealer.unseal("empty", sealer.seal("empty", "").value()).value(), "");
  }
}

TEST(Sealer, only_the_right_secret_opens_a_repository) {
  const std::string locked = Sealer::make_config(api::RepositoryId(1), "key").value();
  const std::string open = Sealer::make_config(api::RepositoryId(1), std::nullopt).value();
  EXPECT_EQ(Sealer::open(locked, "kez").status().code(), ErrorCode::kUnauthenticated);
  EXPECT_EQ(Sealer::open(locked, std::nullopt).status().code(), ErrorCode::kUnauthenticated);
  EXPECT_EQ(Sealer::open(open, "key").status().code(), ErrorCode::kUnauthenticated);
  std::string damaged = locked;
  damaged[20] ^= 1;
  EXPECT_EQ(Sealer::open(damaged, "key").status().code(), ErrorCode::kCorruption) << "and not a wrong key";
  EXPECT_FALSE(sealer_of(1, "key").unseal("a", sealer_of(1, "key").seal("a", "b").value()).ok())
      << "master keys differ";
}

TEST(Repository, finds_the_newest_link) {
  const auto store = std::make_shared<testing::MemoryStore>();
  ASSERT_TRUE(Repository::create(*store, api::RepositoryId(1), std::nullopt).ok());
  const auto repository = Repository::open(store, std::nullopt, std::launch::deferred).value();
  EXPECT_EQ(repository->newest_link().value(), LinkNumber(0));
  for (int i = 0; i < 20; ++i) store->objects[fmt::format("log/foreign-{}", i)];
  uint64_t next = 5'000;  // older ones are pruned
  for (const uint64_t newest : {5'000U, 5'001U, 5'999U, 6'000U, 8'123U, 40'000U}) {
    while (next <= newest) store->objects[link_name(LinkNumber(next++))];
    EXPECT_EQ(repository->newest_link().value(), LinkNumber(newest));
  }
}

// Delays each read, and notes how much is under way at once.
class SlowStore final : public Store {
 public:
  Status put(const std::string& name, std::string_view bytes) override { return memory.put(name, bytes); }
  Status remove(const std::string& name) override { return memory.remove(name); }
  Result<std::vector<std::string>> list(const std::string& folder, const std::string& after) override {
    return memory.list(folder, after);
  }
  std::string shown() const override { return "slow"; }
  Result<std::string> get(const std::string& name) override {
    const size_t is_large = large.count(name);
    std::unique_lock lock(mutex_);
    reads_max = std::max(reads_max, ++reads_);
    large_reads_max = std::max(large_reads_max, large_reads_ += is_large);
    lock.unlock();
    std::this_thread::sleep_for(Millis(20));
    lock.lock();
    --reads_, large_reads_ -= is_large;
    return memory.get(name);
  }

  testing::MemoryStore memory;
  std::set<std::string> large;
  size_t reads_max = 0, large_reads_max = 0;

 private:
  std::mutex mutex_;
  size_t reads_ = 0, large_reads_ = 0;
};

TEST(Repository, reads_many_small_links_at_once_but_few_large_ones) {
  const auto store = std::make_shared<SlowStore>();
  ASSERT_TRUE(Repository::create(*store, api::RepositoryId(1), std::nullopt).ok());
  const auto repository = Repository::open(store, std::nullopt).value();
  const LinkNumber last(1'500), missing(1'200);
  Link link;
  Tail& tail = link.progress.tails[{}];
  for (LinkNumber number(1); number <= last; number = number + 1) {
    const bool is_large = number >= LinkNumber(700) && number < LinkNumber(720);
    if (is_large) store->large.insert(link_name(number));
    tail.last.index = Index(number.value());
    tail.log_bytes += is_large ? 8_MiB : 100;
    if (number == LinkNumber(710)) tail.base_time = WallMillis(1), tail.log_bytes = 0;
    ASSERT_TRUE(number == missing || repository->put(link_name(number), write_fields(link)).ok());
  }
  LinkNumber visited;
  const auto visit = [&](LinkNumber number, const Result<Repository::StoredLink>& read) {
    EXPECT_EQ(number, visited = visited + 1);
    EXPECT_TRUE(number == missing ? is_damage(read.status())
                                  : read.value().progress.tails.at({}).last.index.value() == number.value());
    return Status();
  };
  ASSERT_TRUE(repository->for_each_link(LinkNumber(1), last, visit).ok());
  EXPECT_EQ(visited, last);
  EXPECT_GT(store->reads_max, 16U);
  EXPECT_LE(store->large_reads_max, 3U);
  const auto fail = [&](LinkNumber number, const Result<Repository::StoredLink>&) {
    visited = number;
    return number == LinkNumber(50) ? Status(ErrorCode::kIo, "refused") : Status();
  };
  EXPECT_EQ(repository->for_each_link(LinkNumber(1), last, fail).code(), ErrorCode::kIo);
  EXPECT_EQ(visited, LinkNumber(50));
}

TEST(Repository, is_made_only_in_a_store_that_is_empty_and_replaces_nothing) {
  testing::MemoryStore store;
  store.fate = [&](const std::string& name) { return store.objects.erase(name), testing::MemoryStore::Fate::kDone; };
  EXPECT_EQ(Repository::create(store, api::RepositoryId(1), std::nullopt).code(), ErrorCode::kUnsupported);
  store.fate = nullptr;
  ASSERT_TRUE(Repository::create(store, api::RepositoryId(1), std::nullopt).ok());
  EXPECT_EQ(store.objects.size(), 1U);
  EXPECT_EQ(Repository::create(store, api::RepositoryId(2), std::nullopt).code(), ErrorCode::kAlreadyExists);
  store.objects = {{link_name(LinkNumber(1)), ""}};
  EXPECT_EQ(Repository::create(store, api::RepositoryId(2), std::nullopt).code(), ErrorCode::kPrecondition);
}

TEST(KeyRanges, returns_exactly_what_is_new) {
  Rng rng(33);
  for (int round = 0; round < 200; ++round) {
    KeyRanges ranges;
    std::set<char> known;
    for (int step = 0; step < 8; ++step) {
      const auto start = static_cast<char>('a' + rng.below(20));
      const auto end = static_cast<char>(start + static_cast<char>(rng.below(7)));
      std::string expected, got;
      for (char c = start; c < end; ++c) expected += known.insert(c).second ? std::string(1, c) : "";
      for (const api::KeyRange& part : ranges.add({{start}, {end}})) {
        for (char c = part.start[0]; c < part.end[0]; ++c) got += c;
      }
      ASSERT_EQ(got, expected);
    }
  }
}

}  // namespace
}  // namespace flux::backup
