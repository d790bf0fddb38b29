// Goal: two rounds make a cut only if no group can have committed more between them.
#include "node/upkeep/cut_judge.h"

#include <gtest/gtest.h>

namespace flux::node {
namespace {

constexpr api::GroupLife kLife{GroupId(1), ConfigNum(2)};
constexpr EntryId kHeld{Index(10), Term(3)};

ReplicaPosition leader_at(uint64_t commit) {
  return {.life = kLife,
          .term = kHeld.term,
          .leads = true,
          .last = kHeld,
          .commit = Index(commit),
          .voters = {NodeId(1), NodeId(2), NodeId(3)}};
}

bool is_cut(const ReplicaPosition& afterwards, const std::map<uint32_t, uint64_t>& terms_of_others) {
  CutJudge judge({kLife});
  judge.add_first(NodeId(1), {leader_at(8)});
  judge.add_second(NodeId(1), {afterwards});
  for (const auto& [node, term] : terms_of_others)
    judge.add_second(NodeId(node), {{.life = kLife, .term = Term(term)}});
  const auto last = judge.verdict();
  return last.ok() && last->at(kLife) == kHeld;
}

TEST(CutJudge, needs_a_hold_that_lasted) {
  EXPECT_TRUE(is_cut(leader_at(10), {{2, 3}}));
  EXPECT_FALSE(is_cut(leader_at(11), {{2, 3}}));
}

TEST(CutJudge, needs_the_same_leader_and_a_quorum_in_its_term) {
  EXPECT_FALSE(is_cut(leader_at(10), {}));
  EXPECT_FALSE(is_cut(leader_at(10), {{2, 4}, {3, 4}}));
  EXPECT_FALSE(is_cut(leader_at(10), {{4, 3}, {5, 3}})) << "these are no voters";
  EXPECT_FALSE(is_cut({.life = kLife, .term = kHeld.term}, {{2, 3}, {3, 3}})) << "it has stepped down";
  ReplicaPosition again = leader_at(10);
  again.term = Term(5);
  EXPECT_FALSE(is_cut(again, {{2, 5}, {3, 5}}));
  ReplicaPosition joint = leader_at(10);
  joint.outgoing = {NodeId(1), NodeId(4), NodeId(5)};
  EXPECT_FALSE(is_cut(joint, {{2, 3}, {3, 3}}));
  EXPECT_TRUE(is_cut(joint, {{2, 3}, {5, 3}}));
}

TEST(CutJudge, takes_the_newest_leader_of_the_right_life) {
  CutJudge judge({kLife});
  ReplicaPosition other = leader_at(8);
  other.life.born = ConfigNum(1);
  judge.add_first(NodeId(1), {other, {.life = kLife, .term = Term(9)}});
  EXPECT_EQ(judge.leaderless().size(), 1U);
  other = leader_at(8);
  other.term = Term(2);
  other.last = {Index(7), Term(2)};
  judge.add_first(NodeId(1), {leader_at(8)});
  judge.add_first(NodeId(2), {other});
  judge.add_second(NodeId(1), {leader_at(8)});
  judge.add_second(NodeId(3), {{.life = kLife, .term = kHeld.term}});
  EXPECT_EQ(judge.verdict()->at(kLife), kHeld);
}

}  // namespace
}  // namespace flux::node
