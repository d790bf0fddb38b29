// Goal: requests and replies between processes are decoded exactly as they were encoded, or refused.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "api/limits.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/testing/hex.h"

namespace flux::api {
namespace {

using flux::testing::hex;

std::string encoded(const ReadRequest& request) {
  std::string bytes;
  EXPECT_TRUE(OwnedRead::encode(request, bytes).ok());
  return bytes;
}

std::vector<ReadRequest> some_reads() {
  static constexpr std::string_view kKeys[] = {"a", "", "a key"};
  static constexpr Position kAfter[] = {{.group = GroupId(1), .index = Index(300), .version = {}},
                                        {.group = GroupId(7), .index = Index(2), .version = {}}};
  return {
      {.what = GetRequest{.keys = kKeys}, .consistency = Consistency::kLinearizable},
      {.what = GetRequest{.keys = {}}, .consistency = Consistency::kStale},
      {.what = GetRequest{.keys = kKeys, .values = false}},
      {.what = ScanRequest{.start = "s", .end = "t", .keys_max = 300, .values = true},
       .keyspace = {.id = KeyspaceId(300), .kind = KeyspaceKind::kRange},
       .consistency = Consistency::kLease},
      {.what = ScanRequest{}, .consistency = Consistency::kDefault},
      {.what = CountRequest{}, .consistency = Consistency::kStale},
      {.what = RandomKeyRequest{}, .consistency = Consistency::kLinearizable},
      {.what =
           FeedRequest{.group = GroupId(3), .after = Version(5), .bytes_max = 300, .wait = true, .until = Version(6)}},
      {.what = FeedRequest{.ranges = true}, .consistency = Consistency::kStale},
      {.what = FeedRequest{.group = GroupId(3), .prefix = "app:"}, .consistency = Consistency::kStale},
      {.what = CountRequest{}, .consistency = Consistency::kSession, .after = kAfter},
      {.what = CountRequest{}, .consistency = Consistency::kBounded, .age_max = Millis(500)}};
}

TEST(OwnedRead, comes_back_as_it_was_or_not_at_all) {
  for (const ReadRequest& request : some_reads()) {
    const std::string bytes = encoded(request);
    const OwnedRead again = OwnedRead::decode(bytes).value();
    EXPECT_EQ(again.consistency, request.consistency);
    EXPECT_EQ(again.age_max(), request.age_max);
    for (const Position& position : request.after) EXPECT_EQ(again.after(position.group), position.index);
    EXPECT_EQ(again.after(GroupId(5)), Index(0));
    std::vector<std::string_view> keys;
    const ReadRequest view = again.view(keys);
    EXPECT_EQ(encoded(view), bytes);
    ASSERT_EQ(view.what.index(), request.what.index());
    EXPECT_EQ(view.keyspace, request.keyspace);
    if (const auto* get = std::get_if<GetRequest>(&view.what)) {
      const auto& asked = std::get<GetRequest>(request.what);
      EXPECT_TRUE(std::equal(get->keys.begin(), get->keys.end(), asked.keys.begin(), asked.keys.end()));
      EXPECT_EQ(get->values, asked.values);
    }
    if (const auto* scan = std::get_if<ScanRequest>(&view.what)) {
      const auto& asked = std::get<ScanRequest>(request.what);
      EXPECT_EQ(scan->start, asked.start);
      EXPECT_EQ(scan->end, asked.end);
      EXPECT_EQ(scan->values, asked.values);
      EXPECT_EQ(scan->keys_max, asked.keys_max);
    }
    for (size_t size = 0; size < bytes.size(); ++size) {
      EXPECT_FALSE(OwnedRead::decode(std::string_view(bytes).substr(0, size)).ok()) << size;
    }
    EXPECT_FALSE(OwnedRead::decode(bytes + '\0').ok());
  }
}

TEST(OwnedRead, what_could_not_be_decoded_is_refused) {
  std::vector<std::string_view> keys(kCommandsPerRequestMax, "k");
  std::string bytes;
  ASSERT_TRUE(OwnedRead::encode({.what = GetRequest{.keys = keys}}, bytes).ok());
  EXPECT_TRUE(OwnedRead::decode(bytes).ok());
  keys.push_back("k");
  EXPECT_EQ(OwnedRead::encode({.what = GetRequest{.keys = keys}}, bytes).code(), ErrorCode::kTooLarge);
  const std::string large(kLargeRequestBytesMax / 2, 'k');
  const std::string_view two[] = {large, large};
  EXPECT_EQ(OwnedRead::encode({.what = GetRequest{.keys = two}}, bytes).code(), ErrorCode::kTooLarge);
}

TEST(RequestCodec, an_origin_follows_the_commands) {
  const Command command = Put{.key = "k", .value = "v"};
  std::string plain;
  ASSERT_TRUE(append_request(plain, {.commands = std::span(&command, 1)}).ok());
  const Origin origin{.node = NodeId(3), .number = 0x0102030405060708};
  std::string bytes = "before";
  append_with_origin(bytes, plain, origin);
  bytes.erase(0, 6);
  EXPECT_EQ(hex(bytes),
            "16000000"
            "08"
            "01"
            "01016b0176000000"
            "03000000"
            "0807060504030201");
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
  EXPECT_EQ(decoded.origin, origin);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(check_request(std::string_view(bytes).substr(0, size)).ok()) << size;
  }
  const Origin blind{.node = NodeId(4), .number = 9, .sees_log = false};
  std::string all = plain + bytes;
  append_with_origin(all, plain, blind);
  std::string_view left = all;
  EXPECT_EQ(take_origin(left), std::nullopt);
  EXPECT_EQ(take_origin(left), origin);
  EXPECT_EQ(take_origin(left), blind);
  EXPECT_TRUE(left.empty());
  left = std::string_view(bytes).substr(0, bytes.size() - 1);
  EXPECT_EQ(take_origin(left), std::nullopt);
  EXPECT_TRUE(left.empty()) << "malformed";
  ASSERT_TRUE(decode_one_request(plain, decoded).ok());
  EXPECT_EQ(decoded.origin, std::nullopt) << "the memory of the last request is reused";
}

// Kind, consistency, keyspace with its kind, flags and limit of a scan, number of strings, each with its length.
TEST(OwnedRead, golden_bytes) {
  std::vector<std::string> bytes;
  for (const ReadRequest& request : some_reads()) {
    bytes.push_back(hex(encoded(request)));
  }
  EXPECT_EQ(bytes,
            (std::vector<std::string>{"01010101030161000561206b6579", "0103010100", "05000101030161000561206b6579",
                                      "0202ac020201ac020201730174", "02000101000a020000", "0303010100", "0401010100",
                                      "060001010305000000000000000600000000000000ac020100",
                                      "0603010100000000000000000000000000000000008080400200",
                                      "0603010103000000000000000000000000000000008080400001046170703a",
                                      "030402"
                                      "01ac02"
                                      "0702"
                                      "010100",
                                      "0305f403010100"}));
}

TEST(OwnedRead, refuses_what_no_version_sends) {
  const auto refused = [](std::string_view bytes) { return !OwnedRead::decode(bytes).ok(); };
  EXPECT_TRUE(refused(std::string_view("\0\1\1\1\0", 5))) << "a kind";
  EXPECT_TRUE(refused(std::string_view("\7\1\1\1\0", 5))) << "a kind";
  EXPECT_TRUE(refused(std::string_view("\1\6\1\1\0", 5))) << "a consistency";
  EXPECT_TRUE(refused(std::string_view("\2\0\1\1\4\1\2\0\0", 9))) << "a flag";
  EXPECT_TRUE(refused(std::string_view("\2\0\1\1\0\1\1\0", 8))) << "a scan without an end";
  EXPECT_TRUE(refused(std::string_view("\3\0\1\1\1\0", 6))) << "a count with a key";
  std::string two_prefixes = encoded({.what = FeedRequest{.prefix = "a"}});
  two_prefixes[two_prefixes.size() - 3] = 2;  // the number of strings
  EXPECT_TRUE(refused(two_prefixes + std::string("\1b", 2))) << "a read of a feed with two prefixes";
  EXPECT_FALSE(refused(std::string_view("\3\0\1\1\0", 5)));
  EXPECT_TRUE(refused(std::string_view("\3\0\0\1\0", 5))) << "no keyspace";
  EXPECT_TRUE(refused(std::string_view("\3\0\2\3\0", 5))) << "a kind of keyspace";
  EXPECT_TRUE(refused(std::string_view("\3\0\1\2\0", 5))) << "the default keyspace is of kind hash";
}

TEST(OwnedReadReply, comes_back_as_it_was_or_not_at_all) {
  const Item items[] = {
      {.found = true, .key = "k", .value = "v", .version = Version(70), .deadline = WallMillis(500)},
      {.found = false, .key = "", .value = "", .version = {}, .deadline = std::nullopt},
      {.found = true, .key = "", .value = std::string_view("\0x", 2), .version = Version(1), .deadline = std::nullopt}};
  const ReadReply reply{.status = {},
                        .items = items,
                        .count = 12,
                        .scan_resume = "from here",
                        .clock = WallMillis(1234),
                        .position = {.group = GroupId(2), .index = Index(3), .version = Version(4)},
                        .served = Consistency::kBounded,
                        .age = Millis(0)};
  std::string bytes;
  ASSERT_TRUE(OwnedReadReply::encode(reply, bytes).ok());
  OwnedReadReply again;
  ASSERT_TRUE(again.decode(bytes).ok());
  const ReadReply& view = again.view();
  EXPECT_EQ(view.count, reply.count);
  EXPECT_EQ(view.scan_resume, reply.scan_resume);
  EXPECT_EQ(view.clock, reply.clock);
  EXPECT_EQ(view.position, reply.position);
  EXPECT_EQ(view.served, reply.served);
  EXPECT_EQ(view.age, reply.age);
  ASSERT_EQ(view.items.size(), std::size(items));
  for (size_t i = 0; i < std::size(items); ++i) {
    EXPECT_EQ(view.items[i].found, items[i].found);
    EXPECT_EQ(view.items[i].key, items[i].key);
    EXPECT_EQ(view.items[i].value, items[i].value);
    EXPECT_EQ(view.items[i].version, items[i].version);
    EXPECT_EQ(view.items[i].deadline, items[i].deadline);
  }
  std::string once_more;
  ASSERT_TRUE(OwnedReadReply::encode(view, once_more).ok());
  EXPECT_EQ(once_more, bytes);
  std::string copied;
  ASSERT_TRUE(OwnedReadReply::encode(OwnedReadReply(reply).view(), copied).ok());
  EXPECT_EQ(copied, bytes);
  for (size_t size = 0; size < bytes.size(); ++size) {
    OwnedReadReply part;
    EXPECT_FALSE(part.decode(std::string_view(bytes).substr(0, size)).ok()) << size;
  }
}

TEST(OwnedReadReply, carries_why_it_failed) {
  std::string bytes;
  ASSERT_TRUE(OwnedReadReply::encode({.status = Status(ErrorCode::kWrongShard, "elsewhere")}, bytes).ok());
  OwnedReadReply again;
  ASSERT_TRUE(again.decode(bytes).ok());
  EXPECT_EQ(again.view().status.code(), ErrorCode::kWrongShard);
  EXPECT_EQ(again.view().status.message(), "elsewhere");
  for (size_t size = 0; size < bytes.size(); ++size) {
    OwnedReadReply part;
    EXPECT_FALSE(part.decode(std::string_view(bytes).substr(0, size)).ok()) << size;
  }
}

TEST(Requests, only_some_commands_are_for_clients) {
  for (const Command& command : {Command(Put{}), Command(Delete{}), Command(Increment{}), Command(IncrementFloat{}),
                                 Command(Append{}), Command(SetRange{}), Command(SetExpiry{}), Command(Copy{}),
                                 Command(DeleteAll{}), Command(OpenSession{.client = 1, .opened = {}}),
                                 Command(CloseSession{}), Command(Script{}), Command(KillScript{})}) {
    EXPECT_TRUE(is_for_clients(command)) << command.index();
  }
  for (const Command& command : {Command(ExpireDue{}), Command(Control{}), Command(ShardChange{}), Command(Effects{}),
                                 Command(DeleteRange{}), Command(OpenSession{.client = 1, .opened = WallMillis(1)})}) {
    EXPECT_FALSE(is_for_clients(command)) << command.index();
  }
}

TEST(RequestCodec, a_transaction_begins_with_what_it_compares) {
  const Command commands[] = {Compare{.key = "k", .condition = Condition::kIfVersion, .if_version = Version(5)},
                              Put{.key = "k", .value = "v"}, Delete{.key = "k"}};
  std::string bytes;
  ASSERT_TRUE(append_request(bytes, {.commands = commands, .branches = {.compares = 1, .otherwise = 1}}).ok());
  EXPECT_EQ(hex(bytes),
            "16000000"
            "20"
            "0101"
            "03"
            "12016b0305"
            "01016b0176000000"
            "02016b0000");
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
  EXPECT_EQ(decoded.branches.compares, 1u);
  EXPECT_EQ(decoded.branches.otherwise, 1u);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(check_request(std::string_view(bytes).substr(0, size)).ok()) << size;
  }
  for (const Branches wrong : {Branches{.compares = 2}, Branches{.compares = 1, .otherwise = 3},
                               Branches{.compares = 4}, Branches{.otherwise = 1}}) {
    std::string refused;
    EXPECT_FALSE(append_request(refused, {.commands = commands, .branches = wrong}).ok());
    EXPECT_EQ(refused, "");
    std::string hostile = bytes;  // the same counts in bytes that nobody has checked
    hostile[5] = static_cast<char>(wrong.compares);
    hostile[6] = static_cast<char>(wrong.otherwise);
    EXPECT_FALSE(check_request(hostile).ok());
  }
}

// Size (4), flags, number of commands, operation, fields.
TEST(RequestCodec, golden_bytes_of_the_commands_of_programs) {
  const std::pair<Command, std::string_view> cases[] = {
      {Compare{.key = "k", .condition = Condition::kIfAbsent, .skips = 3}, "0a00000000011e03000000016b01"},
      {Script{.key = "k", .user = "u", .bytes = "b"}, "0900000080011f016b01750162"},
      {KillScript{}, "03000000800120"},
      {Effects{.clock = WallMillis(300), .results = "r"}, "07000000000121ac020172"}};
  for (const auto& [command, golden] : cases) {
    SCOPED_TRACE(golden);
    std::string bytes, again;
    ASSERT_TRUE(append_request(bytes, {.commands = {&command, 1}}).ok());
    EXPECT_EQ(hex(bytes), golden);
    DecodedRequest decoded;
    ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
    EXPECT_EQ(decoded.has_scripts, has_scripts(bytes));
    ASSERT_TRUE(append_request(again, {.commands = decoded.commands}).ok());
    EXPECT_EQ(hex(again), golden);
    again[4] ^= '\x80';
    EXPECT_FALSE(check_request(again).ok()) << "the flag for scripts must match the commands";
    while (bytes[0]-- > 0) {
      bytes.pop_back();
      EXPECT_FALSE(check_request(bytes).ok()) << bytes.size();
    }
  }
  EXPECT_FALSE(check_request(std::string_view("\x0a\0\0\0\0\1\x1e\0\0\0\0\1k\1", 14)).ok()) << "it skips nothing";
}

// Otherwise nobody could free memory once the limit is reached.
TEST(RequestCodec, what_frees_memory_is_known) {
  const auto only_erases = [](const Command& command) {
    std::string bytes;
    EXPECT_TRUE(append_request(bytes, {.commands = std::span(&command, 1)}).ok());
    return check_request(bytes).value();
  };
  for (const Command& command :
       {Command(Delete{.key = "k"}), Command(DeleteAll{}), Command(DeleteRange{.start = "a", .end = "b"}),
        Command(SetExpiry{.key = "k"}), Command(ExpireDue{.encoded_key = "k"}), Command(OpenSession{.client = 1}),
        Command(CloseSession{.client = 1})}) {
    EXPECT_TRUE(only_erases(command)) << command.index();
  }
  for (const Command& command : {Command(Put{.key = "k"}), Command(Increment{.key = "k"}), Command(Append{.key = "k"}),
                                 Command(Copy{.source = "a", .destination = "b"})}) {
    EXPECT_FALSE(only_erases(command)) << command.index();
  }
}

TEST(Results, come_back_as_they_were_or_not_at_all) {
  WriteReply reply{
      .status = {},
      .results = {{.code = ErrorCode::kOk, .applied = true, .had_value = true, .integer = -5, .value = "old"},
                  {.code = ErrorCode::kNotInteger, .value = "why"}},
      .position = {.group = GroupId(2), .index = Index(3), .version = Version(4)}};
  std::string bytes;
  encode_results(bytes, reply);
  WriteReply again;
  ASSERT_TRUE(decode_results(bytes, again).ok());
  EXPECT_EQ(again.results, reply.results);
  EXPECT_EQ(again.position, reply.position);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decode_results(std::string_view(bytes).substr(0, size), again).ok()) << size;
  }
  bytes[0] = static_cast<char>(static_cast<uint8_t>(kLastErrorCode) + 1);
  EXPECT_FALSE(decode_results(bytes, again).ok()) << "an error that this build does not know";
}

TEST(OwnedRead, a_run_comes_only_from_a_node) {
  const std::string_view keys[] = {"a", "b"};
  const Query queries[] = {{Aspect::kHashGet, "\1f"}, {}};
  const ReadRequest run{.what = GetRequest{.keys = keys, .run = queries}};
  const std::string bytes = encoded(run);
  EXPECT_FALSE(OwnedRead::decode(bytes).ok());
  std::vector<std::string_view> views;
  EXPECT_EQ(encoded(OwnedRead::decode(bytes, OwnedRead::Sender::kNode)->view(views)), bytes);
  EXPECT_EQ(encoded(OwnedRead(run).view(views)), bytes);
  EXPECT_FALSE(OwnedRead::decode(bytes.substr(0, bytes.size() - 1), OwnedRead::Sender::kNode).ok());
}

TEST(RequestCodec, only_a_lone_operation_names_an_offer) {
  const Command pop = Operation{.number = 28, .keys = "\1q"};
  std::string bytes;
  ASSERT_TRUE(append_request(bytes, {.commands = {&pop, 1}, .offer = 7}).ok());
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
  EXPECT_EQ(decoded.view().offer, 7U);
  EXPECT_EQ(decoded.version, kVersion3);
  EXPECT_EQ(decoded.commands.size(), 1U);

  bytes.back() = 0;
  const std::string only_offer("\4\0\0\0\0\1\x28\7", 8), two_offers("\6\0\0\0\0\2\x28\7\x28\7", 10);
  for (const std::string& bad : {bytes, only_offer, two_offers})
    EXPECT_EQ(decode_one_request(bad, decoded).code(), ErrorCode::kCorruption) << hex(bad);
}

TEST(RequestCodec, a_run_is_short_and_has_only_plain_writes) {
  RunEncoder run({});
  const std::string large(RunEncoder::kBytesMax, 'v');
  EXPECT_FALSE(run.add(Put{.key = "k", .value = large}));
  for (size_t i = 0; i < RunEncoder::kCommandsMax; ++i) EXPECT_TRUE(run.add(Put{.key = "k"}));
  EXPECT_FALSE(run.add(Put{.key = "k"}));
  const std::string bytes = std::move(run).finish();
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
  EXPECT_TRUE(decoded.is_run);
  EXPECT_EQ(decoded.version, kVersion2);
  EXPECT_EQ(decoded.commands.size(), RunEncoder::kCommandsMax);

  std::string all_or_nothing = bytes, returns_old = bytes;
  all_or_nothing[4] = 1;
  returns_old[bytes.size() - 2] = 1;
  const std::string only_mark("\3\0\0\0\0\1\x24", 7), two_marks("\4\0\0\0\0\2\x24\x24", 8);
  for (const std::string& bad : {all_or_nothing, returns_old, only_mark, two_marks}) {
    EXPECT_EQ(decode_one_request(bad, decoded).code(), ErrorCode::kCorruption) << hex(bad);
  }
}

TEST(RequestCodec, a_mixed_run_has_only_commands_with_one_key) {
  const Command commands[] = {Look{.key = "k"}, SetExpiry{.key = "k"}, Copy{.source = "k", .destination = "l"}};
  std::string bytes;
  EXPECT_FALSE(append_request(bytes, {.commands = commands, .mixed_run = MixedRun()}).ok());
  EXPECT_FALSE(append_request(bytes, {.commands = {commands, 2}, .session = {1, 1}, .mixed_run = MixedRun()}).ok());
  ASSERT_TRUE(append_request(bytes, {.commands = {commands, 2}, .mixed_run = MixedRun{1}}).ok());
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(bytes, decoded).ok());
  EXPECT_EQ(decoded.version, kVersion3);
  EXPECT_EQ(decoded.commands.size(), 2U);
  EXPECT_EQ(decoded.view().mixed_run.value().firm_commands, 1U);
  bytes[bytes.size() - 2] = 3;
  EXPECT_EQ(decode_one_request(bytes, decoded).code(), ErrorCode::kCorruption);
}

TEST(RequestCodec, a_link_ends_with_its_place_in_its_chain) {
  const Command commands[] = {Look{.key = "k"}, SetExpiry{.key = "k"}};
  const ChainLink link{.chain = 7, .place = 2, .is_last = true};
  std::string whole, run;
  EXPECT_FALSE(append_request(whole, {.commands = commands, .session = {1, 1}, .link = link}).ok());
  ASSERT_TRUE(append_request(whole, {.commands = {commands + 1, 1}, .link = link}).ok());
  ASSERT_TRUE(append_request(run, {.commands = commands, .mixed_run = MixedRun{1}, .link = link}).ok());
  EXPECT_TRUE(whole.ends_with(std::string_view("\x2a\7\0\0\0\2\0\0\0\1\0", 11))) << hex(whole);
  EXPECT_TRUE(run.ends_with(std::string_view("\x2a\7\0\0\0\2\0\0\0\1\1\1\0", 13))) << hex(run);
  DecodedRequest decoded;
  ASSERT_TRUE(decode_one_request(run, decoded).ok());
  EXPECT_EQ(decoded.version, kVersion4);
  EXPECT_EQ(decoded.commands.size(), 2U);
  EXPECT_EQ(decoded.view().link.value().place, 2U);
  EXPECT_EQ(decoded.view().mixed_run.value().firm_commands, 1U);
  ASSERT_TRUE(decode_one_request(whole, decoded).ok());
  EXPECT_FALSE(decoded.view().mixed_run);
  whole[whole.size() - 2] = 2;
  EXPECT_EQ(decode_one_request(whole, decoded).code(), ErrorCode::kCorruption);
}

}  // namespace
}  // namespace flux::api
