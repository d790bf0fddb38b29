// Goal: a recovery forces only groups without a quorum, keeps what was committed, and never joins two histories.
#include "node/control/recovery_plan.h"

#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::node {
namespace {

constexpr NodeId kA{1}, kB{2}, kC{3}, kD{4};

EntryId entry(uint64_t index, uint64_t term) { return {.index = Index(index), .term = Term(term)}; }

ReplicaSurvey replica(EntryId commit, std::vector<EntryId> term_ends, std::set<NodeId> voters = {kA, kB, kC}) {
  ReplicaSurvey survey;
  survey.commit = commit;
  survey.last = term_ends.empty() ? commit : term_ends.back();
  survey.term_ends = std::move(term_ends);
  survey.voters = std::move(voters);
  return survey;
}

NodeSurvey survivor(NodeId id, uint64_t number, uint64_t random, std::set<NodeId> survivors) {
  NodeSurvey survey;
  survey.id = id;
  survey.fence = {.id = api::TimelineId(number << 48 | random), .survivors = std::move(survivors), .forks = {}};
  return survey;
}

TEST(RecoveryPlan, a_quorum_needs_voters_whose_logs_are_not_newer) {
  const ReplicaSurvey old = replica(entry(5, 1), {});
  EXPECT_TRUE(can_elect({{kA, &old}, {kB, &old}}));
  EXPECT_FALSE(can_elect({{kA, &old}, {kD, &old}})) << "the second one is no voter";
  ReplicaSurvey joint = replica(entry(5, 1), {entry(6, 1)}, {kA, kC, kD});
  joint.outgoing = {kA, kB, kC};
  EXPECT_FALSE(can_elect({{kA, &joint}, {kB, &old}})) << "one lacks the new voters, and the other an entry";
  EXPECT_TRUE(can_elect({{kA, &joint}, {kC, &old}}));
}

TEST(RecoveryPlan, the_newest_log_with_all_committed_entries_is_chosen) {
  const ReplicaSurvey applied = replica(entry(6, 2), {});
  const ReplicaSurvey longer = replica(entry(4, 1), {entry(5, 1), entry(8, 2)});
  const ReplicaSurvey later = replica(entry(4, 1), {entry(5, 1), entry(6, 2), entry(7, 4)});
  const ReplicaSurvey other = replica(entry(5, 1), {entry(9, 5)});
  EXPECT_EQ(choose_log({{kA, &applied}, {kB, &longer}}), kB);
  EXPECT_EQ(choose_log({{kA, &applied}, {kB, &longer}, {kC, &later}, {kD, &other}}), kC);
  EXPECT_EQ(choose_log({{kA, &other}, {kB, &applied}}), kB);
}

TEST(RecoveryPlan, a_leader_counts_only_with_a_quorum_and_the_highest_term) {
  ReplicaSurvey leader = replica(entry(5, 1), {}), follower = leader;
  leader.is_leading = true;
  EXPECT_EQ(settled_leader({{kA, &leader}}), kNobody);
  EXPECT_EQ(settled_leader({{kA, &leader}, {kB, &follower}}), kA);
  follower.term = Term(2);
  EXPECT_EQ(settled_leader({{kA, &leader}, {kB, &follower}}), kNobody);
}

TEST(RecoveryPlan, a_fence_is_used_again_only_for_the_same_unfinished_recovery) {
  const auto id = [](const std::vector<NodeSurvey>& surveys) { return next_fence(surveys, 0).value().id.value(); };
  EXPECT_EQ(id({survivor(kA, 0, 0, {})}), 1ULL << 48);
  EXPECT_EQ(id({survivor(kA, 1, 7, {kA, kB}), survivor(kB, 0, 0, {})}), 1ULL << 48 | 7);
  EXPECT_EQ(id({survivor(kA, 1, 7, {kA, kB})}), 2ULL << 48) << "the second survivor must be refused";
  EXPECT_EQ(id({survivor(kA, 1, 7, {kA, kB}), survivor(kB, 1, 7, {})}), 2ULL << 48) << "it has ended";
}

TEST(RecoveryPlan, nodes_that_a_fence_has_separated_stay_apart) {
  const auto is_refused = [](const std::vector<NodeSurvey>& surveys) { return !next_fence(surveys, 0).ok(); };
  EXPECT_TRUE(is_refused({survivor(kA, 1, 7, {kA}), survivor(kB, 0, 0, {})}));
  EXPECT_TRUE(is_refused({survivor(kA, 1, 7, {}), survivor(kB, 0, 0, {})}));
  EXPECT_TRUE(is_refused({survivor(kA, 1, 7, {kA, kB}), survivor(kB, 1, 5, {})}));
}

TEST(RecoveryPlan, a_group_may_have_lost_a_new_keyspace_but_no_move) {
  ctrl::testing::Controller controller;
  const auto change = [&](ctrl::CommandBody body) { controller.ok(std::move(body)), controller.run(); };
  change(ctrl::testing::join({1, 2}));
  change(ctrl::testing::hash_keyspace("default", 4));
  const ctrl::Shard shard = controller.config().keyspace("default")->shards[0];
  ReplicaSurvey behind;
  behind.config_num = controller.state().progress_of(shard.group).settled;
  const auto is_torn = [&] { return !find_tears(controller.state(), {{shard.group, &behind}}, {}, true).empty(); };

  change(ctrl::testing::hash_keyspace("new", 4));
  EXPECT_FALSE(is_torn());
  behind.shards[shard.id].state = kv::ShardState::kPulling;
  EXPECT_TRUE(is_torn()) << "it has lost the end of an earlier move";
  behind.shards.clear();
  controller.ok(ctrl::Move{.shard = shard.id, .to = GroupId(3 - shard.group.value()), .pin = true});
  controller.run();
  EXPECT_TRUE(is_torn());
}

}  // namespace
}  // namespace flux::node
