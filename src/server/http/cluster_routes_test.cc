// Goal: changes of the cluster are passed on, and the JSON of the cluster has keys that can be read back.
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

using ::testing::HasSubstr;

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
  EXPECT_EQ(pretty(admin::to_json(view)), R"({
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
