// Goal: only a majority of the voters, or an operator, calls a replica wrong, and the verdict lasts until its repair.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

class Scrubs : public ::testing::Test {
 protected:
  static constexpr GroupId kGroup{1};
  static constexpr NodeId kA{1}, kB{2}, kC{3}, kD{4};

  Scrubs() {
    controller.ok(testing::join({1, 2}));
    controller.run();
  }
  ReportScrub next(std::map<NodeId, uint64_t> hashes, GroupId group = kGroup) {
    return {.group = group,
            .born = group == kControlGroup ? ConfigNum() : controller.config().group(group)->born,
            .time = WallMillis(1'000),
            .index = ++index,
            .voters = {kA, kB, kC},
            .hashes = std::move(hashes)};
  }
  const api::ScrubRecord& record(GroupId group = kGroup) { return controller.state().upkeep.scrubs.at(group); }

  testing::Controller controller{3};
  Index index;
};

TEST_F(Scrubs, AMinorityIsWrongUntilItReportsItsRepair) {
  controller.ok(next({{kA, 7}, {kB, 8}, {kC, 8}}));
  EXPECT_EQ(record().trusted, 8U);
  controller.ok(next({{kB, 9}, {kC, 9}}));
  EXPECT_THAT(record().wrong, ::testing::ElementsAre(kA));
  controller.refused(ReportRepair{kGroup, kA, index - 1});
  controller.refused(TrustReplica{kGroup, kA});
  for (int i = 0; i < 2; ++i) controller.ok(ReportRepair{kGroup, kA, index});
  EXPECT_TRUE(record().wrong.empty());
  EXPECT_EQ(record().repairs, 1U);
}

TEST_F(Scrubs, MissingAnswersAndLearnersDecideNothing) {
  controller.ok(testing::node(4));
  controller.ok(next({{kA, 7}, {kB, 8}, {kD, 8}}, kControlGroup));
  EXPECT_FALSE(record(kControlGroup).trusted);
  EXPECT_TRUE(record(kControlGroup).wrong.empty());
  controller.ok(next({{kA, 7}, {kB, 7}, {kD, 8}}, kControlGroup));
  EXPECT_THAT(record(kControlGroup).wrong, ::testing::ElementsAre(kD));
  controller.ok(RemoveNode{.node = kD});
  EXPECT_TRUE(record(kControlGroup).wrong.empty());
  EXPECT_FALSE(record(kControlGroup).hashes.contains(kD));
}

TEST_F(Scrubs, WithoutAMajorityAnOperatorDecidesOnce) {
  controller.ok(next({{kA, 7}, {kB, 8}, {kC, 9}}));
  controller.ok(next({{kA, 7}}));
  EXPECT_EQ(record().hashes.size(), 3U) << "silence ends no alarm";
  controller.ok(TrustReplica{kGroup, kB});
  EXPECT_THAT(record().wrong, ::testing::ElementsAre(kA, kC));
  controller.refused(TrustReplica{kGroup, kA});
}

TEST_F(Scrubs, AnOperatorMayTrustAWrongReplicaIfNoOtherIsLeft) {
  controller.ok(SetVersion{kVersion4, {kA, kB, kC}});
  controller.ok(testing::node(4));
  ReportScrub report = next({{kA, 7}, {kB, 8}, {kC, 9}, {kD, 1}}, kControlGroup);
  report.voters = {kD};
  controller.ok(report);
  controller.ok(next({{kA, 7}, {kB, 8}, {kC, 9}}, kControlGroup));
  controller.refused(TrustReplica{kControlGroup, kA});
  controller.ok(RemoveNode{.node = kD});
  controller.ok(TrustReplica{kControlGroup, kA});
  EXPECT_THAT(record(kControlGroup).wrong, ::testing::ElementsAre(kB, kC));
}

TEST_F(Scrubs, RequestsEndWithAReportAndRecordsWithTheirGroup) {
  controller.ok(RequestScrub{});
  EXPECT_EQ(controller.state().upkeep.scrubs.size(), 3U);
  controller.ok(next({}));
  EXPECT_FALSE(record().is_requested);
  EXPECT_TRUE(record(kControlGroup).is_requested);
  const ReportScrub late = next({{kA, 7}, {kB, 8}, {kC, 8}});
  controller.ok(testing::leave({1}));
  controller.run();
  EXPECT_FALSE(controller.state().upkeep.scrubs.contains(kGroup));
  controller.refused(late);
  controller.ok(testing::join({1}));
  controller.refused(late);
}

TEST_F(Scrubs, NonsenseIsRefused) {
  controller.refused(SetScrub{999});
  controller.refused(SetScrub{UINT64_MAX});
  controller.refused(RequestScrub{GroupId(9)});
  controller.refused(TrustReplica{kGroup, kA});
  controller.refused(ReportRepair{kGroup, kA, index});
  ReportScrub report = next({{kA, 7}, {NodeId(99), 8}});
  controller.ok(report);
  EXPECT_EQ(record().hashes.size(), 1U);
  controller.refused(report);
  report.index = ++index;
  report.damage[kA] = std::string(kReasonBytesMax + 1, 'x');
  controller.refused(report);
}

}  // namespace
}  // namespace flux::ctrl
