// Goal: commits, reads and the lease obey the commit rule, and a change of the rule obeys the old one, too.
#include <gtest/gtest.h>

#include "raft/testing/cluster.h"

namespace flux::raft::testing {
namespace {

using enum ReplicationMode;

// Node 1 is the only voter. Nodes 2 and 3 are standbys, and node 4 is another learner.
class CommitRules : public ::testing::Test {
 public:
  CommitRules() {
    cluster_.options.leader_lease = true;
    cluster_.options.clock_drift_ppm_max = 1000;
    cluster_.bootstrap(1, 3);
    cluster_.run(Millis(1'000));
  }
  ~CommitRules() override { EXPECT_EQ(cluster_.violations, std::vector<std::string>()); }

  void set(ReplicationMode mode, Micros fence_after = {}, bool is_forced = false) {
    const CommitRule rule{.mode = mode, .standbys = {NodeId(2), NodeId(3)}, .fence_after = fence_after};
    const uint64_t ticket = 1'000'000 + changes_++;
    cluster_.open[NodeId(1)].insert(ticket);
    cluster_.step(1, ConfigProposed{.ticket = ticket,
                                    .change = {.steps = {}, .context = {}, .rule = rule, .is_forced = is_forced}});
    cluster_.run(Millis(200));
    ASSERT_EQ(cluster_.proposals.at(ticket).status.to_string(), "ok");
  }
  bool commits() {
    cluster_.propose(1, "write");
    cluster_.stabilize();
    return leader().commit_index() == leader().last_index();
  }
  bool confirms(ReadMode mode = ReadMode::kLinearizable) {
    const uint64_t ticket = cluster_.read(1, mode);
    cluster_.stabilize();
    return cluster_.reads.contains(ticket) && cluster_.reads.at(ticket).status.ok();
  }
  Core& leader() { return cluster_.core(1); }

  Cluster cluster_;
  uint64_t changes_ = 0;
};

// The append that tells a learner the commit has no entries, so no later heartbeat notices its loss.
TEST(Learners, a_lost_empty_append_does_not_close_the_window) {
  Cluster cluster;
  cluster.options.learner_gather = Millis(5);
  cluster.options.inflight_messages_max = 1;
  cluster.bootstrap(3, 1);
  cluster.elect(1);
  cluster.run(Millis(200));
  cluster.propose(1, "first");
  cluster.stabilize();
  ASSERT_LT(cluster.core(4).commit_index(), cluster.core(4).last_index());
  cluster.isolate(4);
  cluster.run(Millis(20));
  cluster.heal();
  cluster.propose(1, "second");
  cluster.run(Millis(1'000));
  EXPECT_EQ(cluster.core(4).commit_index(), cluster.core(1).last_index());
}

TEST_F(CommitRules, semi_needs_one_standby_and_no_other_learner_will_do) {
  set(kSemi);
  cluster_.isolate(2);
  EXPECT_TRUE(commits() && confirms());
  cluster_.isolate(3);
  EXPECT_FALSE(commits() || confirms());
  EXPECT_FALSE(leader().lacks_standbys(cluster_.now));
  cluster_.run(Millis(2'000));
  EXPECT_TRUE(leader().lacks_standbys(cluster_.now));
  EXPECT_FALSE(confirms(ReadMode::kLease));
  EXPECT_EQ(leader().role(), Role::kLeader);
}

TEST_F(CommitRules, full_needs_all_standbys) {
  set(kFull);
  cluster_.isolate(4);
  EXPECT_TRUE(commits() && confirms());
  cluster_.isolate(3);
  EXPECT_FALSE(commits() || confirms());
  cluster_.heal();
  cluster_.run(Millis(200));
  EXPECT_TRUE(commits() && confirms());
}

TEST_F(CommitRules, a_weaker_rule_waits_for_the_old_standbys_unless_it_is_forced) {
  set(kFull);
  cluster_.isolate(3);
  set(kAsync);
  EXPECT_EQ(to_string(leader().membership()), "voters=1 learners=2,3,4 async=2,3&&full=2,3");
  EXPECT_FALSE(commits());
  set(kAsync, {}, true);
  EXPECT_TRUE(commits() && confirms());
}

TEST_F(CommitRules, a_leader_that_has_never_committed_can_be_forced) {
  set(kSemi);
  cluster_.crash(1);
  cluster_.isolate(1);
  cluster_.restart(1);
  cluster_.run(Millis(2'000));
  EXPECT_FALSE(commits());
  set(kAsync, {}, true);
  EXPECT_TRUE(commits());
}

TEST_F(CommitRules, a_fence_closes_after_its_time_and_opens_with_an_answer) {
  set(kAsync, Millis(2'000));
  cluster_.isolate(2), cluster_.isolate(3);
  cluster_.run(Millis(1'800));
  EXPECT_TRUE(commits() && confirms());
  cluster_.run(Millis(200));
  EXPECT_FALSE(commits() || confirms() || confirms(ReadMode::kLease));
  cluster_.heal();
  cluster_.run(Millis(200));
  EXPECT_TRUE(commits() && confirms());
}

// The replica asks again just before it serves a read, and then only the lease stands in the way.
TEST_F(CommitRules, a_closed_fence_ends_the_lease) {
  set(kAsync, Millis(2'000));
  cluster_.isolate(2), cluster_.isolate(3);
  cluster_.run(Millis(1'800));
  EXPECT_TRUE(leader().lease_valid(cluster_.now));
  cluster_.run(Millis(200));
  EXPECT_FALSE(leader().lease_valid(cluster_.now));
}

// The only voter is a quorum with anybody, so a question needs no round.
TEST_F(CommitRules, a_closed_fence_confirms_no_read_of_a_learner) {
  set(kAsync, Millis(2'000));
  const auto confirms_learner = [&] {
    const uint64_t ticket = cluster_.read(4);
    cluster_.stabilize();
    return cluster_.reads.contains(ticket) && cluster_.reads.at(ticket).status.ok();
  };
  cluster_.isolate(2), cluster_.isolate(3);
  cluster_.run(Millis(1'800));
  EXPECT_TRUE(confirms_learner());
  cluster_.run(Millis(200));
  cluster_.receive(2, 1, leader().term().value(), HeartbeatResult{.round = 1});
  ASSERT_FALSE(leader().lacks_standbys(cluster_.now)) << "a late answer opens no fence, but is no silence";
  EXPECT_FALSE(confirms_learner());
}

TEST_F(CommitRules, a_fence_is_lifted_only_after_a_standby_has_seen_the_change) {
  set(kAsync, Millis(2'000));
  cluster_.isolate(2), cluster_.isolate(3);
  set(kAsync);
  EXPECT_FALSE(commits());
}

TEST_F(CommitRules, a_told_commit_counts_only_for_the_entry_of_its_term) {
  cluster_.cut(2, 1);
  cluster_.cut(3, 1);
  set(kSemi);
  const EntryId held{.index = cluster_.core(4).last_index(), .term = leader().term()};
  ASSERT_LT(cluster_.core(4).commit_index(), held.index);
  cluster_.step(4, Committed{.entry = {.index = held.index, .term = held.term + 1}});
  EXPECT_LT(cluster_.core(4).commit_index(), held.index);
}

}  // namespace
}  // namespace flux::raft::testing
