// Goal: the controller knows each backup's progress, and lets one whole restore at a time begin, go on and end.
#include <gtest/gtest.h>

#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

class Backups : public ::testing::Test {
 protected:
  Backups() {
    controller.state().version = kVersion2;
    controller.ok(BeginTimeline{kFirst, WallMillis(1)});
  }
  const api::Upkeep& upkeep() { return controller.state().upkeep; }

  static constexpr api::TimelineId kFirst{1};
  static constexpr api::RepositoryId kHere{7};
  testing::Controller controller;
};

TEST_F(Backups, reports_are_bounded_and_belong_to_the_timeline) {
  controller.ok(BeginTimeline{api::TimelineId(2), WallMillis(2)});
  EXPECT_EQ(upkeep().timeline(), kFirst);
  EXPECT_EQ(controller.refused(ReportBackup{kHere, {.timeline = api::TimelineId(2)}}), ErrorCode::kPrecondition);
  controller.ok(ReportBackup{kHere, {.timeline = kFirst, .is_continuous = true}});
  for (uint64_t id = 100; id < 200; ++id) {
    controller.ok(ReportBackup{api::RepositoryId(id), {.timeline = kFirst, .reported = WallMillis(id)}});
  }
  EXPECT_EQ(upkeep().backups.size(), api::kBackupReportsMax);
  EXPECT_TRUE(upkeep().backups.contains(kHere)) << "its alarm must not end";
  EXPECT_EQ(decode_state(controller.bytes())->upkeep, upkeep());
  controller.ok(ForgetBackups{kHere});
  EXPECT_EQ(controller.refused(ForgetBackups{kHere}), ErrorCode::kNotFound);
}

TEST_F(Backups, one_restore_begins_goes_on_and_ends) {
  controller.ok(ReportBackup{kHere, {.timeline = kFirst, .needs_after = {{GroupId(1), Index(5)}}}});
  controller.ok(NoteRestore{1, {kHere, 3}});
  EXPECT_EQ(controller.refused(NoteRestore{1, {kHere, 4}}), ErrorCode::kPrecondition);
  controller.ok(NoteRestore{1, {kHere, 3, true, "m"}});
  controller.ok(NoteRestore{1, {kHere, 3, false, "c"}});
  EXPECT_EQ(upkeep().restore, (api::OpenRestore{kHere, 3, true, "m"})) << "progress never goes back";
  const EndRestore end{1, api::TimelineId(2), WallMillis(9), {{"ada", "on"}}};
  controller.ok(end);
  controller.ok(end);
  EXPECT_EQ(std::tuple(upkeep().restore_steps, upkeep().timelines.size(), controller.state().users.revision),
            std::tuple(2U, 2U, 1U));
  EXPECT_TRUE(upkeep().backups.at(kHere).needs_after.empty());
  EXPECT_EQ(controller.refused(NoteRestore{1, {kHere, 3}}), ErrorCode::kPrecondition) << "a late note closes nothing";
}

TEST_F(Backups, no_restore_begins_while_a_shard_is_copied) {
  controller.ok(testing::join({1, 2}));
  controller.run();
  controller.ok(testing::hash_keyspace("default", 2));
  controller.run();
  const Shard shard = controller.config().keyspace("default")->shards[0];
  const PlanId plan = controller.ok(Move{.shard = shard.id, .to = GroupId(3 - shard.group.value())}).plan;
  controller.ok(ReportProgress{.plan = plan});
  EXPECT_EQ(controller.refused(NoteRestore{1, {kHere, 3}}), ErrorCode::kUnavailable);
  controller.run();
  controller.ok(NoteRestore{1, {kHere, 3}});
}

TEST_F(Backups, a_keyspace_has_one_import_and_late_notes_close_nothing) {
  controller.ok(testing::join({1}));
  controller.run();
  controller.ok(testing::hash_keyspace("default", 1));
  controller.run();
  const std::set<KeyspaceId> keyspaces = {api::kDefaultKeyspaceId};
  const NoteImport begin{0, keyspaces, {7, "a"}}, progress{0, keyspaces, {7, "a", true, 5}};
  for (const NoteImport& note : {begin, progress, begin}) controller.ok(note);
  EXPECT_EQ(upkeep().imports.at(api::kDefaultKeyspaceId), progress.import) << "progress never goes back";
  EXPECT_EQ(controller.refused(NoteImport{1, keyspaces, {8, "b"}}), ErrorCode::kPrecondition);
  EXPECT_EQ(controller.refused(NoteRestore{1, {kHere, 3}}), ErrorCode::kPrecondition);

  controller.ok(NoteImport{1, keyspaces, {8, "b"}, 7});
  EXPECT_EQ(controller.refused(progress), ErrorCode::kPrecondition);
  controller.ok(EndImport{7});
  EXPECT_TRUE(upkeep().imports.at(api::kDefaultKeyspaceId).is_loading) << "the keys are still those of an import";
  controller.ok(EndImport{8});
  for (const NoteImport& late : {begin, progress}) EXPECT_EQ(controller.refused(late), ErrorCode::kPrecondition);
  EXPECT_EQ(std::pair(upkeep().import_steps, upkeep().imports.size()), (std::pair<uint64_t, size_t>(3, 0)));
}

}  // namespace
}  // namespace flux::ctrl
