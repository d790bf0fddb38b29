// Goal: the log's disk use is limited, rotation finds a prepared segment, and no segment is freed that is still needed.
#include <thread>

#include "wal/testing/wal_fixture.h"

namespace flux::wal::testing {
namespace {

class WalHousekeepingTest : public WalFixture {
 protected:
  void append_big(uint64_t group, uint64_t index) {
    append(group, index, 1, {std::string(9 * kPageBytes, static_cast<char>('a' + index % 26))});
    commit();
  }
};

TEST_F(WalHousekeepingTest, rotation_finds_a_segment_ready) {
  options.prefill = true;
  open();
  maintain();
  EXPECT_FALSE(wal->wants_maintenance());
  EXPECT_EQ(wal->stats().segments_spare, 2u);
  append_big(1, 1);
  const auto before = fs.counts();
  append_big(1, 2);
  EXPECT_EQ(wal->stats().segments_live, 2u);
  EXPECT_EQ(fs.counts().writes - before.writes, 1u) << "checkpoint and batch in one write";
  EXPECT_EQ(fs.counts().syncs - before.syncs, 1u);
  EXPECT_EQ(fs.counts().dir_syncs - before.dir_syncs, 0u);
  EXPECT_TRUE(wal->wants_maintenance());
}

TEST_F(WalHousekeepingTest, maintenance_ends_although_an_entry_is_always_under_way) {
  open();
  uint64_t last = 0;
  while (last < 6) append_big(1, ++last);
  compact(1, 5, 1);
  for (int round = 0; round < 3; ++round) {
    commit();
    append(1, ++last, 1, {"a"});
    maintain();
  }
  EXPECT_FALSE(wal->wants_maintenance());
  EXPECT_EQ(wal->stats().segments_live, 1u);
}

TEST_F(WalHousekeepingTest, a_prefilled_segment_never_grows) {
  options.prefill = true;
  open();
  EXPECT_EQ(fs.durable_contents(segment(1)).size(), options.segment_bytes);
}

TEST_F(WalHousekeepingTest, a_new_log_takes_little_disk_until_it_is_used) {
  options.prefill = true;
  options.segment_bytes = 64 * kPageBytes;
  options.first_segment_bytes = 32 * kPageBytes;
  open();
  maintain();
  EXPECT_EQ(wal->stats().segments_spare, 0u) << "before the first write";
  // With the header and the checkpoint, these pages are just under a quarter.
  for (uint64_t i = 1; i <= 5; ++i) append(1, i, 1, {"a"}), commit();
  for (int life = 0; life < 2; ++life, reopen()) {
    maintain();
    EXPECT_FALSE(wal->wants_maintenance());
    EXPECT_EQ(fs.list("wal").value().size(), 1u);
    EXPECT_EQ(fs.durable_contents(segment(1)).size(), options.first_segment_bytes);
  }
  maintain();
  append(1, 6, 1, {"a"});
  commit();
  EXPECT_TRUE(wal->wants_maintenance());
  maintain();
  EXPECT_EQ(wal->stats().segments_spare, 2u);
  EXPECT_EQ(fs.durable_contents(segment(2)).size(), options.segment_bytes);
}

TEST_F(WalHousekeepingTest, a_used_log_gets_spares_after_its_segment_size_was_raised) {
  options.segment_bytes = 32 * kPageBytes;
  open();
  // The second segment is then as empty as the first one of a log that is hardly used.
  for (uint64_t i = 1; wal->stats().segments_live < 2; ++i) append(1, i, 1, {"a"}), commit();
  options.segment_bytes *= 2;
  reopen();
  maintain();
  EXPECT_EQ(wal->stats().segments_spare, 2u);
}

TEST_F(WalHousekeepingTest, the_first_entry_may_be_larger_than_the_first_segment) {
  options.first_segment_bytes = kSegmentBytesMin;
  open();
  append_big(1, 1);
  reopen();
  EXPECT_EQ(log(1), fmt::format("1^1=b*{}", 9 * kPageBytes));
  maintain();
  EXPECT_FALSE(fs.exists(segment(1)).value());
  reopen();
  EXPECT_EQ(log(1), fmt::format("1^1=b*{}", 9 * kPageBytes));
}

TEST_F(WalHousekeepingTest, freed_segments_are_recycled_and_then_removed) {
  options.spare_segments_max = 4;
  open();
  maintain();
  for (uint64_t i = 1; i <= 6; ++i) append_big(1, i);
  EXPECT_EQ(wal->stats().segments_live, 6u);
  compact(1, 6, 1);
  maintain();
  EXPECT_EQ(wal->stats().segments_live, 6u) << "the compaction is not durable yet";
  commit();
  maintain();
  EXPECT_EQ(wal->stats().segments_live, 1u);
  EXPECT_EQ(wal->stats().segments_spare, 4u);
  EXPECT_EQ(wal->stats().segments_recycled, 2u);
  EXPECT_EQ(wal->stats().segments_removed, 3u);
  EXPECT_EQ(fs.list("wal").value().size(), 5u);
  append_big(1, 7);
  reopen();
  EXPECT_EQ(log(1), fmt::format("7^1=h*{}", 9 * kPageBytes));
}

// Lets a test write to the log whenever maintain() measures the disk.
struct InterruptedFs final : env::Fs {
  using Path = const std::string&;
  explicit InterruptedFs(env::Fs& real) : fs(real) {}
  Result<std::unique_ptr<env::File>> open(Path path, env::OpenMode mode) override { return fs.open(path, mode); }
  Status remove(Path path) override { return fs.remove(path); }
  Status rename(Path from, Path to) override { return fs.rename(from, to); }
  Status create_dirs(Path path) override { return fs.create_dirs(path); }
  Status sync_dir(Path path) override { return fs.sync_dir(path); }
  Result<std::vector<std::string>> list(Path path) override { return fs.list(path); }
  Result<bool> exists(Path path) override { return fs.exists(path); }
  Result<std::unique_ptr<env::DirLock>> lock_dir(Path path) override { return fs.lock_dir(path); }
  Result<uint64_t> free_bytes(Path path) override { return interrupt(), fs.free_bytes(path); }

  env::Fs& fs;
  std::function<void()> interrupt = [] {};
};

TEST_F(WalHousekeepingTest, segments_are_freed_although_each_new_spare_is_used_at_once) {
  InterruptedFs interrupted(fs);
  wal = Wal::open(interrupted, "wal", options).value();
  maintain();
  append_big(1, 1);
  uint64_t last = 1;
  interrupted.interrupt = [&] {
    if (last < 50) compact(1, last, 1), append_big(1, ++last);
  };
  maintain();
  EXPECT_GT(last, 1u);
  EXPECT_LE(wal->stats().segments_created, 5u);
  wal.reset();
}

// F33: the records of a recycled segment never come back.
TEST_F(WalHousekeepingTest, records_of_a_recycled_segment_never_come_back) {
  options.spare_segments = 1;
  open();
  append_big(2, 1);
  append(1, 1, 1, {"old1"}), commit();
  append(1, 2, 1, {"old2"}), commit();
  append(1, 3, 1, {"old3"}), commit();
  append_big(2, 2);
  compact(1, 3, 1), compact(2, 2, 1), commit();
  maintain();
  ASSERT_EQ(wal->stats().segments_recycled, 1u);
  append_big(2, 3);
  append(3, 1, 1, {"new"}), commit();
  const std::string bytes = fs.contents(segment(3));
  ASSERT_NE(bytes.find("old3"), std::string::npos) << "the old bytes are still there";
  reopen();
  EXPECT_EQ(log(1), "");
  EXPECT_EQ(log(3), "1^1=new");
  EXPECT_TRUE(wal->recovery().findings.empty());
}

TEST_F(WalHousekeepingTest, a_compaction_frees_only_when_it_is_durable) {
  options.spare_segments = 0;
  open();
  for (uint64_t i = 1; i <= 4; ++i) append_big(1, i);
  compact(1, 4, 1);
  maintain(), maintain();
  reopen();
  EXPECT_EQ(state(1).base.index, Index(0));
  EXPECT_EQ(wal->read(GroupId(1), Index(1), Index(4), 1_GiB).value().size(), 4u);
}

// The terms and votes of a freed segment are also in the checkpoint of the next one. So the segment is freed only after
// that checkpoint is durable.
TEST_F(WalHousekeepingTest, a_segment_is_freed_only_after_the_next_checkpoint_is_durable) {
  options.spare_segments = 0;
  open();
  vote(5, 9, 2);
  append_big(1, 1);
  compact(1, 1, 1), commit();
  maintain();  // frees nothing: the checkpoint and the vote in the only segment are still needed
  append(1, 2, 1, {std::string(9 * kPageBytes, 'x')});
  wal->seal();
  ASSERT_TRUE(wal->write().ok());
  ASSERT_EQ(wal->stats().segments_live, 2u);
  maintain();
  reopen();
  EXPECT_EQ(hard_state(5), (HardState{Term(9), NodeId(2)}));
  EXPECT_EQ(state(1).base.index, Index(1));
}

TEST_F(WalHousekeepingTest, groups_that_hold_old_segments_are_named) {
  options.segments_max = 2;
  open();
  append(7, 1, 1, {"old"});
  append_big(1, 1);
  append_big(1, 2);
  EXPECT_TRUE(wal->pinning_groups().empty());
  append(8, 1, 1, {"young"});
  append_big(1, 3);
  append_big(1, 4);
  EXPECT_EQ(wal->pinning_groups(), (std::vector<GroupId>{GroupId(7), GroupId(1)}));
  wal->allow_more_segments(3);
  EXPECT_TRUE(wal->pinning_groups().empty());
  wal->allow_more_segments(0);
  compact(1, 3, 1);
  EXPECT_EQ(wal->pinning_groups(), (std::vector<GroupId>{GroupId(7)}));
  compact(7, 1, 1), commit(), maintain();
  EXPECT_TRUE(wal->pinning_groups().empty());
  EXPECT_EQ(wal->stats().segments_live, 2u);
}

TEST_F(WalHousekeepingTest, a_quiet_log_gives_up_its_surplus_spares) {
  options.spare_segments = 1;
  open();
  append(7, 1, 1, {"old"});
  for (uint64_t index = 1; index <= 6; ++index) append_big(1, index);
  EXPECT_EQ(wal->groups_in_old_segments(), (std::vector<GroupId>{GroupId(7), GroupId(1)}));
  compact(1, 6, 1), compact(7, 1, 1), commit(), maintain();
  EXPECT_TRUE(wal->groups_in_old_segments().empty());
  ASSERT_GT(wal->stats().segments_spare, 2u);
  wal->set_quiet(true);
  EXPECT_TRUE(wal->wants_maintenance());
  maintain();
  EXPECT_EQ(wal->stats().segments_spare, 1u);
  // The ids of the removed spares are used again.
  for (uint64_t index = 7; index <= 12; ++index) append_big(1, index);
  reopen();
  EXPECT_EQ(state(1).last.index, Index(12));
}

// A group without a quorum cannot compact its log, and others go on writing.
TEST_F(WalHousekeepingTest, groups_that_cannot_compact_do_not_keep_old_segments) {
  options.segments_max = 2;
  open();
  append(7, 1, 1, {"a", "b", "c"}), vote(7, 2, 1), append(7, 4, 2, {"d"});
  append(8, 1, 1, {"x", "y"}), commit();
  const std::string seven = log(7);
  for (uint64_t i = 1; i <= 100; ++i) {
    append_big(1, i);
    compact(1, i, 1), commit();
    if (i == 40) append(7, 4, 3, {"D", "e"}), append(8, 3, 1, {"z"}), commit();
    maintain();
    EXPECT_LE(wal->stats().segments_live, 8u) << i;
    if (i % 30 == 0) reopen();
  }
  EXPECT_GT(wal->stats().entries_moved, 0u);
  EXPECT_EQ(log(7), "1^1=a 2^1=b 3^1=c 4^3=D 5^3=e");
  reopen();
  EXPECT_EQ(log(7), "1^1=a 2^1=b 3^1=c 4^3=D 5^3=e");
  EXPECT_EQ(log(8), "1^1=x 2^1=y 3^1=z");
  EXPECT_EQ(state(7).hard_state.term, Term(2));
  EXPECT_TRUE(wal->recovery().findings.empty());
}

// Entries that fill the log are not written again and again: the log grows until that is worth it.
TEST_F(WalHousekeepingTest, moved_entries_are_a_small_part_of_what_is_written) {
  options.segments_max = 1;
  open();
  for (uint64_t i = 1; i <= 8; ++i) append_big(7, i);
  for (uint64_t i = 1; i <= 300; ++i) {
    append_big(1, i);
    compact(1, i, 1), commit();
    maintain();
  }
  EXPECT_GT(wal->stats().entries_moved, 8u);
  EXPECT_LT(wal->stats().entries_moved, 300u / 3);
  EXPECT_LT(wal->stats().segments_live, 60u);
  EXPECT_EQ(state(7).last.index, Index(8));
  EXPECT_EQ(wal->read(GroupId(7), Index(1), Index(8), 1_GiB).value().size(), 8u);
}

// There is not even one spare segment. A few entries fit into the rest of the last one.
TEST_F(WalHousekeepingTest, a_full_disk_is_freed_by_moving_a_few_entries) {
  options.spare_segments = 0;
  open();
  append(7, 1, 1, {"seven"}), commit();
  for (uint64_t i = 1; i <= 6; ++i) append_big(1, i);
  compact(1, 6, 1), commit();
  fs.report_free_bytes(0);
  maintain();
  EXPECT_EQ(wal->stats().segments_live, 6u);
  maintain(), commit(), maintain(), maintain();
  EXPECT_EQ(wal->stats().segments_live, 1u);
  reopen();
  EXPECT_EQ(log(7), "1^1=seven");
}

TEST_F(WalHousekeepingTest, an_old_entry_that_cannot_be_read_is_reported_once) {
  options.segments_max = 1;
  open();
  append(7, 1, 1, {"seven"}), commit();
  rot(1, find(1, "seven"));
  size_t errors = 0;
  for (uint64_t i = 1; i <= 10; ++i) {
    append_big(1, i), compact(1, i, 1), commit();
    const Status status = wal->maintain();
    if (!status.ok()) ++errors;
    EXPECT_TRUE(status.ok() || status.code() == ErrorCode::kCorruption) << status.to_string();
  }
  EXPECT_EQ(errors, 1u);
  EXPECT_TRUE(wal->status().ok());
}

// An entry may be larger than the segments are now.
TEST_F(WalHousekeepingTest, an_entry_of_a_larger_segment_stays_where_it_is) {
  options.segments_max = 1;
  open();
  append(7, 1, 1, {std::string(10 * kPageBytes, 'x')}), commit();
  options.segment_bytes = 8 * kPageBytes;
  reopen();
  for (uint64_t i = 1; i <= 40; ++i) {
    append(1, i, 1, {std::string(4 * kPageBytes, 'y')}), compact(1, i, 1), commit();
    maintain();
  }
  EXPECT_EQ(wal->stats().entries_moved, 0u);
  EXPECT_EQ(wal->read(GroupId(7), Index(1), Index(1), 1).value().size(), 1u);
}

TEST_F(WalHousekeepingTest, with_little_space_left_old_segments_are_given_up_early) {
  options.segments_max = 100;
  open();
  append(7, 1, 1, {"old"});
  for (uint64_t i = 1; i <= 3; ++i) append_big(1, i);
  maintain();
  EXPECT_TRUE(wal->pinning_groups().empty());
  fs.report_free_bytes(options.segment_bytes);
  maintain();
  EXPECT_EQ(wal->pinning_groups(), (std::vector<GroupId>{GroupId(7), GroupId(1)}));
  fs.report_free_bytes(10 * options.segment_bytes);
  maintain();
  EXPECT_TRUE(wal->pinning_groups().empty());
}

TEST_F(WalHousekeepingTest, a_log_keeps_within_its_limit_but_can_go_on) {
  const auto limit_to = [&](uint64_t segments) {
    wal->limit_bytes(segments * options.segment_bytes, 1_GiB);
    const Status status = wal->maintain();
    EXPECT_TRUE(status.ok() || status.code() == ErrorCode::kNoSpace) << status.to_string();
    return wal->stats().segments_spare;
  };
  open();
  append_big(1, 1);
  EXPECT_EQ(limit_to(9), 2U);
  EXPECT_EQ(limit_to(0), 1U) << "without a next segment, none could ever be freed";
  EXPECT_EQ(wal->last_room(), std::nullopt);
  append_big(1, 2);
  EXPECT_EQ(limit_to(3), 1U);
  EXPECT_EQ(limit_to(2), 0U) << "a snapshot needs the space of the spare";
  EXPECT_TRUE(wal->must_shrink());
  const std::optional<uint64_t> room = wal->last_room();
  ASSERT_LT(room.value_or(UINT64_MAX), 7 * kPageBytes);
  append(2, 1, 1, {std::string(1'000, 'x')});
  EXPECT_LE(wal->last_room(), *room - 1'000);
  EXPECT_EQ(limit_to(1), 1U) << "no snapshot fits, so deletions need the space";
}

TEST_F(WalHousekeepingTest, a_start_on_a_full_disk_gives_up_a_spare) {
  options.prefill = true;
  open();
  append_big(1, 1), maintain();
  crash();
  fs.set_free_bytes(0);
  open();
  EXPECT_EQ(wal->stats().segments_spare, 1U);
  EXPECT_EQ(fs.free_bytes("wal").value(), options.segment_bytes);
  EXPECT_EQ(state(1).last.index, Index(1));
}

TEST_F(WalHousekeepingTest, reset_and_removal_free_too) {
  options.spare_segments = 0;
  open();
  append_big(1, 1), append_big(2, 1), append_big(3, 1);
  ASSERT_TRUE(wal->reset(GroupId(1), {.index = Index(10), .term = Term(2)}).ok());
  ASSERT_TRUE(wal->remove(GroupId(2)).ok());
  commit(), maintain();
  EXPECT_EQ(wal->stats().segments_live, 1u);
  reopen();
  EXPECT_EQ(wal->groups(), (std::vector<GroupId>{GroupId(1), GroupId(3)}));
}

TEST_F(WalHousekeepingTest, stats_add_up) {
  open();
  append(1, 1, 1, {"abc"});
  commit();
  const Stats stats = wal->stats();
  EXPECT_EQ(stats.records, 1u);
  EXPECT_EQ(stats.bytes_appended, kRecordHeaderBytes + 3);
  EXPECT_EQ(stats.batches, 2u) << "with the first checkpoint";
  EXPECT_EQ(stats.bytes_written, 2 * kPageBytes);
  EXPECT_EQ(stats.bytes_written, stats.bytes_appended + stats.bytes_padded + 2 * kBatchHeaderBytes);
  EXPECT_EQ(stats.syncs, 1u);
}

// Workers append, one thread writes and syncs, another one does housekeeping, and all of them read.
TEST_F(WalHousekeepingTest, threads_get_along) {
  options.segment_bytes = 32 * kPageBytes;
  open();
  std::atomic<bool> over{false};
  std::atomic<uint64_t> lost{0};
  std::thread cycle([&] {
    while (!over) {
      wal->seal();
      if (!wal->write().ok() || !wal->sync().ok()) ++lost;
    }
  });
  std::thread housekeeping([&] {
    while (!over) {
      if (wal->wants_maintenance() && !wal->maintain().ok()) ++lost;
      static_cast<void>(wal->pinning_groups());
    }
  });
  std::vector<std::thread> workers;
  for (uint64_t group = 1; group <= 3; ++group) {
    workers.emplace_back([&, group] {
      for (uint64_t i = 1; i <= 500; ++i) {
        if (!wal->append(GroupId(group), entries(i, 1, {fmt::format("{}-{}", group, i) + std::string(i, 'x')})).ok())
          ++lost;
        if (!wal->stage().ok()) ++lost;
        const GroupLogState now = wal->state(GroupId(group));
        const auto read = wal->read(GroupId(group), now.base.index + 1, now.last.index, 1_MiB);
        if (!read.ok() || !read->back().data.view().starts_with(fmt::format("{}-", group))) ++lost;
        if (i % 50 == 0 && !wal->compact(GroupId(group), {.index = Index(i - 10), .term = Term(1)}).ok()) ++lost;
      }
    });
  }
  for (std::thread& worker : workers) worker.join();
  over = true;
  cycle.join();
  housekeeping.join();
  EXPECT_EQ(lost, 0u);
  commit();
  const std::string expected = log(2);
  reopen();
  EXPECT_EQ(log(2), expected);
  EXPECT_EQ(state(1).last.index, Index(500));
}

}  // namespace
}  // namespace flux::wal::testing
