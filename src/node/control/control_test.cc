// Tests the controller's state machine on a replica, its conversion to the types of the API, and load reports.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "base/codec.h"
#include "base/testing/hex.h"
#include "engine/memory/memory_engine.h"
#include "kv/entry_codec.h"
#include "kv/state_machine.h"
#include "node/control/cluster_state.h"
#include "node/control/cluster_view.h"
#include "node/control/control_machine.h"
#include "node/control/shard_load.h"

namespace flux::node {
namespace {

using flux::testing::hex;

// --- The controller's state machine ----------------------------------------------------------------------------------

// A replica of group 0: its engine, and the state machines on it.
class ControlReplica {
 public:
  ControlReplica() { begin_anew(); }

  // Does the same as a restart, or as loading a snapshot.
  void begin_anew() {
    control_ = std::make_unique<ControlMachine>();
    machine_ = std::make_unique<kv::StateMachine>(GroupId(0), *engine_, api::StateLimits{}, control_.get());
    ASSERT_TRUE(machine_->load().ok());
  }
  // An error: the replica must stop.
  Result<ctrl::Outcome> try_apply(std::string_view command_bytes, bool is_of_version_0 = false) {
    const api::Command commands[] = {api::Control{.bytes = command_bytes}};
    std::string bytes;
    kv::begin_entry(bytes);
    EXPECT_TRUE(api::append_request(bytes, {.commands = commands}).ok());
    kv::stamp_entry(bytes, version_at(WallMillis(1'000'000 + machine_->applied().index.value())));
    Entry entry{.index = machine_->applied().index + 1,
                .term = Term(1),
                .type = EntryType::kCommand,
                .data = SharedBytes(std::move(bytes))};
    std::vector<api::WriteReply> replies;
    if (is_of_version_0) kv::mark_version_0(entry);
    FLUX_RETURN_IF_ERROR(machine_->apply(entry, &replies));
    EXPECT_TRUE(machine_->write_changes().ok());
    const api::CommandResult& result = replies.at(0).results.at(0);
    ctrl::Outcome outcome = ctrl::decode_outcome(result.value).value();
    EXPECT_EQ(result.applied, outcome.status.ok());
    return outcome;
  }
  ctrl::Outcome apply(std::string_view command_bytes) { return try_apply(command_bytes).value(); }
  ctrl::Outcome apply(const ctrl::CommandBody& body) {
    return apply(ctrl::encode_command({.expected = {}, .body = body}));
  }
  std::string state() const { return ctrl::encode_state(control_->state()); }
  uint64_t kept() const { return engine_->state_hash().value(); }
  // The number of commands that are stored beside the state.
  size_t commands_kept() const {
    size_t count = 0;
    auto it = engine_->iterate(engine::Family::kMeta, "rider/log/", {});
    for (; it->valid() && it->key().starts_with("rider/log/"); it->next()) ++count;
    return count;
  }
  bool take_changed() { return control_->take_changed(); }
  kv::StateMachine& machine() { return *machine_; }
  ControlMachine& control() { return *control_; }
  engine::Engine& engine() { return *engine_; }

 private:
  std::unique_ptr<engine::Engine> engine_ = engine::make_memory_engine({});
  std::unique_ptr<ControlMachine> control_;
  std::unique_ptr<kv::StateMachine> machine_;
};

ctrl::CommandBody add_node(uint64_t id) {
  return ctrl::AddNode{.record = {.id = NodeId(id),
                                  .name = "n" + std::to_string(id),
                                  .addresses = {{"peer", "10.0.0." + std::to_string(id) + ":7380"},
                                                {"resp", std::string(200, 'r')},
                                                {"http", std::string(200, 'h')}}}};
}

// Adds a node and removes the one before, so that the state grows without end.
bool add_next(ControlReplica& replica, uint64_t id) {
  if (!replica.apply(add_node(id)).status.ok()) return false;
  return id == 1 || replica.apply(ctrl::RemoveNode{NodeId(id - 1)}).status.ok();
}

TEST(ControlMachine, a_routine_report_does_not_hide_an_urgent_change) {
  ControlReplica replica;
  const ctrl::AnnounceSite report{.node = NodeId(1)};
  replica.control().take_urgency();
  replica.apply(add_node(1));
  replica.apply(report);
  EXPECT_TRUE(replica.control().take_urgency());
  replica.apply(report);
  EXPECT_FALSE(replica.control().take_urgency());
}

// Replicas that apply the same log have the same bytes in their engines, even if one of them restarts in between. So
// the state replaces the commands at the same entries.
TEST(ControlMachine, folds_at_the_same_entry_on_every_replica) {
  ControlReplica steady;
  ControlReplica restarted;
  size_t folds = 0;
  size_t kept = 0;
  for (uint64_t i = 1; i <= 400; ++i) {
    ASSERT_TRUE(add_next(steady, i));
    ASSERT_TRUE(add_next(restarted, i));
    ASSERT_EQ(steady.kept(), restarted.kept()) << "after command " << i;
    ASSERT_EQ(steady.commands_kept(), restarted.commands_kept()) << "after command " << i;
    folds += steady.commands_kept() < kept ? 1U : 0U;
    kept = steady.commands_kept();
    if (i % 17 == 0 || kept == 0) {
      const std::string before = restarted.state();
      restarted.begin_anew();
      ASSERT_EQ(restarted.state(), before) << "after command " << i;
    }
  }
  EXPECT_GE(folds, 2u);
  EXPECT_EQ(steady.state(), restarted.state());
}

// A command that is refused has an answer, but no other effect.
TEST(ControlMachine, refused_commands_leave_no_trace) {
  ControlReplica replica;
  ASSERT_TRUE(replica.apply(add_node(1)).status.ok());
  const std::string state = replica.state();
  const size_t kept = replica.commands_kept();
  EXPECT_TRUE(replica.take_changed());
  EXPECT_EQ(replica.apply(add_node(1)).status.code(), ErrorCode::kAlreadyExists);
  EXPECT_EQ(replica.apply(ctrl::RemoveNode{NodeId(9)}).status.code(), ErrorCode::kNotFound);
  EXPECT_EQ(replica.apply(std::string(ctrl::kCommandBytesMax + 1, '\1')).status.code(), ErrorCode::kTooLarge);
  EXPECT_FALSE(replica.take_changed());
  EXPECT_EQ(replica.state(), state);
  EXPECT_EQ(replica.commands_kept(), kept);
  const ctrl::Command late{.expected = ConfigNum(77), .body = add_node(2)};
  EXPECT_FALSE(replica.apply(ctrl::encode_command(late)).status.ok());
  EXPECT_EQ(replica.state(), state);
  replica.begin_anew();
  EXPECT_EQ(replica.state(), state);
  EXPECT_TRUE(replica.take_changed()) << "after a load nobody knows what has changed";
}

// Adds node 1, "n1" at "h:1", as version 0 encodes it.
std::string add_node_of_version_0() { return flux::testing::unhex("01000801026e3103683a3100000001"); }

TEST(ControlMachine, a_command_that_cannot_be_decoded_is_not_proposed_and_stops_the_replica) {
  std::vector<std::string> commands = {"no command", flux::testing::unhex("01007f"), add_node_of_version_0(),
                                       ctrl::encode_command({.body = ctrl::SetVersion{kNewestVersion + 1}})};
  const std::string good = ctrl::encode_command({.expected = {}, .body = add_node(2)});
  for (size_t size = 0; size < good.size(); ++size) commands.push_back(good.substr(0, size));
  for (const std::string& command : commands) {
    ControlReplica replica;
    const uint64_t before = replica.kept();
    EXPECT_FALSE(replica.control().check_proposal({command}).ok()) << hex(command);
    EXPECT_FALSE(replica.try_apply(command).ok()) << hex(command);
    EXPECT_EQ(replica.kept(), before);
  }
}

TEST(ControlMachine, a_release_that_has_refused_the_node_record_of_another_is_followed) {
  ControlReplica replica;
  EXPECT_FALSE(replica.try_apply(ctrl::encode_command({.body = add_node(1)}), true)->status.ok());
  EXPECT_FALSE(replica.try_apply(ctrl::encode_command({.body = ctrl::SetVersion{kVersion2}}), true)->status.ok());
  replica.control().refuse_records_of_version_0();
  EXPECT_FALSE(replica.try_apply(add_node_of_version_0())->status.ok());
  EXPECT_EQ(replica.state(), ctrl::encode_state({}));
}

// One replica finds the command in its engine, as version 0 stored it. The other one finds it in the log.
TEST(ControlMachine, commands_of_version_0_survive_restarts_and_end_in_the_same_bytes) {
  ControlReplica stored;
  ASSERT_TRUE(stored.apply(add_node(1)).status.ok());
  engine::Batch batch;
  batch.put(engine::Family::kMeta, "rider/log/" + flux::testing::unhex("0000000000000001"), add_node_of_version_0());
  ASSERT_TRUE(stored.engine().write(std::move(batch)).ok());
  ControlReplica replayed;
  ASSERT_TRUE(replayed.try_apply(add_node_of_version_0(), true)->status.ok());
  for (ControlReplica* replica : {&stored, &replayed}) {
    replica->begin_anew();
    EXPECT_EQ(replica->control().is_stored_by_version_0(), replica == &stored);
    ASSERT_TRUE(replica->apply(add_node(2)).status.ok());
    replica->begin_anew();
    EXPECT_EQ(replica->control().state().config().node(NodeId(1))->record.addresses, api::peer_only("h:1"));
    ASSERT_TRUE(replica->apply(ctrl::SetVersion{kVersion2, {NodeId(1), NodeId(2)}}).status.ok());
  }
  EXPECT_EQ(stored.kept(), replayed.kept());
}

TEST(ControlMachine, the_version_rises_only_if_all_nodes_are_pinned_and_never_falls) {
  ControlReplica replica;
  ASSERT_TRUE(add_next(replica, 1) && add_next(replica, 2) && replica.apply(add_node(3)).status.ok());
  EXPECT_EQ(replica.apply(ctrl::SetVersion{kVersion2, {NodeId(2)}}).status.message(),
            "node 3 ('n3') was added meanwhile");
  EXPECT_EQ(replica.machine().cluster_version(), kVersion1);
  for (const ClusterVersion version : {kVersion2, kVersion1}) {
    EXPECT_TRUE(replica.apply(ctrl::SetVersion{version, {NodeId(2), NodeId(3)}}).status.ok());
    replica.begin_anew();
    EXPECT_EQ(replica.machine().cluster_version(), kVersion2);
  }
}

// A replica that has lost one of the commands, or a piece of the state, does not start with the rest.
TEST(ControlMachine, what_is_missing_is_found) {
  ControlReplica replica;
  for (uint64_t i = 1; i <= 100; ++i) ASSERT_TRUE(add_next(replica, i));
  ASSERT_GE(replica.commands_kept(), 3u);
  std::vector<std::pair<std::string, std::string>> records;
  auto it = replica.engine().iterate(engine::Family::kMeta, "rider/", {});
  for (; it->valid() && it->key().starts_with("rider/"); it->next()) {
    records.emplace_back(it->key(), it->value());
  }
  ASSERT_EQ(records.size(), replica.commands_kept() + 1) << "and the state";
  const auto load_without = [&](size_t missing, size_t cut) {
    const auto engine = engine::make_memory_engine({});
    engine::Batch batch;
    for (size_t i = 0; i < records.size(); ++i) {
      if (i == missing) continue;
      std::string_view value = records[i].second;
      if (i == cut) value.remove_suffix(1);
      batch.put(engine::Family::kMeta, records[i].first, value);
    }
    EXPECT_TRUE(engine->write(std::move(batch)).ok());
    ControlMachine machine;
    return machine.load(*engine);
  };
  EXPECT_TRUE(load_without(SIZE_MAX, SIZE_MAX).ok());
  for (size_t i = 0; i < records.size(); ++i) {
    EXPECT_EQ(load_without(SIZE_MAX, i).code(), ErrorCode::kCorruption) << records[i].first;
    const bool at_an_end = i == 0 || i + 2 >= records.size();  // only checksums show that the last one is lost
    if (at_an_end) continue;
    EXPECT_FALSE(load_without(i, SIZE_MAX).ok()) << records[i].first;
  }
}

// --- Conversion to the types of the API ------------------------------------------------------------------------------

// Returns a cluster with two groups and a keyspace of four shards. One shard is moving.
ClusterStatePtr some_cluster_state() {
  ctrl::State state;
  const auto apply = [&](const ctrl::CommandBody& body) {
    const ctrl::Outcome outcome = ctrl::apply(state, {.expected = {}, .body = body});
    EXPECT_TRUE(outcome.status.ok()) << outcome.status.to_string();
  };
  for (uint64_t i = 1; i <= 3; ++i) apply(add_node(i));
  apply(ctrl::Join{{{.id = ctrl::kAnyGroup, .replicas = 2}, {.id = ctrl::kAnyGroup, .replicas = 2}}});
  for (uint64_t i = 1; i <= 2; ++i) apply(ctrl::Settled{.group = GroupId(i), .num = state.config().num});
  apply(ctrl::CreateKeyspace{.name = std::string(api::kDefaultKeyspaceName), .replication = 2, .slot_ranges = 4});
  for (uint64_t i = 1; i <= 2; ++i) apply(ctrl::Settled{.group = GroupId(i), .num = state.config().num});
  apply(ctrl::SetBalance{ctrl::BalanceMode::kOff});
  const ctrl::Shard& shard = state.config().keyspace(api::kDefaultKeyspaceName)->shards.front();
  apply(ctrl::Move{.shard = shard.id, .to = shard.group == GroupId(1) ? GroupId(2) : GroupId(1), .pin = true});
  apply(ctrl::ReportProgress{
      .plan = ctrl::PlanId(1), .phase = ctrl::StepPhase::kCopying, .bytes_done = 5, .bytes_total = 6});
  apply(ctrl::RemoveNode{[&] {
    for (const auto& [id, node] : state.config().nodes) {
      const auto has = [&, node_id = id](const auto& group) { return group.second.has(node_id); };
      if (std::none_of(state.config().groups.begin(), state.config().groups.end(), has)) return id;
    }
    apply(add_node(4));
    return NodeId(4);
  }()});
  return make_cluster_state(state, Index(20), ClusterState());
}

TEST(ClusterView, describe_shows_what_there_is) {
  const ClusterStatePtr cluster_state = some_cluster_state();
  const api::ClusterView view = describe(*cluster_state->config, *cluster_state);
  EXPECT_EQ(view.config, cluster_state->config->num);
  EXPECT_EQ(view.balance, "off");
  ASSERT_GE(view.nodes.size(), 3u);
  uint64_t replicas = 0, leaders = 0, removed = 0;
  for (const api::NodeView& node : view.nodes) {
    replicas += node.replicas;
    leaders += node.leaders;
    removed += node.state == "removed" ? 1U : 0U;
    EXPECT_EQ(node.record.name, "n" + std::to_string(node.record.id.value()));
  }
  EXPECT_EQ(replicas, 4u);
  EXPECT_EQ(leaders, 2u);
  EXPECT_EQ(removed, 1u);
  ASSERT_EQ(view.groups.size(), 2u);
  for (const api::GroupView& group : view.groups) {
    EXPECT_EQ(group.state, "serving");
    EXPECT_EQ(group.voters.size(), 2u);
    EXPECT_EQ(group.shards, 2u);
    EXPECT_EQ(group.settled, group.changed);
  }
  ASSERT_EQ(view.keyspaces.size(), 1u);
  EXPECT_EQ(view.keyspaces[0].kind, "hash");
  EXPECT_EQ(view.keyspaces[0].shards, 4u);
  ASSERT_EQ(view.shards.size(), 4u);
  EXPECT_TRUE(view.shards[0].pinned);
  EXPECT_FALSE(view.shards[1].pinned);
  EXPECT_EQ(view.shards[0].start, "");
  EXPECT_EQ(view.shards[0].end, view.shards[1].start);
  EXPECT_EQ(view.shards[3].end, "");
  ASSERT_EQ(view.plans.size(), 1u);
  EXPECT_EQ(view.plans[0].kind, "move");
  EXPECT_EQ(view.plans[0].state, "running");
  ASSERT_EQ(view.plans[0].steps.size(), 1u);
  EXPECT_EQ(view.plans[0].steps[0].phase, "copying");
  EXPECT_EQ(view.plans[0].steps[0].bytes_done, 5u);
  EXPECT_NE(view.plans[0].steps[0].what.find("shard 1: group"), std::string::npos) << view.plans[0].steps[0].what;
  // An older configuration comes without plans.
  ctrl::Config older = *cluster_state->config;
  older.num = older.num - 1;
  EXPECT_TRUE(describe(older, *cluster_state).plans.empty());
}

TEST(ClusterView, to_command_names_what_is_wrong_and_what_is_allowed) {
  const ClusterState cluster_state;
  const auto refused = [&](const api::ClusterRequest& request) {
    return to_command({.request = request, .expected = {}}, cluster_state).status();
  };
  const Status mode = refused(api::SetBalance{.mode = "sometimes"});
  EXPECT_EQ(mode.code(), ErrorCode::kInvalidArgument);
  EXPECT_EQ(mode.message(), "'sometimes' is not a mode of balance; use one of off, shards, load");
  const Status verb = refused(api::ControlPlan{.plan = 1, .verb = ""});
  EXPECT_EQ(verb.message(), "'' is not a verb for a plan; use one of pause, resume, cancel");
  const std::string only(api::kDefaultKeyspaceName);
  const Status kind = refused(api::CreateKeyspace{.name = only, .kind = "HASH"});
  EXPECT_EQ(kind.message(), "'HASH' is not a kind of keyspace; use one of hash, range");
  EXPECT_EQ(refused(api::CreateKeyspace{.name = "another"}).code(), ErrorCode::kUnavailable) << "before the first one";
  EXPECT_EQ(refused(api::CreateKeyspace{.name = "0"}).code(), ErrorCode::kUnavailable);
  EXPECT_EQ(refused(api::DropKeyspace{.name = only}).code(), ErrorCode::kPrecondition);
}

TEST(ClusterView, to_command_fills_in_what_was_left_out) {
  const ClusterStatePtr cluster_state = some_cluster_state();
  const auto command = [&](const api::ClusterRequest& request) {
    return to_command({.request = request, .expected = ConfigNum(5)}, *cluster_state).value();
  };
  EXPECT_EQ(command(api::Rebalance{}).expected, ConfigNum(5));
  const auto join = std::get<ctrl::Join>(command(api::AddGroup{}).body);
  ASSERT_EQ(join.groups.size(), 1u);
  EXPECT_EQ(join.groups[0].id, ctrl::kAnyGroup);
  EXPECT_EQ(join.groups[0].replicas, 2u) << "as many as the default keyspace wants";
  const auto chosen = std::get<ctrl::Join>(command(api::AddGroup{.id = GroupId(9), .voters = {NodeId(1)}}).body);
  EXPECT_EQ(chosen.groups[0].id, GroupId(9));
  EXPECT_EQ(chosen.groups[0].voters, std::set<NodeId>{NodeId(1)});
  EXPECT_EQ(chosen.groups[0].replicas, 0u);
  const std::string only(api::kDefaultKeyspaceName);
  const auto ranges =
      std::get<ctrl::CreateKeyspace>(command(api::CreateKeyspace{.name = only, .kind = "range", .shards = 7}).body);
  EXPECT_EQ(ranges.slot_ranges, 0u) << "only a hashed one has slots";
  EXPECT_EQ(ranges.replication, 2u);
  EXPECT_EQ(std::get<ctrl::AddNode>(command(api::AddNode{.name = "x"}).body).record.id, kNobody);
}

// --- Loads -----------------------------------------------------------------------------------------------------------

TEST(LoadReports, come_back_as_they_were_or_not_at_all) {
  LoadReport report{.group = GroupId(3), .shards = {}};
  report.shards[ShardId(5)] = {.bytes = 1'000, .operations_per_second = 70, .middle = std::string("\x10\x00", 2)};
  report.shards[ShardId(9)] = {};
  const std::string bytes = encode_load_report(report);
  EXPECT_EQ(hex(bytes),
            "01"
            "03"
            "02"
            "05"
            "e807"
            "46"
            "021000"
            "09"
            "00"
            "00"
            "00");
  const LoadReport again = decode_load_report(bytes).value();
  EXPECT_EQ(encode_load_report(again), bytes);
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode_load_report(bytes.substr(0, size)).ok());
  for (uint64_t i = 10; i < 10 + kLoadReportShardsMax; ++i) report.shards[ShardId(i)] = {};
  EXPECT_EQ(decode_load_report(encode_load_report(report)).status().code(), ErrorCode::kTooLarge);
}

TEST(ClusterState, a_write_is_lost_with_a_group_that_the_kept_controller_has_never_known) {
  ctrl::Config config;
  config.groups[GroupId(1)].born = ConfigNum(1);
  config.groups[GroupId(2)].born = ConfigNum(12);
  config.groups[GroupId(4)].born = ConfigNum(10);
  config.groups[GroupId(5)].born = ConfigNum(9);
  const auto code_of = [&](api::Verdict verdict, uint64_t group) {
    const api::Timeline recovery{
        .id = api::TimelineId(1),
        .cause = api::Timeline::Cause::kRecovery,
        .began = {},
        .forks = {{.group = kControlGroup, .last = {}, .time = {}, .node = {}, .verdict = verdict}},
        .dropped = {}};
    api::Upkeep upkeep;
    upkeep.timelines = {recovery}, upkeep.recoveries = 1;
    ClusterState state;
    state.config = std::make_shared<const ctrl::Config>(config);
    state.upkeep = std::make_shared<const api::Upkeep>(upkeep);
    state.kept_configs[recovery.id] = ConfigNum(9);
    return state.check_kept({.group = GroupId(group), .index = Index(9), .version = {}, .config = ConfigNum(11)})
        .code();
  };
  EXPECT_EQ(code_of(api::Verdict::kFenced, 1), ErrorCode::kOk) << "it has kept its quorum";
  EXPECT_EQ(code_of(api::Verdict::kFenced, 2), ErrorCode::kLost) << "a newer group has its id";
  EXPECT_EQ(code_of(api::Verdict::kFenced, 3), ErrorCode::kLost);
  EXPECT_EQ(code_of(api::Verdict::kFenced, 4), ErrorCode::kLost) << "a newer group has its id, and a lost number";
  EXPECT_EQ(code_of(api::Verdict::kFenced, 5), ErrorCode::kOk) << "the last kept configuration has made it";
  EXPECT_EQ(code_of(api::Verdict::kNoLoss, 2), ErrorCode::kOk);
}

}  // namespace
}  // namespace flux::node
