// Tests the small files of a data directory, snapshots that are received from peers, and the cycles of the log.
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "base/testing/hex.h"
#include "engine/memory/memory_engine.h"
#include "engine/rocksdb/rocks_store.h"
#include "engine/snapshot_file.h"
#include "env/testing/fake_fs.h"
#include "env/testing/fake_net.h"
#include "node/storage/disk_budget.h"
#include "node/storage/identity.h"
#include "node/storage/persister.h"
#include "node/storage/replica_list.h"
#include "node/storage/snapshot_store.h"

namespace flux::node {
namespace {

using flux::testing::hex;

// --- Identity --------------------------------------------------------------------------------------------------------

TEST(Identity, golden_bytes) {
  const Identity identity{.cluster = net::ClusterId(0x1122334455667788),
                          .node = NodeId(2),
                          .store = 7,
                          .boot = 3,
                          .starts = {8, 9},
                          .engine = EngineKind::kRocksDb,
                          .name = "n2",
                          .joined = true,
                          .founders = {{.id = NodeId(1), .name = "n1", .address = "h:1"}}};
  EXPECT_EQ(hex(encode_identity(identity)),
            "464c55584944454e010000003f887766554433221102000000000000000700000000000000030000"
            "0000000000020800000000000000090000000000000001026e32010101026e3103683a31dcf9d470");
  EXPECT_EQ(decode_identity(encode_identity(identity)).value(), identity);
  EXPECT_EQ(hex(KnownPeers::encode({{NodeId(2), {.store = 7, .boot = 3, .start = 9}}})),
            "464c5558504545520100000020020000000000000007000000000000000300000000000000090000"
            "000000000087338d4b");
}

// --- The file of replicas --------------------------------------------------------------------------------------------

std::map<GroupId, ReplicaRecord> some_replicas() {
  return {{GroupId(1),
           {.state = ReplicaState::kHere,
            .born = ConfigNum(4),
            .known_from = Index(9),
            .founders = {NodeId(1), NodeId(3)},
            .last_hard_state = {}}},
          {GroupId(7),
           {.state = ReplicaState::kRemoved,
            .born = ConfigNum(300),
            .known_from = Index(70'000),
            .founders = {},
            .last_hard_state = {.term = Term(5), .vote = NodeId(2)}}}};
}

// Magic; format 1; length of the body; two groups: number, here or not, born, known from, term, vote, founders; crc32c.
TEST(ReplicaList, golden_bytes) {
  EXPECT_EQ(hex(encode_replicas(some_replicas())),
            "464c55585245504c"
            "01000000"
            "14"
            "02"
            "01"
            "01"
            "04"
            "09"
            "00"
            "00"
            "02"
            "01"
            "03"
            "07"
            "02"
            "ac02"
            "f0a204"
            "05"
            "02"
            "00"
            "f57047cc");
}

TEST(ReplicaList, come_back_as_they_were_or_not_at_all) {
  const std::string bytes = encode_replicas(some_replicas());
  EXPECT_EQ(decode_replicas(bytes).value(), some_replicas());
  EXPECT_TRUE(decode_replicas(encode_replicas({})).value().empty());
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_EQ(decode_replicas(bytes.substr(0, size)).status().code(), ErrorCode::kCorruption) << size;
  }
  for (size_t at = 0; at < bytes.size(); ++at) {
    std::string wrong = bytes;
    wrong[at] = static_cast<char>(wrong[at] ^ 0x10);
    EXPECT_FALSE(decode_replicas(wrong).ok()) << at;
  }
}

TEST(ReplicaList, are_durable_once_they_are_put) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  ReplicaList replicas = ReplicaList::open(fs, "/data").value();
  EXPECT_TRUE(replicas.all().empty());
  for (const auto& [group, record] : some_replicas()) ASSERT_TRUE(replicas.put(group, record).ok());
  fs.crash(env::testing::CrashPolicy::drop_all());
  ReplicaList again = ReplicaList::open(fs, "/data").value();
  EXPECT_EQ(again.all(), some_replicas());
  EXPECT_EQ(*again.find(GroupId(7)), some_replicas().at(GroupId(7)));
  EXPECT_EQ(again.find(GroupId(2)), nullptr);
  // A record that could not be made durable is not in the list.
  fs.fail_once(env::testing::FsOp::kSync, 1, ErrorCode::kIo, "replicas");
  EXPECT_FALSE(again.put(GroupId(2), {}).ok());
  EXPECT_EQ(again.all(), some_replicas());
}

// --- Known peers -----------------------------------------------------------------------------------------------------

// A new node learns which peers the others have met. So it refuses a peer that had lost its promises before.
TEST(KnownPeers, what_others_have_met_counts) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  const auto hello = [](uint64_t store, uint64_t boot, std::vector<uint64_t> starts) {
    net::Hello words{.node = NodeId(2), .name = "n2"};
    words.store = store, words.boot = boot, words.starts = std::move(starts);
    return words;
  };
  {
    const auto known = KnownPeers::open(fs, "/data").value();
    ASSERT_TRUE(known->learn({{NodeId(2), {.store = 7, .boot = 3, .start = 9}}}).ok());
    EXPECT_EQ(known->admit(hello(8, 1, {5})).code(), ErrorCode::kPrecondition) << "another disk";
  }
  fs.crash(env::testing::CrashPolicy::drop_all());
  const auto known = KnownPeers::open(fs, "/data").value();
  EXPECT_EQ(known->admit(hello(8, 4, {5})).code(), ErrorCode::kPrecondition) << "it is known after a power cut";
  EXPECT_EQ(known->admit(hello(7, 2, {1, 2})).code(), ErrorCode::kPrecondition) << "an older copy";
  EXPECT_TRUE(known->admit(hello(7, 4, {9, 11})).ok());
  // What the node has seen itself counts more than what others tell it.
  ASSERT_TRUE(known->learn({{NodeId(2), {.store = 8, .boot = 9, .start = 1}}}).ok());
  EXPECT_EQ(known->all().at(NodeId(2)), (MetPeer{.store = 7, .boot = 4, .start = 11}));
}

TEST(KnownPeers, a_peer_is_admitted_only_once_it_is_remembered) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  const auto known = KnownPeers::open(fs, "/data").value();
  net::Hello hello{.node = NodeId(2), .name = "n2"};
  hello.store = 7, hello.boot = 3, hello.starts = {9};
  fs.set_free_bytes(0);
  EXPECT_FALSE(known->admit(hello).ok());
  EXPECT_FALSE(known->admit(hello).ok());
  fs.set_free_bytes(std::nullopt);
  EXPECT_TRUE(known->admit(hello).ok());
  EXPECT_EQ(KnownPeers::open(fs, "/data").value()->all().at(NodeId(2)), (MetPeer{.store = 7, .boot = 3, .start = 9}));
}

// --- Snapshots from peers --------------------------------------------------------------------------------------------

// If the replica did not take a snapshot when it was offered, the peer sends the last byte again. The file has been
// verified by then and may be about to be adopted. So nothing may be written to it, or a power cut could damage it.
TEST(Snapshots, one_that_is_offered_again_is_not_written_again) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/snapshots").ok());
  SnapshotStore store(fs, "/snapshots");
  const auto engine = engine::make_memory_engine({.hash_seed = 1});
  const EntryId last{.index = Index(7), .term = Term(3)};
  const auto prepared = [&](GroupId group) { return store.restore(group, *engine); };
  ASSERT_TRUE(prepared(GroupId(1)).ok());
  ASSERT_TRUE(prepared(GroupId(2)).ok());
  raft::SnapshotMeta meta{.last = last, .membership = {}};
  meta.membership.voters = {NodeId(1)};
  const SavedSnapshot saved = store.save(GroupId(1), *engine->snapshot(), meta).value();
  const std::string bytes = fs.contents(saved.path);
  const SnapshotOpen open{.group = GroupId(2), .term = Term(3), .last = last, .bytes = bytes.size()};
  ASSERT_EQ(store.open_incoming(NodeId(1), open).value(), 0u);
  ASSERT_TRUE(store.receive({.group = GroupId(2), .last = last, .offset = 0, .bytes = bytes}).value());
  ASSERT_TRUE(store.verify_incoming(GroupId(2), last).ok());
  const uint64_t written = fs.counts().bytes_written;
  const uint64_t offset = store.open_incoming(NodeId(1), open).value();
  EXPECT_EQ(offset, bytes.size() - 1);
  const SnapshotChunk again{
      .group = GroupId(2), .last = last, .offset = offset, .bytes = std::string_view(bytes).substr(offset)};
  EXPECT_TRUE(store.receive(again).value()) << "it is offered again";
  EXPECT_FALSE(store.receive(again).value()) << "once";
  EXPECT_EQ(fs.counts().bytes_written, written);
  ASSERT_TRUE(store.adopt(GroupId(2), last).ok());
  EXPECT_EQ(store.newest(GroupId(2)).value()->meta.last, last);
}

// Two nodes save the same state in files of different sizes, and a deposed leader may still begin to send its own.
TEST(Snapshots, another_file_of_the_same_entry_is_not_adopted_in_place_of_the_verified_one) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/snapshots").ok());
  SnapshotStore store(fs, "/snapshots");
  const auto engine = engine::make_memory_engine({.hash_seed = 1});
  for (const GroupId group : {GroupId(1), GroupId(2)}) ASSERT_TRUE(store.restore(group, *engine).ok());
  const EntryId last{.index = Index(7), .term = Term(3)};
  raft::SnapshotMeta meta{.last = last, .membership = {}};
  meta.membership.voters = {NodeId(1)};
  const std::string bytes = fs.contents(store.save(GroupId(1), *engine->snapshot(), meta).value().path);
  ASSERT_TRUE(store.open_incoming(NodeId(1), {GroupId(2), Term(5), last, bytes.size()}).ok());
  ASSERT_TRUE(store.receive({.group = GroupId(2), .last = last, .offset = 0, .bytes = bytes}).value());
  ASSERT_TRUE(store.verify_incoming(GroupId(2), last).ok());
  ASSERT_TRUE(store.open_incoming(NodeId(3), {GroupId(2), Term(4), last, bytes.size() + 1}).ok());
  EXPECT_EQ(store.adopt(GroupId(2), last).status().code(), ErrorCode::kPrecondition);
  EXPECT_EQ(store.newest_path(GroupId(2)).status().code(), ErrorCode::kNotFound);
}

// A replica that has caught up without the snapshot never adopts it.
TEST(Snapshots, an_overtaken_one_leaves_the_disk) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/snapshots").ok());
  SnapshotStore store(fs, "/snapshots");
  const auto engine = engine::make_memory_engine({.hash_seed = 1});
  ASSERT_TRUE(store.restore(GroupId(1), *engine).ok());
  const EntryId last{.index = Index(7), .term = Term(3)};
  ASSERT_TRUE(store.open_incoming(NodeId(1), {.group = GroupId(1), .term = Term(3), .last = last, .bytes = 9}).ok());
  const auto files = [&] { return fs.list("/snapshots/group-1").value().size(); };
  raft::SnapshotMeta meta{.last = {.index = Index(6), .term = Term(3)}, .membership = {}};
  meta.membership.voters = {NodeId(1)};
  ASSERT_TRUE(store.save(GroupId(1), *engine->snapshot(), meta).ok());
  EXPECT_EQ(files(), 2u) << "it may still be needed";
  meta.last.index = Index(8);
  ASSERT_TRUE(store.save(GroupId(1), *engine->snapshot(), meta).ok());
  EXPECT_EQ(files(), 2u) << "two snapshots of its own";
}

// A peer may lead several groups, each in a term of its own, and a second leader may continue what the first began. The
// replica would refuse the offer of an older term, and then miss a file that is here.
TEST(Snapshots, one_is_offered_in_the_term_of_its_newest_leader) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/snapshots").ok());
  SnapshotStore store(fs, "/snapshots");
  const auto engine = engine::make_memory_engine({.hash_seed = 1});
  const EntryId last{.index = Index(7), .term = Term(3)};
  for (const GroupId group : {GroupId(1), GroupId(2), GroupId(3)}) ASSERT_TRUE(store.restore(group, *engine).ok());
  raft::SnapshotMeta meta{.last = last, .membership = {}};
  meta.membership.voters = {NodeId(1)};
  const std::string bytes = fs.contents(store.save(GroupId(1), *engine->snapshot(), meta).value().path);
  const auto open = [&](uint64_t group, uint64_t term) {
    return SnapshotOpen{.group = GroupId(group), .term = Term(term), .last = last, .bytes = bytes.size()};
  };
  ASSERT_TRUE(store.open_incoming(NodeId(1), open(2, 5)).ok());
  ASSERT_TRUE(store.open_incoming(NodeId(4), open(2, 6)).ok());
  ASSERT_TRUE(store.open_incoming(NodeId(1), open(2, 5)).ok());
  ASSERT_TRUE(store.open_incoming(NodeId(4), open(3, 9)).ok());
  ASSERT_TRUE(store.receive({.group = GroupId(2), .last = last, .offset = 0, .bytes = bytes}).value());
  const ReceivedSnapshot received = store.verify_incoming(GroupId(2), last).value();
  EXPECT_EQ(received.from, NodeId(4));
  EXPECT_EQ(received.term, Term(6));

  // A repair takes nothing from a leader, whose state may be wrong too.
  EXPECT_EQ(store.open_incoming(NodeId(1), open(2, 0)).value(), 0u);
  ASSERT_TRUE(store.receive({.group = GroupId(2), .last = last, .offset = 0, .bytes = bytes}).value());
  EXPECT_EQ(store.verify_incoming(GroupId(2), last).value().term, Term(0));
}

TEST(Snapshots, a_newer_one_that_does_not_fit_leaves_nothing_of_the_older) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/snapshots").ok());
  SnapshotStore store(fs, "/snapshots");
  ASSERT_TRUE(store.restore(GroupId(1), *engine::make_memory_engine({.hash_seed = 1})).ok());
  const auto open = [&](uint64_t index, uint64_t bytes) {
    const EntryId last{.index = Index(index), .term = Term(3)};
    return store.open_incoming(NodeId(1), {.group = GroupId(1), .term = Term(3), .last = last, .bytes = bytes});
  };
  fs.set_capacity(1_MiB);
  ASSERT_TRUE(open(7, 9).ok());
  EXPECT_EQ(open(8, 2_MiB).status().code(), ErrorCode::kNoSpace);
  EXPECT_EQ(open(9, 9).status().to_string(), "ok");
}

// --- Persister -------------------------------------------------------------------------------------------------------

struct ExecutorOnLoop final : env::Executor {
  void submit(env::Loop& reply_to, env::Task write, env::Task sync, env::Task done) override {
    loop.post(std::move(write));
    loop.post(std::move(sync));
    loop.post([&reply_to, done = std::move(done)]() mutable { reply_to.post(std::move(done)); });
  }
  env::testing::FakeLoop loop;
};

class PersisterTest : public ::testing::Test {
 protected:
  wal::Lsn append(size_t bytes) {
    const Entry entry{.index = ++last, .term = Term(1), .data = SharedBytes(std::string(bytes, 'x'))};
    EXPECT_TRUE(log->append(GroupId(1), {&entry, 1}).ok());
    return log->appended_through();
  }

  env::testing::FakeFs fs;
  const std::unique_ptr<wal::Wal> log =
      wal::Wal::open(fs, "wal", {.store_id = wal::StoreId(7), .segment_bytes = 64_KiB, .spare_segments = 1}).value();
  Index last;
  ExecutorOnLoop disk;
  env::testing::FakeLoop busy, idle;
  Persister persister{*log, disk, disk, disk, FsyncMode::kAlways, [](const Status& why) { FAIL() << why.message(); }};
};

TEST_F(PersisterTest, staged_batches_are_synced_although_later_records_find_no_space) {
  ASSERT_TRUE(log->maintain().ok());
  wal::Lsn staged;
  for (uint64_t batches = 2; batches <= 4; ++batches) {  // the first one is a checkpoint
    staged = append(1000);
    persister.kick(busy);
    disk.loop.settle();
    EXPECT_EQ(log->stats().batches, batches);
  }
  fs.set_free_bytes(0);
  append(40'000), append(40'000);
  busy.settle(), disk.loop.settle(), busy.settle();
  EXPECT_TRUE(persister.is_stalled());
  EXPECT_EQ(persister.durable(), staged);
}

TEST_F(PersisterTest, a_busy_worker_does_not_delay_the_writes_of_another) {
  wal::Lsn known_to_busy, known_to_idle;
  persister.add_listener(busy, [&] { known_to_busy = persister.durable(); });
  persister.add_listener(idle, [&] { known_to_idle = persister.durable(); });
  for (env::Loop* const worker : {&busy, &idle}) {
    append(1);
    persister.kick(*worker);
  }
  for (int cycle = 0; cycle < 2; ++cycle) disk.loop.settle(), idle.settle();
  EXPECT_EQ(known_to_idle, log->appended_through());
  busy.settle();
  EXPECT_EQ(known_to_busy, log->appended_through());
  EXPECT_EQ(persister.stats().cycles, 2U);
}

// --- The budget of the disk ------------------------------------------------------------------------------------------

struct StoreWithStats final : engine::RocksStore {
  Result<std::unique_ptr<engine::Engine>> engine(GroupId) override { return engine::make_memory_engine({}); }
  Result<std::vector<GroupId>> groups() override { return std::vector<GroupId>(); }
  Status remove(GroupId) override { return {}; }
  Status flush() override { return {}; }
  void reclaim(uint64_t) override {}
  engine::RocksStats stats() const override { return told; }
  void limit_memory(uint64_t) override {}
  uint64_t memory_used() const override { return 0; }
  engine::RocksStats told;
};

class DiskBudgetTest : public PersisterTest {
 protected:
  DiskBudgetTest() {
    options.data_dir = "data";
    options.wal_segment_bytes = 64_KiB;
    fs.set_free_bytes(1'000_KiB);
    budget.start(0);
  }

  StorageOptions options;
  StoreWithStats store;
  DiskBudget budget{fs, disk, options, *log, persister, &store};
};

TEST_F(DiskBudgetTest, a_snapshot_leaves_room_for_what_rocksdb_must_save_first) {
  const uint64_t room = budget.room_for_snapshot();
  EXPECT_EQ(room, 1'000_KiB - options.wal_segment_bytes / 4);
  store.told = {.unsaved_bytes = 300_KiB, .memtable_bytes = 200_KiB};
  EXPECT_EQ(budget.room_for_snapshot(), room - 500_KiB);
  store.told = {.unsaved_bytes = 2_MiB};
  EXPECT_EQ(budget.room_for_snapshot(), 0U);
  store.told = {.lacks_space = true};
  EXPECT_EQ(budget.room_for_snapshot(), 0U);
}

TEST_F(DiskBudgetTest, a_flush_must_fit_into_the_space_of_the_last_survey) {
  store.told = {.memtable_bytes = 500_KiB};
  EXPECT_TRUE(budget.check_flush_fits().ok());
  fs.set_free_bytes(500_KiB);  // nothing would be left for votes
  budget.survey(idle, 0);
  EXPECT_EQ(budget.check_flush_fits().code(), ErrorCode::kNoSpace);
}

}  // namespace
}  // namespace flux::node
