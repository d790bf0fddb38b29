// Goal: a file has each line of its stream once, also after a crash at any moment.
#include "cdc/file_sink.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cdc/lines.h"
#include "cdc/testing/lines.h"
#include "env/testing/fake_fs.h"

namespace flux::cdc {
namespace {

using env::testing::FakeFs;
using testing::ElementsAre;

constexpr char kPath[] = "/data/archive.jsonl";

// The versions of the changes in the file.
std::vector<uint64_t> changes_in(FakeFs& fs) {
  std::vector<uint64_t> versions;
  const auto file = fs.open(kPath, env::OpenMode::kRead).value();
  EXPECT_TRUE(for_each_line(*file, 0, [&](std::string_view line, uint64_t) {
                if (!place_in(line)) versions.push_back(parse_event(line)->version.value());
                return true;
              }).ok());
  return versions;
}

Status write(FileSink& sink, const std::vector<std::string>& lines) {
  return sink.write(std::vector<std::string_view>(lines.begin(), lines.end()));
}

TEST(FileSink, DropsWhatComesAgain) {
  FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  auto sink = std::make_unique<FileSink>(fs, kPath);
  ASSERT_EQ(*sink->open(), Place());
  ASSERT_TRUE(
      write(*sink, {set_line("a", "1", 1), set_line("b", "1", 9), resolved_line(1), set_line("a", "2", 2)}).ok());
  ASSERT_TRUE(
      write(*sink, {set_line("a", "2", 2), set_line("c", "1", 8), set_line("b", "1", 9), resolved_line(2)}).ok());
  EXPECT_THAT(changes_in(fs), ElementsAre(1, 9, 2, 8));
  ASSERT_TRUE(sink->flush().ok());
  EXPECT_EQ(sink->saved(), "2");
  // Another process goes on from there.
  sink.reset();
  FileSink next(fs, kPath);
  ASSERT_EQ(*next.open(), "2");
  ASSERT_TRUE(
      write(next, {set_line("c", "1", 8), set_line("a", "3", 3), set_line("b", "1", 9), resolved_line(9)}).ok());
  EXPECT_THAT(changes_in(fs), ElementsAre(1, 9, 2, 8, 3));
}

TEST(FileSink, DropsWhatAnotherOwnerHasWritten) {
  FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  auto first = std::make_unique<FileSink>(fs, kPath);
  FileSink second(fs, kPath);
  ASSERT_TRUE(first->open().ok());
  ASSERT_TRUE(write(*first, {set_line("a", "1", 1), resolved_line(1), set_line("a", "2", 2)}).ok());
  EXPECT_EQ(second.open().status().code(), ErrorCode::kUnavailable);
  first.reset();
  ASSERT_EQ(*second.open(), "1");
  ASSERT_TRUE(write(second, {set_line("a", "1", 1), set_line("a", "2", 2), resolved_line(2)}).ok());
  EXPECT_THAT(changes_in(fs), ElementsAre(1, 2));
}

TEST(FileSink, HasEachChangeOnceAfterEveryCrash) {
  constexpr uint64_t kChanges = 40;
  for (uint64_t seed = 0; seed < 300; ++seed) {
    FakeFs fs;
    ASSERT_TRUE(fs.create_dirs("/data").ok());
    uint64_t saved = 0;
    for (int run = 0; run < 4; ++run) {
      if (run < 3) fs.stop_after((seed * 7 + static_cast<uint64_t>(run)) % 50 + 1);
      FileSink sink(fs, kPath);
      const Result<std::optional<Place>> place = sink.open();
      if (place.ok()) {
        uint64_t next = version_of(**place).value();
        ASSERT_GE(next, saved) << "seed " << seed << ": the file has lost what the journal may have forgotten";
        while (next < kChanges) {
          next += 2;
          // One change is ahead of the mark, so it comes twice.
          const std::vector<std::string> lines = {set_line("a", "x", next - 1), set_line("a", "y", next),
                                                  set_line("a", "z", next + 1), resolved_line(next)};
          if (!write(sink, lines).ok()) break;
          if (next % 3 == 0 && !sink.flush().ok()) break;
          saved = version_of(*sink.saved()).value();
        }
      }
      fs.crash(torn_write(seed + static_cast<uint64_t>(run)));
    }
    const std::vector<uint64_t> versions = changes_in(fs);
    FileSink sink(fs, kPath);
    const uint64_t place = version_of(**sink.open()).value();
    ASSERT_GE(place, saved);
    for (uint64_t i = 0; i < place; ++i) ASSERT_EQ(versions[i], i + 1) << "seed " << seed;
  }
}

TEST(FileSink, NoticesThatTheFileWasRenamed) {
  FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  FileSink sink(fs, kPath);
  ASSERT_TRUE(sink.open().ok());
  ASSERT_TRUE(write(sink, {set_line("a", "1", 1), resolved_line(1)}).ok());
  ASSERT_TRUE(fs.rename(kPath, "/data/old").ok());
  EXPECT_EQ(write(sink, {set_line("a", "2", 2)}).code(), ErrorCode::kUnavailable);
  EXPECT_EQ(*sink.open(), "");
}

TEST(FileSink, NoticesThatTheFileWasTruncatedOrReplaced) {
  for (const bool is_replaced : {false, true}) {
    FakeFs fs;
    ASSERT_TRUE(fs.create_dirs("/data").ok());
    FileSink sink(fs, kPath);
    ASSERT_TRUE(sink.open().ok());
    ASSERT_TRUE(write(sink, {set_line("a", "1", 1), resolved_line(1)}).ok());
    if (is_replaced) {
      ASSERT_TRUE(fs.rename(kPath, "/data/old").ok());
    }
    ASSERT_TRUE(open_or_create(fs, kPath).value()->truncate(0).ok());
    EXPECT_EQ(write(sink, {set_line("a", "2", 2)}).code(), ErrorCode::kUnavailable);
    EXPECT_EQ(*sink.open(), "");
    ASSERT_TRUE(write(sink, {set_line("a", "2", 2)}).ok());
    EXPECT_THAT(changes_in(fs), ElementsAre(2));
  }
}

// An operator may have made a copy of their own, and may remove it again.
TEST(FileSink, GoesOnAfterTheShortestCopyOfATruncatedFile) {
  FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  ASSERT_TRUE(env::write_file_atomically(fs, "/data", "archive.older", resolved_line(1) + "\n").ok());
  FileSink sink(fs, kPath);
  ASSERT_TRUE(sink.open().ok());
  uint64_t version = 1;
  for (const char* const copy : {"archive.jsonl.2", "archive.jsonl.1", "archive.jsonl.3"}) {
    ++version;
    ASSERT_TRUE(write(sink, {set_line("a", "1", version), resolved_line(version)}).ok());
    ASSERT_TRUE(env::write_file_atomically(fs, "/data", copy, env::read_file(fs, kPath, 1_MiB).value()).ok());
  }
  ASSERT_TRUE(open_or_create(fs, kPath).value()->truncate(0).ok());
  EXPECT_EQ(*sink.open(), "");
  EXPECT_EQ(sink.copied_through(), "2");
}

TEST(FileSink, LeavesTheFilesOfOthersAlone) {
  FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  {
    const auto file = fs.open(kPath, env::OpenMode::kCreate).value();
    ASSERT_TRUE(file->write_at(0, "Dear diary,\n").ok());
  }
  FileSink sink(fs, kPath);
  EXPECT_EQ(sink.open().status().code(), ErrorCode::kInvalidArgument);
  EXPECT_EQ(fs.contents(kPath), "Dear diary,\n");
}

}  // namespace
}  // namespace flux::cdc
