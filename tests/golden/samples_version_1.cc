#include <fmt/core.h>

#include "api/read_codec.h"
#include "api/request_codec.h"
#include "ctrl/apply.h"
#include "kv/record_format.h"
#include "kv/shard_command.h"
#include "node/peer_messages.h"
#include "node/storage/replica_list.h"
#include "raft/message_codec.h"
#include "samples.h"

namespace flux::golden {
namespace {

constexpr api::KeyspaceRef kRanges{.id = KeyspaceId(5), .kind = api::KeyspaceKind::kRange};
constexpr api::FeedLimits kLimits{.bytes_max = 2_MiB, .age_max_ms = 3000, .old_values = true};
constexpr api::Position kPosition{GroupId(2), Index(3), Version(4)};
constexpr EntryId kEntryId{Index(7), Term(6)};

api::NodeRecord node_record() {
  return {.id = NodeId(3), .name = "n", .addresses = {{"peer", "h:1"}, {"resp", "h:2"}}};
}

void add_writes(Samples& samples) {
  using namespace api;
  const Expiry at{Expiry::Kind::kAt, 9};
  const Command commands[] = {Compare{"k", Condition::kIfVersion, Version(7)},
                              Compare{"k", Condition::kIfAbsent, Version(), 2},
                              Put{"k", "v", at, Condition::kIfVersion, Version(7), true},
                              Delete{"k", Condition::kIfVersion, Version(7), true},
                              Increment{"k", -3},
                              IncrementFloat{"k", "1.5"},
                              Append{"k", "v"},
                              SetRange{"k", 300, "v"},
                              SetExpiry{"k", {Expiry::Kind::kIn, 9}, SetExpiry::kIfLater, true},
                              Copy{"a", "b", true, false},
                              DeleteAll{},
                              DeleteRange{"a", "b"},
                              ExpireDue{"k", WallMillis(9)},
                              OpenSession{.client = 8, .opened = WallMillis(9)},
                              OpenSession{.client = 8, .opened = WallMillis(9), .key = "k"},
                              CloseSession{8},
                              Control{"c"},
                              ShardChange{"s"},
                              Look{"k", {Aspect::kHashSample, "a"}},
                              HashPut{"k", "p", true},
                              HashDelete{"k", "n"},
                              HashIncrement{"k", "n", "2", true},
                              SetBits{"k", "o"},
                              CombineBits{CombineBits::Operation::kXor, "d", "s"},
                              Restore{"k", ValueType::kHash, "c", at, false},
                              Script{"k", "u", "b"},
                              KillScript{},
                              Effects{WallMillis(9), "r"}};
  constexpr size_t kOperationAt = 6;
  for (const Command& command : commands) {
    std::string bytes;
    FLUX_CHECK(append_request(bytes, {.commands = {&command, 1}}).ok());
    samples[fmt::format("operation/{:02}", static_cast<int>(bytes[kOperationAt]))] = bytes;
  }
  const WriteRequest request{.commands = std::span(commands).first(4),
                             .keyspace = kRanges,
                             .all_or_nothing = true,
                             .branches = {2, 1},
                             .session = {8, 9},
                             .trace = TraceContext{.trace = {1, 2}, .span = 3}};
  FLUX_CHECK(append_request(samples["request"], request).ok());
  append_with_origin(samples["request/forwarded"], samples["request"], {NodeId(2), 3, false});
  WriteReply reply{.position = kPosition};
  reply.results.push_back({.code = ErrorCode::kWrongType, .applied = true, .integer = -5, .value = "v"});
  encode_results(samples["results"], reply);
}

void add_reads(Samples& samples) {
  using namespace api;
  const std::string_view keys[] = {"a", "b"};
  const std::map<std::string, ReadRequest> reads = {
      {"get", {.what = GetRequest{.keys = keys}, .consistency = Consistency::kSession, .after = {&kPosition, 1}}},
      {"query", {.what = GetRequest{.keys = keys, .query = {Aspect::kHashSample, "q"}}}},
      {"scan", {.what = ScanRequest{.start = "a", .end = "b", .keys_max = 9}, .keyspace = kRanges}},
      {"count", {.what = CountRequest{}, .consistency = Consistency::kBounded, .age_max = Millis(9)}},
      {"random", {.what = RandomKeyRequest{}}},
      {"feed", {.what = FeedRequest{GroupId(2), Version(3), 4000, true, Version(5), false, "p"}}}};
  for (const auto& [name, read] : reads) FLUX_CHECK(OwnedRead::encode(read, samples["read/" + name]).ok());
  Item item;
  item.found = true, item.key = "k", item.value = "v", item.version = Version(7), item.deadline = WallMillis(9);
  FLUX_CHECK(OwnedReadReply::encode({.items = {&item, 1}, .count = 5, .position = kPosition}, samples["items"]).ok());
}

void add_shard_commands(Samples& samples) {
  using namespace kv;
  const ShardId shard(2);
  const MoveCursor cursor{"k", true, Version(3), 4, 5, false, true};
  const ShardChunk chunk{.next = cursor,
                         .num = ConfigNum(6),
                         .caught_up = true,
                         .clock = Version(7),
                         .items = {{"a", "r"}, {"b", std::nullopt, true}},
                         .sessions = {{8, WallMillis(9), Version(10), 11, {{12, "r"}}}},
                         .sessions_forgotten = WallMillis(13)};
  const ShardCommand commands[] = {ApplyConfig{ConfigNum(3), {{ShardCut::Kind::kDrop, shard, "a", "b", GroupId(4)}}},
                                   BeginMigrationLog{shard, 3, 4},
                                   TrimMigrationLog{shard, Version(3), 4},
                                   EndMigrationLog{shard, 3, 4},
                                   BeginStaging{shard, "a", "b", GroupId(3), 4, 5},
                                   EndStaging{shard, 3, 4},
                                   Import{shard, 3, 4, chunk},
                                   Release{shard, ConfigNum(3)},
                                   Confirm{shard, ConfigNum(3)},
                                   EraseSome{shard, 3},
                                   BeginFeed{KeyspaceId(2), kLimits},
                                   EndFeed{KeyspaceId(2)}};
  for (const ShardCommand& command : commands)
    samples[fmt::format("shard/{:02}", command.index() + 1)] = encode(command);
  samples["peer/shard_pull"] = encode(ExportRequest{shard, ConfigNum(3), 4, 5, cursor, 6});
  append_record(samples["record"], {Version(7), WallMillis(9), "v", api::ValueType::kHash, true});
}

// controller.txt has the other commands, with their effects.
void add_controller(Samples& samples) {
  using namespace ctrl;
  const CommandBody commands[] = {AddNode{node_record(), 4},
                                  AnnounceNode{node_record(), 5},
                                  Join{{{.id = GroupId(2), .replicas = 1, .weight = 3}}},
                                  Settled{GroupId(2), ConfigNum(3)},
                                  CreateKeyspace{.name = "k", .slot_ranges = 2},
                                  ChangeUsers{0, {{"u", "on"}}},
                                  SetFeed{"k", kLimits}};
  State state;
  for (const CommandBody& body : commands) {
    const Command command{.expected = state.config().num, .body = body};
    const std::string name = fmt::format("controller/{}", name_of(command));
    samples[name] = encode_command(command);
    samples[name + "/outcome"] = encode_outcome(apply(state, command));
    samples[name + "/state"] = encode_state(state);
  }
  samples["configuration"] = encode_config(state.config());
}

void add_consensus(Samples& samples) {
  using namespace raft;
  Membership members;
  members.voters.insert(NodeId(2));
  members.learners.insert(NodeId(3));
  const MessageBody bodies[] = {
      Append{kEntryId, Index(3), 4, Index(5), {{Index(8), Term(9), EntryType::kCommand, SharedBytes("e")}}},
      AppendResult{false, Index(8), kEntryId, 4, Index(5)},
      Vote{true, false, kEntryId},
      VoteResult{true, false},
      Heartbeat{Index(3), 4, Index(5), true, Micros(6000)},
      HeartbeatResult{4, Index(5)},
      SnapshotOffer{{kEntryId, members}},
      TimeoutNow{},
      ReadIndex{3},
      ReadIndexResult{3, true, Index(4)}};
  for (const MessageBody& body : bodies) {
    encode(Message{NodeId(1), NodeId(2), Term(9), body}, samples[fmt::format("raft/{:02}", body.index() + 1)]);
  }
}

void add_node(Samples& samples) {
  using namespace node;
  const MetPeers met = {{NodeId(4), {5, 6, 7}}};
  samples["peer/transfer"] = write_fields(TransferCall{GroupId(2), NodeId(3)});
  samples["peer/release"] = write_fields(ReleaseCall{GroupId(2), ShardId(3), ConfigNum(4)});
  samples["peer/outcomes"] = write_fields(OutcomesCall{GroupId(2), 3, 4});
  samples["peer/outcomes/reply"] = write_fields(OutcomesReply{NodeId(2), Term(3), kEntryId, Index(4), "o"});
  samples["peer/join/reply"] = write_fields(JoinReply{net::ClusterId(1), NodeId(2), {node_record()}, met});
  samples["peer/snapshot_chunk"] =
      write_fields(SnapshotChunk{.group = GroupId(2), .last = kEntryId, .offset = 3, .bytes = "b"});
  net::Hello hello{1, net::ClusterId(2), NodeId(3), 4, 5, net::Channel::kEntries, "n", "h:1", {6, 7}};
  hello.versions.max = kVersion1;
  samples["greeting"] = net::encode_hello(hello);
  samples["file/identity"] = encode_identity(
      {net::ClusterId(2), NodeId(3), 4, 5, {6}, EngineKind::kRocksDb, "n", false, {{NodeId(7), "m", "h:1"}}});
  samples["file/peers"] = KnownPeers::encode(met);
  samples["file/replicas"] =
      encode_replicas({{GroupId(2), {ReplicaState::kHere, ConfigNum(3), Index(4), {NodeId(5)}, {Term(6), NodeId(7)}}}});
}

}  // namespace

Samples samples_of_version_1() {
  Samples samples;
  for (const auto add : {add_writes, add_reads, add_shard_commands, add_controller, add_consensus, add_node})
    add(samples);
  return samples;
}

}  // namespace flux::golden
