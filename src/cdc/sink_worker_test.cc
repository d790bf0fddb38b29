// Goal: a sink gets every line in order although it fails now and then, and a line that it cannot take stops nothing.
#include "cdc/sink_worker.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "cdc/testing/lines.h"
#include "env/testing/fake_fs.h"

namespace flux::cdc {
namespace {

using env::testing::FakeFs;
using testing::ElementsAre;
using testing::HasSubstr;

// The state of a sink, which the tests look at and change. Outlives the sink.
class Shop {
 public:
  // Waits until the newest mark is saved.
  void wait_until_saved(const Place& place) {
    std::unique_lock lock(mutex);
    changed.wait(lock, [&] { return saved == place; });
  }

  std::mutex mutex;
  std::condition_variable changed;
  // Guarded by mutex.
  std::vector<uint64_t> versions;
  std::set<uint64_t> too_large;
  int failures = 0;  // so many of the next calls fail
  std::optional<Place> saved;
  std::optional<Place> own;  // the answer of open()
  size_t marks = 0;
  size_t opened = 0;
};

class FakeSink final : public Sink {
 public:
  explicit FakeSink(Shop& shop) : shop_(shop) {}
  Result<std::optional<Place>> open() override {
    const std::lock_guard lock(shop_.mutex);
    ++shop_.opened;
    if (fails()) return Status(ErrorCode::kUnavailable, "the sink is closed");
    return shop_.own;
  }
  Status write(std::span<const std::string_view> lines) override {
    const std::lock_guard lock(shop_.mutex);
    if (fails()) return {ErrorCode::kUnavailable, "the sink is closed"};
    for (const std::string_view line : lines) {
      if (shop_.too_large.contains(parse_event(line)->version.value())) return {ErrorCode::kTooLarge, "too large"};
    }
    for (const std::string_view line : lines) {
      if (const auto mark = place_in(line)) {
        shop_.saved = Place(*mark);
        ++shop_.marks;
      } else {
        shop_.versions.push_back(parse_event(line)->version.value());
      }
    }
    shop_.changed.notify_all();
    return {};
  }
  std::optional<Place> saved() const override {
    const std::lock_guard lock(shop_.mutex);
    return shop_.saved;
  }

 private:
  bool fails() { return shop_.failures > 0 && shop_.failures-- > 0; }
  Shop& shop_;
};

class SinkWorkerTest : public testing::Test {
 protected:
  SinkWorkerTest() : journal_(Journal::open(fs_, {.dir = "/journal"}).value()) {}
  ~SinkWorkerTest() override { stop(); }

  void start(SinkWorker::Events events = {.needs_all_keys = [] { FAIL(); }, .lost = [](const Status&) { FAIL(); }}) {
    worker_ = std::make_unique<SinkWorker>(
        fs_, journal_->read(), std::make_unique<FakeSink>(shop_),
        SinkWorker::Options{.name = "shop", .known = {}, .too_large = "/journal/too-large-1.json"}, std::move(events));
  }
  void stop() {
    journal_->interrupt();
    worker_.reset();
  }
  void append(uint64_t version) {
    ASSERT_TRUE(journal_->append(set_line("k", "v", version) + "\n" + resolved_line(version) + "\n").ok());
  }

  FakeFs fs_;
  Shop shop_;
  std::unique_ptr<Journal> journal_;
  std::unique_ptr<SinkWorker> worker_;
};

TEST_F(SinkWorkerTest, TriesAgainUntilTheSinkHasAll) {
  shop_.failures = 2;
  append(1);
  append(2);
  start();
  shop_.wait_until_saved("2");
  append(3);
  shop_.wait_until_saved("3");
  EXPECT_THAT(shop_.versions, ElementsAre(1, 2, 3));
  EXPECT_EQ(worker_->report().problem, "");
}

TEST_F(SinkWorkerTest, KeepsWhatIsTooLargeInAFile) {
  shop_.too_large = {2, 5};
  for (uint64_t version = 1; version <= 6; ++version) append(version);
  start();
  shop_.wait_until_saved("6");
  EXPECT_THAT(shop_.versions, ElementsAre(1, 3, 4, 6));
  EXPECT_EQ(worker_->report().too_large, 2);
  EXPECT_EQ(fs_.contents("/journal/too-large-1.json"), set_line("k", "v", 2) + "\n" + set_line("k", "v", 5) + "\n");
}

TEST_F(SinkWorkerTest, AsksForAllKeysIfTheJournalBeginsTooLate) {
  ASSERT_TRUE(journal_->restart("100").ok());
  std::atomic<int> asked = 0;
  start({.needs_all_keys = [&] { ++asked; }, .lost = [](const Status&) { FAIL(); }});
  while (asked == 0) std::this_thread::yield();
  append(101);  // the sink does not get it, since its place would be one without the keys
  ASSERT_TRUE(journal_->append(mark_line("progress", "101.101.", "default", "") + "\n").ok());
  append(102);
  shop_.wait_until_saved("102");
  EXPECT_EQ(asked, 1);
  EXPECT_THAT(shop_.versions, ElementsAre(102));
}

TEST_F(SinkWorkerTest, ASinkThatWasRotatedMissesNoChangeBeforeAllKeys) {
  ASSERT_TRUE(journal_->restart("100").ok());
  append(101);
  append(102);
  shop_.own = "";
  const auto send_keys = [this] {
    ASSERT_TRUE(journal_->append(mark_line("progress", "102.102.", "default", "") + "\n").ok());
    append(103);
  };
  worker_ = std::make_unique<SinkWorker>(
      fs_, journal_->read(), std::make_unique<FakeSink>(shop_), SinkWorker::Options{.name = "shop", .known = "101"},
      SinkWorker::Events{.needs_all_keys = send_keys, .lost = [](const Status&) { FAIL(); }});
  shop_.wait_until_saved("103");
  EXPECT_THAT(shop_.versions, ElementsAre(102, 103));
  EXPECT_EQ(shop_.marks, 2) << "a place before the keys would say that the sink has them";
}

TEST_F(SinkWorkerTest, GetsTheWholeJournalIfAllKeysCannotBeRead) {
  ASSERT_TRUE(journal_->restart("100").ok());
  append(101);
  start({.needs_all_keys = nullptr, .lost = [](const Status&) { FAIL(); }});
  shop_.wait_until_saved("101");
  EXPECT_THAT(shop_.versions, ElementsAre(101));
}

}  // namespace
}  // namespace flux::cdc
