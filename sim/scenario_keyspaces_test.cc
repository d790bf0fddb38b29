// Goal: keyspaces keep their keys separate and in order while shards are split and moved, and while keyspaces are
// created and dropped.
#include <gtest/gtest.h>

#include "api/keyspace.h"
#include "base/testing/expect_probe.h"
#include "scenario_shards.h"

namespace flux::sim {
namespace {

// Two groups without balancing, and keyspaces that the tests create.
class ScenarioKeyspaces : public ::testing::Test {
 protected:
  void start(Nodes::Adjust adjust) {
    nodes = std::make_unique<Nodes>(130, 3, std::move(adjust));
    balance(*nodes, "off");
  }

  api::KeyspaceRef create(const api::CreateKeyspace& request) {
    wait_quiet(*nodes);
    const size_t asked = created_++ % nodes->size();
    const api::ClusterReply reply = nodes->change(asked, request);
    EXPECT_TRUE(reply.status.ok()) << reply.status.to_string();
    EXPECT_TRUE(find(asked, request.name)) << "who was asked knows it when the answer comes";
    nodes->until([&] {
      for (size_t i = 0; i < nodes->size(); ++i) {
        if (!find(i, request.name)) return false;
      }
      return true;
    });
    return *find(0, request.name);
  }
  std::optional<api::KeyspaceRef> find(size_t i, const std::string& name) {
    const ctrl::Keyspace* found = nodes->cluster_state(i)->config->keyspace(name);
    return found != nullptr ? std::optional(found->ref()) : std::nullopt;
  }

  Pending<api::WriteReply> begin_write(size_t through, api::KeyspaceRef keyspace, const api::Command& command) {
    auto pending = std::make_shared<std::optional<api::WriteReply>>();
    nodes->in_turn(through, [&] {
      nodes->node(through).kv(0).write({.commands = std::span(&command, 1), .keyspace = keyspace},
                                       [pending](api::WriteReply reply) { *pending = std::move(reply); });
    });
    return pending;
  }
  api::WriteReply write(size_t through, api::KeyspaceRef keyspace, const api::Command& command) {
    const auto pending = begin_write(through, keyspace, command);
    nodes->until([&] { return pending->has_value(); });
    return pending->value_or(api::WriteReply{.status = Status(ErrorCode::kCancelled, "no answer")});
  }
  void put(api::KeyspaceRef keyspace, const std::string& key, const std::string& value) {
    const api::WriteReply reply = write(writes_++ % nodes->size(), keyspace, api::Put{.key = key, .value = value});
    ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
  }

  struct Page {
    Status status;
    std::vector<std::pair<std::string, std::string>> items;
    uint64_t count = 0;
    std::string resume;
  };
  Page read(size_t through, const api::ReadRequest& request) {
    auto pending = std::make_shared<std::optional<Page>>();
    nodes->in_turn(through, [&] {
      nodes->node(through).kv(0).read(request, [pending](const api::ReadReply& reply) {
        Page page{.status = reply.status, .items = {}, .count = reply.count, .resume = std::string(reply.scan_resume)};
        for (const api::Item& item : reply.items) page.items.emplace_back(item.key, item.value);
        *pending = std::move(page);
      });
    });
    nodes->until([&] { return pending->has_value(); });
    return pending->value_or(Page{.status = Status(ErrorCode::kCancelled, "no answer"), .items = {}, .resume = {}});
  }
  // Scans all keys of a keyspace, each page through another node. `between` is called between two pages.
  std::vector<std::pair<std::string, std::string>> scan(api::KeyspaceRef keyspace, size_t keys_max,
                                                        const std::function<void()>& between = nullptr) {
    std::vector<std::pair<std::string, std::string>> all;
    std::string start;
    for (size_t through = 0;; ++through) {
      const Page page =
          read(through % nodes->size(),
               {.what = api::ScanRequest{.start = start, .keys_max = keys_max, .values = true}, .keyspace = keyspace});
      EXPECT_TRUE(page.status.ok()) << page.status.to_string();
      all.insert(all.end(), page.items.begin(), page.items.end());
      if (page.resume.empty() || !page.status.ok()) return all;
      start = page.resume;
      if (between) between();
    }
  }
  uint64_t count(api::KeyspaceRef keyspace) {
    return read(0, {.what = api::CountRequest{}, .keyspace = keyspace}).count;
  }
  // The number of keys that the engines of a node hold in a range.
  uint64_t held(size_t i, const api::KeyRange& range) {
    uint64_t keys = 0;
    for (const GroupId id : {kOne, kTwo}) {
      if (!nodes->has_replica(i, id)) continue;
      for (auto it = nodes->replica(i, id).engine().iterate(engine::Family::kData, range.start, range.end); it->valid();
           it->next()) {
        ++keys;
      }
    }
    return keys;
  }
  ctrl::Keyspace known(const std::string& name) { return *nodes->cluster_state(0)->config->keyspace(name); }

  std::unique_ptr<Nodes> nodes;

 private:
  size_t created_ = 0;
  size_t writes_ = 0;
};

// A scan continues while its keyspace is split at existing keys and the parts move between groups. It returns every key
// once, in order, and never keys of other keyspaces with the same names.
TEST_F(ScenarioKeyspaces, a_scan_in_order_outlasts_cuts_and_moves) {
  start(with(2, 3, 2));
  const api::KeyspaceRef ordered = create({.name = "ordered", .kind = "range", .split_at = {"k50"}});
  const api::KeyspaceRef other = create({.name = "other", .kind = "range"});
  std::vector<std::pair<std::string, std::string>> expected;
  for (int i = 10; i < 100; ++i) {
    const std::string key = "k" + std::to_string(i);
    put(ordered, key, "ordered");
    put(other, key, "other");
    put({}, key, "default");
    expected.emplace_back(key, "ordered");
  }
  int turn = 0;
  const auto reshape = [&] {
    wait_quiet(*nodes);
    const ctrl::Keyspace keyspace = known("ordered");
    const ctrl::Shard& last = keyspace.shards.back();
    const auto split = [&](const std::string& at) {
      const api::ClusterReply reply = nodes->change(0, api::SplitShard{.shard = keyspace.lookup(at).id, .at = at});
      ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
    };
    switch (turn++) {
      case 0:  // split at existing keys, after and before the position of the scan
        return split("k30");
      case 1:
        return split("k12");
      case 2:
      case 4:
      case 5: {
        const GroupId to = last.group == kOne ? kTwo : kOne;
        nodes->wait_plan_done(0, begin_move(*nodes, last.id, to));
        return;
      }
      case 3: {
        const api::ClusterReply reply =
            nodes->change(0, api::MergeShards{.left = keyspace.shards[0].id, .right = keyspace.shards[1].id});
        ASSERT_TRUE(reply.status.ok()) << reply.status.to_string();
        return;
      }
      default:
        return;
    }
  };
  EXPECT_EQ(scan(ordered, 7, reshape), expected);
  EXPECT_GE(turn, 6);
  wait_quiet(*nodes);
  EXPECT_EQ(scan(ordered, 7), expected);
  for (const api::KeyspaceRef keyspace : {ordered, other, api::KeyspaceRef()}) {
    EXPECT_EQ(scan(keyspace, 1000).size(), 90u);
    EXPECT_EQ(count(keyspace), 90u);
  }
}

// A shard of a range keyspace moves with its values, versions and deadlines, while clients write to it.
TEST_F(ScenarioKeyspaces, a_shard_of_keys_in_order_moves_under_writes) {
  start(with(2, 3, 2));
  const api::KeyspaceRef ordered = create({.name = "ordered", .kind = "range"});
  const ShardId shard = known("ordered").shards.front().id;
  std::map<std::string, std::string> expected;
  for (int i = 0; i < 50; ++i) {
    const std::string key = "key/" + std::to_string(i);
    put(ordered, key, expected[key] = "before");
  }
  ASSERT_TRUE(
      write(0, ordered, api::SetExpiry{.key = "key/7", .expiry = {.kind = api::Expiry::Kind::kIn, .millis = 20'000}})
          .status.ok());
  const GroupId from = known("ordered").shards.front().group;
  const uint64_t plan = begin_move(*nodes, shard, from == kOne ? kTwo : kOne);
  for (int i = 0; nodes->plan_state(0, plan) != ctrl::PlanState::kDone; ++i) {
    ASSERT_LT(i, 5000);
    const std::string key = "key/" + std::to_string(i % 60);
    if (key != "key/7") put(ordered, key, expected[key] = std::to_string(i));
  }
  wait_quiet(*nodes);
  EXPECT_NE(known("ordered").shards.front().group, from);
  std::map<std::string, std::string> found;
  for (const auto& [key, value] : scan(ordered, 9)) found.emplace(key, value);
  EXPECT_EQ(found, expected);
  nodes->pass(Millis(21'000));
  EXPECT_EQ(scan(ordered, 100).size(), expected.size() - 1) << "the deadline has moved along";
  for (size_t i = 0; i < nodes->size(); ++i) EXPECT_EQ(held(i, api::keyspace_range(ordered)), expected.size() - 1);
}

// When a keyspace is dropped, its groups erase its keys, and later requests get a definite error. A new keyspace with
// the same name has none of the old keys.
TEST_F(ScenarioKeyspaces, a_dropped_keyspace_is_gone) {
  start([](size_t, node::NodeOptions& options) {
    options.groups = 2;
    options.replication = 3;
    options.shards = 2;
    options.shard_erase_keys = 10;
  });
  const api::KeyspaceRef first = create({.name = "orders", .kind = "range", .split_at = {"m"}});
  for (int i = 0; i < 60; ++i) put(first, (i % 2 == 0 ? "a" : "z") + std::to_string(i), "old");
  put({}, "stays", "1");
  wait_quiet(*nodes);
  ASSERT_TRUE(nodes->change(0, api::DropKeyspace{.name = "orders"}).status.ok());
  // Clients that still use the keyspace: some requests are on their way, others reach nodes that know of the drop.
  const auto late = begin_write(1, first, api::Put{.key = "late", .value = "1"});
  wait_quiet(*nodes);
  nodes->until([&] { return late->has_value(); });
  for (size_t i = 0; i < nodes->size(); ++i) {
    EXPECT_EQ(write(i, first, api::Put{.key = "a", .value = "1"}).status.code(), ErrorCode::kNotFound);
    EXPECT_EQ(read(i, {.what = api::ScanRequest{}, .keyspace = first}).status.code(), ErrorCode::kNotFound);
    EXPECT_EQ(read(i, {.what = api::CountRequest{}, .keyspace = first}).status.code(), ErrorCode::kNotFound);
    EXPECT_EQ(read(i, {.what = api::RandomKeyRequest{}, .keyspace = first}).status.code(), ErrorCode::kNotFound);
  }
  const auto erased = [&] {
    for (size_t i = 0; i < nodes->size(); ++i) {
      if (held(i, api::keyspace_range(first)) != 0) return false;
    }
    return true;
  };
  nodes->until(erased);
  const api::KeyspaceRef second = create({.name = "orders", .kind = "hash", .shards = 2});
  EXPECT_NE(second.id, first.id);
  EXPECT_EQ(count(second), 0u);
  put(second, "a0", "new");
  EXPECT_EQ(scan(second, 10), (std::vector<std::pair<std::string, std::string>>{{"a0", "new"}}));
  EXPECT_EQ(write(0, first, api::Put{.key = "a0", .value = "lost"}).status.code(), ErrorCode::kNotFound);
  EXPECT_EQ(nodes->get(0, "stays").value, "1");
}

// FLUSHDB and FLUSHALL with keyspaces that are spread over several groups.
TEST_F(ScenarioKeyspaces, a_group_that_is_asked_again_for_its_count_is_counted_once) {
  const testing::ExpectProbe reached("a read for one group is sent again");
  start(with(3, 1, 3));
  for (int i = 0; i < 30; ++i) put({}, fmt::format("k{}", i), "v");
  int resets = 2;
  nodes->network().set_tap([&](Passing& passing) {
    return is(passing, node::PeerMessage::kRoutedRead) && resets-- > 0 ? Fate::kReset : Fate::kPass;
  });
  EXPECT_EQ(count({}), 30U);
  nodes->network().set_tap(nullptr);
}

TEST_F(ScenarioKeyspaces, one_is_emptied_or_all) {
  start(with(2, 3, 4));
  const api::KeyspaceRef ordered = create({.name = "ordered", .kind = "range", .split_at = {"k5"}});
  const api::KeyspaceRef hashed = create({.name = "hashed", .shards = 4});
  const api::KeyspaceRef all[] = {{}, ordered, hashed};
  const auto fill = [&] {
    for (const api::KeyspaceRef keyspace : all) {
      for (int i = 0; i < 10; ++i) put(keyspace, "k" + std::to_string(i), "v");
    }
  };
  fill();
  const api::KeyRange range = api::keyspace_range(ordered);
  ASSERT_TRUE(write(1, ordered, api::DeleteRange{.start = range.start, .end = range.end}).status.ok());
  EXPECT_EQ(count(ordered), 0u);
  EXPECT_EQ(count(hashed), 10u);
  EXPECT_EQ(count({}), 10u);
  fill();
  ASSERT_TRUE(write(2, ordered, api::DeleteAll{}).status.ok());
  for (const api::KeyspaceRef keyspace : all) EXPECT_EQ(count(keyspace), 0u);
}

// One node leads all data groups, and does not hear of a keyspace that gets a key in a group without that node.
class ScenarioUnknownKeyspace : public ScenarioKeyspaces {
 protected:
  void start_with_groups(uint32_t groups) {
    start(with(groups, 3, 4));
    wait_quiet(*nodes);
    informed = nodes->wait_leader(kControlGroup);
    stale = (informed + 1) % 3;
    for (uint32_t id = 1; id <= groups; ++id) nodes->make_leader(stale, GroupId(id));
    nodes->network().set_tap([this](Passing& passing) {
      const bool is_lost = is_cut_off && is(passing, node::PeerMessage::kRaft) &&
                           passing.to == nodes->address(stale).to_string() &&
                           Decoder(passing.body).id<GroupId>() == kControlGroup;
      return is_lost ? Fate::kDrop : Fate::kPass;
    });
    const std::vector<NodeId> others = {nodes->id(informed), nodes->id((stale + 1) % 3)};
    const GroupId added(groups + 1);
    ASSERT_TRUE(nodes->change(informed, api::AddGroup{.voters = others, .replicas = 0}).status.ok());
    nodes->until(
        [&] { return nodes->cluster_state(informed)->config->group(added)->state == ctrl::GroupState::kServing; });
    wait_quiet(*nodes);
    is_cut_off = true;
    ASSERT_TRUE(nodes->change(informed, api::CreateKeyspace{.name = "new", .replication = 2, .shards = 6}).status.ok());
    unknown = *find(informed, "new");
    std::string key = "k";
    while (key.size() < 100 && nodes->cluster_state(informed)->routes->group_of(unknown, key) != added) key += 'k';
    ASSERT_TRUE(write(informed, unknown, api::Put{.key = key, .value = "v"}).status.ok());
    ASSERT_FALSE(find(stale, "new"));
  }

  void expect_whole_flush(size_t through, api::CrossGroup level) {
    const api::Command flush = api::DeleteAll{}, later = api::Put{.key = "later", .value = "v"};
    const auto send = [&](const api::Command& command) {
      return nodes->begin_request(through, {.commands = {&command, 1}, .lane = 1, .cross_group = level});
    };
    const auto refused = send(flush);
    ASSERT_TRUE(nodes->until([&] { return refused->has_value(); }));
    EXPECT_EQ((*refused)->status.message(), node::keyspaces_not_known().message());

    const auto flushed = send(flush), written = send(later);
    nodes->pass(Millis(300));
    EXPECT_TRUE(nodes->put(informed, "of another client", "v").ok());
    EXPECT_FALSE(flushed->has_value());
    is_cut_off = false;
    ASSERT_TRUE(nodes->until([&] { return flushed->has_value() && written->has_value(); }));
    EXPECT_TRUE((*flushed)->status.ok()) << (*flushed)->status.to_string();
    EXPECT_EQ(count(unknown), 0u);
    EXPECT_EQ(nodes->get(informed, "later").value, "v");
  }

  size_t informed = 0;
  size_t stale = 0;
  bool is_cut_off = false;
  api::KeyspaceRef unknown;
};

TEST_F(ScenarioUnknownKeyspace, is_flushed_by_a_node_that_knows_one_group) {
  ASSERT_NO_FATAL_FAILURE(start_with_groups(1));
  expect_whole_flush(stale, api::CrossGroup::kAtomic);
}

TEST_F(ScenarioUnknownKeyspace, is_flushed_by_a_node_that_splits) {
  ASSERT_NO_FATAL_FAILURE(start_with_groups(2));
  expect_whole_flush(stale, api::CrossGroup::kSplit);
}

TEST_F(ScenarioUnknownKeyspace, is_flushed_by_a_coordinator_that_lags) {
  ASSERT_NO_FATAL_FAILURE(start_with_groups(2));
  expect_whole_flush(informed, api::CrossGroup::kAtomic);
}

TEST_F(ScenarioKeyspaces, a_node_whose_disk_stalls_knows_that_it_lags_and_flushes_all) {
  start(with(1, 3, 4));
  wait_quiet(*nodes);
  const size_t leader = nodes->wait_leader(kControlGroup), stalled = (leader + 1) % 3;
  nodes->make_leader(leader);
  nodes->slow_log(stalled, 1'000'000);
  ASSERT_TRUE(nodes->change(leader, api::CreateKeyspace{.name = "new"}).status.ok());
  const api::KeyspaceRef added = *find(leader, "new");
  ASSERT_TRUE(write(leader, added, api::Put{.key = "k", .value = "v"}).status.ok());
  std::optional<Status> caught_up;
  nodes->in_turn(stalled,
                 [&] { nodes->node(stalled).admin(0).catch_up([&](const Status& status) { caught_up = status; }); });
  ASSERT_TRUE(nodes->until([&] { return caught_up.has_value(); }));
  EXPECT_FALSE(caught_up->ok());
  const Status flushed = write(stalled, {}, api::DeleteAll{}).status;
  EXPECT_TRUE(flushed.ok()) << flushed.to_string();
  ASSERT_FALSE(find(stalled, "new"));
  const Page left = read(leader, {.what = api::CountRequest{}, .keyspace = added});
  EXPECT_TRUE(left.status.ok());
  EXPECT_EQ(left.count, 0u);
}

// A range keyspace has no slots: the middle of its size, or of its load, is a key.
TEST_F(ScenarioKeyspaces, a_large_shard_of_keys_in_order_is_split_in_its_middle) {
  start(with_limits({.split_bytes = 40'000}));
  const api::KeyspaceRef ordered = create({.name = "ordered", .kind = "range"});
  const std::string common = "tenants/0000000042/orders/";
  for (int i = 100; i < 200; ++i) put(ordered, common + std::to_string(i), std::string(500, 'v'));
  balance(*nodes, "load");
  nodes->until([&] { return known("ordered").shards.size() > 1; });
  const std::string cut = known("ordered").shards[1].start;
  EXPECT_GT(cut, common + "130");
  EXPECT_LT(cut, common + "170");
  EXPECT_EQ(scan(ordered, 1000).size(), 100u);
}

TEST_F(ScenarioKeyspaces, a_busy_shard_of_keys_in_order_is_split_where_its_load_is_halved) {
  start(with_limits({.split_operations = 50, .cost_min = 20}));
  const api::KeyspaceRef ordered = create({.name = "ordered", .kind = "range"});
  balance(*nodes, "load");
  // Ten of 110 keys get nearly all of the load.
  for (int i = 0; i < 100; ++i) put(ordered, "quiet/" + std::to_string(i), "v");
  for (int round = 0; known("ordered").shards.size() < 2 && round < 300; ++round) {
    for (int i = 0; i < 10; ++i) put(ordered, "busy/" + std::to_string(i), std::to_string(round));
  }
  ASSERT_GE(known("ordered").shards.size(), 2u);
  bool within = false;
  for (const ctrl::Shard& shard : known("ordered").shards) {
    within = within || (shard.start > "busy/0" && shard.start < "busy/9");
  }
  EXPECT_TRUE(within) << "the cut is among the busy keys";
}

}  // namespace
}  // namespace flux::sim
