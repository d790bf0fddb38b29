// Tests the cluster version of a group, and what the state machine does with bytes that it cannot decode.
#include <gtest/gtest.h>

#include "api/elements.h"
#include "kv/collection_format.h"
#include "kv/testing/shard_group.h"

namespace flux::kv {
namespace {

std::string encoded_request(const api::Command& command) {
  std::string request;
  EXPECT_TRUE(api::append_request(request, {.commands = {&command, 1}}).ok());
  return request;
}

class Versions : public ::testing::Test {
 protected:
  void SetUp() override { ASSERT_TRUE(group.configure(1, {{.shard = ShardId(1)}})); }

  Status try_apply(const std::string& requests, bool is_of_version_0 = false) {
    std::string bytes;
    begin_entry(bytes);
    Entry entry{group.machine().applied().index + 1, Term(1), EntryType::kCommand, SharedBytes(bytes + requests)};
    if (is_of_version_0) mark_version_0(entry);
    FLUX_RETURN_IF_ERROR(group.machine().apply(entry, nullptr));
    return group.machine().write_changes();
  }
  void store(engine::Family family, std::string_view key, std::string_view value) {
    engine::Batch batch;
    batch.put(family, key, value);
    ASSERT_TRUE(group.machine().engine().write(std::move(batch)).ok());
  }

  testing::ShardGroup group{1};
};

TEST_F(Versions, the_version_is_stored_and_never_falls) {
  EXPECT_EQ(group.machine().cluster_version(), kVersion1);
  EXPECT_TRUE(group.did(SetVersion{kVersion2}));
  EXPECT_FALSE(group.did(SetVersion{kVersion1}));
  group.reload();
  EXPECT_EQ(group.machine().cluster_version(), kVersion2);
  store(engine::Family::kMeta, kClusterVersionKey, write_fields(kNewestVersion + 1));
  EXPECT_EQ(group.machine().load().code(), ErrorCode::kUnsupported);
}

// Version 2 has no operation of its own, so the group is set back to version 0.
TEST_F(Versions, a_request_above_the_version_is_not_proposed) {
  const std::string put = encoded_request(api::Put{.key = "k"});
  std::string forwarded;
  api::append_with_origin(forwarded, put, {.node = NodeId(1)});
  const std::string later[] = {forwarded, encoded_request(api::HashPut{.key = "k"}),
                               encoded_request(api::ShardChange{encode(EndFeed{})})};
  for (const std::string& request : later) EXPECT_TRUE(group.machine().check_proposal(request).ok());
  store(engine::Family::kMeta, kClusterVersionKey, write_fields(kVersion0));
  group.reload();
  for (const std::string& request : later) {
    EXPECT_EQ(group.machine().check_proposal(request).message(), "needs cluster version 1; see fluxctl upgrade status");
  }
  EXPECT_TRUE(group.machine().check_proposal(put).ok());
}

TEST_F(Versions, key_feeds_and_repaired_clocks_need_version_2) {
  const ShardCommand commands[] = {SetKeyFeed{}, RepairClock{}, Evict{}, Import{.chunk = {.has_key_feed = true}},
                                   Import{.chunk = {.has_own_clock = true}}};
  for (const bool has_version_2 : {false, true}) {
    if (has_version_2) group.shard(SetVersion{kVersion2});
    for (const ShardCommand& command : commands) {
      EXPECT_EQ(group.machine().check_proposal(encoded_request(api::ShardChange{encode(command)})).ok(), has_version_2);
    }
  }
}

TEST_F(Versions, a_request_that_cannot_be_decoded_is_not_proposed_and_stops_the_replica) {
  const auto change = [](const std::string& bytes) { return encoded_request(api::ShardChange{bytes}); };
  const std::string of_unknown_type =
      "\x20"
      "12345678";
  const std::string hash_without_head =
      "\x02"
      "12345678";
  const std::string requests[] = {change(""),
                                  change("\x7f"),
                                  change(encode(EndFeed{}) + "more"),
                                  change(encode(SetVersion{kNewestVersion + 1})),
                                  change(encode(Import{.chunk = {.items = {{"k", of_unknown_type}}}})),
                                  change(encode(Import{.chunk = {.items = {{"k", hash_without_head}}}})),
                                  change(encode(Import{.chunk = {.items = {{"k", "short"}}}})),
                                  change(encode(Import{.chunk = {.sessions = {{.replies = {{1, "no results"}}}}}})),
                                  encoded_request(api::Effects{.results = "no results"})};
  const uint64_t before = group.machine().engine().state_hash().value();
  for (const std::string& request : requests) {
    EXPECT_FALSE(group.machine().check_proposal(request).ok());
    EXPECT_FALSE(try_apply(request).ok());
    EXPECT_EQ(group.machine().engine().state_hash().value(), before);
    group.reload();
  }
}

TEST_F(Versions, a_hash_that_cannot_be_decoded_does_not_look_smaller) {
  std::string head;
  types::append_head(head, {.count = 2, .bytes = 4, .body = "\1f\1v\1g\7"});
  std::string record;
  append_record(record, {.value = head, .type = api::ValueType::kHash});
  store(engine::Family::kData, api::encoded_key({}, "h"), record);
  const std::string spreading = api::write_strings(std::array<std::string_view, 2>{"f", std::string(1000, 'v')});
  const api::Command commands[] = {api::HashPut{"h", "\1n\1v"}, api::HashPut{"h", spreading},
                                   api::HashDelete{"h", "\1n"}, api::Copy{"h", "copy"}};
  for (const api::Command& command : commands) {
    EXPECT_EQ(try_apply(encoded_request(command)).code(), ErrorCode::kCorruption) << command.index();
    group.reload();
  }
}

TEST_F(Versions, a_hash_is_not_deleted_without_its_parts) {
  std::string record;
  append_record(record, {.value = "no head", .type = api::ValueType::kHash, .is_spread = true});
  store(engine::Family::kData, api::encoded_key({}, "h"), record);
  EXPECT_EQ(try_apply(encoded_request(api::Delete{.key = "h"})).code(), ErrorCode::kCorruption);
}

TEST_F(Versions, an_entry_of_version_0_has_no_limit_on_returned_values) {
  ASSERT_TRUE(group.set("large", std::string(api::kValueBytesMax, 'v')));
  const std::string read =
      encoded_request(api::Put{.key = "large", .condition = api::Condition::kIfAbsent, .return_old = true});
  const std::string requests = read + read + encoded_request(api::Put{.key = "k", .value = "v", .return_old = true});
  ASSERT_TRUE(try_apply(requests).ok());
  EXPECT_EQ(group.get("k"), "(none)");
  ASSERT_TRUE(try_apply(requests, true).ok());
  EXPECT_EQ(group.get("k"), "v");
}

}  // namespace
}  // namespace flux::kv
