// Goal: what a journal has accepted reaches each reader, in order, also after a crash, and it takes no more room than
// it may.
#include "cdc/journal.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <thread>

#include "cdc/testing/lines.h"
#include "env/testing/fake_fs.h"

namespace flux::cdc {
namespace {

using env::testing::CrashPolicy;
using env::testing::FakeFs;
using testing::ElementsAre;

constexpr std::string_view kDir = "/journal";

std::unique_ptr<Journal> open(FakeFs& fs, uint64_t segment_bytes = 1_MiB, uint64_t bytes_max = 10_MiB) {
  auto journal = Journal::open(fs, {.dir = std::string(kDir), .bytes_max = bytes_max, .segment_bytes = segment_bytes});
  EXPECT_TRUE(journal.ok()) << journal.status().message();
  return std::move(journal).value();
}

// A change and the mark behind it.
std::string batch(uint64_t version) {
  return set_line("k", fmt::format("v{}", version), version) + "\n" + resolved_line(version) + "\n";
}

// The versions of the changes that a reader gets until it has all.
std::vector<uint64_t> changes_in(Journal::Reader& reader) {
  std::vector<uint64_t> versions;
  while (reader.has_more()) {
    const auto lines = reader.next(1'000, 1_MiB);
    EXPECT_TRUE(lines.ok()) << lines.status().message();
    for (const std::string_view line : *lines) {
      if (!place_in(line)) versions.push_back(parse_event(line)->version.value());
    }
  }
  return versions;
}

TEST(CdcJournal, GivesEachReaderWhatItHasNotRead) {
  FakeFs fs;
  const auto journal = open(fs);
  const auto first = journal->read();
  ASSERT_TRUE(journal->append(batch(1)).ok());
  const auto second = journal->read();
  ASSERT_TRUE(journal->append(batch(2)).ok());
  EXPECT_THAT(changes_in(*first), ElementsAre(1, 2));
  EXPECT_THAT(changes_in(*second), ElementsAre(2));
  EXPECT_EQ(journal->end(), "2");
}

TEST(CdcJournal, KeepsWhatIsBehindTheLastMark) {
  FakeFs fs;
  auto journal = open(fs);
  ASSERT_TRUE(journal->append(batch(1)).ok());
  ASSERT_TRUE(journal->append(set_line("k", "half", 2) + "\n").ok());
  journal.reset();
  fs.crash(CrashPolicy::drop_all());  // appended lines are durable
  journal = open(fs);
  EXPECT_EQ(journal->end(), "1");
  const auto reader = journal->read();
  ASSERT_TRUE(*reader->seek(""));
  EXPECT_THAT(changes_in(*reader), ElementsAre(1, 2));
  ASSERT_TRUE(journal->append(batch(2)).ok());
}

TEST(CdcJournal, KeepsAFileThatItCannotDecode) {
  const std::string path = std::string(kDir) + "/000000000001.jsonl";
  for (const bool has_changes : {false, true}) {
    FakeFs fs;
    if (const auto journal = open(fs); has_changes) {
      ASSERT_TRUE(journal->append(batch(1)).ok());
    }
    fs.overwrite(path, 0, has_changes ? "rot" : R"({"op":"later")");
    const std::string before = fs.contents(path);
    EXPECT_EQ(Journal::open(fs, {.dir = std::string(kDir)}).status().code(), ErrorCode::kCorruption);
    EXPECT_EQ(fs.contents(path), before);
  }
}

TEST(CdcJournal, KeepsAllAcceptedBatchesInEveryCrash) {
  for (uint64_t seed = 0; seed < 300; ++seed) {
    FakeFs fs;
    auto journal = open(fs, /*segment_bytes=*/500);
    fs.stop_after(seed % 60 + 1);
    uint64_t accepted = 0;
    while (journal->append(batch(accepted + 1)).ok()) ++accepted;
    journal.reset();
    fs.crash(torn_write(seed));
    journal = open(fs, 500);
    // The batch that was under way may be there, too.
    const uint64_t found = version_of(journal->end()).value();
    ASSERT_TRUE(found == accepted || found == accepted + 1) << "seed " << seed << ": " << found << " of " << accepted;
    const auto reader = journal->read();
    ASSERT_TRUE(*reader->seek(""));
    const std::vector<uint64_t> versions = changes_in(*reader);
    ASSERT_EQ(versions.size(), found) << "seed " << seed;
    for (uint64_t i = 0; i < found; ++i) ASSERT_EQ(versions[i], i + 1);
  }
}

TEST(CdcJournal, ForgetsWhatEveryReaderHasReleased) {
  FakeFs fs;
  const auto journal = open(fs, /*segment_bytes=*/500);
  const auto fast = journal->read();
  const auto slow = journal->read();  // it has not said yet where it begins
  for (uint64_t version = 1; version <= 20; ++version) ASSERT_TRUE(journal->append(batch(version)).ok());
  const uint64_t all = journal->bytes();
  EXPECT_EQ(changes_in(*fast).size(), 20);
  fast->release("20");
  EXPECT_EQ(journal->bytes(), all);
  ASSERT_TRUE(*slow->seek("3"));
  EXPECT_EQ(changes_in(*slow).front(), 4);
  slow->release("20");
  EXPECT_LT(journal->bytes(), 1'000);
  EXPECT_EQ(fs.files().size(), 1);
  // The journal does not claim to have what it has forgotten.
  EXPECT_FALSE(*slow->seek("3"));
  EXPECT_FALSE(slow->has_more());
  EXPECT_FALSE(*slow->seek(""));
}

TEST(CdcJournal, FindsTheLastMarkBeforeAPlace) {
  FakeFs fs;
  const auto journal = open(fs, /*segment_bytes=*/500);
  for (uint64_t version = 10; version <= 70; version += 10) ASSERT_TRUE(journal->append(batch(version)).ok());
  const auto reader = journal->read();
  const auto first_after = [&](const Place& place) {
    EXPECT_TRUE(*reader->seek(place));
    const std::vector<uint64_t> versions = changes_in(*reader);
    return versions.empty() ? 0 : versions.front();
  };
  EXPECT_EQ(first_after(""), 10);
  EXPECT_EQ(first_after("30"), 40);
  EXPECT_EQ(first_after("35"), 40);
  EXPECT_EQ(first_after("60"), 70);
  EXPECT_EQ(first_after("70"), 0);
  EXPECT_EQ(first_after("99"), 0);
}

TEST(CdcJournal, GoesOnAmongTheKeysOnlyFromAPlaceThatItHas) {
  FakeFs fs;
  const auto journal = open(fs);
  const auto progress = [](std::string_view place) { return mark_line("progress", place, "default", "") + "\n"; };
  ASSERT_TRUE(journal->append(progress("5.5.") + read_line("a", "1", 3, 5) + "\n" + progress("5.5.aaa")).ok());
  ASSERT_TRUE(journal->append(read_line("b", "1", 4, 5) + "\n" + complete_line(5) + "\n" + batch(6)).ok());
  const auto reader = journal->read();
  ASSERT_TRUE(*reader->seek("5.5.aaa"));
  EXPECT_THAT(changes_in(*reader), ElementsAre(4, 5, 6));
  EXPECT_FALSE(*reader->seek("5.5.bbb"));  // of another reading of the keys
  // A sink with the changes up to 5, but without the keys, cannot begin in their midst.
  EXPECT_FALSE(*reader->seek("5"));
}

TEST(CdcJournal, FindsAPlaceAmongTheKeysInAnySegment) {
  FakeFs fs;
  const auto journal = open(fs, /*segment_bytes=*/500);
  const auto keeper = journal->read();
  const auto place = [](uint64_t key) { return fmt::format("5.5.{:04}", key); };
  for (uint64_t key = 1; key <= 20; ++key) {
    const std::string line = read_line(fmt::format("{}", key), "1", 1'000 + key, 5);
    ASSERT_TRUE(journal->append(line + "\n" + mark_line("progress", place(key), "default", "") + "\n").ok());
  }
  const auto reader = journal->read();
  for (uint64_t key = 1; key < 20; ++key) {
    ASSERT_TRUE(*reader->seek(place(key))) << key;
    ASSERT_EQ(changes_in(*reader).front(), 1'000 + key + 1);
  }
}

TEST(CdcJournal, ForgetsWhatNobodyNeedsAfterARestart) {
  FakeFs fs;
  auto journal = open(fs, /*segment_bytes=*/200);
  const auto reader = journal->read();
  for (uint64_t version = 1; version <= 20; ++version) ASSERT_TRUE(journal->append(batch(version)).ok());
  const uint64_t all = journal->bytes();
  ASSERT_TRUE(*journal->read()->seek("20"));
  EXPECT_EQ(journal->bytes(), all);  // the first reader has not said anything
  ASSERT_TRUE(*reader->seek("20"));
  EXPECT_LT(journal->bytes(), all / 4);
}

TEST(CdcJournal, WaitsForRoomAndForLines) {
  FakeFs fs;
  const auto journal = open(fs, /*segment_bytes=*/200, /*bytes_max=*/2'000);
  const auto reader = journal->read();
  uint64_t version = 0;
  while (!journal->is_full()) ASSERT_TRUE(journal->append(batch(++version)).ok());
  std::thread writer([&] {
    journal->wait_for_room();
    EXPECT_FALSE(journal->is_full());
    EXPECT_TRUE(journal->append(batch(version + 1)).ok());
  });
  EXPECT_EQ(changes_in(*reader).size(), version);
  reader->release(fmt::format("{}", version));
  const auto lines = reader->next(10, 1_MiB);  // waits for the writer
  ASSERT_TRUE(lines.ok());
  EXPECT_EQ(parse_event(lines->front())->version, Version(version + 1));
  writer.join();
  std::thread waiting([&] { EXPECT_TRUE(reader->next(10, 1_MiB)->empty()); });
  journal->interrupt();
  waiting.join();
}

TEST(CdcJournal, GoesOnAfterAFullDisk) {
  FakeFs fs;
  const auto journal = open(fs, /*segment_bytes=*/200);
  const auto reader = journal->read();
  ASSERT_TRUE(journal->append(batch(1)).ok());
  for (uint64_t free = 0; free < 400; free += 50) {
    fs.set_free_bytes(free);
    const Status status = journal->append(batch(2) + batch(3) + batch(4));
    ASSERT_EQ(status.code(), ErrorCode::kNoSpace) << free;
  }
  fs.set_free_bytes(std::nullopt);
  ASSERT_TRUE(journal->append(batch(2)).ok());
  EXPECT_THAT(changes_in(*reader), ElementsAre(1, 2));
}

TEST(CdcJournal, GivesLinesThatAreLargerThanItsBuffer) {
  FakeFs fs;
  const auto journal = open(fs);
  const auto reader = journal->read();
  const std::string large = set_line("k", std::string(300'000, 'x'), 1);
  ASSERT_TRUE(journal->append(large + "\n" + resolved_line(1) + "\n").ok());
  const auto lines = reader->next(10, 1'000);
  ASSERT_TRUE(lines.ok());
  EXPECT_EQ(lines->front(), large);
}

TEST(CdcJournal, IsUsedByOneProcess) {
  FakeFs fs;
  const auto journal = open(fs);
  EXPECT_EQ(Journal::open(fs, {.dir = std::string(kDir)}).status().code(), ErrorCode::kPrecondition);
}

TEST(CdcJournal, BeginsAnew) {
  FakeFs fs;
  auto journal = open(fs);
  ASSERT_TRUE(journal->append(batch(1)).ok());
  ASSERT_TRUE(journal->restart("100").ok());
  EXPECT_EQ(journal->end(), "100");
  ASSERT_TRUE(journal->append(batch(101)).ok());
  journal.reset();
  journal = open(fs);
  const auto reader = journal->read();
  EXPECT_FALSE(*reader->seek("1"));
  ASSERT_TRUE(*reader->seek("100"));
  EXPECT_THAT(changes_in(*reader), ElementsAre(101));
}

}  // namespace
}  // namespace flux::cdc
