#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

class Members : public ::testing::Test {
 protected:
  Members() {
    controller_.state().version = kNewestVersion;
    controller_.ok(testing::join({1}, 1));
    controller_.run();
    controller_.ok(testing::hash_keyspace("default", 4, 1));
    controller_.run();
  }

  NodeId start_member(api::NodeRole role) {
    const AddNode unnamed{.record = {.id = kNobody, .name = api::unstarted_name("host:1"), .addresses = {}}};
    const NodeId id = controller_.ok(AddNodeAs{unnamed, role}).node;
    controller_.ok(StartMember{id, testing::node(id.value()).record.name});
    controller_.ok(testing::announce(id.value()));
    controller_.run();
    return id;
  }
  const Group& group() const { return *controller_.config().group(GroupId(1)); }
  uint32_t copies() const { return controller_.config().keyspace("default")->replication; }

  testing::Controller controller_{1};
};

TEST_F(Members, each_voting_member_has_a_copy) {
  const NodeId second = start_member(api::NodeRole::kVoter), third = start_member(api::NodeRole::kReader);
  EXPECT_EQ(group().voters, (std::set{NodeId(1), second}));
  EXPECT_EQ(controller_.refused(StartMember{third, "other"}), ErrorCode::kAlreadyExists);
  controller_.ok(PromoteMember{third});
  EXPECT_EQ(controller_.refused(RemoveMember{second}), ErrorCode::kUnavailable);
  controller_.run();
  EXPECT_EQ(copies(), 3U);
  EXPECT_EQ(controller_.refused(PromoteMember{third}), ErrorCode::kAlreadyExists);
  for (const NodeId leaving : {NodeId(1), second})
    controller_.ok(RemoveMember{leaving}), controller_.run(), controller_.ok(RemoveNode{leaving});
  EXPECT_EQ(group().voters, std::set{third});
  EXPECT_EQ(copies(), 1U);
  EXPECT_EQ(controller_.refused(RemoveMember{second}), ErrorCode::kNotFound);
  EXPECT_EQ(controller_.refused(RemoveMember{third}), ErrorCode::kPrecondition);
}

TEST_F(Members, no_change_leaves_a_group_without_a_quorum) {
  const NodeId second = start_member(api::NodeRole::kVoter), third = start_member(api::NodeRole::kVoter);
  const NodeId learner = start_member(api::NodeRole::kReader);
  controller_.ok(ReportSilent{.nodes = {third, learner}, .lost = {}});
  EXPECT_EQ(controller_.refused(RemoveMember{second}), ErrorCode::kPrecondition);
  EXPECT_EQ(controller_.refused(PromoteMember{learner}), ErrorCode::kPrecondition);
  controller_.ok(RemoveMember{third});
  controller_.run();
  EXPECT_EQ(group().voters, (std::set{NodeId(1), second}));
}

TEST_F(Members, a_cancelled_promotion_can_be_repeated) {
  const NodeId learner = start_member(api::NodeRole::kReader);
  controller_.ok(ControlPlan{controller_.ok(PromoteMember{learner}).plan, PlanVerb::kCancel});
  controller_.run();
  EXPECT_EQ(copies(), 1U);
  controller_.ok(PromoteMember{learner});
  controller_.run();
  EXPECT_EQ(group().voters, (std::set{NodeId(1), learner}));
}

TEST_F(Members, a_cancelled_removal_leaves_a_copy_for_the_next_member) {
  const NodeId second = start_member(api::NodeRole::kVoter);
  controller_.ok(ControlPlan{controller_.ok(RemoveMember{second}).plan, PlanVerb::kCancel});
  controller_.run();
  EXPECT_EQ(copies(), 2U);
  const NodeId third = start_member(api::NodeRole::kVoter);
  EXPECT_EQ(group().voters, (std::set{NodeId(1), second, third}));
}

TEST_F(Members, only_a_voter_is_chosen_to_lead) {
  const NodeId voter = start_member(api::NodeRole::kVoter), learner = start_member(api::NodeRole::kReader);
  EXPECT_EQ(controller_.refused(ChooseLeader{GroupId(1), learner}), ErrorCode::kNotFound);
  EXPECT_EQ(controller_.refused(ChooseLeader{GroupId(9), voter}), ErrorCode::kNotFound);
  controller_.ok(ChooseLeader{GroupId(1), voter});
  EXPECT_EQ(group().leader, voter);
}

}  // namespace
}  // namespace flux::ctrl
