// Goal: a restore brings exactly the keys that it promises, and no client sees half of it.
#include "api/errors.h"
#include "backup/prune.h"
#include "backup/whole_restore.h"
#include "backup_scenario.h"

namespace flux::sim {
namespace {

class ScenarioRestore : public BackupScenario {
 protected:
  void fill() {
    put_many("k", 300);
    put_hash("small", 5);
    put_hash("large", 25'000);
    ASSERT_TRUE(site->nodes.put(0, "timed", "v", in(3'600'000)).ok());
    wait_quiet(site->nodes);
    ASSERT_TRUE(
        site->nodes.change(0, api::CreateKeyspace{.name = "sorted", .kind = "range", .split_at = {"m"}}).status.ok());
    for (const std::string_view key : {"a", "z"}) {
      const api::Command command = api::Put{.key = key, .value = "sorted"};
      const api::KeyspaceRef sorted = site->nodes.cluster_state(0)->config->keyspace("sorted")->ref();
      const auto reply = site->nodes.begin_request(0, {.commands = {&command, 1}, .keyspace = sorted});
      site->nodes.until([&] { return reply->has_value(); });
    }
  }
  void flush_all() { ASSERT_TRUE(site->nodes.write(0, {api::DeleteAll{}}).status.ok()); }
  static bool is_load(std::string_view request) {
    return std::holds_alternative<api::LoadKeys>(read_fields<api::RestoreCall>(request, "").value());
  }
  // Lets the tool make so many calls, and then ends it as a kill would.
  static void kill_after(Site& site, int calls) {
    site.connection.before = [calls](std::string_view) mutable {
      return calls-- > 0 ? Status() : Status(ErrorCode::kIo, "killed");
    };
  }
  void kill_at_first_load(Site& into, const backup::RestoreOptions& options = {}) {
    into.connection.before = [](std::string_view request) {
      return is_load(request) ? Status(ErrorCode::kIo, "killed") : Status();
    };
    EXPECT_EQ(restore(into, options).status().code(), ErrorCode::kIo);
    into.connection.before = nullptr;
  }
  static constexpr auto live = [](backup::RestoreOptions options) { return options.is_whole = false, options; };
};

TEST_F(ScenarioRestore, B17_every_type_to_another_topology) {
  start();
  fill();
  create();
  Site fresh(340, 5, with(3, 3, 7));
  const backup::Restored done = restore(fresh, {}).value();
  EXPECT_EQ(done.stored, 305U);
  EXPECT_TRUE(fresh.contents() == site->contents()) << "with versions and deadlines";
  EXPECT_EQ(fresh.nodes.cluster_state(0)->config->keyspace("sorted")->shards.size(), 2U);
  EXPECT_EQ(fresh.nodes.cluster_state(0)->upkeep->timelines.back().cause, api::Timeline::Cause::kRestore);
  const Version loaded = fresh.contents().at("default/timed").version;
  EXPECT_GT(fresh.nodes.write(0, {api::Put{.key = "timed", .value = "new"}}).position.version, loaded);
}

TEST_F(ScenarioRestore, whole_restore_refuses_a_cluster_with_keys) {
  start();
  put("k", "old");
  create();
  put("k", "new");
  EXPECT_EQ(restore(*site, {}).status().code(), ErrorCode::kPrecondition);
  Site fresh(341, 1, with(1, 1, 1));
  const backup::RestorePlan plan = backup::plan_restore(*repository, fresh.target, {}, now()).value();
  ASSERT_TRUE(fresh.nodes.put(0, "late", "1").ok());
  EXPECT_EQ(backup::restore(*repository, fresh.target, plan).status().code(), ErrorCode::kPrecondition);
  EXPECT_EQ(fresh.nodes.get(0, "late").value, "1") << "the cluster is open again";
}

TEST_F(ScenarioRestore, B18_killed_restore_serves_no_half_state) {
  start();
  fill();
  create();
  const Site::Contents expected = site->contents();
  for (int calls = 0;; ++calls) {
    Site fresh(342, 1, with(2, 1, 2));
    kill_after(fresh, calls);
    if (restore(fresh, {}).ok()) return;
    const Seen seen = fresh.nodes.get(0, "k0");
    EXPECT_TRUE(seen.status.ok() ? fresh.values().empty() : api::is_loading(seen.status)) << calls;
    fresh.connection.before = nullptr;
    if (calls % 2 == 0) {
      fresh.nodes.crash(0);
      ASSERT_TRUE(fresh.nodes.start(0).ok());
    }
    ASSERT_EQ(restore(fresh, {}).status().to_string(), "ok") << calls;
    EXPECT_TRUE(fresh.contents() == expected) << calls;
  }
}

TEST_F(ScenarioRestore, cancelled_restore_leaves_an_empty_cluster) {
  start();
  fill();
  create();
  Site fresh(343, 3, with(2, 3, 4));
  fresh.connection.before = [loads = 0](std::string_view request) mutable {
    return is_load(request) && ++loads > 3 ? Status(ErrorCode::kIo, "killed") : Status();
  };
  ASSERT_FALSE(restore(fresh, {}).ok());
  fresh.connection.before = nullptr;
  EXPECT_EQ(restore(fresh, live({})).status().code(), ErrorCode::kPrecondition);
  ASSERT_EQ(backup::cancel_restore(fresh.target).to_string(), "ok");
  EXPECT_TRUE(fresh.values().empty());
  EXPECT_TRUE(fresh.nodes.get(1, "k0").status.ok());
  ASSERT_EQ(restore(fresh, {}).status().to_string(), "ok");
  EXPECT_TRUE(fresh.contents() == site->contents());
}

TEST_F(ScenarioRestore, restore_does_not_go_on_after_half_a_cancel) {
  start();
  fill();
  create();
  for (int calls = 2;; ++calls) {
    Site fresh(345, 1, with(2, 1, 2));
    kill_after(fresh, 20);
    ASSERT_FALSE(restore(fresh, {}).ok());
    kill_after(fresh, calls);
    if (backup::cancel_restore(fresh.target).ok()) return;
    fresh.connection.before = nullptr;
    EXPECT_NE(restore(fresh, {}).status().message().find("repeat 'fluxkv restore --cancel'"), std::string::npos);
    ASSERT_TRUE(backup::cancel_restore(fresh.target).ok());
    EXPECT_TRUE(fresh.values().empty());
  }
}

TEST_F(ScenarioRestore, flushes_between_the_same_two_cuts_are_told_apart) {
  start();
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  std::vector<WallMillis> times;
  for (const int pause_ms : {20, 20'000, 20}) {
    put_many(std::to_string(times.size()), 10);
    times.push_back(now());
    flush_all();
    site->nodes.pass(Millis(pause_ms));
  }
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  EXPECT_EQ(inventory().history.flushes.size(), 3U);
  for (const size_t wanted : {2U, 1U, 0U}) {
    const std::optional<WallMillis> at = wanted == 2 ? std::nullopt : std::optional(times[wanted]);
    ASSERT_EQ(restore(*site, live({.at = at, .until_flush = true})).value().stored, 10U) << wanted;
    EXPECT_TRUE(site->values().contains(fmt::format("default/{}9", wanted)));
  }
}

TEST_F(ScenarioRestore, undo_takes_no_older_flush_for_one_that_is_not_stored) {
  start();
  put("stale", "1");
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  flush_all();
  put("good", "1");
  ASSERT_TRUE(run(*agent, Millis(11'000)).ok());
  flush_all();
  EXPECT_NE(restore(*site, live({.until_flush = true})).status().message().find("breaks off"), std::string::npos);
  // The agent returns while the restore waits for it.
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  site->connection.before = [&, is_inside = false](std::string_view) mutable {
    if (std::exchange(is_inside, true)) return Status();
    Status ran = run(*agent, Millis(100));
    is_inside = false;
    return ran;
  };
  ASSERT_EQ(restore(*site, live({.until_flush = true})).status().to_string(), "ok");
  site->connection.before = nullptr;
  EXPECT_TRUE(site->values().contains("default/good"));
  EXPECT_EQ(site->values().size(), 1U);
}

TEST_F(ScenarioRestore, a_cut_without_keys_is_refused_although_no_log_has_the_flush) {
  start();
  put("k", "v");
  create();
  ASSERT_TRUE(site->nodes.write(0, {api::Delete{.key = "k"}}).status.ok());
  site->nodes.pass(Millis(60'000));
  create();
  Site fresh(347, 1, with(1, 1, 1));
  EXPECT_NE(restore(fresh, {}).status().message().find("has no keys"), std::string::npos);
}

TEST_F(ScenarioRestore, timeline_of_an_empty_cluster_hides_no_keys) {
  start();
  put("k", "v");
  create();
  const api::TimelineId wanted = inventory().progress.timeline;
  site = std::make_unique<Site>(346, 1, with(1, 1, 1));
  site->nodes.pass(Millis(60'000));
  create();
  create();
  const auto prune_all = [&] {
    ASSERT_TRUE(backup::prune(*repository, backup::plan_prune(*repository, now() + 10, Millis(1)).value()).ok());
  };
  prune_all();
  Site fresh(347, 1, with(1, 1, 1));
  const std::string choice = fmt::format("--timeline {:016x}", wanted.value());
  EXPECT_NE(restore(fresh, {}).status().message().find(choice), std::string::npos);
  EXPECT_EQ(restore(fresh, {.timeline = wanted}).value().stored, 1U);
  put("new", "v");
  create();
  prune_all();
  Site other(348, 1, with(1, 1, 1));
  EXPECT_NE(restore(other, {}).status().message().find("--timeline"), std::string::npos);
  EXPECT_EQ(restore(other, {.timeline = wanted}).value().stored, 1U);
  ASSERT_TRUE(
      backup::prune(*repository, backup::plan_prune(*repository, now() + 10, Millis(1), {wanted}).value()).ok());
  EXPECT_EQ(inventory().history.spans.size(), 1U);
}

TEST_F(ScenarioRestore, undo_says_when_a_group_has_lost_its_log) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  flush_all();
  site->connection.before = [](std::string_view request) {
    const api::BackupCall call = read_fields<api::BackupCall>(request, "").value();
    const auto* const read = std::get_if<api::ReadLog>(&call);
    return read != nullptr && read->life.group == kTwo ? Status(ErrorCode::kNotFound, "lost") : Status();
  };
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  site->connection.before = nullptr;
  const backup::Restored done = restore(*site, live({.until_flush = true})).value();
  EXPECT_TRUE(done.is_partial && done.stored > 0 && done.stored < 100) << done.stored;
}

TEST_F(ScenarioRestore, undo_says_when_the_log_ends_in_the_middle_of_a_flush) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  const WallMillis before = now() - 100;
  const api::KeyRange first = site->nodes.cluster_state(0)->config->keyspace(api::kDefaultKeyspaceId)->encoded_range(0);
  ASSERT_TRUE(site->nodes.write(0, {api::DeleteRange{.start = first.start, .end = first.end}}).status.ok());
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  flush_all();
  const backup::Restored done = restore(*site, live({.until_flush = true})).value();
  EXPECT_TRUE(done.is_partial && done.stored > 0 && done.stored < 100) << done.stored;
  const GroupId logged = site->nodes.cluster_state(0)->config->keyspace(api::kDefaultKeyspaceId)->shards[0].group;
  const GroupId missing = logged == kTwo ? GroupId(1) : kTwo;
  EXPECT_TRUE(restore(*site, live({.at = before, .group = missing, .until_flush = true})).value().is_partial);
}

TEST_F(ScenarioRestore, undo_says_when_the_log_begins_in_the_middle_of_a_flush) {
  start();
  put_many("k", 100);
  const node::ClusterStatePtr known = site->nodes.cluster_state(0);
  const ctrl::Keyspace& flushed = *known->config->keyspace(api::kDefaultKeyspaceId);
  const auto flush_in = [&](GroupId group) {
    for (size_t at = 0; at < flushed.shards.size(); ++at) {
      if (flushed.shards[at].group != group) continue;
      const api::KeyRange range = flushed.encoded_range(at);
      ASSERT_TRUE(site->nodes.write(0, {api::DeleteRange{.start = range.start, .end = range.end}}).status.ok());
    }
  };
  flush_in(kOne);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  flush_in(kTwo);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  const backup::Restored done = restore(*site, live({.until_flush = true})).value();
  EXPECT_TRUE(done.is_partial && done.stored > 0 && done.stored < 100) << done.stored;
}

TEST_F(ScenarioRestore, live_restore_keeps_or_replaces_and_deletes_nothing) {
  start();
  put("a:1", "old"), put("a:2", "old"), put("b:1", "old");
  create();
  flush_all();
  put("a:1", "new"), put("c", "new");
  using Values = std::map<std::string, std::string>;
  const backup::Restored kept = restore(*site, live({.prefix = "a:"})).value();
  EXPECT_EQ(std::pair(kept.stored, kept.kept), (std::pair<uint64_t, uint64_t>(1, 1)));
  EXPECT_EQ(site->values(), (Values{{"default/a:1", "new"}, {"default/a:2", "old"}, {"default/c", "new"}}));
  ASSERT_TRUE(restore(*site, live({.keyspace = "default", .as = "copy", .prefix = "b"})).ok());
  ASSERT_TRUE(restore(*site, live({.keyspace = "default", .prefix = "a:1", .replaces = true})).ok());
  EXPECT_EQ(site->values(),
            (Values{{"copy/b:1", "old"}, {"default/a:1", "old"}, {"default/a:2", "old"}, {"default/c", "new"}}));
  EXPECT_EQ(restore(*site, live({.keyspace = "typo"})).status().code(), ErrorCode::kNotFound);
}

TEST_F(ScenarioRestore, one_group_is_restored_alone) {
  start();
  put_many("k", 100);
  create();
  auto expected = site->values();
  std::erase_if(expected, [&](const auto& each) {
    return site->nodes.cluster_state(0)->routes->group_of({}, each.first.substr(each.first.find('/') + 1)) != kTwo;
  });
  flush_all();
  ASSERT_TRUE(restore(*site, live({.group = kTwo})).ok());
  EXPECT_EQ(site->values(), expected);
}

TEST_F(ScenarioRestore, B19_loading_collection_is_moved_flushed_or_backed_up) {
  start();
  put_hash("large", 35'000);
  create();
  const auto expected = site->values();
  const auto agent = make_agent(kFollowing);
  for (const std::string_view event : {"move", "flush", "backup"}) {
    flush_all();
    int loads = 0;
    site->connection.before = [&](std::string_view request) {
      if (loads > 2 || !is_load(request) || ++loads < 3) return Status();
      EXPECT_FALSE(site->nodes.get(0, "large").value) << "the key appears with its last piece";
      const ctrl::Shard shard = keyspace(site->nodes, 0).lookup(api::encoded_key({}, "large"));
      if (event == "move")
        site->nodes.wait_plan_done(0, begin_move(site->nodes, shard.id, shard.group == kOne ? kTwo : kOne));
      if (event == "flush") flush_all();
      return event == "backup" ? run(*agent, Millis(500)) : Status();
    };
    ASSERT_EQ(restore(*site, live({})).status().to_string(), "ok") << event;
    site->connection.before = nullptr;
    EXPECT_TRUE(site->values() == expected) << event;
  }
  EXPECT_TRUE(restored(now()).empty()) << "half a collection is no key";
}

TEST_F(ScenarioRestore, B20_deadlines_stay_and_overdue_keys_do_not_return) {
  start();
  ASSERT_TRUE(site->nodes.put(0, "short", "v", in(2'000)).ok());
  ASSERT_TRUE(site->nodes.put(0, "long", "v", in(20'000)).ok());
  create();
  Site fresh(344, 1, with(1, 1, 1));
  fresh.nodes.pass(Millis(10'000));
  const backup::Restored done = restore(fresh, {}).value();
  EXPECT_EQ(std::pair(done.stored, done.expired), (std::pair<uint64_t, uint64_t>(1, 1)));
  EXPECT_EQ(fresh.nodes.get(0, "long").deadline, site->nodes.get(0, "long").deadline);
  fresh.nodes.pass(Millis(20'000));
  EXPECT_TRUE(fresh.values().empty());
}

TEST_F(ScenarioRestore, B21_undo_flushall_keeps_the_last_writes_before_it_and_those_after_it) {
  start();
  fill();
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(1'000)).ok());
  EXPECT_EQ(restore(*site, live({.until_flush = true})).status().code(), ErrorCode::kNotFound);
  put("k1", "after the last cut");
  ASSERT_TRUE(site->nodes.write(0, {api::Delete{.key = "k2"}}).status.ok());
  auto expected = site->values();
  flush_all();
  put("k3", expected["default/k3"] = "after the flush");
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  ASSERT_EQ(restore(*site, live({.until_flush = true})).status().to_string(), "ok");
  EXPECT_TRUE(site->values() == expected);
}

TEST_F(ScenarioRestore, of_several_flushes_the_right_ones_are_undone) {
  start();
  const auto agent = make_agent(kFollowing);
  using Values = std::map<std::string, std::string>;
  WallMillis before_all;
  for (const std::string value : {"1", "2", "3"}) {
    put("k", value), put("only" + value, value);
    ASSERT_TRUE(run(*agent, Millis(value == "2" ? 15'000 : 2'000)).ok());
    if (value == "1") before_all = now();
    flush_all();
  }
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  for (const bool replaces : {false, true}) {
    ASSERT_TRUE(restore(*site, live({.replaces = replaces, .until_flush = true})).ok());
    EXPECT_EQ(site->values(), (Values{{"default/k", "3"}, {"default/only2", "2"}, {"default/only3", "3"}}));
  }
  flush_all();
  ASSERT_TRUE(restore(*site, live({.at = before_all, .until_flush = true})).ok());
  EXPECT_EQ(site->values(), (Values{{"default/k", "1"}, {"default/only1", "1"}}));
}

TEST_F(ScenarioRestore, undo_finds_a_shard_that_has_moved_to_a_new_group) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  const WallMillis before = now();
  const GroupId added = site->nodes.change(0, api::AddGroup{}).group;
  wait_quiet(site->nodes);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  site->nodes.wait_plan_done(0, begin_move(site->nodes, shards_of(site->nodes, 0, kOne).front(), added));
  const auto expected = site->values();
  flush_all();
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  ASSERT_EQ(restore(*site, live({.at = before, .until_flush = true})).status().to_string(), "ok");
  EXPECT_EQ(site->values(), expected);
}

// The agent misses the first entries of a new group, and the last ones of a removed one.
class UndoWhileGroupsChange : public ScenarioRestore {
 protected:
  void SetUp() override {
    start();
    put_many("k", 100);
    agent = make_agent(kFollowing);
    ASSERT_TRUE(run(*agent, Millis(500)).ok());
  }
  void expect_all_keys_or_a_warning() {
    ASSERT_TRUE(run(*agent, Millis(11'000)).ok());
    ASSERT_EQ(inventory().history.spans.size(), 1U);
    const backup::Restored done =
        restore(*site, live({.at = inventory().history.spans[0].first.time, .until_flush = true})).value();
    EXPECT_EQ(done.is_partial, done.stored < 100) << done.stored;
  }
  std::unique_ptr<backup::Agent> agent;
};

TEST_F(UndoWhileGroupsChange, a_group_has_come_before_the_flush) {
  const GroupId added = site->nodes.change(0, api::AddGroup{}).group;
  wait_quiet(site->nodes);
  site->nodes.wait_plan_done(0, begin_move(site->nodes, shards_of(site->nodes, 0, kOne).front(), added));
  flush_all();
  expect_all_keys_or_a_warning();
}

TEST_F(UndoWhileGroupsChange, a_group_goes_after_the_flush) {
  flush_all();
  ASSERT_TRUE(site->nodes.change(0, api::RemoveGroup{.group = kTwo}).status.ok());
  wait_quiet(site->nodes);
  expect_all_keys_or_a_warning();
}

TEST_F(UndoWhileGroupsChange, tells_if_only_a_new_group_would_have_seen_a_later_flush) {
  flush_all();
  ASSERT_TRUE(run(*agent, Millis(11'000)).ok());
  const GroupId added = site->nodes.change(0, api::AddGroup{}).group;
  wait_quiet(site->nodes);
  // With --timeline, the undo does without an agent that runs meanwhile.
  const backup::RestoreOptions undo = live({.timeline = inventory().progress.timeline, .until_flush = true});
  for (const GroupId group : {kOne, kTwo}) {
    ASSERT_TRUE(run(*agent, Millis(200)).ok());
    ASSERT_FALSE(restore(*site, undo).value().is_partial);
    for (const ShardId shard : shards_of(site->nodes, 0, group)) {
      site->nodes.wait_plan_done(0, begin_move(site->nodes, shard, added));
    }
  }
  ASSERT_TRUE(run(*agent, Millis(200)).ok());
  EXPECT_TRUE(restore(*site, undo).value().is_partial);
}

class UndoAfterTheAgentHasEnded : public ScenarioRestore {
 protected:
  void SetUp() override {
    start();
    put_many("k", 100);
    const auto agent = make_agent(kFollowing);
    ASSERT_TRUE(run(*agent, Millis(500)).ok());
    flush_all();
    ASSERT_TRUE(run(*agent, Millis(500)).ok());
    put("later", "v");
  }
  bool is_partial() { return restore(*site, live({.until_flush = true})).value().is_partial; }
};

TEST_F(UndoAfterTheAgentHasEnded, is_whole_if_no_flush_has_followed) { EXPECT_FALSE(is_partial()); }

TEST_F(UndoAfterTheAgentHasEnded, tells_of_a_flush_that_is_not_stored) {
  flush_all();
  EXPECT_TRUE(is_partial());
}

TEST_F(UndoAfterTheAgentHasEnded, is_not_misled_by_a_slow_clock) {
  flush_all();
  const backup::RestorePlan plan =
      backup::plan_restore(*repository, site->target, live({.until_flush = true}), now() - 60'000).value();
  EXPECT_TRUE(backup::restore(*repository, site->target, plan).value().is_partial);
}

TEST_F(UndoAfterTheAgentHasEnded, is_not_misled_by_a_slow_clock_if_no_cut_succeeds) {
  flush_all();
  site->connection.before = [](std::string_view request) {
    const Result<api::BackupCall> call = read_fields<api::BackupCall>(request, "");
    return call.ok() && std::holds_alternative<api::TakeCut>(*call) ? Status(ErrorCode::kUnavailable, "no") : Status();
  };
  const backup::RestorePlan plan =
      backup::plan_restore(*repository, site->target, live({.until_flush = true}), now() - 60'000).value();
  EXPECT_TRUE(plan.may_lack_flush);
}

TEST_F(UndoAfterTheAgentHasEnded, takes_no_single_backup_for_the_log_before_it) {
  flush_all();
  create();
  EXPECT_TRUE(is_partial());
}

TEST_F(ScenarioRestore, an_undo_is_not_misled_by_a_clock_that_was_ahead) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  flush_all();
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  for (size_t node = 0; node < 3; ++node) site->nodes.set_wall_offset(node, 9'000);
  ASSERT_TRUE(run(*agent, Millis(11'000)).ok());  // it reports, and no write takes the time into the log
  for (size_t node = 0; node < 3; ++node) site->nodes.set_wall_offset(node, 0);
  put("later", "v");
  flush_all();
  const Result<backup::Restored> undone = restore(*site, live({.until_flush = true}));
  EXPECT_TRUE(undone.ok() ? undone->is_partial : undone.status().code() == ErrorCode::kPrecondition);
}

TEST_F(ScenarioRestore, killed_restore_sends_again_what_was_under_way) {
  start();
  put_many("k", 20, 100'000);
  create();
  Site fresh(345, 1, with(1, 1, 1));
  fresh.connection.before = [&, loads = 0](std::string_view request) mutable {
    if (!is_load(request)) return Status();
    fresh.nodes.pass(Millis(1'100));  // so the progress is noted after each batch
    return ++loads > 3 ? Status(ErrorCode::kIo, "killed") : Status();
  };
  ASSERT_FALSE(restore(fresh, {}).ok());
  ASSERT_NE(fresh.nodes.cluster_state(0)->upkeep->restore->loaded_through, "");
  fresh.connection.before = nullptr;
  ASSERT_EQ(restore(fresh, {}).status().to_string(), "ok");
  EXPECT_TRUE(fresh.contents() == site->contents());
}

TEST_F(ScenarioRestore, killed_restore_goes_on_with_its_cut_when_there_is_a_newer_one) {
  start();
  put("k", "old");
  create();
  const Site::Contents expected = site->contents();
  Site fresh(346, 1, with(1, 1, 1));
  kill_at_first_load(fresh);
  put("k", "new");
  create();
  ASSERT_EQ(restore(fresh, {}).status().to_string(), "ok");
  EXPECT_TRUE(fresh.contents() == expected);
}

TEST_F(ScenarioRestore, killed_restore_goes_on_with_its_time_between_two_cuts) {
  start();
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  std::vector<WallMillis> times;
  for (const std::string value : {"1", "2", "3"})
    put("k", value), site->nodes.pass(Millis(2'000)), times.push_back(now());
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  site->nodes.pass(Millis(100));
  for (const std::optional<WallMillis> again : {std::optional<WallMillis>(), std::optional(times[1])}) {
    Site fresh(346, 1, with(1, 1, 1));
    kill_at_first_load(fresh, {.at = times[1]});
    EXPECT_EQ(restore(fresh, {.at = times[0]}).status().code(), ErrorCode::kPrecondition);
    EXPECT_EQ(restore(fresh, {.at = inventory().progress.span.until}).status().code(), ErrorCode::kPrecondition);
    ASSERT_EQ(restore(fresh, {.at = again}).status().to_string(), "ok");
    EXPECT_EQ(fresh.values().at("default/k"), "2");
  }
}

TEST_F(ScenarioRestore, cluster_stays_closed_if_keys_are_missing_at_the_end) {
  start();
  put_many("k", 10);
  create();
  Site fresh(347, 1, with(1, 1, 1));
  kill_at_first_load(fresh);
  // The controller says that all keys are loaded, as it may after a recovery has lost them.
  const api::Upkeep upkeep = fresh.target.state().value().upkeep;
  ctrl::NoteRestore note{.step = upkeep.restore_steps, .restore = *upkeep.restore};
  note.restore.loaded_through = backup::kKeysEnd;
  ASSERT_TRUE(fresh.target.submit(note).ok());
  EXPECT_EQ(restore(fresh, {}).status().code(), ErrorCode::kDataLoss);
  EXPECT_TRUE(api::is_loading(fresh.nodes.get(0, "k0").status));
}

TEST_F(ScenarioRestore, hashes_keep_their_deadlines_also_if_they_come_in_pieces) {
  start();
  for (const auto& [key, fields] : std::map<std::string, size_t>{{"small", 5}, {"large", 12'000}}) {
    put_hash(key, fields);
    ASSERT_TRUE(site->nodes.write(0, {api::SetExpiry{.key = key, .expiry = in(3'600'000)}}).status.ok());
  }
  create();
  Site fresh(348, 1, with(1, 1, 1));
  ASSERT_EQ(restore(fresh, {}).status().to_string(), "ok");
  ASSERT_TRUE(site->contents().at("default/large").deadline);
  EXPECT_TRUE(fresh.contents() == site->contents());
}

TEST_F(ScenarioRestore, flush_is_undone_also_if_cuts_fall_between_its_groups) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  const auto expected = site->values();
  const ctrl::Keyspace flushed = keyspace(site->nodes, 0);
  for (size_t at = 0; at < flushed.shards.size(); ++at) {
    const api::KeyRange range = flushed.encoded_range(at);
    ASSERT_TRUE(site->nodes.write(0, {api::DeleteRange{.start = range.start, .end = range.end}}).status.ok());
    ASSERT_TRUE(run(*agent, Millis(150)).ok());
  }
  ASSERT_TRUE(site->values().empty());
  ASSERT_EQ(inventory().history.flushes.size(), 1U);
  ASSERT_EQ(restore(*site, live({.until_flush = true})).status().to_string(), "ok");
  EXPECT_EQ(site->values(), expected);
}

}  // namespace
}  // namespace flux::sim
