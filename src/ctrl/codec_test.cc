// Goal: every value has one encoding, and no bytes break the decoder (docs/formats/ctrl.md).
#include <gtest/gtest.h>

#include "base/rng.h"
#include "base/testing/hex.h"
#include "ctrl/testing/controller.h"

namespace flux::ctrl {
namespace {

using flux::testing::hex;

using namespace testing;

std::vector<Command> one_of_each() {
  return {
      {.expected = ConfigNum(300), .body = Join{{{.id = GroupId(3), .voters = {NodeId(1), NodeId(2)}, .weight = 2}}}},
      {.body = leave({1, 2})},
      {.body = Move{.shard = ShardId(5), .to = GroupId(2), .pin = true}},
      {.body = Split{.shard = ShardId(5), .at = {"\x10\x00", 2}}},
      {.body = Merge{.left = ShardId(5), .right = ShardId(6)}},
      {.body = CreateKeyspace{.name = "k", .kind = KeyspaceKind::kRange, .replication = 3, .split_at = {"m"}}},
      {.body = DropKeyspace{"k"}},
      {.body = node(7)},
      {.body = DrainNode{NodeId(7)}},
      {.body = RemoveNode{NodeId(7)}},
      {.body = ReplaceNode{.node = NodeId(7), .by = NodeId(8)}},
      {.body = SetReplication{"k", 5}},
      {.body = Rebalance{.shards = true, .replicas = false}},
      {.body = SetBalance{BalanceMode::kLoad}},
      {.body = ControlPlan{PlanId(4), PlanVerb::kCancel}},
      {.body = ReportProgress{.plan = PlanId(4),
                              .step = 1,
                              .phase = StepPhase::kFailed,
                              .bytes_done = 9,
                              .bytes_total = 10,
                              .keys_done = 2,
                              .reason = "disk"}},
      {.body = HandOver{.plan = PlanId(4), .step = 1}},
      {.body = Settled{.group = GroupId(2), .num = ConfigNum(6)}},
      {.body = ReportGroup{.group = GroupId(2), .entry = Index(8), .voters = {NodeId(1)}, .learners = {NodeId(2)}}},
      {.body = AnnounceNode{.record = node(7).record, .cores = 4}},
      {.body = ReportSilent{.nodes = {NodeId(2), NodeId(5)}, .lost = {NodeId(5)}}},
      {.body = SetLimits{{.moves_max = 8, .moves_per_group_max = 0, .changes_max = 2}}},
      {.body = SetGroups{.by_cores = true}},
      {.body = ChangeUsers{.seen = 3, .rules = {{"alice", "on"}, {"bob", ""}}}},
      {.body =
           SetFeed{.keyspace = "k", .limits = api::FeedLimits{.bytes_max = 5, .age_max_ms = 6, .old_values = true}}},
      {.body = SetVersion{.version = kVersion2, .pinned = {NodeId(1), NodeId(3)}}},
      {.body = RenewNode{NodeId(7)}},
      {.body = BeginTimeline{api::TimelineId(3), WallMillis(4)}},
      {.body = ReportBackup{api::RepositoryId(3),
                            {"p", api::TimelineId(4), WallMillis(5), WallMillis(6), true, {{GroupId(7), Index(8)}}}}},
      {.body = ForgetBackups{api::RepositoryId(3)}},
      {.body = NoteRestore{3, {api::RepositoryId(4), 5, true, "k"}}},
      {.body = EndRestore{3, api::TimelineId(4), WallMillis(5), {{"bob", "on"}}}},
      {.body = Recover{{api::TimelineId(3),
                        api::Timeline::Cause::kRecovery,
                        WallMillis(4),
                        {{GroupId(5),
                          {Index(6), Term(7)},
                          WallMillis(8),
                          NodeId(9),
                          api::Verdict::kFenced,
                          11,
                          WallMillis(12),
                          13}},
                        {GroupId(10)},
                        {NodeId(14)}},
                       {NodeId(9)},
                       {{GroupId(5), Index(7), {NodeId(9)}, {}}},
                       {NodeId(9)}}},
      {.body = SetScrub{3}},
      {.body = RequestScrub{GroupId(3)}},
      {.body =
           ReportScrub{
               GroupId(3), ConfigNum(4), WallMillis(5), Index(6), {NodeId(7)}, {{NodeId(7), 8}}, {{NodeId(7), "d"}}}},
      {.body = TrustReplica{GroupId(3), NodeId(4)}},
      {.body = ReportRepair{GroupId(3), NodeId(4), Index(5)}},
      {.body = AddNodeAs{node(7), api::NodeRole::kReader}},
      {.body = SetRole{NodeId(7), api::NodeRole::kStandby}},
      {.body = AnnounceSite{NodeId(7), {"r", "z"}}},
      {.body = SetMode{ReplicationMode::kFull, 4, true}},
      {.body = SetStandbyCopies{2}},
      {.body = PreferLeaders{{"e", "w"}}},
      {.body = Promote{{NodeId(7), NodeId(8)}}},
      {.body = CreateIndex{"k", {.id = 3, .name = "i", .prefixes = {"p"}, .schema = {{"t", "t"}}}}},
      {.body = DropIndex{3}},
      {.body = ConfirmIndex{3}},
      {.body = SetEviction{"k", api::EvictionPolicy::kAllKeysLfu}},
      {.body = NoteImport{1, {KeyspaceId(2)}, {3, "s", true, 4}, 5}},
      {.body = EndImport{3, {KeyspaceId(2)}}},
      {.body = UndrainNode{NodeId(7)}},
      {.body = SetQuota{{.keyspace = "k", .bytes = 9, .rate = 0}}},
      {.body = api::SettingChange{NodeId(2), "move-rate", "1MiB"}},
      {.body = RecoverBehindGroups{{}, {{GroupId(1), ConfigNum(9)}}}},
      {.body = StartMember{NodeId(4), "n4"}},
      {.body = PromoteMember{NodeId(4)}},
      {.body = RemoveMember{NodeId(4)}},
      {.body = ChooseLeader{GroupId(1), NodeId(4)}},
  };
}

TEST(Codec, golden_commands) {
  const std::vector<std::string> golden = {
      "01ac020101030201020002",
      "010002020102",
      "010003050201",
      "01000405021000",
      "0100050506",
      "010006016b02030001016d",
      "010007016b",
      "01000807026e37010470656572076e373a3733383004",
      "01000907",
      "01000a07",
      "01000b0708",
      "01000c016b05",
      "01000d0100",
      "01000e03",
      "01000f0403",
      "010010040108090a02046469736b",
      "0100110401",
      "0100120206",
      "010013020801010102",
      "01001407026e37010470656572076e373a3733383004",
      "0100150202050105",
      "010016080002",
      "01001701",
      "010018030205616c696365026f6e03626f6200",
      "010019016b01050601",
      "01001a02020103",
      "01001b07",
      "01001c030000000000000004",
      "01001d030000000000000001700400000000000000050601010708",
      "01001e0300000000000000",
      "01001f0304000000000000000501016b",
      "010020030400000000000000050103626f62026f6e",
      "01002103000000000000000304010506070809020b0c0d010a010e01090105070109000109",
      "01002203",
      "0100230103",
      "01002403040506010701070801070164",
      "0100250304",
      "010026030405",
      "01002707026e37010470656572076e373a373338300403",
      "0100280702",
      "010029070172017a",
      "01002a030401",
      "01002b02",
      "01002c0201650177",
      "01002d020708",
      "01002e016b030101016901010170010174017401000000",
      "01002f03",
      "01003003",
      "010031016b03",
      "01003201010203017301040500",
      "010033030102",
      "01003407",
      "010035016b0109000100",
      "01003602096d6f76652d726174650104314d6942",
      "01003700000000000000000100000000000000010109",
      "01003804026e34",
      "01003904",
      "01003a04",
      "01003b0104",
  };
  const std::vector<Command> commands = one_of_each();
  ASSERT_EQ(commands.size(), std::variant_size_v<CommandBody>);
  ASSERT_EQ(golden.size(), commands.size());
  for (size_t i = 0; i < commands.size(); ++i) {
    EXPECT_EQ(commands[i].body.index(), i);
    EXPECT_EQ(hex(encode_command(commands[i])), golden[i]) << name_of(commands[i]);
  }
}

TEST(Codec, commands_round_trip_and_nothing_shorter_or_longer_is_one) {
  for (const Command& command : one_of_each()) {
    const std::string bytes = encode_command(command);
    EXPECT_EQ(encode_command(decode_command(bytes).value()), bytes);
    for (size_t size = 0; size < bytes.size(); ++size) {
      EXPECT_EQ(decode_command(bytes.substr(0, size)).status().code(), ErrorCode::kCorruption);
    }
    EXPECT_EQ(decode_command(bytes + '\0').status().code(), ErrorCode::kCorruption);
  }
  EXPECT_EQ(decode_command({"\x02\x00\x0d", 3}).status().code(), ErrorCode::kUnsupported);
  EXPECT_EQ(decode_command(std::string(kCommandBytesMax + 1, '\1')).status().code(), ErrorCode::kTooLarge);
}

// A cluster with plans in many phases.
Controller busy_controller() {
  Controller controller;
  controller.ok(join({1, 2, 3}));
  controller.run();
  controller.ok(hash_keyspace("default", 12));
  controller.ok(Settled{.group = GroupId(1), .num = controller.config().num});
  controller.run();
  controller.ok(CreateKeyspace{.name = "r", .kind = KeyspaceKind::kRange, .replication = 1, .split_at = {"m"}});
  controller.run();
  const PlanId plan = controller.ok(leave({2})).plan;
  controller.ok(ReportProgress{.plan = plan, .phase = StepPhase::kReady, .bytes_done = 5, .bytes_total = 6});
  controller.ok(HandOver{.plan = plan});
  controller.ok(DrainNode{NodeId(1)});
  return controller;
}

TEST(Codec, outcomes_round_trip) {
  for (const Outcome& outcome :
       {Outcome{.config = ConfigNum(7), .plan = PlanId(3), .node = NodeId(4), .group = GroupId(2), .note = "so"},
        Outcome{.status = Status(ErrorCode::kPrecondition, "not now"), .config = ConfigNum(7)}}) {
    const std::string bytes = encode_outcome(outcome);
    const Outcome again = decode_outcome(bytes).value();
    EXPECT_EQ(encode_outcome(again), bytes);
    EXPECT_EQ(again.status.message(), outcome.status.message());
    for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode_outcome(bytes.substr(0, size)).ok());
  }
}

TEST(Codec, golden_configuration) {
  Controller controller(1);
  controller.ok(join({1}, 1));
  controller.run();
  controller.ok(hash_keyspace("d", 2, 1));
  EXPECT_EQ(hex(encode_config(controller.config())),
            "01050101026e31010470656572076e313a3733383001040101010201030101010100010101030164010100020100010202200001");
  EXPECT_EQ(hex(*controller.state().history.delta(controller.config().num)),
            "010500000101030164010100020100010202200001");
}

TEST(Codec, state_survives_a_snapshot_and_refuses_any_other_bytes) {
  Controller controller = busy_controller();
  const std::string bytes = controller.bytes();
  const State again = decode_state(bytes).value();
  EXPECT_EQ(encode_state(again), bytes);
  EXPECT_EQ(again.config(), controller.config());
  EXPECT_EQ(again.plans, controller.state().plans);
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode_state(bytes.substr(0, size)).ok());
  Rng rng(3);
  for (int round = 0; round < 20'000; ++round) {
    std::string wrong = bytes;
    for (uint64_t changes = rng.between(1, 3); changes > 0; --changes) {
      wrong[rng.below(wrong.size())] = static_cast<char>(rng.next());
    }
    if (Result<State> state = decode_state(wrong); state.ok()) {
      EXPECT_EQ(encode_state(*state), wrong);
      next_actions(*state);
    }
  }
}

TEST(Codec, an_index_of_missing_fields_has_the_formats_of_version_3) {
  Controller controller = busy_controller();
  CreateIndex create{"default", {.id = 3, .name = "i", .prefixes = {"p"}, .schema = {{"t", "t"}}}};
  EXPECT_EQ(version_needed({.body = create}), kVersion2);
  create.index.schema[0].indexes_missing = true;
  EXPECT_EQ(version_needed({.body = create}), kVersion3);
  controller.ok(create);
  EXPECT_EQ(controller.bytes().front(), 9);
  EXPECT_EQ(decode_state(controller.bytes()).value().indexes.at(3).schema, create.index.schema);
}

TEST(History, goes_from_each_configuration_to_the_next) {
  Controller controller = busy_controller();
  const History& history = controller.state().history;
  EXPECT_EQ(history.oldest(), ConfigNum(0));
  Config config;
  while (config.num < history.newest().num) {
    const std::string_view delta = history.delta(config.num + 1).value();
    apply_delta(config, from_bytes<ConfigDelta>(delta, "delta").value());
    EXPECT_TRUE(config.validate().ok());
    EXPECT_EQ(config, history.query(config.num).value());
    EXPECT_EQ(config, decode_config(encode_config(config)).value());
  }
  EXPECT_EQ(config, controller.config());
  EXPECT_EQ(history.query(config.num + 1).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(history.delta(ConfigNum(0)).status().code(), ErrorCode::kNotFound);
}

TEST(History, is_bounded) {
  for (const History::Limits limits : {History::Limits{.configs = 10}, History::Limits{.bytes = 300}}) {
    History history;
    Config config;
    std::vector<Config> all{config};
    for (uint64_t i = 1; i <= 100; ++i) {
      config.num = ConfigNum(i);
      config.nodes[NodeId(i % 7 + 1)] = {.record = node(i % 7 + 1).record, .cores = static_cast<uint32_t>(i)};
      history.push(config, limits);
      all.push_back(config);
      EXPECT_LE(history.newest().num - history.oldest(), limits.configs);
    }
    EXPECT_GT(history.oldest(), ConfigNum(80));
    EXPECT_EQ(history.query(history.oldest() - 1).status().code(), ErrorCode::kNotFound);
    for (uint64_t i = history.oldest().value(); i <= 100; ++i) EXPECT_EQ(history.query(ConfigNum(i)).value(), all[i]);
    History again = from_bytes<History>(to_bytes(history), "history").value();
    ASSERT_TRUE(again.restore().ok());
    EXPECT_EQ(to_bytes(again), to_bytes(history));
    EXPECT_EQ(again.newest(), config);
    // Both histories fold the same configurations at the same time.
    for (uint64_t i = 101; i <= 140; ++i) {
      config.num = ConfigNum(i);
      config.nodes[NodeId(1)].cores = static_cast<uint32_t>(i);
      history.push(config, limits);
      again.push(config, limits);
      EXPECT_EQ(to_bytes(again), to_bytes(history));
    }
  }
}

}  // namespace
}  // namespace flux::ctrl
