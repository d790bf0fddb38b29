// Goal: a snapshot is the complete state at one index, however it is made, sent, or interrupted.
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "base/testing/expect_probe.h"
#include "engine/memory/memory_engine.h"
#include "engine/snapshot_file.h"
#include "scenario_shards.h"

namespace flux::sim {
namespace {

using env::testing::CrashPolicy;
using env::testing::FsOp;
using node::PeerMessage;

void snapshots_after_20_kb(size_t, node::NodeOptions& options) { options.snapshot_log_bytes = 20'000; }

// Records the state of every node after each index.
class Oracle {
 public:
  explicit Oracle(Nodes& nodes) : nodes_(nodes) {
    states_[Index(0)] = engine::make_memory_engine({})->state_hash().value();
    nodes.watch([this] { look(); });
  }
  uint64_t at(Index index) const {
    EXPECT_TRUE(states_.contains(index)) << index.value();
    return states_.contains(index) ? states_.at(index) : 0;
  }

 private:
  void look() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      if (!nodes_.up(i) || !nodes_.has_replica(i) || nodes_.applied(i) == last_[i]) continue;
      last_[i] = nodes_.applied(i);
      const uint64_t hash = nodes_.hash(i);
      EXPECT_EQ(states_.emplace(last_[i], hash).first->second, hash) << "node " << i << " at " << last_[i].value();
    }
  }
  Nodes& nodes_;
  std::map<size_t, Index> last_;
  std::map<Index, uint64_t> states_;
};

// Returns the index of a snapshot file, and the hash of the state in it.
std::pair<Index, uint64_t> read_snapshot(Nodes& nodes, size_t i, const std::string& name) {
  const auto engine = engine::make_memory_engine({});
  const auto reader = engine::SnapshotReader::open(nodes.fs(i), Nodes::snapshot_dir() + "/" + name);
  EXPECT_TRUE(reader.ok()) << reader.status().to_string();
  EXPECT_TRUE(engine->load(**reader).ok());
  return {Index(std::stoull(name.substr(0, 16), nullptr, 16)), engine->state_hash().value()};
}

// Returns the bytes of a snapshot of the node's present state.
std::string snapshot_bytes(Nodes& nodes, size_t i, GroupId id = kDataGroup) {
  env::testing::FakeFs fs;
  EXPECT_TRUE(fs.create_dirs("dir").ok());
  std::string meta;
  Encoder encoder(meta);
  raft::encode(encoder, *nodes.replica(i, id).snapshot_meta());
  EXPECT_TRUE(engine::save_snapshot(*nodes.replica(i, id).engine().snapshot(), fs, "dir", "file", meta).ok());
  return fs.contents("dir/file");
}

// Extends the log of a group by about a kilobyte.
void grow(Nodes& nodes, size_t through, GroupId id, int i) {
  if (id == kDataGroup) {
    const std::string value(900, static_cast<char>('a' + i % 26));
    ASSERT_TRUE(nodes.put(through, "filler" + std::to_string(i % 8), value).ok());
    return;
  }
  // A command that the controller refuses is in its log, too.
  const api::AddNode too_long{.name = std::string(900, 'n'), .peer_address = "10.0.0.99:7380"};
  ASSERT_EQ(nodes.change(through, too_long).status.code(), ErrorCode::kTooLarge);
}

// Extends the log of a group until no running node holds entries after `victims_last`.
void outrun(Nodes& nodes, size_t through, Index victims_last, GroupId id = kDataGroup) {
  const auto holds = [&] {
    for (size_t i = 0; i < nodes.size(); ++i) {
      if (!nodes.up(i) || !nodes.has_replica(i, id)) continue;
      if (nodes.replica(i, id).core().base_id().index <= victims_last) return true;
    }
    return false;
  };
  for (int i = 0; holds(); ++i) {
    grow(nodes, through, id, i);
    ASSERT_LT(i, 2000) << "the log does not get shorter";
  }
}

// Keeps a node down until it has missed more than the logs of both groups hold. Then starts it, and waits until it has
// restored the state from snapshots.
void restore_from_snapshot(Nodes& nodes, size_t through, size_t victim) {
  constexpr GroupId kGroups[] = {kControlGroup, kDataGroup};
  std::map<GroupId, Index> last;
  for (const GroupId id : kGroups) last[id] = nodes.replica(victim, id).core().last_index();
  nodes.crash(victim);
  for (const GroupId id : kGroups) {
    nodes.until([&] { return nodes.leader(id) != SIZE_MAX; });
    outrun(nodes, through, last[id], id);
  }
  std::set<GroupId> sent;
  nodes.network().set_tap([&](Passing& passing) {
    if (is(passing, PeerMessage::kSnapshotOpen) && passing.to == nodes.address(victim).to_string()) {
      sent.insert(read_fields<node::SnapshotOpen>(passing.body, "a snapshot announcement")->group);
    }
    return Fate::kPass;
  });
  ASSERT_TRUE(nodes.start(victim).ok());
  for (const GroupId id : kGroups) {
    nodes.until([&] { return sent.contains(id) && nodes.status(victim, id).snapshot_index > last[id]; });
  }
  nodes.network().set_tap(nullptr);
  for (const GroupId id : kGroups) nodes.settle(id);
}

// A follower gets a snapshot that ends at the last index of its log, where the log has a different entry. The process
// ends when the snapshot is on disk but the log is not dropped yet. Entries that the follower appends and acknowledges
// later must survive the next start.
TEST(Scenario, a_log_that_ends_at_the_snapshot_with_another_entry_is_dropped_at_the_start) {
  Nodes nodes(25, 3, [](size_t, node::NodeOptions& options) {
    options.snapshot_log_bytes = 200;
    options.log_entries_kept = 0;
  });
  const size_t victim = nodes.wait_leader();
  nodes.settle();
  nodes.isolate(victim);
  const Index before_it = nodes.replica(victim).core().last_index();
  nodes.begin_write(victim, {api::Put{.key = "lost", .value = "1"}});
  nodes.until([&] { return nodes.replica(victim).core().last_index() > before_it; });
  nodes.pass(Millis(100));
  const Index last = nodes.replica(victim).core().last_index();
  nodes.kill(victim);
  // The next leader's first entry has the index of the old leader's lost write.
  const size_t leader = nodes.wait_leader();
  auto& worker = static_cast<node::NodeImpl&>(nodes.node(leader)).workers().owner(kDataGroup);
  nodes.until([&] { return nodes.applied(leader) == last; });
  ASSERT_EQ(nodes.replica(leader).core().last_index(), last);
  nodes.in_turn(leader, [&] { worker.snapshots().take(nodes.replica(leader), [](const auto&) {}); });
  nodes.until([&] { return nodes.replica(leader).core().base_id().index == last; });
  // From the moment when the snapshot is on disk, writes to the log fail.
  const std::vector<std::string> before = nodes.snapshots(victim);
  bool adopted = false;
  nodes.watch([&] { adopted = adopted || nodes.snapshots(victim) != before; });
  nodes.fs(victim).set_fault([&](env::testing::FsOp op, const std::string& path) {
    const bool log = op == env::testing::FsOp::kSync && path.find("/wal/wal-") != std::string::npos;
    return log && adopted ? Status(ErrorCode::kIo, "no sync") : Status();
  });
  nodes.heal();
  ASSERT_TRUE(nodes.start(victim).ok());
  ASSERT_EQ(nodes.replica(victim).core().last_index(), last);
  nodes.until([&] { return !nodes.fatal(victim).ok(); });
  nodes.kill(victim);
  nodes.fs(victim).set_fault(nullptr);
  nodes.watch(nullptr);
  ASSERT_TRUE(nodes.start(victim).ok());
  ASSERT_EQ(nodes.status(victim).snapshot_index, last);
  ASSERT_TRUE(nodes.put(leader, "kept", "1").ok());
  nodes.settle();
  const Index acknowledged = nodes.replica(victim).core().last_index();
  ASSERT_GT(acknowledged, last);
  nodes.crash(leader);
  nodes.kill(victim);
  ASSERT_TRUE(nodes.start(victim).ok());
  EXPECT_GE(nodes.replica(victim).core().last_index(), acknowledged);
  nodes.wait_leader();
  EXPECT_EQ(nodes.get(victim, "kept").value, "1");
}

// --- The content of snapshots ----------------------------------------------------------------------------------------

// A snapshot contains the whole state: data, deadlines, sessions, shards, the controller's state and the membership. A
// snapshot of the restored state has the same bytes.
TEST(Scenario, R61_snapshot_complete) {
  Nodes nodes(21, 3, snapshots_after_20_kb);
  const size_t first = nodes.wait_leader();
  const size_t second = (first + 1) % 3, third = (first + 2) % 3;
  ASSERT_TRUE(nodes.put(first, "forever", "1").ok());
  ASSERT_TRUE(nodes.put(first, "mortal", "1", in(3'600'000)).ok());
  ASSERT_TRUE(nodes.write(first, {api::OpenSession{.client = 7}}).status.ok());
  ASSERT_TRUE(nodes.write(first, {api::Increment{.key = "n", .delta = 1}}, {.client = 7, .sequence = 1}).status.ok());
  const api::ClusterReply added = nodes.change(first, api::AddNode{.name = "learner", .peer_address = "10.0.0.9:7380"});
  ASSERT_TRUE(added.status.ok()) << added.status.to_string();
  Status learns(ErrorCode::kCancelled, "");
  nodes.in_turn(first, [&] {
    nodes.replica(first).writes().change_config(
        {.steps = {{.kind = raft::ConfigStepKind::kAddLearner, .node = added.node}}, .context = {}},
        [&](const Status& status) { learns = status; });
  });
  nodes.until(
      [&] { return learns.ok() && nodes.cluster_state(first)->config->group(kDataGroup)->learners.size() == 1; });
  nodes.settle();
  const WallMillis deadline = nodes.get(first, "mortal").deadline.value();
  const auto expect_alike = [&](size_t a, size_t b) {
    for (const GroupId id : {kControlGroup, kDataGroup}) {
      nodes.settle(id);
      EXPECT_TRUE(snapshot_bytes(nodes, a, id) == snapshot_bytes(nodes, b, id)) << id.value();
    }
  };
  // From the first node to the second, and from the restored state of the second to the third.
  nodes.make_leader(first);
  restore_from_snapshot(nodes, first, second);
  expect_alike(second, first);
  nodes.make_leader(second);
  nodes.make_leader(second, kControlGroup);
  restore_from_snapshot(nodes, second, third);
  expect_alike(third, first);
  // The same after a restart from the node's own disk.
  nodes.crash(third);
  ASSERT_TRUE(nodes.start(third).ok());
  expect_alike(third, first);
  nodes.make_leader(third);
  EXPECT_EQ(nodes.get(third, "forever").value, "1");
  EXPECT_EQ(nodes.get(third, "mortal").deadline, deadline);
  EXPECT_EQ(nodes.status(third).learners.size(), 1u);
  std::set<std::string> names;
  nodes.node(third).admin(0).status([&](const api::NodeStatus& status) {
    for (const api::NodeRecord& record : status.nodes) names.insert(record.name);
  });
  EXPECT_EQ(names, (std::set<std::string>{"learner", "n1", "n2", "n3"}));
}

// The log no longer begins with the first entry, and the snapshot that has the rest is gone. The replica does not start
// with half of the data, and says why. The node's other groups go on.
TEST(Scenario, a_replica_without_its_snapshot_does_not_take_part) {
  Nodes nodes(25, 3, snapshots_after_20_kb);
  const size_t leader = nodes.wait_leader();
  const size_t victim = (leader + 1) % 3;
  outrun(nodes, leader, Index(1));
  nodes.settle();
  nodes.crash(victim, env::testing::CrashPolicy::keep_all());
  const std::vector<std::string> names = nodes.snapshots(victim);
  ASSERT_FALSE(names.empty());
  for (const std::string& name : names) {
    ASSERT_TRUE(nodes.fs(victim).remove(Nodes::snapshot_dir() + "/" + name).ok());
  }
  for (int start = 1; start <= 2; ++start) {
    ASSERT_TRUE(nodes.start(victim).ok());
    nodes.pass(Millis(2'000));
    const Status& why = nodes.replica(victim).halt_reason();
    EXPECT_EQ(why.code(), ErrorCode::kDataLoss) << "start " << start;
    EXPECT_NE(why.message().find("a snapshot is missing or damaged"), std::string::npos) << why.to_string();
    EXPECT_TRUE(nodes.replica(victim, kControlGroup).running());
    EXPECT_TRUE(nodes.put(leader, "k", "v").ok());
    nodes.crash(victim, env::testing::CrashPolicy::keep_all());
  }
}

// A node that has joined knows the members of its groups only from its snapshots. If it cannot read one, it does not
// start; it never starts without members, as if it were new.
TEST(Scenario, R61_a_joined_node_that_cannot_read_its_snapshot_does_not_start) {
  Nodes nodes(23, 3, snapshots_after_20_kb);
  const size_t leader = nodes.wait_leader();
  for (const GroupId id : {kControlGroup, kDataGroup}) {
    outrun(nodes, leader, nodes.replica(leader, id).core().last_index(), id);
  }
  const size_t joined = nodes.join(leader);
  nodes.until([&] { return nodes.status(joined, kControlGroup).voters.size() == 4; });
  const api::ClusterReply replaced =
      nodes.change(leader, api::ReplaceNode{.node = nodes.id((leader + 1) % 3), .by = nodes.id(joined)});
  ASSERT_TRUE(replaced.status.ok()) << replaced.status.to_string();
  nodes.wait_plan_done(leader, replaced.plan);
  nodes.crash((leader + 1) % 3);
  const auto is_member = [&] {
    return nodes.status(joined, kControlGroup).voters.size() == 3 && nodes.status(joined).voters.size() == 3;
  };
  nodes.until(is_member);
  for (const GroupId id : {kControlGroup, kDataGroup}) {
    outrun(nodes, leader, nodes.replica(leader, id).core().last_index(), id);
  }
  nodes.settle();
  nodes.settle(kControlGroup);
  size_t refused = 0;
  for (const FsOp op : {FsOp::kOpen, FsOp::kRead}) {
    for (uint64_t nth = 1; nth <= 16; ++nth) {
      nodes.crash(joined, env::testing::CrashPolicy::keep_all());
      nodes.fs(joined).fail_once(op, nth, ErrorCode::kIo, ".snap");
      if (!nodes.start(joined).ok()) {
        ++refused;
      } else {
        EXPECT_TRUE(is_member()) << "operation " << nth;
      }
      nodes.fs(joined).set_fault(nullptr);
    }
  }
  EXPECT_GE(refused, 4u);
  nodes.crash(joined);
  ASSERT_TRUE(nodes.start(joined).ok());
  nodes.settle();
}

TEST(Scenario, a_joined_node_with_tables_but_without_its_snapshot_says_so) {
  const testing::ExpectProbe reached("a replica has lost its members with its snapshot");
  Nodes nodes(23, 3, [](size_t i, node::NodeOptions& options) {
    snapshots_after_20_kb(i, options);
    if (i == 3) options.engine = node::EngineKind::kRocksDb;
  });
  const size_t leader = nodes.wait_leader();
  outrun(nodes, leader, nodes.replica(leader).core().last_index());
  const size_t joined = nodes.join(leader);
  const api::ReplaceNode replace{.node = nodes.id((leader + 1) % 3), .by = nodes.id(joined)};
  ASSERT_TRUE(nodes.change(leader, replace).status.ok());
  nodes.until([&] { return nodes.has_replica(joined) && nodes.replica(joined).core().applied_index() > Index(0); });
  nodes.isolate(joined);
  nodes.pass(Millis(5'000));
  nodes.crash(joined, CrashPolicy::keep_all());
  for (const std::string& name : nodes.snapshots(joined))
    ASSERT_TRUE(nodes.fs(joined).remove(Nodes::snapshot_dir() + "/" + name).ok());
  ASSERT_TRUE(nodes.start(joined).ok());
  EXPECT_EQ(nodes.replica(joined).halt_reason().code(), ErrorCode::kDataLoss);
}

// A retry reaches a leader that never saw the first attempt, only a snapshot from after it.
TEST(Scenario, D02_retry_after_snapshot_restore) {
  Nodes nodes(22, 3, snapshots_after_20_kb);
  const size_t first = nodes.wait_leader();
  const size_t victim = (first + 1) % 3;
  ASSERT_TRUE(nodes.write(first, {api::OpenSession{.client = 7}}).status.ok());
  nodes.settle();
  const std::vector<api::Command> increment = {api::Increment{.key = "n", .delta = 1}};
  nodes.isolate(victim);
  const api::WriteReply once = nodes.write(first, increment, {.client = 7, .sequence = 1});
  ASSERT_EQ(once.results.at(0).integer, 1);
  nodes.heal();
  // The victim must not get the entry itself before it falls behind.
  ASSERT_LT(nodes.replica(victim).core().last_index(), once.position.index);
  restore_from_snapshot(nodes, first, victim);
  nodes.make_leader(victim);
  const api::WriteReply again = nodes.write(victim, increment, {.client = 7, .sequence = 1});
  EXPECT_EQ(again.results.at(0).integer, 1);
  EXPECT_EQ(again.position.index, once.position.index);
  EXPECT_EQ(nodes.get(victim, "n").value, "1");
  EXPECT_EQ(nodes.write(victim, increment, {.client = 7, .sequence = 2}).results.at(0).integer, 2);
}

// --- Making snapshots ------------------------------------------------------------------------------------------------

// Entries are applied while snapshots are made, written and sent; each file has the state at its index.
TEST(Scenario, R68_snapshot_vs_apply) {
  Nodes nodes(23, 3, [](size_t, node::NodeOptions& options) { options.snapshot_log_bytes = 6'000; });
  const Oracle oracle(nodes);
  nodes.wait_leader();
  std::set<std::string> checked;
  uint64_t number = 0;
  while (checked.size() < 30) {
    std::vector<Pending<api::WriteReply>> writes;
    for (int i = 0; i < 20; ++i) {
      const std::string key = "k" + std::to_string(++number % 16);
      const std::string value(200, static_cast<char>('a' + number % 26));
      writes.push_back(nodes.begin_write(
          number % 3, {api::Put{.key = key, .value = value}, api::Increment{.key = "n", .delta = 1}}));
    }
    nodes.until([&] { return writes.back()->has_value(); });
    for (size_t i = 0; i < 3; ++i) {
      for (const std::string& name : nodes.snapshots(i)) {
        if (!checked.insert(std::to_string(i) + name).second) continue;
        const auto [index, state] = read_snapshot(nodes, i, name);
        ASSERT_EQ(state, oracle.at(index)) << name << " of node " << i;
      }
    }
    ASSERT_LT(number, 20'000u);
  }
}

// --- Sending snapshots -----------------------------------------------------------------------------------------------

class SnapshotTravel : public ::testing::Test {
 protected:
  // A state of several chunks, and a node that needs it.
  void SetUp() override {
    leader = nodes.wait_leader();
    victim = (leader + 1) % 3;
    nodes.settle();
    last = nodes.replica(victim).core().last_index();
    nodes.crash(victim);
    const std::string value(400'000, 'v');
    for (int i = 0; i < 8; ++i) ASSERT_TRUE(nodes.put(leader, "big" + std::to_string(i), value).ok());
    outrun(nodes, leader, nodes.replica(leader).core().last_index());
  }
  // Whether it goes to the victim. For messages about snapshots, which begin with their group: of the data group.
  bool to_victim(const Passing& passing) const {
    return passing.to == nodes.address(victim).to_string() && Decoder(passing.body).id<GroupId>() == kDataGroup;
  }
  void arrives() {
    ASSERT_TRUE(nodes.start(victim).ok());
    nodes.until([&] { return nodes.status(victim).snapshot_index > last; }, Millis(120'000));
    nodes.settle();
    EXPECT_EQ(nodes.hash(victim), nodes.hash(leader));
    const std::vector<std::string> names = nodes.fs(victim).list(Nodes::snapshot_dir()).value();
    for (const std::string& name : names) {
      EXPECT_TRUE(name.ends_with(".snap")) << name << " was left over";
    }
  }

  Nodes nodes{24, 3, [](size_t, node::NodeOptions& options) { options.snapshot_log_bytes = 1'000'000; }};
  size_t leader = 0;
  size_t victim = 0;
  Index last;
};

// The connection breaks in the middle, and chunks are lost, repeated or reordered: the transfer continues from the last
// good chunk.
TEST_F(SnapshotTravel, R65_snapshot_chunks_lost_dup_reordered) {
  uint64_t chunks = 0;
  std::string second;
  std::vector<std::optional<uint64_t>> begins;  // the offset at which each announcement continued
  nodes.network().set_tap([&](Passing& passing) {
    if (!to_victim(passing)) return Fate::kPass;
    if (is(passing, PeerMessage::kSnapshotOpen)) begins.emplace_back();
    if (!is(passing, PeerMessage::kSnapshotChunk)) return Fate::kPass;
    ++chunks;
    if (!begins.back()) begins.back() = read_fields<node::SnapshotChunk>(passing.body, "a snapshot chunk")->offset;
    switch (chunks) {
      case 2:
        second = passing.body;
        return Fate::kPass;
      case 3:  // the second chunk again instead of the third, which is lost
        passing.body = second;
        return Fate::kPass;
      case 9:
        return Fate::kHold;
      case 15:
        return Fate::kReset;
      default:
        return Fate::kPass;
    }
  });
  arrives();
  ASSERT_GE(begins.size(), 4u) << "announced again after each of the three";
  for (size_t i = 1; i < begins.size(); ++i) EXPECT_GT(begins[i], begins[i - 1]) << "but not sent from the beginning";
}

// A chunk has wrong content with a correct checksum: nothing of the file is used, and it is sent again.
TEST_F(SnapshotTravel, R65_a_wrong_chunk_is_found_before_anything_is_loaded) {
  uint64_t wrong = 0;
  nodes.network().set_tap([&](Passing& passing) {
    if (!to_victim(passing) || !is(passing, PeerMessage::kSnapshotChunk) || wrong == 3) return Fate::kPass;
    if (read_fields<node::SnapshotChunk>(passing.body, "a snapshot chunk")->offset != 256_KiB) return Fate::kPass;
    ++wrong;
    passing.body[passing.body.size() / 2] ^= 1;
    return Fate::kPass;
  });
  nodes.watch([&] {
    if (nodes.up(victim) && wrong < 3) {
      ASSERT_LE(nodes.applied(victim), last);
    }
  });
  arrives();
  EXPECT_EQ(wrong, 3u);
}

// All bytes have arrived, but the offer had an old term: it is repeated with the next announcement.
TEST_F(SnapshotTravel, an_offer_that_was_not_heard_is_made_again) {
  bool late = false;
  nodes.network().set_tap([&](Passing& passing) {
    if (late || !to_victim(passing) || !is(passing, PeerMessage::kSnapshotOpen)) return Fate::kPass;
    late = true;
    node::SnapshotOpen open = *read_fields<node::SnapshotOpen>(passing.body, "a snapshot announcement");
    open.term = Term(0);
    passing.body = write_fields(open);
    return Fate::kPass;
  });
  arrives();
  EXPECT_TRUE(late);
}

// The disk of either side fails: the transfer is tried again with growing pauses, and no files are left behind.
TEST_F(SnapshotTravel, R69_snapshot_send_failure) {
  uint64_t attempts = 0;
  std::vector<MonoTime> opened;
  nodes.network().set_tap([&](Passing& passing) {
    if (to_victim(passing) && is(passing, PeerMessage::kSnapshotOpen)) opened.push_back(nodes.world().now());
    return Fate::kPass;
  });
  // The disk of the destination is full while the file grows.
  nodes.fs(victim).set_fault([&](FsOp op, const std::string& path) {
    if (op != FsOp::kWrite || !path.ends_with(".incoming")) return Status();
    ++attempts;
    return Status(ErrorCode::kNoSpace, "injected");
  });
  ASSERT_TRUE(nodes.start(victim).ok());
  nodes.pass(Millis(10'000));
  EXPECT_GE(attempts, 3u);
  ASSERT_GE(opened.size(), 3u);
  EXPECT_LE(opened.size(), 12u) << "pauses must grow";
  EXPECT_GT(opened.back() - opened[opened.size() - 2], 4 * (opened[1] - opened[0]));
  EXPECT_LE(nodes.applied(victim), last);
  nodes.fs(victim).set_fault(nullptr);
  nodes.watch(nullptr);
  // The sender cannot read its file in the middle.
  nodes.crash(victim);
  uint64_t reads = 0;
  nodes.fs(leader).set_fault([&](FsOp op, const std::string& path) {
    const bool fails = op == FsOp::kRead && path.ends_with(".snap") && ++reads % 40 == 0 && reads < 200;
    return fails ? Status(ErrorCode::kIo, "injected") : Status();
  });
  arrives();
}

// --- Installing snapshots --------------------------------------------------------------------------------------------

struct Tally {
  uint64_t cuts = 0, old_states = 0, new_states = 0;
};

// `over` is set if the installation has fewer operations than `operations`.
void cut_while_installing(uint64_t seed, uint64_t operations, Tally& tally, bool& over) {
  Nodes nodes(seed, 3, snapshots_after_20_kb);
  const Oracle oracle(nodes);
  const size_t leader = nodes.wait_leader();
  const size_t victim = (leader + 1) % 3;
  // The victim already has a snapshot of its own.
  outrun(nodes, leader, Index(1));
  nodes.settle();
  nodes.until([&] { return !nodes.snapshots(victim).empty(); });
  const Index last = nodes.replica(victim).core().last_index();
  nodes.crash(victim);
  outrun(nodes, leader, last);
  nodes.settle();
  // Nothing more is written, so that the same number of operations always means the same point.
  bool announced = false;
  nodes.network().set_tap([&](Passing& passing) {
    if (!announced && is(passing, PeerMessage::kSnapshotOpen)) {
      announced = true;
      nodes.fs(victim).stop_after(operations);
    }
    return Fate::kPass;
  });
  ASSERT_TRUE(nodes.start(victim).ok());
  nodes.until([&] { return nodes.fs(victim).stopped() || nodes.status(victim).snapshot_index > last; });
  if (!nodes.fs(victim).stopped()) {
    nodes.pass(Millis(200));
    if (!nodes.fs(victim).stopped()) {
      over = true;
      return;
    }  // the installation ends before the power is cut
  }
  nodes.pass(Millis(100));
  nodes.network().set_tap(nullptr);
  ++tally.cuts;
  nodes.crash(victim, CrashPolicy::random(operations));
  nodes.isolate(victim);
  const Status started = nodes.start(victim);
  ASSERT_TRUE(started.ok()) << "after " << operations << " operations: " << started.to_string();
  ASSERT_TRUE(nodes.replica(victim).halt_reason().ok()) << operations;
  const Index found = nodes.applied(victim);
  ASSERT_EQ(nodes.hash(victim), oracle.at(found)) << "after " << operations << " operations, at " << found.value();
  ++(found <= last ? tally.old_states : tally.new_states);
  nodes.heal();
  nodes.settle();
  ASSERT_EQ(nodes.hash(victim), nodes.hash(leader)) << operations;
}

// The name of an installed snapshot could not be made durable, and the process ended because of that. The next process
// sees the name, and must make it durable itself before it shortens the log.
TEST(Scenario, R63_a_name_is_made_durable_by_the_next_process) {
  Nodes nodes(28, 3, snapshots_after_20_kb);
  const size_t leader = nodes.wait_leader();
  const size_t victim = (leader + 1) % 3;
  nodes.settle();
  const Index last = nodes.replica(victim).core().last_index();
  nodes.crash(victim);
  outrun(nodes, leader, last);
  nodes.network().set_tap([&](Passing& passing) {
    if (is(passing, PeerMessage::kSnapshotOpen)) {
      nodes.fs(victim).fail_once(FsOp::kSyncDir, 1, ErrorCode::kIo, Nodes::snapshot_dir());
    }
    return Fate::kPass;
  });
  ASSERT_TRUE(nodes.start(victim).ok());
  nodes.until([&] { return !nodes.replica(victim).halt_reason().ok(); });
  nodes.network().set_tap(nullptr);
  nodes.kill(victim);
  nodes.isolate(victim);
  ASSERT_TRUE(nodes.start(victim).ok());
  EXPECT_GT(nodes.applied(victim), last);
  nodes.pass(Millis(100));
  nodes.crash(victim);
  const Status started = nodes.start(victim);
  ASSERT_TRUE(started.ok()) << started.to_string();
  nodes.heal();
  nodes.settle();
}

// The power is cut at every single disk operation during the installation of a snapshot. The next start finds the state
// at one index, and catches up from there.
TEST(Scenario, R63_snapshot_install_crash) {
  Tally tally;
  for (const uint64_t seed : {uint64_t{25}, uint64_t{3025}, uint64_t{10025}}) {
    SCOPED_TRACE(seed);
    bool over = false;
    for (uint64_t operations = 1; !over && !HasFailure(); ++operations) {
      ASSERT_LT(operations, 400u);
      cut_while_installing(seed, operations, tally, over);
    }
  }
  EXPECT_GT(tally.cuts, 15u);
  EXPECT_GT(tally.old_states, 0u);
  EXPECT_GT(tally.new_states, 0u);
}

// --- Snapshots under way ---------------------------------------------------------------------------------------------

// 16 MiB in large values, while `victim` is away. Nobody has the entries that it lacks.
void write_much_without(Nodes& nodes, size_t through, size_t victim) {
  const Index last = nodes.replica(victim).core().last_index();
  nodes.crash(victim);
  const auto holds = [&](size_t i) { return i != victim && nodes.replica(i).core().base_id().index <= last; };
  for (size_t i = 0; i < 64 || holds(0) || holds(1) || holds(2); ++i) {
    ASSERT_TRUE(nodes.put(through, "k" + std::to_string(i % 64), std::string(256_KiB, 'v')).ok());
    nodes.pass(Millis(50));
    ASSERT_LT(i, 400u) << "the log does not get shorter";
  }
}

void snapshots_after_4_mib(size_t, node::NodeOptions& options) { options.snapshot_log_bytes = 4_MiB; }

// A loop that reads a whole snapshot sends no heartbeats meanwhile. So a turn reads a few chunks to send, and no more.
TEST(Scenario, whole_snapshots_are_read_in_the_background) {
  Nodes nodes(26, 3, snapshots_after_4_mib);
  const size_t leader = nodes.wait_leader();
  const size_t victim = (leader + 1) % 3;
  write_much_without(nodes, leader, victim);
  ASSERT_TRUE(nodes.start(victim).ok());
  const Index before = nodes.status(victim).snapshot_index;
  size_t background = 0, turn = 0, longest_turn = 0;
  for (size_t i = 0; i < nodes.size(); ++i) {
    nodes.fs(i).set_fault([&, i](FsOp op, const std::string& path) {
      if (op == FsOp::kRead && path.starts_with(Nodes::snapshot_dir())) ++(nodes.in_background(i) ? background : turn);
      return Status();
    });
  }
  nodes.watch([&] { longest_turn = std::max(longest_turn, std::exchange(turn, 0)); });
  nodes.until([&] { return nodes.status(victim).snapshot_index > before && !nodes.replica(victim).install(); });
  nodes.watch(nullptr);
  EXPECT_GE(nodes.replica(victim).writes().outcomes().forgotten_through(), nodes.status(victim).snapshot_index)
      << "the snapshot does not tell what became of each write";
  EXPECT_GT(background, 3u * 16) << "verified by the sender and by the receiver, then loaded";
  EXPECT_LE(longest_turn, 4u);
}

// A large state is not saved again after each bit of new log.
TEST(Scenario, the_log_grows_with_the_state) {
  Nodes nodes(28, 1, snapshots_after_20_kb);
  const size_t only = nodes.wait_leader();
  const auto snapshots_during = [&](int writes) {
    std::set<Index> seen;
    for (int i = 0; i < writes; ++i) {
      EXPECT_TRUE(nodes.put(only, "k" + std::to_string(i % 400), std::string(1'000, 'v')).ok());
      nodes.pass(Millis(5));  // so the count does not depend on how many writes one snapshot lasts
      seen.insert(nodes.status(only).snapshot_index);
    }
    return seen.size() - 1;
  };
  EXPECT_GE(snapshots_during(400), 4u);
  // 400 kB of state: a snapshot after every 200 kB of log.
  const size_t later = snapshots_during(1'000);
  EXPECT_GE(later, 3u);
  EXPECT_LE(later, 7u);
  // The log must not take the space that the next snapshot needs.
  const auto free_bytes = [&](uint64_t bytes) {
    nodes.fs(only).set_free_bytes(bytes);
    nodes.fs(only).report_free_bytes(bytes);  // also after the node has dropped its older snapshot
    nodes.kill(only);
    ASSERT_TRUE(nodes.start(only).ok());
    nodes.wait_leader();
  };
  free_bytes(700'000);
  EXPECT_GE(snapshots_during(50), 2u);
  free_bytes(100'000'000);
  EXPECT_LE(snapshots_during(50), 1u);
}

// A node gets a snapshot, moves to another address, and needs a snapshot again.
TEST(Scenario, snapshots_follow_a_node_to_its_new_address) {
  Nodes nodes(27, 3, snapshots_after_4_mib);
  const size_t leader = nodes.wait_leader();
  const size_t victim = (leader + 1) % 3;
  for (int i = 0; i < 2; ++i) {
    write_much_without(nodes, leader, victim);
    if (i == 1) nodes.set_address(victim, {.host = "10.0.0.30", .port = 7380});
    ASSERT_TRUE(nodes.start(victim).ok());
    const Index before = nodes.status(victim).snapshot_index;
    nodes.until([&] { return nodes.status(victim).snapshot_index > before && !nodes.replica(victim).install(); });
  }
}

// The controller wants a node to lead that has been away. While the node installs its snapshot it could not carry out
// any write, so it waits, and clients notice nothing.
TEST(Scenario, who_installs_a_snapshot_does_not_ask_for_the_leadership) {
  Nodes nodes(27, 3, snapshots_after_4_mib);
  const auto leads_as_chosen = [&](size_t asked) {
    return nodes.id(nodes.wait_leader()) == nodes.cluster_state(asked)->config->group(kDataGroup)->leader;
  };
  nodes.until([&] { return leads_as_chosen(0); });
  const size_t victim = nodes.leader();
  const size_t other = (victim + 1) % 3;
  write_much_without(nodes, other, victim);
  ASSERT_TRUE(nodes.start(victim).ok());
  nodes.slow_background(victim, 1'000);  // up to 40 seconds
  nodes.until([&] { return nodes.replica(victim).install().has_value(); }, Millis(100'000));
  size_t writes = 0;
  for (; nodes.replica(victim).install().has_value(); ++writes) {
    const MonoTime began = nodes.world().now();
    ASSERT_TRUE(nodes.put(other, "k", "v").ok());
    ASSERT_LT(nodes.world().now() - began, Millis(500)) << "after " << writes;
    nodes.pass(Millis(10));
  }
  EXPECT_GT(writes, 600u) << "the node could have asked for it";
  nodes.until([&] { return leads_as_chosen(other); });
  EXPECT_EQ(nodes.leader(), victim);
}

}  // namespace
}  // namespace flux::sim
