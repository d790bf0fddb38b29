// Goal: each change of the cluster can be given in JSON, wrong or misspelt fields are refused, and answers are read
// back as they were written, whichever release has sent them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json.hpp>

#include "admin/changes.h"
#include "admin/views.h"
#include "api/slot.h"

namespace flux::admin {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

template <typename Request>
Request asked(const std::string& path, const std::string& body) {
  const Result<api::ClusterChange> change = parse_change(*find_change(path), body);
  EXPECT_TRUE(change.ok()) << path << " " << body << ": " << change.status().message();
  if (!change.ok() || !std::holds_alternative<Request>(change->request)) {
    ADD_FAILURE() << path << " is something else";
    return {};
  }
  // The body that fluxctl would send means the same request.
  const json::object sent = body_of(*change);
  EXPECT_EQ(body_of(parse_change(*find_change(path), json::serialize(sent)).value()), sent);
  return std::get<Request>(change->request);
}

std::string refusal(const std::string& path, const std::string& body) {
  const Result<api::ClusterChange> change = parse_change(*find_change(path), body);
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
  EXPECT_EQ(parse_change(*find_change("rebalance"), "")->expected, ConfigNum());
  EXPECT_EQ(parse_change(*find_change("rebalance"), R"({"expected_config": 12})")->expected, ConfigNum(12));
  for (const Change& row : changes()) {
    EXPECT_NE(refusal(std::string(row.path), R"({"expected_confi": 1})"), "taken") << row.path;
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

// --- The table -------------------------------------------------------------------------------------------------------

TEST(Changes, each_request_has_its_own_row) {
  for (const Change& row : changes()) {
    EXPECT_EQ(&change_of(row.request), &row) << row.path;
    EXPECT_EQ(find_change(row.path), &row) << row.path;
  }
  EXPECT_EQ(find_change("node"), nullptr);
}

TEST(Changes, a_body_lacks_the_defaults_that_an_older_node_may_not_know) {
  const auto body = [](const api::ClusterRequest& request, uint64_t expected = 0) {
    return json::serialize(body_of({.request = request, .expected = ConfigNum(expected)}));
  };
  EXPECT_EQ(body(api::AddNode{.name = "n", .peer_address = "h:1"}), R"({"name":"n","peer_address":"h:1"})");
  EXPECT_EQ(body(api::SetGroups{.by_cores = true}, 7), R"({"by_cores":true,"expected_config":7})");
  EXPECT_EQ(body(api::SetFeed{.keyspace = "k", .limits = std::nullopt}), R"({"keyspace":"k","on":false})");
  EXPECT_EQ(body(api::RequestScrub{}), "{}");
  EXPECT_EQ(body(api::RequestScrub{kControlGroup}), R"({"group":0})");
  EXPECT_EQ(body(api::ForgetBackups{255}), R"({"repository":"00000000000000ff"})");
}

TEST(Changes, a_schema_has_types_ranges_and_defaults) {
  json::object schema = body_schema(*find_change("node/add"));
  for (auto& property : schema["properties"].as_object())
    EXPECT_TRUE(property.value().as_object().erase("description"));
  EXPECT_EQ(schema, json::parse(R"({
    "type": "object", "required": ["name", "peer_address"], "additionalProperties": false,
    "properties": {
      "name": {"type": "string"},
      "peer_address": {"type": "string"},
      "cores": {"type": "integer", "minimum": 1, "maximum": 4294967295, "default": 1},
      "role": {"type": "string", "enum": ["voter", "standby", "reader"], "default": "voter"},
      "expected_config": {"type": "integer", "minimum": 0}}})"));
}

// --- Answers ---------------------------------------------------------------------------------------------------------

template <typename View>
View read_back(const View& view) {
  const json::object written = to_json(view);
  View read = parse_answer<View>(json::serialize(written)).value();
  EXPECT_EQ(to_json(read), written);
  return read;
}

TEST(Views, the_cluster_is_read_back) {
  api::ClusterView view;
  view.mode = ReplicationMode::kFull;
  view.nodes = {
      {.record = {.id = NodeId(1), .name = "n1", .addresses = {{"http", "h:2"}}}, .role = api::NodeRole::kReader}};
  view.keyspaces = {{.name = "a", .kind = "hash", .feed = api::FeedLimits{.old_values = true}},
                    {.name = "b", .kind = "range", .eviction = api::EvictionPolicy::kVolatileTtl}};
  view.shards = {{.keyspace = "a", .end = api::slot_start(9)}, {.keyspace = "b", .start = "slot:\n\\"}};
  view.plans = {{.id = UINT64_MAX, .steps = {{.reason = "gone"}}}};
  const api::ClusterView read = read_back(view);
  EXPECT_EQ(read.nodes.at(0).record.address(api::protocol::kHttp), "h:2");
  EXPECT_EQ(read.shards.at(1).start, "slot:\n\\");
  EXPECT_THAT(slots_of(read.shards.at(0)), ElementsAre(0, 8));
  EXPECT_FALSE(read.keyspaces.at(1).feed.has_value());
}

TEST(Views, fields_that_are_no_members_are_read_back) {
  api::UpgradeStatus upgrade{.nodes = {{.id = NodeId(1), .versions = VersionRange()}, {.id = NodeId(2)}},
                             .groups = {{GroupId(1), kVersion2}, {GroupId(2), std::nullopt}}};
  EXPECT_EQ(read_back(upgrade).groups, upgrade.groups);

  api::ReplicationStatus replication{.nodes = {{.id = NodeId(2)}}, .groups = {{.leader = NodeId(1)}, {}}};
  replication.topology.set_role(NodeId(2), api::NodeRole::kStandby);
  EXPECT_EQ(read_back(replication).topology.roles, replication.topology.roles);

  const api::ScrubRecord record{.hashes = {{NodeId(1), UINT64_MAX}, {NodeId(2), 7}},
                                .trusted = 7,
                                .wrong = {NodeId(1)},
                                .damage = {{NodeId(1), "a block"}, {NodeId(2), ""}}};
  EXPECT_EQ(read_back(Scrubs{.groups = {{.record = record}}}).groups.at(0).record, record);

  EXPECT_EQ(read_back(SlowRequests{{{.slow = {.took = Micros(5)}}}}).requests.at(0).slow.took, Micros(5));
  EXPECT_TRUE(read_back(api::RepairStep{.has_worked = true}).has_worked);
}

TEST(Views, an_answer_may_lack_fields_or_have_more_but_none_of_another_type) {
  const Result<api::ClusterView> view =
      parse_answer<api::ClusterView>(R"({"later": 1, "nodes": [{"id": 4, "state": "a later one"}]})");
  EXPECT_EQ(view.value().nodes.at(0).record.id, NodeId(4));
  EXPECT_EQ(view.value().nodes.at(0).role, api::NodeRole::kVoter);
  for (const char* text : {"", "[]", "<html>", R"({"nodes": 1})", R"({"nodes": [1]})", R"({"nodes": [{"id": "4"}]})"}) {
    EXPECT_EQ(parse_answer<api::ClusterView>(text).status().code(), ErrorCode::kCorruption) << text;
  }
}

}  // namespace
}  // namespace flux::admin
