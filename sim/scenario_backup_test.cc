// Goal: every stored cut is a state that the cluster could have had, whatever happens to agents, nodes and the store.
#include "backup/prune.h"
#include "backup/verify.h"
#include "backup_scenario.h"
#include "base/testing/expect_probe.h"

namespace flux::sim {
namespace {

class ScenarioBackup : public BackupScenario {
 protected:
  std::string key_of(GroupId group) {
    for (int i = 0;; ++i) {
      std::string key = "key" + std::to_string(i);
      if (site->nodes.cluster_state(0)->routes->group_of({}, key) == group) return key;
    }
  }

  // One client counts: it writes each number to a key of group 1, and when that is acknowledged, to one of group 2.
  void count_meanwhile() {
    site->nodes.watch([this, cause = key_of(kOne), effect = key_of(kTwo), writes = uint64_t{0},
                       is_open = std::make_shared<bool>(false)]() mutable {
      if (std::exchange(*is_open, true)) return;
      const std::string key = writes % 2 == 0 ? cause : effect;
      site->nodes.world().at(site->nodes.world().now(), site->nodes.loop(0), [this, key, is_open, n = writes++ / 2] {
        const std::string value = std::to_string(n + 1);
        const api::Command command = api::Put{.key = key, .value = value};
        site->nodes.node(0).kv(0).write({.commands = {&command, 1}},
                                        [is_open](const api::WriteReply& reply) { *is_open = !reply.status.ok(); });
      });
    });
  }

  std::map<std::string, std::string> values_at(const backup::ReplayPlan& plan) {
    const backup::Inventory all = inventory();
    const auto replay = backup::Replay::run(*repository, all, plan, {}).value();
    std::map<std::string, std::string> values;
    for (const backup::Slice& slice : replay->slices()) {
      auto it = slice.snapshot->iterate(engine::Family::kData, slice.range.start, slice.range.end);
      for (; it->valid(); it->next()) values.emplace(api::decoded_key(it->key()), kv::read_record(it->value())->value);
    }
    return values;
  }

  // The value of each key at each cut.
  std::vector<std::map<std::string, std::string>> all_cuts() {
    std::vector<std::map<std::string, std::string>> cuts;
    const backup::Inventory all = inventory();
    for (backup::LinkNumber link(1); link <= all.newest; link = link + 1) {
      if (all.span_of(link) != nullptr && repository->link(link)->cut) cuts.push_back(values_at({.cut = link}));
    }
    return cuts;
  }

  void expect_causes(size_t cuts_min) {
    site->nodes.watch(nullptr);
    auto cuts = all_cuts();
    EXPECT_GE(cuts.size(), cuts_min);
    for (auto& values : cuts) {
      const int ahead = std::atoi(values[key_of(kOne)].c_str()) - std::atoi(values[key_of(kTwo)].c_str());
      EXPECT_TRUE(ahead == 0 || ahead == 1) << ahead;
    }
  }

  void expect_sound() {
    const backup::Verified verified = backup::verify(*repository, backup::WorkspaceOptions()).value();
    EXPECT_EQ(verified.first_problems, std::vector<std::string>());
  }

  // Logs are short, and a backup cannot keep them.
  static Nodes::Adjust with_short_logs(uint64_t keep_bytes) {
    return [keep_bytes](size_t i, node::NodeOptions& options) {
      with(2, 3, 4)(i, options);
      options.wal_segment_bytes = 64_KiB;
      options.snapshot_log_bytes = 20'000;
      options.log_entries_kept = 0;
      options.log_keep_bytes = keep_bytes;
    };
  }
};

TEST_F(ScenarioBackup, B05_cut_has_the_cause_with_clocks_a_minute_apart) {
  start();
  site->nodes.make_leader(1, kOne);
  site->nodes.make_leader(2, kTwo);
  site->nodes.set_wall_offset(1, 60'000);
  site->nodes.world().slow_link(1, 3, Millis(3));
  count_meanwhile();
  EXPECT_TRUE(run(*make_agent({.is_continuous = true, .interval = Millis(20)}), Millis(1'500)).ok());
  expect_causes(30);
}

TEST_F(ScenarioBackup, B06_lapsed_hold_voids_the_cut) {
  start();
  site->nodes.make_leader(0, kOne);
  site->nodes.make_leader(1, kTwo);
  site->nodes.make_leader(0, kControlGroup);
  // Only the agent's node is far away, and the more so from the leader of the effect.
  site->connection.asked = 2;
  site->nodes.world().slow_link(3, 2, Millis(40));
  count_meanwhile();
  EXPECT_TRUE(run(*make_agent(kFollowing), Millis(3'000)).ok());
  expect_causes(5);
}

TEST_F(ScenarioBackup, B06_deposed_leader_voids_the_cut) {
  start();
  for (const GroupId group : {kControlGroup, kTwo}) site->nodes.make_leader(1, group);
  site->nodes.make_leader(0, kOne);
  site->connection.asked = 1;
  // The old leader answers the survey, but hears nothing of its successor.
  site->nodes.network().set_tap([](Passing& passing) {
    GroupId group;
    const std::optional<raft::Message> message = raft_message(passing, group);
    const bool is_old_leaders = message && (message->from == NodeId(1) || message->to == NodeId(1));
    return is_old_leaders && group == kOne ? Fate::kDrop : Fate::kPass;
  });
  site->nodes.in_turn(1, [&] { site->nodes.replica(1, kOne).step(raft::LeaderGone{NodeId(1)}); });
  site->nodes.in_turn(2, [&] { site->nodes.replica(2, kOne).step(raft::LeaderGone{NodeId(1)}); });
  site->nodes.until([&] { return site->nodes.leader(kOne) != 0; });
  const size_t successor = site->nodes.leader(kOne);
  ASSERT_TRUE(site->nodes.put(successor, key_of(kOne), "new").ok());
  const Index written = site->nodes.applied(successor, kOne);
  site->nodes.world().slow_link(site->nodes.host_id(successor), site->nodes.host_id(3 - successor), Millis(5));
  site->connection.asked = 3 - successor;
  const Result<api::Cut> cut = site->connection.ask<api::Cut>(api::Tool::kBackup, api::BackupCall(api::TakeCut{}));
  for (const auto& [life, last] : cut.ok() ? cut->last : api::Cut().last) {
    EXPECT_TRUE(life.group != kOne || last.index >= written);
  }
}

TEST_F(ScenarioBackup, B07_cut_at_every_step_of_a_move) {
  start([](size_t i, node::NodeOptions& options) { with(2, 3, 4)(i, options), options.shard_chunk_bytes = 300; });
  put_many("k", 200);
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(1)});
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  const ShardId shard = shards_of(site->nodes, 0, kOne).front();
  // Each move meets the cuts at other steps. On a slow link the shard stays frozen for several of them.
  for (int move = 0; move < 10; ++move) {
    site->nodes.world().slow_link(2, 3, Millis(move));
    site->nodes.world().slow_link(3, 1, Millis(2 * move));
    const uint64_t plan = begin_move(site->nodes, shard, move % 2 == 0 ? kTwo : kOne);
    while (site->nodes.plan_state(0, plan) != ctrl::PlanState::kDone || !is_quiet(site->nodes)) {
      ASSERT_TRUE(run(*agent, Millis(1)).ok());
    }
  }
  const auto cuts = all_cuts();
  EXPECT_GE(cuts.size(), 40U);
  for (const auto& values : cuts) EXPECT_EQ(values.size(), 200U);
}

TEST_F(ScenarioBackup, B08_group_is_added_or_reborn_during_a_backup) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  const auto change = [&](const api::ClusterRequest& request) {
    ASSERT_EQ(site->nodes.change(0, request).status.to_string(), "ok");
    do ASSERT_TRUE(run(*agent, Millis(500)).ok());
    while (!is_quiet(site->nodes));
  };
  change(api::RemoveGroup{.group = kTwo});
  change(api::AddGroup{.id = kTwo});
  change(api::MoveShard{.shard = shards_of(site->nodes, 0, kOne).front(), .to = kTwo});
  put_many("later", 50);
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  for (const auto& values : all_cuts()) EXPECT_GE(values.size(), 100U);
  EXPECT_EQ(inventory().history.spans.size(), 1U);
  EXPECT_EQ(restored(), site->values());
  expect_sound();
}

TEST_F(ScenarioBackup, B09_cuts_leave_idle_groups_idle) {
  start([](size_t i, node::NodeOptions& options) { with(2, 3, 4)(i, options), options.idle_groups_min = 1; });
  put("k", "v");
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(15'000)).ok());
  const size_t objects = store->objects.size();
  const node::Replica& leader = site->nodes.replica(site->nodes.leader(kOne), kOne);
  bool has_woken = !leader.core().idles();
  site->nodes.watch([&] { has_woken = has_woken || !leader.core().idles(); });
  ASSERT_TRUE(run(*agent, Millis(25'000)).ok());
  site->nodes.watch(nullptr);
  EXPECT_FALSE(has_woken);
  EXPECT_EQ(store->objects.size(), objects) << "the agent's own reports are no change";
  EXPECT_GE(site->nodes.cluster_state(0)->upkeep->backups.at(repository->id()).complete_at + 10'200, now());
}

TEST_F(ScenarioBackup, nodes_keep_the_log_for_an_agent_that_is_away) {
  start(with_short_logs(100_MiB));
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(1'000)).ok());
  site->nodes.pass(Millis(2'000));
  for (int round = 0; round < 10; ++round) put_many("k", 100, 1'000), site->nodes.pass(Millis(200));
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(1'000)).ok());
  EXPECT_EQ(inventory().history.spans.size(), 1U);
  EXPECT_EQ(inventory().history.bases.size(), 3U);
  EXPECT_EQ(restored(), site->values());
}

// The leaders' clocks differ by more than a transaction or a hand-over takes, so stamps alone would tear them.
TEST_F(ScenarioBackup, times_without_cuts_have_whole_transactions_and_all_shards) {
  for (const int64_t ahead_ms : {-40, 40}) {
    start();
    site->nodes.make_leader(1, kOne);
    site->nodes.make_leader(2, kTwo);
    site->nodes.set_wall_offset(1, ahead_ms);
    put_many("k", 50);
    const std::string one = key_of(kOne), two = key_of(kTwo);
    std::erase_if(store->objects, [](const auto& each) { return each.first != "config"; });
    ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
    const backup::LinkNumber cut = inventory().progress.span.last.link;
    site->nodes.pass(Millis(2'000));
    const WallMillis began = site->connection.wall_now();
    for (int i = 1; i <= 10; ++i) {
      const std::string value = std::to_string(i);
      ASSERT_TRUE(site->nodes.write(0, {api::Put{.key = one, .value = value}, api::Put{.key = two, .value = value}})
                      .status.ok());
      site->nodes.pass(Millis(10));
    }
    site->nodes.wait_plan_done(0, begin_move(site->nodes, shards_of(site->nodes, 0, kOne).front(), kTwo));
    site->nodes.pass(Millis(100));
    const WallMillis ended = site->connection.wall_now();
    ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
    std::set<std::string> seen;
    for (WallMillis time(began.value() - 50); time < ended; time = time + 7) {
      auto values = values_at({.cut = cut, .moment = backup::find_moment(*repository, inventory(), cut, time).value()});
      EXPECT_EQ(values[one], values[two]) << ahead_ms << " " << time - began;
      EXPECT_EQ(values.size(), 52U) << ahead_ms << " " << time - began;
      seen.insert(values[one]);
    }
    EXPECT_GE(seen.size(), 5U);
  }
}

TEST_F(ScenarioBackup, time_that_a_dead_agent_has_not_stored_is_refused) {
  start();
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  put("k", "v");
  site->nodes.pass(Millis(3'000));
  const Status refused = restore(*site, {.at = now(), .is_whole = false}).status();
  EXPECT_NE(refused.message().find("breaks off"), std::string::npos) << refused.to_string();
}

TEST_F(ScenarioBackup, time_before_another_timeline_is_a_gap) {
  start();
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  const WallMillis unstored = now() + 2'000;
  start(with(2, 3, 4), 332);
  site->nodes.pass(Millis(10'000));
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  const Status refused = backup::find_cut(*repository, inventory(), unstored, {}).status();
  EXPECT_NE(refused.message().find("is in a gap"), std::string::npos) << refused.to_string();
}

TEST_F(ScenarioBackup, B10_dead_agent_fills_no_disk_and_leaves_a_gap) {
  start(with_short_logs(128_KiB));
  put("before", "1");
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(1'000)).ok());
  const WallMillis before = now();
  for (int round = 0; round < 40; ++round) put_many("k", 100, 1'000), site->nodes.pass(Millis(300));
  const WallMillis in_gap = now();
  for (size_t i = 0; i < 3; ++i) EXPECT_LT(site->nodes.fs(i).list("/data/wal").value().size(), 30U) << "of 60 written";
  EXPECT_LE(site->nodes.cluster_state(0)->upkeep->backups.at(repository->id()).complete_at, before + 1);
  site->nodes.pass(Millis(100));
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(3'000)).ok());
  const Status refused = backup::find_cut(*repository, inventory(), in_gap, {}).status();
  EXPECT_NE(refused.message().find("is in a gap"), std::string::npos) << refused.to_string();
  EXPECT_EQ(restored(inventory().history.spans.front().until).size(), 1U);
  EXPECT_EQ(restored(), site->values());
  expect_sound();
}

TEST_F(ScenarioBackup, B11_second_agent_ends_the_first) {
  start();
  const auto first = make_agent(kFollowing);
  ASSERT_TRUE(run(*first, Millis(500)).ok());
  const auto second = make_agent(kFollowing);
  ASSERT_TRUE(run(*second, Millis(500)).ok());
  put("k", "v");
  EXPECT_EQ(run(*first, Millis(500)).code(), ErrorCode::kAlreadyExists);
  ASSERT_TRUE(run(*second, Millis(500)).ok());
  EXPECT_EQ(restored(), site->values());
  expect_sound();
}

TEST_F(ScenarioBackup, B11_put_whose_answer_is_lost) {
  start();
  store->fate = [puts = 0](const std::string&) mutable {
    return ++puts % 2 == 0 ? StoreFate::kDone : StoreFate::kAnswerLost;
  };
  const auto agent = make_agent(kFollowing);
  for (int i = 0; i < 10; ++i) {
    put("k" + std::to_string(i), "v");
    ASSERT_EQ(run(*agent, Millis(400)).to_string(), "ok");
  }
  EXPECT_EQ(restored(), site->values());
  expect_sound();
}

TEST_F(ScenarioBackup, B12_rebuilt_cluster_with_the_same_id) {
  start();
  put("old", "1");
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(1'000)).ok());
  const api::TimelineId old = inventory().progress.timeline;
  start(with(2, 3, 4), 332);
  site->nodes.pass(Millis(5'000));
  put("new", "1");
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(1'000)).ok());
  EXPECT_NE(inventory().progress.timeline, old);
  Site fresh(333, 1, with(1, 1, 1)), other(334, 1, with(1, 1, 1));
  EXPECT_EQ(restore(fresh, {}).status().code(), ErrorCode::kPrecondition);
  EXPECT_EQ(restore(fresh, {.at = now()}).status().code(), ErrorCode::kPrecondition);
  ASSERT_TRUE(restore(other, {.timeline = inventory().progress.timeline}).ok());
  EXPECT_EQ(other.values(), site->values());
  ASSERT_TRUE(restore(fresh, {.timeline = old}).ok());
  EXPECT_EQ(fresh.values(), (std::map<std::string, std::string>{{"default/old", "1"}}));
}

TEST_F(ScenarioBackup, new_cluster_whose_agent_runs_gets_the_backup_of_the_old_one) {
  start();
  put("old", "1");
  create();
  start(with(2, 3, 4), 332);
  site->nodes.pass(Millis(5'000));
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(1'000)).ok());
  ASSERT_TRUE(restore(*site, {}).ok());
  EXPECT_EQ(site->values().size(), 1U);
  ASSERT_TRUE(run(*agent, Millis(1'000)).ok());
  EXPECT_EQ(inventory().history.spans.size(), 3U);
  EXPECT_EQ(restored(), site->values());
}

TEST_F(ScenarioBackup, last_cut_of_another_cluster_outlives_a_prune_that_is_killed_at_every_step) {
  start();
  const auto follow = [this](const std::string& key) {
    const auto agent = make_agent({.is_continuous = true, .interval = Millis(100), .base_every = Millis(1'000)});
    for (int i = 0; i < 8; ++i) {
      put(key, std::to_string(i));
      ASSERT_TRUE(run(*agent, Millis(400)).ok());
    }
  };
  follow("old");
  const api::TimelineId old = inventory().progress.timeline;
  const backup::LinkNumber last = inventory().progress.span.last.link;
  start(with(2, 3, 4), 332);
  site->nodes.pass(Millis(10'000));
  follow("new");
  const size_t objects = store->objects.size();
  for (bool is_done = false; !is_done;) {
    store->fate = [left = 3](const std::string&) mutable {
      return left-- > 0 ? StoreFate::kDone : StoreFate::kRefused;
    };
    is_done = backup::prune(*repository, backup::plan_prune(*repository, now(), Millis(500)).value()).ok();
    ASSERT_EQ(backup::find_cut(*repository, inventory(), std::nullopt, old).value().link, last);
    ASSERT_EQ(values_at({.cut = last}).at("old"), "7");
  }
  EXPECT_LT(store->objects.size(), objects / 2);
  const WallMillis pruned(inventory().start.cut.time.value() - 1);
  EXPECT_NE(backup::find_cut(*repository, inventory(), pruned, std::nullopt).status().message().find("gap"),
            std::string::npos);
  expect_sound();
}

TEST_F(ScenarioBackup, a_backup_that_looks_fresh_can_be_restored_whichever_object_is_lost) {
  start();
  put_many("k", 100);
  const auto agent = make_agent(kFollowing);
  Rng rng(1);
  for (int round = 0; round < 12; ++round) {
    put("round", std::to_string(round));
    ASSERT_EQ(run(*agent, Millis(500)).to_string(), "ok");
    const auto from = store->objects.lower_bound(round % 3 == 0 ? "base/" : round % 3 == 1 ? "config" : "log/");
    const auto until = store->objects.lower_bound(round % 3 == 0 ? "config" : round % 3 == 1 ? "log/" : "m");
    const auto newest = std::min<uint64_t>(3, static_cast<uint64_t>(std::distance(from, until)));
    store->objects.erase(std::prev(until, static_cast<ptrdiff_t>(1 + rng.below(newest))));
    ASSERT_EQ(run(*agent, Millis(15'000)).to_string(), "ok");
    EXPECT_GE(site->nodes.cluster_state(0)->upkeep->backups.begin()->second.complete_at + 12'000, now());
    ASSERT_EQ(restored(), site->values()) << round;
  }
}

TEST_F(ScenarioBackup, an_agent_that_stops_without_its_repository_says_so) {
  start();
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  put("k", "v");
  store->fate = [](const std::string&) { return StoreFate::kRefused; };
  EXPECT_EQ(agent->stop().code(), ErrorCode::kUnavailable);
}

TEST_F(ScenarioBackup, disks_that_were_rolled_back_get_new_bases) {
  site = std::make_unique<Site>(334, 1, with(1, 1, 1));
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(500)).ok());
  site->nodes.kill(0);
  auto image = site->nodes.fs(0).clone();
  for (const std::string value : {"lost", "kept"}) {
    ASSERT_TRUE(site->nodes.start(0).ok());
    put("k", value);
    if (value == "kept") put("other", "1");
    ASSERT_TRUE(run(*agent, Millis(1'000)).ok());
    if (value == "lost") site->nodes.kill(0), site->nodes.set_disk(0, std::move(image));
  }
  EXPECT_EQ(restored(), site->values());
  expect_sound();
}

TEST_F(ScenarioBackup, B13_every_damaged_object_is_named_before_anything_changes) {
  start();
  const auto agent = make_agent(kFollowing);
  for (int i = 0; i < 4; ++i) {
    put("k" + std::to_string(i), "v");
    ASSERT_TRUE(run(*agent, Millis(300)).ok());
  }
  Site fresh(335, 1, with(1, 1, 1));
  const auto good = store->objects;
  for (const auto& [name, bytes] : good) {
    if (name == "config") continue;
    for (const std::string_view how : {"flipped", "swapped", "missing"}) {
      // Nothing says that there was a newer link.
      if (how == "missing" && name == good.rbegin()->first) continue;
      store->objects = good;
      if (how == "flipped") store->objects[name][bytes.size() / 2] ^= 1;
      if (how == "swapped")
        store->objects[name] = (name == good.begin()->first ? *good.rbegin() : *good.begin()).second;
      if (how == "missing") store->objects.erase(name);
      const Status refused = restore(fresh, {}).status();
      EXPECT_NE(refused.message().find(name), std::string::npos) << name << " " << how << ": " << refused.to_string();
      EXPECT_FALSE(fresh.nodes.cluster_state(0)->upkeep->restore);
      const backup::Verified verified = backup::verify(*repository, std::nullopt).value();
      ASSERT_EQ(verified.problems, 1U) << name << " " << how;
      EXPECT_NE(verified.first_problems[0].find(name), std::string::npos);
    }
  }
  EXPECT_TRUE(fresh.values().empty());
}

TEST_F(ScenarioBackup, damaged_end_of_the_chain_hides_no_older_cut_and_stops_no_agent) {
  start();
  put("k", "1");
  const auto agent = make_agent(kFollowing);
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  const WallMillis safe = agent->newest_cut().time;
  put("k", "2");
  ASSERT_TRUE(run(*agent, Millis(300)).ok());
  store->objects[backup::link_name(agent->newest_cut().link)].pop_back();
  EXPECT_EQ(restored(safe).at("default/k"), "1");
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  EXPECT_EQ(restored().at("default/k"), "2");
}

TEST_F(ScenarioBackup, every_time_finds_its_cut) {
  start();
  const auto agent = make_agent(kFollowing);
  std::vector<backup::CutPlace> cuts;
  for (int i = 0; i < 25; ++i) {
    put("k", std::to_string(i));
    ASSERT_TRUE(run(*agent, Millis(250)).ok());
    cuts.push_back(agent->newest_cut());
  }
  const backup::Inventory all = inventory();
  for (size_t i = 1; i < cuts.size(); ++i) {
    EXPECT_EQ(backup::find_cut(*repository, all, cuts[i].time, {}).value(), cuts[i]);
    EXPECT_EQ(backup::find_cut(*repository, all, WallMillis(cuts[i].time.value() - 1), {}).value(), cuts[i - 1]);
  }
  const WallMillis too_early(all.history.spans[0].first.time.value() - 1);
  EXPECT_EQ(backup::find_cut(*repository, all, too_early, {}).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(restored(cuts[11].time).at("default/k"), "11");
}

TEST_F(ScenarioBackup, killed_backup_goes_on_with_its_base) {
  site = std::make_unique<Site>(336, 1, with(1, 1, 1));
  put_many("k", 300, 100'000);
  size_t pieces = 0;
  store->failure = ErrorCode::kNoSpace;
  store->fate = [&](const std::string& name) {
    return name.starts_with("base/") && ++pieces == 4 ? StoreFate::kRefused : StoreFate::kDone;
  };
  EXPECT_EQ(run(*make_agent({}), Millis(60'000)).code(), ErrorCode::kNoSpace);
  create();
  EXPECT_EQ(pieces, 7U) << "one of group 0 and four of group 1; the refused one and the one before it twice";
  EXPECT_EQ(restored(), site->values());
}

TEST_F(ScenarioBackup, single_backup_gives_up_when_the_store_stays_away) {
  start();
  store->fate = [](const std::string&) { return StoreFate::kRefused; };
  EXPECT_EQ(run(*make_agent({}), Millis(60'000)).code(), ErrorCode::kUnavailable);
}

TEST_F(ScenarioBackup, agent_outlives_a_store_that_refuses_for_a_while) {
  start();
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(100), .base_every = Millis(2'000)});
  for (const ErrorCode code : {ErrorCode::kPermissionDenied, ErrorCode::kNoSpace, ErrorCode::kIo}) {
    store->failure = code;
    store->fate = [](const std::string&) { return StoreFate::kRefused; };
    put(std::string(to_string(code)), "v");
    ASSERT_EQ(run(*agent, Millis(40'000)).to_string(), "ok");
    store->fate = nullptr;
    ASSERT_EQ(run(*agent, Millis(2'000)).to_string(), "ok");
    EXPECT_EQ(restored(), site->values());
  }
  EXPECT_EQ(inventory().history.spans.size(), 1U);
  expect_sound();
}

TEST_F(ScenarioBackup, much_work_in_a_short_log_leads_to_a_new_base) {
  start();
  put_hash("{h}", 2'000);
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(100), .replay_max = Millis(1'000)});
  ASSERT_TRUE(run(*agent, Millis(1'000)).ok());
  const size_t bases = inventory().history.bases.size();
  const auto copy_hash = [&] {
    for (int i = 0; i < 10; ++i) {
      const api::Copy copy{.source = "{h}", .destination = "{h}copy", .replace = true};
      ASSERT_TRUE(site->nodes.write(0, {copy}).status.ok());
      ASSERT_TRUE(run(*agent, Millis(300)).ok());
    }
  };
  copy_hash();
  EXPECT_EQ(inventory().history.bases.size(), bases);
  for (size_t i = 0; i < site->nodes.size(); ++i) site->nodes.loop(i).step_time = Micros(20);
  copy_hash();
  EXPECT_GT(inventory().history.bases.size(), bases);
  expect_sound();
}

TEST_F(ScenarioBackup, prune_goes_on_after_it_could_not_store_its_start) {
  start();
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(100), .base_every = Millis(1'000)});
  for (int i = 0; i < 30; ++i) {
    put("k", std::to_string(i));
    ASSERT_TRUE(run(*agent, Millis(200)).ok());
  }
  store->failure = ErrorCode::kNoSpace;
  store->fate = [](const std::string& name) {
    return name.starts_with("start/") ? StoreFate::kRefused : StoreFate::kDone;
  };
  const auto prune = [&] {
    return backup::prune(*repository, backup::plan_prune(*repository, now(), Millis(500)).value());
  };
  const size_t objects = store->objects.size();
  EXPECT_EQ(prune().status().code(), ErrorCode::kNoSpace);
  EXPECT_LT(store->objects.size(), objects / 2);
  store->fate = nullptr;
  ASSERT_TRUE(prune().ok());
  expect_sound();
  EXPECT_EQ(restored(), site->values());
}

TEST_F(ScenarioBackup, prune_deletes_the_pieces_of_a_base_that_was_given_up) {
  start();
  create();
  const std::string given_up = backup::piece_name({.id = 1, .began = inventory().newest}, 0);
  const std::string under_way = backup::piece_name({.id = 2, .began = inventory().newest + 1}, 0);
  store->objects[given_up] = store->objects[under_way] = "piece";
  ASSERT_TRUE(backup::prune(*repository, backup::plan_prune(*repository, now(), Millis(60'000)).value()).ok());
  EXPECT_FALSE(store->objects.contains(given_up));
  EXPECT_TRUE(store->objects.contains(under_way));
  expect_sound();
}

TEST_F(ScenarioBackup, B14_prune_is_killed_at_every_step) {
  start();
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(200), .base_every = Millis(1'500)});
  for (int i = 0; i < 20; ++i) {
    put("k" + std::to_string(i), "v");
    ASSERT_TRUE(run(*agent, Millis(300)).ok());
  }
  const WallMillis oldest(now().value() - 2'000);
  const auto expected = restored(oldest);
  EXPECT_GE(backup::verify(*repository, backup::WorkspaceOptions()).value().compared, 6U);
  const size_t objects = store->objects.size();
  for (bool is_done = false; !is_done;) {
    store->fate = [left = 3](const std::string&) mutable {
      return left-- > 0 ? StoreFate::kDone : StoreFate::kRefused;
    };
    is_done = backup::prune(*repository, backup::plan_prune(*repository, now(), Millis(2'000)).value()).ok();
    expect_sound();
  }
  EXPECT_LT(store->objects.size(), objects * 2 / 3);
  EXPECT_EQ(restored(oldest), expected);
  EXPECT_FALSE(backup::find_cut(*repository, inventory(), WallMillis(oldest.value() - 1'000), {}).ok());
  store->fate = nullptr;
  ASSERT_TRUE(backup::prune(*repository, backup::plan_prune(*repository, now() + 1'000'000, Micros(0)).value()).ok());
  EXPECT_EQ(restored(), site->values()) << "the newest cut stays";
}

TEST_F(ScenarioBackup, clock_that_was_far_ahead_neither_prunes_all_nor_ends_pruning) {
  site = std::make_unique<Site>(338, 1, with(1, 1, 1));
  constexpr backup::AgentOptions kPruning{
      .is_continuous = true, .interval = Millis(200), .base_every = Millis(2'000), .keep = Millis(20'000)};
  ASSERT_TRUE(run(*make_agent(kPruning), Millis(5'000)).ok());
  const WallMillis first = inventory().history.spans.front().first.time;
  for (const int64_t ahead_ms : {86'400'000, 0}) {
    site->nodes.kill(0);
    site->nodes.set_wall_offset(0, ahead_ms);
    ASSERT_TRUE(site->nodes.start(0).ok());
    ASSERT_TRUE(run(*make_agent(kPruning), Millis(ahead_ms > 0 ? 5'000 : 40'000)).ok());
    const WallMillis oldest = inventory().history.spans.front().first.time;
    EXPECT_TRUE(ahead_ms > 0 ? oldest == first : oldest > first + 15'000 && oldest < now()) << ahead_ms;
  }
  for (auto& [name, bytes] : store->objects) bytes.resize(name.starts_with("start/") ? 0 : bytes.size());
  expect_sound();
}

TEST_F(ScenarioBackup, B14_prune_races_a_restore) {
  start();
  put("k", "1");
  create();
  Site fresh(337, 1, with(1, 1, 1));
  const backup::RestorePlan plan = backup::plan_restore(*repository, fresh.target, {}, now()).value();
  create();
  ASSERT_TRUE(backup::prune(*repository, backup::plan_prune(*repository, now() + 10, Micros(0)).value()).ok());
  EXPECT_EQ(backup::restore(*repository, fresh.target, plan).status().code(), ErrorCode::kNotFound);
  EXPECT_TRUE(fresh.nodes.put(0, "open", "1").ok());
}

TEST_F(ScenarioBackup, verify_takes_no_pruned_object_for_damage) {
  start();
  create();
  create();
  const backup::PrunePlan plan = backup::plan_prune(*repository, now() + 10, Micros(0)).value();
  store->on_get = [&](const std::string& name) {
    if (name.starts_with("base/")) std::ignore = backup::prune(*repository, plan);
  };
  expect_sound();
  EXPECT_EQ(inventory().history.spans.size(), 1U);
}

TEST_F(ScenarioBackup, prune_keeps_a_base_that_is_being_copied) {
  site = std::make_unique<Site>(338, 1, with(1, 1, 1));
  put_many("k", 300, 100'000);
  const auto agent = make_agent({.is_continuous = true, .interval = Millis(1), .base_every = Millis(1)});
  // Steps until there are old bases to prune, and a cut that is newer than the first piece of an unfinished one.
  std::optional<backup::Base> copying;
  for (int steps = 0; !copying; ++steps) {
    ASSERT_LT(steps, 200);
    put("count", std::to_string(steps));
    site->nodes.pass(Millis(50));
    ASSERT_TRUE(agent->step().ok());
    const backup::Inventory all = inventory();
    for (const backup::Base& base : all.progress.copying) {
      const bool has_piece = store->objects.contains(backup::piece_name(base, 0));
      if (has_piece && all.history.bases.size() > 2 && base.began <= all.progress.span.last.link) copying = base;
    }
  }
  const backup::PrunePlan plan = backup::plan_prune(*repository, now() + 1'000, Micros(0)).value();
  ASSERT_GT(backup::prune(*repository, plan).value(), 0U);
  for (int steps = 0; inventory().base_for(copying->life, agent->newest_cut().link)->id != copying->id; ++steps) {
    ASSERT_LT(steps, 200);
    site->nodes.pass(Millis(50));
    ASSERT_TRUE(agent->step().ok());
  }
  EXPECT_TRUE(restored() == site->values());
}

TEST_F(ScenarioBackup, nothing_is_pruned_while_the_end_of_the_chain_is_damaged) {
  start();
  for (const std::string value : {"1", "2", "3"}) put("k", value), create();
  store->objects[backup::link_name(inventory().newest)].pop_back();
  EXPECT_EQ(backup::plan_prune(*repository, now() + 1'000, Micros(0)).status().code(), ErrorCode::kCorruption);
}

TEST_F(ScenarioBackup, a_finish_that_is_repeated_late_draws_no_later_write_into_a_restore) {
  const testing::ExpectProbe reached("a moment needs a later Finish");
  start();
  Nodes& nodes = site->nodes;
  nodes.make_leader(1, kOne);
  nodes.make_leader(2, kTwo);
  const std::string one = key_of(kOne), two = key_of(kTwo);
  const auto write_both = [&](std::string_view value) {
    ASSERT_TRUE(
        nodes.write(1, {api::Put{.key = one, .value = value}, api::Put{.key = two, .value = value}}).status.ok());
    nodes.pass(Millis(5'000));
  };
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  const backup::LinkNumber cut = inventory().progress.span.last.link;
  std::string finish;
  nodes.network().set_tap([&](Passing& passing) {
    if (!is(passing, node::PeerMessage::kWrite)) return Fate::kPass;
    Decoder decoder(passing.body);
    decoder.id<GroupId>(), decoder.id<Term>();
    const std::string_view request = decoder.raw(decoder.remaining());
    if (api::is_txn_step(request) && std::holds_alternative<kv::Finish>(kv::step_of(request).value()))
      finish = kv::encode_step(kv::step_of(request).value()).value();
    return Fate::kPass;
  });
  write_both("wanted");
  nodes.network().set_tap(nullptr);
  ASSERT_FALSE(finish.empty());
  const WallMillis time = site->connection.wall_now();
  nodes.pass(Millis(1'000));
  write_both("later");
  nodes.in_turn(2, [&] {
    nodes.replica(2, kTwo).writes().submit(
        {.request = finish, .waiter = {.done = [](const api::WriteReply&) {}, .deadline = MonoTime::infinite()}}, true);
  });
  nodes.pass(Millis(1'000));
  ASSERT_TRUE(run(*make_agent(kFollowing), Millis(500)).ok());
  auto values = values_at({.cut = cut, .moment = backup::find_moment(*repository, inventory(), cut, time).value()});
  EXPECT_EQ(values[one] + " " + values[two], "wanted wanted");
}

}  // namespace
}  // namespace flux::sim
