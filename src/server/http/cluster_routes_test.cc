// Goal: each change of the cluster can be given in JSON, wrong or misspelt fields are refused, and the JSON of the
// cluster has keys that can be read back.
#include "server/http/cluster_routes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json.hpp>

#include "api/slot.h"
#include "env/testing/fake_net.h"
#include "server/http/json.h"
#include "server/http/routes.h"
#include "server/testing/fake_admin.h"

namespace flux::server::http {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

template <typename Request>
Request asked(const std::string& path, const std::string& body) {
  const Result<api::ClusterChange> change = cluster_change("/cluster/" + path, body);
  EXPECT_TRUE(change.ok()) << path << " " << body << ": " << change.status().message();
  if (!change.ok() || !std::holds_alternative<Request>(change->request)) {
    ADD_FAILURE() << path << " is something else";
    return {};
  }
  return std::get<Request>(change->request);
}

std::string refusal(const std::string& path, const std::string& body) {
  const Result<api::ClusterChange> change = cluster_change("/cluster/" + path, body);
  if (change.ok()) return "taken";
  EXPECT_EQ(change.status().code(), ErrorCode::kInvalidArgument);
  return change.status().message();
}

// --- Reading a body --------------------------------------------------------------------------------------------------

TEST(ClusterChange, nodes) {
  const auto node = asked<api::AddNode>("node/add", R"({"name": "n4", "peer_address": "h:1"})");
  EXPECT_EQ(node.name, "n4");
  EXPECT_EQ(node.peer_address, "h:1");
  EXPECT_EQ(node.cores, 1u);
  EXPECT_EQ(asked<api::AddNode>("node/add", R"({"name": "n", "peer_address": "[::1]:1", "cores": 8})").cores, 8u);
  EXPECT_EQ(asked<api::DrainNode>("node/drain", R"({"node": 3})").node, NodeId(3));
  EXPECT_EQ(asked<api::RemoveNode>("node/remove", R"({"node": 18446744073709551615})").node, NodeId(UINT64_MAX));
  const auto swap = asked<api::ReplaceNode>("node/replace", R"({"node": 2, "by": 5})");
  EXPECT_EQ(swap.node, NodeId(2));
  EXPECT_EQ(swap.by, NodeId(5));
}

TEST(ClusterChange, groups) {
  const auto chosen = asked<api::AddGroup>("group/add", "");
  EXPECT_EQ(chosen.id, GroupId());
  EXPECT_EQ(chosen.weight, 1u);
  const auto given = asked<api::AddGroup>("group/add", R"({"id": 7, "voters": [1, 2, 3], "weight": 4})");
  EXPECT_EQ(given.id, GroupId(7));
  EXPECT_THAT(given.voters, ElementsAre(NodeId(1), NodeId(2), NodeId(3)));
  EXPECT_EQ(given.weight, 4u);
  EXPECT_EQ(asked<api::AddGroup>("group/add", R"({"replicas": 3})").replicas, 3u);
  EXPECT_EQ(asked<api::RemoveGroup>("group/remove", R"({"group": 2})").group, GroupId(2));
}

TEST(ClusterChange, shards) {
  const auto move = asked<api::MoveShard>("shard/move", R"({"shard": 4, "to": 2, "pin": true})");
  EXPECT_EQ(move.shard, ShardId(4));
  EXPECT_EQ(move.to, GroupId(2));
  EXPECT_TRUE(move.pin);
  EXPECT_EQ(asked<api::SplitShard>("shard/split", R"({"shard": 4, "at": "slot:8192"})").at, api::slot_start(8192));
  EXPECT_EQ(asked<api::SplitShard>("shard/split", R"({"shard": 4, "at": "user\\x00\\\\"})").at,
            std::string("user\0\\", 6));
  const auto merge = asked<api::MergeShards>("shard/merge", R"({"left": 1, "right": 2})");
  EXPECT_EQ(merge.left, ShardId(1));
  EXPECT_EQ(merge.right, ShardId(2));
}

TEST(ClusterChange, keyspaces) {
  const auto hash = asked<api::CreateKeyspace>("keyspace/create", R"({"name": "a", "shards": 16, "replication": 5})");
  EXPECT_EQ(hash.name, "a");
  EXPECT_EQ(hash.kind, "hash");
  EXPECT_EQ(hash.shards, 16u);
  EXPECT_EQ(hash.replication, 5u);
  const auto range =
      asked<api::CreateKeyspace>("keyspace/create", R"({"name": "b", "kind": "range", "split_at": ["g", "\\xff"]})");
  EXPECT_EQ(range.kind, "range");
  EXPECT_THAT(range.split_at, ElementsAre("g", "\xff"));
  EXPECT_EQ(asked<api::DropKeyspace>("keyspace/drop", R"({"name": "b"})").name, "b");
  const auto copies = asked<api::SetReplication>("keyspace/replication", R"({"keyspace": "a", "replication": 3})");
  EXPECT_EQ(copies.keyspace, "a");
  EXPECT_EQ(copies.replication, 3u);
}

TEST(ClusterChange, balance_and_plans) {
  asked<api::Rebalance>("rebalance", "");
  EXPECT_EQ(asked<api::SetBalance>("balance", R"({"mode": "load"})").mode, "load");
  EXPECT_FALSE(asked<api::SetGroups>("group/auto", R"({"by_cores": false})").by_cores);
  const auto limits = asked<api::SetLimits>("plan/limits", R"({"moves": 20, "member_changes": 2})").limits;
  EXPECT_EQ(limits.moves, 20u);
  EXPECT_EQ(limits.moves_per_group, 0u) << "as it is";
  EXPECT_EQ(limits.member_changes, 2u);
  EXPECT_THAT(refusal("plan/limits", "{}"), HasSubstr("at least one of"));
  EXPECT_THAT(refusal("plan/limits", R"({"moves": 0})"), HasSubstr("moves"));
  const auto plan = asked<api::ControlPlan>("plan", R"({"plan": 9, "verb": "pause"})");
  EXPECT_EQ(plan.plan, 9u);
  EXPECT_EQ(plan.verb, "pause");
}

TEST(ClusterChange, roles_modes_and_promotion) {
  EXPECT_EQ(asked<api::AddNode>("node/add", R"({"name": "n", "peer_address": "h:1"})").role, api::NodeRole::kVoter);
  EXPECT_EQ(asked<api::AddNode>("node/add", R"({"name": "n", "peer_address": "h:1", "role": "reader"})").role,
            api::NodeRole::kReader);
  const auto role = asked<api::SetRole>("node/role", R"({"node": 2, "role": "standby"})");
  EXPECT_EQ(role.node, NodeId(2));
  EXPECT_EQ(role.role, api::NodeRole::kStandby);
  const auto semi = asked<api::SetMode>("replication/mode", R"({"mode": "semi"})");
  EXPECT_EQ(semi.mode, ReplicationMode::kSemi);
  EXPECT_FALSE(semi.is_forced);
  const auto fenced =
      asked<api::SetMode>("replication/mode", R"({"mode": "async", "fence_after_ms": 5000, "force": true})");
  EXPECT_EQ(fenced.fence_after_ms, 5000u);
  EXPECT_TRUE(fenced.is_forced);
  EXPECT_EQ(asked<api::SetStandbyCopies>("replication/copies", R"({"copies": 2})").copies, 2u);
  EXPECT_THAT(asked<api::PreferLeaders>("placement/prefer-leaders", R"({"regions": ["west", "east"]})").regions,
              ElementsAre("west", "east"));
  EXPECT_TRUE(asked<api::PreferLeaders>("placement/prefer-leaders", R"({"regions": []})").regions.empty());
  EXPECT_THAT(asked<api::Promote>("promote", R"({"nodes": [2, 3]})").nodes, ElementsAre(NodeId(2), NodeId(3)));
  EXPECT_EQ(asked<api::Promote>("promote", R"({"region": "west"})").region, "west");
}

TEST(ClusterChange, wrong_roles_modes_and_promotions_say_why) {
  EXPECT_EQ(refusal("node/role", R"({"node": 2})"), R"("role" is missing)");
  EXPECT_EQ(refusal("node/role", R"({"node": 2, "role": "slave"})"),
            R"("role" must be one of "voter", "standby", "reader")");
  EXPECT_EQ(refusal("replication/mode", R"({"mode": "sync"})"), R"("mode" must be one of "async", "semi", "full")");
  EXPECT_THAT(refusal("replication/mode", R"({"mode": "semi", "fence_after_ms": 5000})"),
              HasSubstr("only the mode async"));
  EXPECT_THAT(refusal("replication/mode", R"({"mode": "async", "fence_after_ms": 5})"), HasSubstr("from 1s to 1h"));
  EXPECT_THAT(refusal("replication/copies", R"({"copies": 0})"), HasSubstr("from 1 to"));
  EXPECT_THAT(refusal("placement/prefer-leaders", R"({"regions": "east"})"), HasSubstr("not an array"));
  EXPECT_THAT(refusal("placement/prefer-leaders", R"({"regions": [""]})"), HasSubstr("not empty"));
  for (const char* body : {"{}", R"({"nodes": []})", R"({"nodes": [2], "region": "west"})"}) {
    EXPECT_EQ(refusal("promote", body), R"(give either "nodes" or "region")");
  }
}

TEST(ClusterChange, each_may_say_what_it_has_looked_at) {
  EXPECT_EQ(cluster_change("/cluster/rebalance", "")->expected, ConfigNum());
  EXPECT_EQ(cluster_change("/cluster/rebalance", R"({"expected_config": 12})")->expected, ConfigNum(12));
  for (const std::string_view path : cluster_changes()) {
    EXPECT_NE(refusal(std::string(path), R"({"expected_confi": 1})"), "taken") << path;
  }
}

TEST(ClusterChange, a_body_that_does_not_fit_says_why) {
  EXPECT_THAT(refusal("node/drain", "{{{"), HasSubstr("not a JSON object"));
  EXPECT_THAT(refusal("node/drain", "[1]"), HasSubstr("not a JSON object"));
  EXPECT_THAT(refusal("node/drain", std::string(5000, '[')), HasSubstr("not a JSON object"));
  EXPECT_EQ(refusal("node/add", ""), R"("name" is missing)");
  EXPECT_EQ(refusal("node/add", R"({"name": 4, "peer_address": "h:1"})"), R"("name" is not a string)");
  EXPECT_EQ(refusal("node/add", R"({"name": "", "peer_address": "h:1"})"), R"("name" is empty)");
  EXPECT_EQ(refusal("node/add", R"({"name": "n4"})"), R"("peer_address" is missing)");
  EXPECT_THAT(refusal("node/add", R"({"name": "n4", "peer_address": "h"})"), HasSubstr(R"("peer_address": )"));
  EXPECT_EQ(refusal("node/add", R"({"name": "n4", "peer_address": "h:1", "cores": 0})"),
            R"("cores" must be a whole number from 1 to 4294967295)");
  for (const char* node : {"\"3\"", "-1", "0", "1.5", "null", "1e3", "18446744073709551616"}) {
    EXPECT_EQ(refusal("node/remove", std::string(R"({"node": )") + node + "}"),
              R"("node" must be a whole number from 1 to 18446744073709551615)");
  }
  EXPECT_EQ(refusal("node/remove", R"({"node": 3, "force": true})"),
            R"("force" is not a field of this request; its fields are: node, expected_config)");
  EXPECT_EQ(refusal("group/add", R"({"voters": 1})"), R"("voters" is not an array of ids)");
  EXPECT_EQ(refusal("group/add", R"({"voters": [1, "n2"]})"), R"("voters": every id must be a whole number from 1 on)");
  EXPECT_EQ(refusal("group/add", R"({"weight": 4294967296})"),
            R"("weight" must be a whole number from 1 to 4294967295)");
  EXPECT_EQ(refusal("shard/move", R"({"shard": 4, "to": 2, "pin": "yes"})"), R"("pin" must be true or false)");
  EXPECT_EQ(refusal("shard/split", R"({"shard": 4, "at": "slot:16384"})"),
            R"("at": a slot is a number from 0 to 16383)");
  EXPECT_EQ(refusal("shard/split", R"({"shard": 4, "at": "a\\q"})"),
            R"("at": the backslash at 2 must be followed by \ or xHH)");
  EXPECT_EQ(refusal("shard/split", R"({"shard": 4, "at": ""})"), R"("at" is empty)");
  EXPECT_EQ(refusal("keyspace/create", R"({"name": "a", "kind": "tree"})"), R"("kind" must be one of "hash", "range")");
  EXPECT_EQ(refusal("keyspace/create", R"({"name": "a", "kind": "range", "shards": 2})"),
            R"("shards" needs "kind": "hash")");
  EXPECT_EQ(refusal("keyspace/create", R"({"name": "a", "split_at": []})"), R"("split_at" needs "kind": "range")");
  EXPECT_EQ(refusal("keyspace/create", R"({"name": "a", "kind": "range", "split_at": ["b", 1]})"),
            R"("split_at": element 1 is not a string)");
  EXPECT_EQ(refusal("balance", R"({"mode": "fair"})"), R"("mode" must be one of "off", "shards", "load")");
  EXPECT_EQ(refusal("plan", R"({"plan": 1, "verb": "stop"})"), R"("verb" must be one of "pause", "resume", "cancel")");
  EXPECT_EQ(refusal("rebalance", R"({"now": 1})"),
            R"("now" is not a field of this request; its fields are: expected_config)");
}

// --- Answers ---------------------------------------------------------------------------------------------------------

class ClusterRoutesTest : public ::testing::Test {
 protected:
  Response answer(const std::string& method, const std::string& target, const std::string& body = "") {
    Request request;
    EXPECT_TRUE(parse_target(target, request).ok());
    request.method = method;
    request.body = body;
    Response out;
    route(node_operations(), request, {.loop = &loop, .kv = nullptr, .admin = &admin}, nullptr,
          [&](Response response) { out = std::move(response); });
    loop.settle();
    return out;
  }

  env::testing::FakeLoop loop;
  testing::FakeAdmin admin{loop};
};

TEST_F(ClusterRoutesTest, a_change_is_passed_on_and_answered) {
  admin.reply = {.config = ConfigNum(8), .plan = 3, .node = NodeId(4), .group = GroupId(), .note = "start it"};
  const Response response = answer("POST", "/cluster/node/drain", R"({"node": 2, "expected_config": 7})");
  EXPECT_EQ(response.status, 200);
  EXPECT_EQ(response.body, R"({
  "ok": true,
  "config_num": 8,
  "plan": 3,
  "node": 4,
  "group": 0,
  "note": "start it"
}
)");
  ASSERT_EQ(admin.changes.size(), 1u);
  EXPECT_EQ(admin.changes[0].expected, ConfigNum(7));
  EXPECT_EQ(std::get<api::DrainNode>(admin.changes[0].request).node, NodeId(2));
}

TEST_F(ClusterRoutesTest, what_is_refused_changes_nothing) {
  EXPECT_EQ(answer("POST", "/cluster/node/drain", R"({"node": "n2"})").status, 400);
  EXPECT_TRUE(admin.changes.empty());
  admin.outcome = Status(ErrorCode::kPrecondition, "group 1 has a replica on node 2");
  const Response refused = answer("POST", "/cluster/node/remove", R"({"node": 2})");
  EXPECT_EQ(refused.status, 412);
  EXPECT_THAT(refused.error->message(), HasSubstr("group 1 has a replica on node 2"));
}

TEST_F(ClusterRoutesTest, configurations_are_asked_by_number) {
  admin.view.config = ConfigNum(5);
  EXPECT_THAT(answer("GET", "/cluster").body, HasSubstr("\"config_num\": 5"));
  EXPECT_EQ(answer("GET", "/cluster?config=5").status, 200);
  EXPECT_EQ(answer("GET", "/cluster?config=4").status, 404);
  for (const char* bad : {"x", "", "-1", "5x", "18446744073709551616"}) {
    EXPECT_EQ(answer("GET", std::string("/cluster?config=") + bad).status, 400) << bad;
  }
}

TEST_F(ClusterRoutesTest, replication_shows_each_copy_and_no_mode_without_a_leader) {
  api::ReplicationStatus& status = admin.replication;
  status.topology.mode = ReplicationMode::kSemi;
  status.topology.mode_revision = 4;
  status.topology.set_role(NodeId(2), api::NodeRole::kStandby);
  status.topology.sites[NodeId(2)] = {.region = "west", .zone = "w1"};
  status.nodes = {{.id = NodeId(2), .name = "n2", .addresses = {}}};
  const api::CopyStatus copy{.node = NodeId(2),
                             .state = api::CopyState::kCatchingUp,
                             .counts = true,
                             .synced = {.entries = 1, .bytes = 20, .micros = 300},
                             .applied = {.entries = 2, .bytes = 40, .micros = 600}};
  status.groups = {
      {.group = kControlGroup},
      {.group = GroupId(1), .leader = NodeId(1), .mode = ReplicationMode::kSemi, .mode_revision = 3, .copies = {copy}}};
  EXPECT_EQ(boost::json::parse(answer("GET", "/cluster/replication").body), boost::json::parse(R"({
    "mode": "semi", "fence_after_ms": 0, "mode_revision": 4, "standby_copies": 3,
    "nodes": [{"id": 2, "name": "n2", "role": "standby", "region": "west", "zone": "w1"}],
    "groups": [
      {"id": 0, "leader": 0, "mode": null, "fence_after_ms": 0, "mode_revision": 0, "lacks_standbys": false,
       "copies": []},
      {"id": 1, "leader": 1, "mode": "semi", "fence_after_ms": 0, "mode_revision": 3, "lacks_standbys": false,
       "copies": [{"node": 2, "state": "catching_up", "counts": true,
                   "synced_lag": {"entries": 1, "bytes": 20, "age_us": 300},
                   "applied_lag": {"entries": 2, "bytes": 40, "age_us": 600}}]}]})"));
  admin.outcome = Status(ErrorCode::kUnavailable, "not now");
  EXPECT_EQ(answer("GET", "/cluster/replication").status, 503);
}

TEST(ClusterJson, shows_every_part) {
  api::ClusterView view;
  view.config = ConfigNum(5);
  view.balance = "load";
  view.groups_by_cores = true;
  view.mode = ReplicationMode::kFull;
  view.leader_regions = {"east"};
  view.limits = {.moves = 8, .moves_per_group = 2, .member_changes = 4};
  view.nodes = {{.record = {.id = NodeId(1), .name = "n1", .addresses = {{"peer", "h:1"}, {"resp", "h:2"}}},
                 .state = "active",
                 .cores = 4,
                 .replicas = 2,
                 .leaders = 1}};
  view.groups = {{.id = GroupId(1),
                  .state = "serving",
                  .voters = {NodeId(1)},
                  .leader = NodeId(1),
                  .shards = 2,
                  .settled = ConfigNum(4),
                  .changed = ConfigNum(5)}};
  view.keyspaces = {{.id = KeyspaceId(1), .name = "default", .kind = "hash", .replication = 1, .shards = 1},
                    {.id = KeyspaceId(2), .name = "log", .kind = "range", .replication = 1, .shards = 1}};
  view.shards = {{.id = ShardId(1), .keyspace = "default", .end = api::slot_start(0x2142), .group = GroupId(1)},
                 {.id = ShardId(2), .keyspace = "log", .start = "a\n", .group = GroupId(1), .keys = 7}};
  view.plans = {{.id = 3,
                 .kind = "move",
                 .state = "failed",
                 .steps = {{.what = "shard 1: group 1 -> 2",
                            .shard = ShardId(1),
                            .phase = "failed",
                            .bytes_done = 5,
                            .reason = "gone"}}}};
  EXPECT_EQ(pretty(to_json(view)), R"({
  "config_num": 5,
  "balance": "load",
  "groups_by_cores": true,
  "limits": {
    "moves": 8,
    "moves_per_group": 2,
    "member_changes": 4
  },
  "mode": "full",
  "fence_after_ms": 0,
  "standby_copies": 3,
  "leader_regions": ["east"],
  "nodes": [
    {
      "id": 1,
      "name": "n1",
      "peer_address": "h:1",
      "resp_address": "h:2",
      "http_address": "",
      "wire_address": "",
      "grpc_address": "",
      "state": "active",
      "silent": false,
      "lost": false,
      "cores": 4,
      "replicas": 2,
      "leaders": 1,
      "role": "voter",
      "region": "",
      "zone": ""
    }
  ],
  "groups": [
    {
      "id": 1,
      "state": "serving",
      "weight": 1,
      "voters": [1],
      "learners": [],
      "leader": 1,
      "shards": 2,
      "settled": 4,
      "changed": 5
    }
  ],
  "keyspaces": [
    {
      "id": 1,
      "name": "default",
      "kind": "hash",
      "replication": 1,
      "shards": 1
    },
    {
      "id": 2,
      "name": "log",
      "kind": "range",
      "replication": 1,
      "shards": 1
    }
  ],
  "shards": [
    {
      "id": 1,
      "keyspace": "default",
      "start": "",
      "end": "!B",
      "slots": [0,8513],
      "group": 1,
      "pinned": false,
      "state": "",
      "keys": 0,
      "bytes": 0,
      "operations_per_second": 0
    },
    {
      "id": 2,
      "keyspace": "log",
      "start": "a\\x0a",
      "end": "",
      "group": 1,
      "pinned": false,
      "state": "",
      "keys": 7,
      "bytes": 0,
      "operations_per_second": 0
    }
  ],
  "plans": [
    {
      "id": 3,
      "kind": "move",
      "state": "failed",
      "steps": [
        {
          "what": "shard 1: group 1 -> 2",
          "shard": 1,
          "group": 0,
          "phase": "failed",
          "bytes_done": 5,
          "bytes_total": 0,
          "keys_done": 0,
          "reason": "gone"
        }
      ]
    }
  ]
}
)");
}

}  // namespace
}  // namespace flux::server::http
