// Goal: synced data survives, reads return what was appended, and errors are reported at once.
#include "wal/wal.h"

#include "wal/dump.h"
#include "wal/testing/wal_fixture.h"

namespace flux::wal::testing {
namespace {

using WalTest = WalFixture;

TEST_F(WalTest, starts_empty) {
  open();
  EXPECT_TRUE(wal->groups().empty());
  EXPECT_FALSE(wal->has_group(GroupId(1)));
  reopen();
  EXPECT_TRUE(wal->groups().empty());
  EXPECT_TRUE(wal->recovery().findings.empty());
}

TEST_F(WalTest, entries_and_hard_state_come_back) {
  open();
  append(1, 1, 1, {"a", "b"});
  vote(1, 2, 3);
  append(2, 1, 5, {"x"});
  commit();
  reopen();
  EXPECT_EQ(log(1), "1^1=a 2^1=b");
  EXPECT_EQ(hard_state(1), (HardState{.term = Term(2), .vote = NodeId(3)}));
  EXPECT_EQ(log(2), "1^5=x");
  EXPECT_EQ(wal->groups(), (std::vector<GroupId>{GroupId(1), GroupId(2)}));
}

TEST_F(WalTest, appending_over_entries_cuts_them_off) {
  open();
  append(1, 1, 1, {"a", "b", "c", "d"});
  commit();
  append(1, 3, 2, {"C"});
  EXPECT_EQ(log(1), "1^1=a 2^1=b 3^2=C");
  commit();
  EXPECT_EQ(log(1), "1^1=a 2^1=b 3^2=C");
  reopen();
  EXPECT_EQ(log(1), "1^1=a 2^1=b 3^2=C");
  EXPECT_EQ(state(1).term_runs, (std::vector<TermRun>{{Index(1), Term(1)}, {Index(3), Term(2)}}));
}

TEST_F(WalTest, compaction_reset_and_removal_come_back) {
  open();
  append(1, 1, 1, {"a", "b", "c"});
  compact(1, 2, 1);
  append(2, 1, 1, {"x", "y"});
  ASSERT_TRUE(wal->reset(GroupId(2), {.index = Index(50), .term = Term(6)}).ok());
  append(2, 51, 6, {"z"});
  append(3, 1, 1, {"gone"});
  ASSERT_TRUE(wal->remove(GroupId(3)).ok());
  commit();
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(log(1), "3^1=c");
    EXPECT_EQ(state(1).base, (EntryId{Index(2), Term(1)}));
    EXPECT_EQ(state(1).term_runs, (std::vector<TermRun>{{Index(3), Term(1)}}));
    EXPECT_EQ(log(2), "51^6=z");
    EXPECT_EQ(state(2).base, (EntryId{Index(50), Term(6)}));
    EXPECT_FALSE(wal->has_group(GroupId(3)));
    reopen();
  }
}

TEST_F(WalTest, an_emptied_log_remembers_the_last_term) {
  open();
  append(1, 1, 4, {"a", "b"});
  compact(1, 2, 4);
  commit();
  reopen();
  EXPECT_EQ(state(1).last, (EntryId{Index(2), Term(4)}));
  EXPECT_EQ(log(1), "");
}

TEST_F(WalTest, config_entries_are_pointed_out) {
  open();
  std::vector<Entry> list = entries(1, 1, {"a", "b", "c", "d"});
  list[1].type = list[3].type = EntryType::kConfig;
  ASSERT_TRUE(wal->append(GroupId(1), list).ok());
  commit();
  reopen();
  EXPECT_EQ(state(1).config_entries, (std::vector<Index>{Index(2), Index(4)}));
  EXPECT_EQ(wal->read(GroupId(1), Index(2), Index(2), 0).value()[0].type, EntryType::kConfig);
  append(1, 4, 2, {"D"});
  compact(1, 2, 1);
  EXPECT_TRUE(state(1).config_entries.empty());
}

TEST_F(WalTest, reads_see_every_stage_of_the_way_to_disk) {
  open();
  append(1, 1, 1, {"disk"});
  commit();
  append(1, 2, 1, {"sealed"});
  wal->seal();
  append(1, 3, 1, {"pending"});
  EXPECT_EQ(log(1), "1^1=disk 2^1=sealed 3^1=pending");
  ASSERT_TRUE(wal->write().ok());
  EXPECT_EQ(log(1), "1^1=disk 2^1=sealed 3^1=pending");
}

TEST_F(WalTest, reads_stop_at_their_limits) {
  open();
  append(1, 1, 1, {"aaaa", "bbbb", "cccc"});
  commit();
  EXPECT_EQ(wal->read(GroupId(1), Index(1), Index(3), 8).value().size(), 2u);
  EXPECT_EQ(wal->read(GroupId(1), Index(1), Index(3), 0).value().size(), 1u);
  EXPECT_EQ(wal->read(GroupId(1), Index(2), Index(4), 99).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(wal->read(GroupId(1), Index(0), Index(1), 99).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(wal->read(GroupId(9), Index(1), Index(1), 99).status().code(), ErrorCode::kNotFound);
}

TEST_F(WalTest, tickets_tell_what_is_durable) {
  open();
  append(1, 1, 1, {"a"});
  const Lsn first = wal->seal();
  append(1, 2, 1, {"b"});
  EXPECT_LT(wal->durable_through(), first);
  ASSERT_TRUE(wal->write().ok());
  EXPECT_EQ(wal->written_through(), first);
  EXPECT_LT(wal->durable_through(), first);
  ASSERT_TRUE(wal->sync().ok());
  EXPECT_EQ(wal->durable_through(), first);
  EXPECT_GT(wal->appended_through(), first);
  reopen();
  EXPECT_EQ(log(1), "1^1=a");
}

TEST_F(WalTest, one_write_and_one_sync_for_all_groups) {
  open();
  append(1, 1, 1, {"warm"});
  commit();
  const auto before = fs.counts();
  for (uint64_t group = 1; group <= 20; ++group) vote(group, 9, 1);
  for (uint64_t group = 2; group <= 20; ++group) append(group, 1, 9, {"x", "y"});
  wal->seal();
  vote(3, 10, 2);  // both sealed pieces are written together
  commit();
  EXPECT_EQ(fs.counts().writes - before.writes, 1u);
  EXPECT_EQ(fs.counts().syncs - before.syncs, 1u);
  EXPECT_EQ(fs.counts().bytes_written % kPageBytes, 0u);
}

TEST_F(WalTest, nothing_to_do_costs_nothing) {
  open();
  const auto before = fs.counts();
  commit();
  EXPECT_EQ(fs.counts().writes, before.writes);
  EXPECT_EQ(fs.counts().syncs, before.syncs);
}

// S01: a power cut after the reply.
TEST_F(WalTest, S01_reply_after_fsync) {
  open();
  std::string expected;
  for (uint64_t i = 1; i <= 200; ++i) {
    append(1, i, 1, {fmt::format("v{}", i)});
    commit();
    expected += fmt::format("{}{}^1=v{}", i == 1 ? "" : " ", i, i);
    if (i % 20 == 0) {
      reopen();
      ASSERT_EQ(log(1), expected);
    }
  }
}

// S02: the name of a segment with acknowledged records survives a crash.
TEST_F(WalTest, S02_dir_fsync_after_rename) {
  open();
  append(1, 1, 1, {"first"});
  commit();
  reopen();
  EXPECT_EQ(log(1), "1^1=first");
  const std::string big(9 * kPageBytes, 'x');
  append(1, 2, 1, {big});
  append(1, 3, 1, {big});
  commit();
  EXPECT_EQ(wal->stats().segments_live, 3u);
  reopen();
  EXPECT_EQ(state(1).last.index, Index(3));
}

// S05, F34: after the first failed sync or write, there is no other.
TEST_F(WalTest, S05_fsync_fail_aborts) {
  for (const FsOp op : {FsOp::kSync, FsOp::kWrite}) {
    fs.kill();
    open();
    const Index next = wal->has_group(GroupId(1)) ? state(1).last.index + 1 : Index(1);
    append(1, next.value(), 1, {"a"});
    commit();
    const Lsn promised = wal->durable_through();
    fs.fail_once(op, 1, ErrorCode::kIo);
    append(1, next.value() + 1, 1, {"b"});
    EXPECT_EQ(wal->flush().code(), ErrorCode::kIo);
    for (int i = 0; i < 2; ++i) {
      EXPECT_EQ(wal->durable_through(), promised);
      EXPECT_EQ(wal->sync().code(), ErrorCode::kIo);
      EXPECT_EQ(wal->write().code(), ErrorCode::kIo);
      EXPECT_EQ(wal->append(GroupId(1), entries(next.value() + 2, 1, {"c"})).code(), ErrorCode::kIo);
      EXPECT_EQ(wal->set_hard_state(GroupId(1), {.term = Term(5)}).code(), ErrorCode::kIo);
      EXPECT_EQ(wal->maintain().code(), ErrorCode::kIo);
      EXPECT_EQ(wal->status().code(), ErrorCode::kIo);
    }
  }
}

// S06, F35: the page cache still shows data that the failed sync has lost. Recovery must not use it.
TEST_F(WalTest, S06_restart_after_fsync_fail) {
  for (uint64_t round = 1; round <= 30; ++round) {
    open();
    append(1, 1, round, {"promised"});
    commit();
    append(1, 2, round, {std::string(3000, 'x'), std::string(3000, 'y')});
    fs.fail_once(FsOp::kSync, 1, ErrorCode::kIo);
    ASSERT_FALSE(wal->flush().ok());
    wal.reset();
    fs.kill();
    open();
    const std::string seen = log(1);
    EXPECT_TRUE(wal->recovery().damaged.empty());
    reopen();
    EXPECT_EQ(log(1), seen) << "what recovery reported is what the disk holds";
    EXPECT_EQ(seen.substr(0, 12 + (round > 9)), fmt::format("1^{}=promised", round).substr(0, 12 + (round > 9)));
  }
}

// Data that a killed process had written but not synced may be shown after the restart only once it is durable.
TEST_F(WalTest, what_recovery_shows_is_durable) {
  open();
  append(1, 1, 1, {"a"});
  wal->seal();
  ASSERT_TRUE(wal->write().ok());
  wal.reset();
  fs.kill();
  open();
  ASSERT_EQ(log(1), "1^1=a");
  reopen();
  EXPECT_EQ(log(1), "1^1=a");
}

TEST_F(WalTest, large_entries_and_large_batches) {
  options.segment_bytes = 1_MiB;
  open();
  const std::string largest(wal->entry_bytes_max(), 'x');
  EXPECT_EQ(wal->append(GroupId(1), entries(1, 1, {largest + "y"})).code(), ErrorCode::kTooLarge);
  append(1, 1, 1, {"small", largest, "small", largest, largest});
  std::vector<std::string> many(1000, std::string(5000, 'm'));
  append(1, 6, 1, many);
  commit();
  reopen();
  EXPECT_EQ(state(1).last.index, Index(1005));
  const std::vector<Entry> read = wal->read(GroupId(1), Index(1), Index(1005), 1_GiB).value();
  ASSERT_EQ(read.size(), 1005u);
  EXPECT_EQ(read[1].data.view(), largest);
  EXPECT_EQ(read[1004].data.view(), many[0]);
}

TEST_F(WalTest, entries_of_32_MiB_fit_default_segments) {
  options = {.store_id = StoreId(1), .prefill = false};
  open();
  EXPECT_GE(wal->entry_bytes_max(), 32_MiB);
}

TEST_F(WalTest, the_smallest_segments_work) {
  options.segment_bytes = kSegmentBytesMin;
  open();
  for (uint64_t i = 1; i <= 50; ++i) {
    append(1, i, 1, {std::string(wal->entry_bytes_max(), 'x')});
    append(2, i, 1, {"y"});
    commit();
    compact(1, i, 1);
    maintain();
  }
  reopen();
  EXPECT_EQ(state(1).last, (EntryId{Index(50), Term(1)}));
  EXPECT_EQ(state(2).last, (EntryId{Index(50), Term(1)}));
}

TEST_F(WalTest, too_many_groups_for_a_checkpoint_are_refused) {
  options.segment_bytes = kSegmentBytesMin;
  open();
  Status status;
  uint64_t groups = 0;
  while ((status = wal->set_hard_state(GroupId(groups + 1), {.term = Term(1)})).ok()) ++groups;
  EXPECT_EQ(status.code(), ErrorCode::kOverloaded);
  EXPECT_EQ(groups, 42u);
  commit();
  append(1, 1, 1, {std::string(wal->entry_bytes_max(), 'x')});
  commit();
  append(1, 2, 1, {std::string(wal->entry_bytes_max(), 'x')});
  commit();
  reopen();
  EXPECT_EQ(wal->groups().size(), 42u);
}

TEST_F(WalTest, options_that_cannot_be_are_refused) {
  for (const uint64_t bytes :
       {uint64_t{0}, kSegmentBytesMin - kPageBytes, kSegmentBytesMin + 1, 2 * kSegmentBytesMax}) {
    options.segment_bytes = bytes;
    options.first_segment_bytes = kSegmentBytesMin;
    EXPECT_EQ(try_open().code(), ErrorCode::kInvalidArgument) << bytes;
    std::swap(options.segment_bytes, options.first_segment_bytes);
    EXPECT_EQ(try_open().code(), ErrorCode::kInvalidArgument) << "first segment: " << bytes;
  }
}

TEST_F(WalTest, the_segment_size_may_change_between_starts) {
  open();
  append(1, 1, 1, {"a"});
  commit();
  maintain();
  options.segment_bytes = 64 * kPageBytes;
  reopen();
  append(1, 2, 1, {std::string(40 * kPageBytes, 'x'), "c"});
  commit();
  options.segment_bytes = 8 * kPageBytes;
  reopen();
  append(1, 4, 1, {"d"});
  commit();
  EXPECT_EQ(log(1), fmt::format("1^1=a 2^1=x*{} 3^1=c 4^1=d", 40 * kPageBytes));
}

TEST_F(WalTest, dump_shows_what_is_there) {
  open();
  append(1, 1, 1, {"a"});
  vote(1, 2, 3);
  commit();
  append(1, 2, 2, {"b"});
  commit();
  std::string text;
  const auto print = [&](std::string_view line) { text.append(line).append("\n"); };
  ASSERT_TRUE(dump(fs, "wal", print).ok());
  EXPECT_NE(text.find("segment 0000000000000001"), std::string::npos) << text;
  EXPECT_NE(text.find("group 1 #1 entry 1^1 command 1 bytes"), std::string::npos) << text;
  EXPECT_NE(text.find("group 1 #2 hard state: term 2 vote 3"), std::string::npos) << text;
  EXPECT_NE(text.find("end of log"), std::string::npos) << text;
  rot(1, find(1, "a") + 0);
  text.clear();
  ASSERT_TRUE(dump(fs, "wal", print).ok());
  EXPECT_NE(text.find("DAMAGE"), std::string::npos) << text;
  EXPECT_NE(text.find("entry 2^2"), std::string::npos) << text;
}

class WalEpochTest : public WalFixture {};

TEST_F(WalEpochTest, the_torn_writes_of_two_starts_never_make_one_batch) {
  // The first record ends with the sector of the header.
  const size_t bytes = FakeFs::kSectorBytes - kBatchHeaderBytes - kRecordHeaderBytes;
  for (uint64_t seed = 0; seed < 200; ++seed) {
    wal.reset(), fs.format(), open();
    vote(1, 2, 1), commit(), reopen();
    for (const uint64_t term : {1u, 2u}) {
      append(1, 1, term, std::vector<std::string>(2, std::string(bytes, 'a')));
      wal->seal();
      ASSERT_TRUE(wal->write().ok());
      reopen({.seed = 2 * seed + term, .sector_kept = 0.5, .size_kept = 1});
    }
    const std::string found = log(1);
    ASSERT_TRUE(found.empty() || found == "1^1=a*408 2^1=a*408" || found == "1^2=a*408 2^2=a*408") << found;
    ASSERT_EQ(damage(1), "");
  }
}

class WalStagingTest : public WalFixture {
 protected:
  // Entry 2 is written, and entry 3 is staged during its sync.
  void SetUp() override {
    open(), maintain();
    append(1, 1, 1, {std::string(1000, 'a')});
    EXPECT_FALSE(wal->wants_staging()) << "the epoch is not durable";
    commit();
    append(1, 2, 1, {std::string(1000, 'b')});
    const Lsn second = wal->seal();
    append(1, 3, 1, {std::string(1000, 'c')});
    EXPECT_FALSE(wal->wants_staging()) << "sealed records come first";
    ASSERT_TRUE(wal->write().ok() && wal->wants_staging() && wal->stage().ok() && wal->sync().ok());
    EXPECT_EQ(wal->written_through(), second);
    EXPECT_EQ(wal->durable_through(), second);
    EXPECT_EQ(log(1), "1^1=a*1000 2^1=b*1000 3^1=c*1000");
  }
};

TEST_F(WalStagingTest, recovery_ignores_a_batch_without_its_header) {
  reopen(CrashPolicy::keep_all());
  EXPECT_TRUE(wal->recovery().damaged.empty());
  EXPECT_EQ(log(1), "1^1=a*1000 2^1=b*1000");
}

TEST_F(WalStagingTest, the_next_cycle_writes_only_the_header) {
  const uint64_t written = fs.counts().bytes_written;
  commit();
  EXPECT_EQ(fs.counts().bytes_written - written, kBatchHeaderBytes);
  EXPECT_EQ(wal->durable_through(), wal->appended_through());
  reopen();
  EXPECT_EQ(log(1), "1^1=a*1000 2^1=b*1000 3^1=c*1000");
}

TEST_F(WalStagingTest, close_syncs_all_staged_batches_and_its_mark) {
  append(1, 4, 1, {std::string(1000, 'd')});
  ASSERT_TRUE(wal->stage().ok() && wal->close().ok());
  EXPECT_EQ(wal->durable_through(), wal->appended_through());
  EXPECT_TRUE(fs.durable_contents(segment(1)) == fs.contents(segment(1)));
}

TEST_F(WalStagingTest, damage_in_the_batch_before_is_not_taken_for_a_torn_write) {
  commit();
  rot(1, fs.contents(segment(1)).find("bbbb"));
  reopen();
  EXPECT_EQ(state(1).damage.lost_first, Index(2));
}

TEST_F(WalStagingTest, a_failed_header_poisons_the_log) {
  fs.fail_once(FsOp::kWrite, 1, ErrorCode::kNoSpace);
  EXPECT_EQ(wal->flush().code(), ErrorCode::kIo);
  EXPECT_EQ(wal->flush().code(), ErrorCode::kIo);
  EXPECT_LT(wal->written_through(), wal->appended_through());
}

}  // namespace
}  // namespace flux::wal::testing
