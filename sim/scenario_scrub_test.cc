// Goal: a scrub finds a replica whose state or files have gone wrong, and the replica is right again afterwards.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include "backup_scenario.h"
#include "base/testing/expect_probe.h"
#include "base/testing/seeds.h"
#include "scenario_standbys.h"

namespace flux::sim {
namespace {

void save(Nodes& nodes, size_t i, GroupId group = kDataGroup) {
  bool saved = false;
  nodes.in_turn(i, [&] {
    node::Worker& worker = static_cast<node::NodeImpl&>(nodes.node(i)).workers().at(0);
    worker.snapshots().take(nodes.replica(i, group), [&](const auto& file) { saved = file.ok(); });
  });
  nodes.until([&] { return saved; });
}

// Changes the state behind the log's back, as a bug would. The snapshot makes the change survive a restart.
void spoil(Nodes& nodes, size_t i, GroupId group = kDataGroup) {
  engine::Batch batch;
  batch.put(engine::Family::kMeta, "spoiled", fmt::format("{}", i));
  EXPECT_TRUE(nodes.replica(i, group).engine().write(std::move(batch)).ok());
  save(nodes, i, group);
}

api::ScrubRecord record_at(Nodes& nodes, size_t i, GroupId group = kDataGroup) {
  const auto& scrubs = nodes.cluster_state(i)->upkeep->scrubs;
  return scrubs.contains(group) ? scrubs.at(group) : api::ScrubRecord();
}

api::ScrubRecord scrub(Nodes& nodes, size_t through, GroupId group = kDataGroup) {
  const Index before = record_at(nodes, through, group).index;
  EXPECT_EQ(nodes.change(through, api::RequestScrub{group}).status.to_string(), "ok");
  nodes.until([&] { return record_at(nodes, through, group).index > before; });
  return record_at(nodes, through, group);
}

class Scrubbed : public Nodes {
 public:
  explicit Scrubbed(uint64_t seed, size_t count = 3)
      : Nodes(seed, count, [](size_t, node::NodeOptions& options) { options.snapshot_chunk_bytes = 512; }) {
    for (int i = 0; i < 30; ++i) EXPECT_TRUE(put(0, fmt::format("k{}", i), std::string(100, 'v')).ok());
    settle();
  }

  // Expects that all replicas are right, also after a power cut.
  void expect_repaired(size_t through, GroupId group = kDataGroup) {
    until([&] { return record_at(*this, through, group).wrong.empty(); });
    for (const bool after_crash : {false, true}) {
      for (size_t i = 0; after_crash && i < size(); ++i) crash(i);
      for (size_t i = 0; after_crash && i < size(); ++i) ASSERT_EQ(start(i).to_string(), "ok");
      wait_leader(kControlGroup);
      EXPECT_TRUE(put(through, "after", "repair").ok());
      settle(group);
      for (size_t i = 0; i < size(); ++i) {
        EXPECT_EQ(status(i, group).halted, "");
        EXPECT_EQ(hash(i, group), hash(through, group)) << i;
        engine::PinnedValue value;
        const bool is_spoiled = *replica(i, group).engine().get(engine::Family::kMeta, "spoiled", value);
        EXPECT_TRUE(!is_spoiled || value.view() == fmt::format("{}", through)) << i;
      }
    }
  }
};

TEST(Scrub, EqualReplicasAgreeAndAMissingOneIsNoMismatch) {
  Scrubbed nodes(1);
  const std::string large(200_KiB, 'x');  // several slices
  for (int i = 0; i < 25; ++i) ASSERT_TRUE(nodes.put(0, fmt::format("large{}", i), large).ok());
  save(nodes, 1);
  api::ScrubRecord record = scrub(nodes, 0);
  EXPECT_EQ(record.hashes.size(), 3U);
  EXPECT_EQ(record.trusted, nodes.hash(0));
  EXPECT_TRUE(record.damage.empty());
  nodes.crash(2);
  nodes.pass(Millis(3'000));
  record = scrub(nodes, 0);
  EXPECT_EQ(record.hashes.size(), 2U);
  EXPECT_TRUE(record.trusted && record.wrong.empty());
}

TEST(Scrub, EveryGroupIsComparedWhenItIsDue) {
  Scrubbed nodes(2);
  ASSERT_TRUE(nodes.change(0, api::SetScrub{60'000}).status.ok());
  nodes.pass(Millis(50'000));
  EXPECT_EQ(record_at(nodes, 0).index, Index());
  nodes.until([&] { return record_at(nodes, 0).trusted && record_at(nodes, 0, kControlGroup).trusted; });
  const Index first = record_at(nodes, 0).index;
  nodes.pass(Millis(50'000));
  EXPECT_EQ(record_at(nodes, 0).index, first);
  nodes.until([&] { return record_at(nodes, 0).index > first; });
  ASSERT_TRUE(nodes.change(0, api::SetScrub{0}).status.ok());
  const Index last = record_at(nodes, 0).index;
  nodes.pass(Millis(130'000));
  EXPECT_EQ(record_at(nodes, 0).index, last);
}

TEST(Scrub, OneOfTwoVotersIsRepairedAlthoughTheOtherRestartsMeanwhile) {
  Scrubbed nodes(31, 2);
  nodes.make_leader(0);
  spoil(nodes, 1);
  ASSERT_FALSE(scrub(nodes, 0).trusted);
  ASSERT_TRUE(nodes.change(0, api::TrustReplica{.group = kDataGroup, .node = nodes.id(0)}).status.ok());
  nodes.until([&] { return !nodes.replica(1).running(); });
  nodes.crash(0);
  ASSERT_EQ(nodes.start(0).to_string(), "ok");
  nodes.until([&] { return record_at(nodes, 0).repairs == 1; });
  nodes.expect_repaired(0);
}

TEST(Scrub, AFollowerThatDiffersIsRepairedAndKeepsEvidence) {
  Scrubbed nodes(3);
  nodes.make_leader(0);
  spoil(nodes, 2);
  const api::ScrubRecord record = scrub(nodes, 0);
  EXPECT_EQ(record.wrong, std::set{nodes.id(2)});
  nodes.expect_repaired(0);
  EXPECT_TRUE(*nodes.fs(2).exists(fmt::format("/data/diverged/group-1-{}.snap", record.index)));
  EXPECT_EQ(nodes.snapshots(2).size(), 1U);
  // The restart has replayed the verdict, which must not stop the replica again.
  nodes.pass(Millis(3'000));
  EXPECT_EQ(nodes.replica(2).starts(), 1U);
  EXPECT_EQ(record_at(nodes, 0).repairs, 1U);
}

TEST(Scrub, B26_leader_differs_and_sends_no_snapshot) {
  Scrubbed nodes(4, 5);
  nodes.make_leader(1, kControlGroup);
  nodes.make_leader(0);
  nodes.crash(4);
  nodes.pass(Millis(5'000));
  const std::string value(100_KiB, 'm');
  for (int i = 0; i < 30; ++i) ASSERT_TRUE(nodes.put(0, fmt::format("k{}", i), value).ok());
  spoil(nodes, 0);
  // The leader learns the verdict only when it has begun a transfer to the node that returns.
  size_t chunks = 0, chunks_after_stop = 0;
  nodes.network().set_tap([&](Passing& passing) {
    if (passing.type == static_cast<uint8_t>(node::PeerMessage::kSnapshotChunk) && passing.from == nodes.host_id(0)) {
      ++(nodes.replica(0).running() ? chunks : chunks_after_stop);
    }
    GroupId group;
    const bool is_of_controller = raft_message(passing, group) && group == kControlGroup;
    return is_of_controller && passing.to == nodes.address(0).to_string() && chunks == 0 ? Fate::kDrop : Fate::kPass;
  });
  EXPECT_EQ(scrub(nodes, 1).wrong, std::set{nodes.id(0)});
  ASSERT_TRUE(nodes.start(4).ok());
  nodes.until([&] { return !nodes.replica(0).running(); });
  EXPECT_TRUE(nodes.get(0, "k0").value == value) << "another node answers";
  nodes.until([&] { return record_at(nodes, 1).wrong.empty(); });
  EXPECT_GT(chunks, 0U);
  EXPECT_LT(chunks, 30 * value.size() / 512) << "the transfer was not cut short";
  EXPECT_EQ(chunks_after_stop, 0U);
  nodes.network().set_tap(nullptr);
  nodes.expect_repaired(1);
}

TEST(Scrub, TheControllersOwnLeaderIsRepaired) {
  Scrubbed nodes(5);
  nodes.make_leader(2, kControlGroup);
  spoil(nodes, 2, kControlGroup);
  EXPECT_EQ(scrub(nodes, 0, kControlGroup).wrong, std::set{nodes.id(2)});
  nodes.expect_repaired(0, kControlGroup);
}

TEST(Scrub, WithoutAMajorityNothingStopsUntilAnOperatorDecides) {
  for (const size_t size : {2U, 3U}) {
    for (const GroupId group : {kDataGroup, kControlGroup}) {
      Scrubbed nodes(6, size);
      nodes.make_leader(1, group);
      for (size_t i = 0; i < size; ++i) spoil(nodes, i, group);
      EXPECT_FALSE(scrub(nodes, 0, group).trusted);
      nodes.pass(Millis(3'000));
      for (size_t i = 0; i < size; ++i) EXPECT_TRUE(nodes.replica(i, group).running());
      ASSERT_TRUE(nodes.change(0, api::TrustReplica{.group = group, .node = nodes.id(0)}).status.ok());
      nodes.expect_repaired(0, group);
      EXPECT_EQ(record_at(nodes, 0, group).repairs, size - 1);
    }
  }
}

TEST(Scrub, AWrongReplicaIsRepairedOnceAnOperatorHasDecidedBetweenTheOthers) {
  for (const GroupId group : {kDataGroup, kControlGroup}) {
    Scrubbed nodes(7);
    nodes.make_leader(0, kControlGroup);
    nodes.make_leader(0);
    spoil(nodes, 2, group);
    const std::set<NodeId> wrong = scrub(nodes, 0, group).wrong;
    nodes.crash(2);
    spoil(nodes, 1, group);
    nodes.pass(Millis(3'000));
    const api::ScrubRecord record = scrub(nodes, 0, group);
    ASSERT_FALSE(record.trusted);
    ASSERT_TRUE(record.wrong == wrong && wrong.size() == 1);
    ASSERT_EQ(nodes.start(2).to_string(), "ok");
    nodes.pass(Millis(3'000));
    ASSERT_TRUE(nodes.change(0, api::TrustReplica{.group = group, .node = nodes.id(0)}).status.ok());
    nodes.expect_repaired(0, group);
  }
}

TEST(Scrub, ACrashAtAnyStepEndsInARepairUnderWrites) {
  for (uint64_t seed = 1; seed <= testing::seeds(60); ++seed) {
    SCOPED_TRACE(seed);
    Rng rng(seed);
    Scrubbed nodes(seed);
    const GroupId group = seed % 3 == 0 ? kControlGroup : kDataGroup;
    nodes.make_leader(rng.below(3), group);
    spoil(nodes, 2, group);
    int64_t sent = 0, acknowledged = 0;
    bool is_writing = true, has_ended = false;
    std::function<void()> write = [&] {
      has_ended = !is_writing;
      if (has_ended) return;
      ++sent;
      const api::Command commands[] = {api::Increment{.key = "count", .delta = 1}};
      nodes.node(0).kv(0).write({.commands = commands}, [&](const api::WriteReply& reply) {
        acknowledged += reply.status.ok() ? 1 : 0;
        nodes.loop(0).call_after(Millis(5), write);
      });
    };
    nodes.in_turn(0, write);
    scrub(nodes, 0, group);
    nodes.until([&] { return !nodes.replica(2, group).running(); });
    nodes.pass(Millis(static_cast<int64_t>(rng.below(seed % 2 == 0 ? 400 : 1'500))));
    const size_t victim = rng.chance(0.7) ? 2 : 1;
    rng.chance(0.5) ? nodes.crash(victim) : nodes.kill(victim);
    ASSERT_EQ(nodes.start(victim).to_string(), "ok");
    nodes.until([&] { return record_at(nodes, 0, group).wrong.empty(); });
    is_writing = false;
    nodes.until([&] { return has_ended; });
    nodes.expect_repaired(0, group);
    const int64_t count = std::stoll(nodes.get(2, "count").value.value_or("0"));
    EXPECT_TRUE(acknowledged <= count && count <= sent) << acknowledged << " " << count << " " << sent;
    if (HasFailure()) return;
  }
}

void flip_text_in(env::Fs& fs, const std::string& dir, std::string_view text) {
  const std::vector<std::string> names = *fs.list(dir);
  for (const std::string& name : names) {
    const std::unique_ptr<env::File> file = *fs.open(dir + "/" + name, env::OpenMode::kReadWrite);
    const size_t at = file->read_at(0, *file->size())->find(text);
    if (at == std::string::npos) continue;
    ASSERT_TRUE(file->write_at(at, "?").ok());
    ASSERT_TRUE(file->sync().ok());
    return;
  }
  FAIL() << "no file has the text";
}

TEST(Scrub, DamagedFilesAreReportedAndReplaced) {
  for (const std::string& dir : {Nodes::snapshot_dir(), std::string("/data/wal")}) {
    SCOPED_TRACE(dir);
    Scrubbed nodes(7);
    ASSERT_TRUE(nodes.put(0, "rots", "this value rots").ok());
    nodes.settle();
    if (dir == Nodes::snapshot_dir()) save(nodes, 2);
    ASSERT_TRUE(nodes.put(0, "later", "value").ok());
    nodes.pass(Millis(500));
    flip_text_in(nodes.fs(2), dir, "this value rots");
    const api::ScrubRecord record = scrub(nodes, 0);
    EXPECT_EQ(record.damage.size(), 1U);
    EXPECT_TRUE(record.damage.contains(nodes.id(2)) && record.wrong.empty());
    nodes.pass(Millis(1'000));
    EXPECT_TRUE(scrub(nodes, 0).damage.empty());
    nodes.expect_repaired(0);
    EXPECT_EQ(nodes.status(2, kControlGroup).halted, "");
  }
}

TEST(Scrub, AFieldOfALargeHashThatDiffersIsFound) {
  Scrubbed nodes(8);
  std::string pairs;
  for (int i = 0; i < 1'000; ++i) Encoder(pairs).bytes(std::to_string(i)), Encoder(pairs).bytes("v");
  ASSERT_TRUE(nodes.write(0, {api::HashPut{.key = "large", .pairs = pairs}}).status.ok());
  nodes.settle();
  engine::Batch batch;
  {
    const auto part = nodes.replica(2).engine().iterate(engine::Family::kParts, "", "");
    ASSERT_TRUE(part->valid());
    batch.put(engine::Family::kParts, part->key(), std::string(part->value()) + "x");
  }
  ASSERT_TRUE(nodes.replica(2).engine().write(std::move(batch)).ok());
  EXPECT_EQ(scrub(nodes, 0).wrong, std::set{nodes.id(2)});
  nodes.expect_repaired(0);
}

TEST(Scrub, ARepairDoesNotStopASurvivorsControllerDuringAFailover) {
  const testing::ExpectProbe reached("a repair waits for a recovery");
  Sites sites(1, {.voters = 3, .standbys = 2});
  spoil(sites, 3, kControlGroup);
  ASSERT_TRUE(sites.change(0, api::RequestScrub{kControlGroup}).status.ok());
  ASSERT_TRUE(sites.until([&] { return !record_at(sites, 3, kControlGroup).wrong.empty(); }));
  sites.lose_first_site();
  sites.pass(Millis(20'000));
  ASSERT_EQ(outcome(sites.fail_over({3}, Loss::kAccepted)), "serves");
  EXPECT_TRUE(sites.put(3, "k", "v").ok());
}

TEST(Scrub, TheLastVoterServesAlthoughADisasterHasTakenAllSourcesOfItsRepair) {
  const testing::ExpectProbe reached("a last voter has no source for its repair");
  for (const GroupId group : {kDataGroup, kControlGroup}) {
    SCOPED_TRACE(group.value());
    Scrubbed nodes(8);
    nodes.make_leader(0, kControlGroup);
    spoil(nodes, 2, group);
    ASSERT_TRUE(nodes.change(0, api::RequestScrub{group}).status.ok());
    ASSERT_TRUE(nodes.until([&] { return !record_at(nodes, 2, group).wrong.empty(); }));
    nodes.crash(0);
    nodes.crash(1);
    nodes.pass(Millis(20'000));
    ASSERT_EQ(outcome(run_recovery(nodes, {2}, {})), "serves");
    nodes.pass(Millis(10'000));
    EXPECT_EQ(nodes.put(2, "k", "v").to_string(), "ok");
    EXPECT_TRUE(nodes.replica(2, group).running());
  }
}

class ScrubAndBackup : public BackupScenario {};

TEST_F(ScrubAndBackup, SurvivorsHaveABackupAlthoughAllOfThemWereCalledWrong) {
  start(with(1, 3, 2));
  Nodes& nodes = site->nodes;
  put("k", "v");
  // The next comparison would trust the only voter.
  ASSERT_TRUE(nodes.change(0, api::SetScrub{}).status.ok());
  nodes.make_leader(0, kControlGroup);
  spoil(nodes, 2, kControlGroup);
  ASSERT_TRUE(nodes.change(0, api::RequestScrub{kControlGroup}).status.ok());
  ASSERT_TRUE(nodes.until([&] { return !record_at(nodes, 2, kControlGroup).wrong.empty(); }));
  for (size_t i = 0; i < nodes.size(); ++i) {
    if (i != 2) nodes.crash(i);
  }
  nodes.pass(Millis(20'000));
  ASSERT_EQ(outcome(run_recovery(nodes, {2}, {})), "serves");
  site->connection.asked = 2;
  site->connection.keeps_to_node = true;
  ASSERT_FALSE(record_at(nodes, 2, kControlGroup).wrong.empty());
  create();
  EXPECT_EQ(restored(), site->values());
}

TEST(Scrub, TheControllersOnlyVoterIsRepairedAlthoughItsSourceHasMissedTheVerdict) {
  const testing::ExpectProbe reached("a replica that awaits its repair takes part again");
  Sites sites(1, {});
  spoil(sites, 0, kControlGroup);
  ASSERT_FALSE(scrub(sites, 0, kControlGroup).trusted);
  sites.pass(Millis(500));
  sites.network().set_tap([&](Passing& passing) { return keep_out(passing, kControlGroup, sites.id(1)); });
  ASSERT_TRUE(sites.change(0, api::TrustReplica{.group = kControlGroup, .node = sites.id(1)}).status.ok());
  ASSERT_TRUE(sites.until([&] { return !sites.replica(0, kControlGroup).running(); }));
  sites.network().set_tap(nullptr);
  EXPECT_TRUE(sites.until([&] { return record_at(sites, 0, kControlGroup).repairs == 1; }, Millis(60'000)));
}

TEST(Scrub, ARepairWaitsWhileItsReplicaInstallsASnapshot) {
  const testing::ExpectProbe reached("a repair meets the installation of a snapshot");
  Scrubbed nodes(9);
  nodes.make_leader(0, kControlGroup);
  nodes.make_leader(0);
  spoil(nodes, 2);
  const NodeId wrong = nodes.id(2);
  nodes.network().set_tap([&](Passing& passing) { return keep_out(passing, kControlGroup, wrong); });
  ASSERT_EQ(scrub(nodes, 0).wrong, std::set{wrong});
  nodes.crash(2);
  nodes.pass(Millis(5'000));
  for (int i = 0; i < 30; ++i) ASSERT_TRUE(nodes.put(0, fmt::format("k{}", i), "later").ok());
  save(nodes, 0);
  ASSERT_TRUE(nodes.start(2).ok());
  nodes.slow_background(2, 100);
  ASSERT_TRUE(nodes.until([&] { return nodes.replica(2).install().has_value(); }));
  nodes.network().set_tap(nullptr);
  nodes.expect_repaired(0);
}

TEST(Scenario, a_node_whose_replica_of_the_controller_has_stopped_leads_no_group) {
  Nodes nodes(5, 3);
  const size_t leader = nodes.wait_leader();
  nodes.settle();
  nodes.in_turn(leader, [&] { nodes.replica(leader, kControlGroup).halt({ErrorCode::kDataLoss, "entries are lost"}); });
  ASSERT_TRUE(nodes.until([&] { return !nodes.replica(leader).leads(); }));
  const size_t successor = nodes.wait_leader();
  EXPECT_NE(successor, leader);
  nodes.watch([&] { EXPECT_FALSE(nodes.replica(leader).leads()); });
  nodes.pass(Millis(30'000));
  EXPECT_TRUE(nodes.put(successor, "k", "v").ok());
}

TEST(Scenario, a_read_that_waits_in_a_replica_that_stops_goes_to_another_one) {
  Nodes nodes(5, 3);
  const size_t follower = (nodes.wait_leader() + 1) % 3;
  ASSERT_TRUE(nodes.put(follower, "k", "v").ok());
  const Pending<Seen> read = nodes.begin_get(follower, "k");
  nodes.in_turn(follower, [&] { nodes.replica(follower).halt({ErrorCode::kDataLoss, "the state differs"}); });
  ASSERT_TRUE(nodes.until([&] { return read->has_value(); }));
  EXPECT_EQ((*read)->value, "v") << (*read)->status.to_string();
}

}  // namespace
}  // namespace flux::sim
