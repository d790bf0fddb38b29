// Goal: a loaded key is whole or absent, on both engines, and no piece outlives its collection.
#include <gtest/gtest.h>

#include "api/elements.h"
#include "api/errors.h"
#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

class LoadTest : public ::testing::Test {
 protected:
  using Mode = api::Load::Mode;
  using enum api::Load::Outcome;

  LoadTest() { EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 2)})); }
  void TearDown() override { group.expect_replicas_agree(); }

  api::Load::Outcome load(api::Load command) {
    command.key = key;
    const api::CommandResult result = group.run(command);
    EXPECT_EQ(result.code, ErrorCode::kOk) << result.value;
    return static_cast<api::Load::Outcome>(result.integer);
  }
  // A piece with 200 fields of its own.
  api::Load::Outcome piece(uint64_t attempt, uint32_t number, bool is_last, Mode mode = Mode::kKeep) {
    std::string pairs;
    for (uint32_t i = 0; i < 200; ++i)
      Encoder(pairs).bytes(std::to_string(number * 200 + i)), Encoder(pairs).bytes("v");
    return load({.mode = mode,
                 .type = api::ValueType::kHash,
                 .is_last = is_last,
                 .piece = number,
                 .attempt = attempt,
                 .contents = pairs});
  }
  uint64_t parts() { return *group.engine().count_range(engine::Family::kParts, {}, {}); }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
  const std::string key = high_key(0);
};

TEST_F(LoadTest, keeps_or_replaces_and_drops_what_is_overdue) {
  EXPECT_EQ(load({.deadline = WallMillis(kStart), .contents = "overdue"}), kExpired);
  EXPECT_EQ(load({.contents = "first"}), kStored);
  EXPECT_EQ(load({.contents = "second"}), kKept);
  EXPECT_EQ(load({.mode = Mode::kReplace, .deadline = WallMillis(kStart), .contents = "overdue"}), kExpired);
  EXPECT_EQ(group.get(key), "first");
  EXPECT_EQ(load({.mode = Mode::kReplace, .contents = "third"}), kStored);
  EXPECT_EQ(group.get(key), "third");
}

TEST_F(LoadTest, old_versions_come_only_while_clients_are_refused) {
  const api::Load exact{.mode = Mode::kExact, .version = version_at(WallMillis(kStart + 3'600'000)), .contents = "v"};
  EXPECT_EQ(load(exact), kNotRestoring);
  EXPECT_TRUE(group.did(SetEpoch{.restore_steps = 1}));
  group.reload();
  EXPECT_TRUE(api::is_loading(group.ask(api::Put{.key = key}).status));
  EXPECT_EQ(load(exact), kStored);
  EXPECT_TRUE(group.did(SetEpoch{.restore_steps = 2}));
  EXPECT_FALSE(group.did(SetEpoch{.restore_steps = 1})) << "a late command closes nothing";
  EXPECT_TRUE(group.run(api::unchanged(key, exact.version)).applied);
  EXPECT_GT(group.ask(api::Put{.key = key}).position.version, exact.version);
  EXPECT_LT(group.machine().clock(), WallMillis(kStart + 1'000)) << "a version from the future expires no key";
}

TEST_F(LoadTest, only_the_import_writes_and_nothing_expires_until_it_ends) {
  constexpr uint64_t kClient = uint64_t{7} << 32 | 1, kOtherClient = uint64_t{8} << 32 | 1;
  const auto due_keys = [&] { return group.machine().due(WallMillis(group.now_ms), 10).value().size(); };
  const WallMillis past(kStart - 1);
  EXPECT_TRUE(group.did(SetEpoch{.import_steps = 1, .imports = {{api::kDefaultKeyspaceId, 7}}}));
  group.reload();
  for (const uint64_t client : {kClient, kOtherClient}) group.run(api::OpenSession{client, WallMillis(kStart)});
  const api::Load imported{.mode = Mode::kImport, .version = Version(1), .deadline = past, .contents = "a"};
  EXPECT_EQ(group.ask(api::Load{.key = key}).status.code(), ErrorCode::kPrecondition) << "that of a restore";
  EXPECT_EQ(load({.mode = Mode::kImport, .contents = "of an earlier import"}), kFenced);
  EXPECT_EQ(load(imported), kStored);
  EXPECT_EQ(group.ask(api::Delete{.key = key}).status.code(), ErrorCode::kPrecondition);
  EXPECT_EQ(group.ask(api::Delete{.key = key}, kOtherClient, 1).status.code(), ErrorCode::kPrecondition);
  const std::string start = api::encoded_key({}, key);
  EXPECT_EQ(group.ask(api::DeleteRange{start, start + 'x'}).status.code(), ErrorCode::kPrecondition);
  for (int copy = 0; copy < 2; ++copy) EXPECT_TRUE(group.ask(api::Append{key, "b"}, kClient, 1).status.ok());
  const Version version = group.ask(api::SetRange{key, 1, "b"}, kClient, 2).position.version;
  EXPECT_FALSE(group.did(Evict{{{start, version}}}));
  EXPECT_FALSE(group.run(api::ExpireDue{api::encoded_key({}, key), past}).applied);
  EXPECT_EQ(std::pair(group.get(key), due_keys()), std::pair(std::string("ab"), size_t{0}));

  EXPECT_TRUE(group.did(SetEpoch{.import_steps = 2}));
  EXPECT_EQ(std::pair(group.get(key), due_keys()), std::pair(std::string("(none)"), size_t{1}));
  EXPECT_EQ(load(imported), kFenced);
  EXPECT_TRUE(group.set(key, "mine"));
}

TEST_F(LoadTest, collection_appears_with_its_last_piece) {
  EXPECT_EQ(piece(7, 0, false), kStaged);
  EXPECT_EQ(piece(7, 2, true), kBroken);
  EXPECT_EQ(piece(7, 1, false), kStaged);
  EXPECT_EQ(piece(7, 1, false), kStaged) << "it came twice";
  EXPECT_EQ(group.count(), 0U);
  EXPECT_EQ(piece(7, 2, true), kStored);
  EXPECT_EQ(std::pair(group.count(), parts()), (std::pair<uint64_t, uint64_t>(1, 600)));
  EXPECT_EQ(piece(8, 0, false, Mode::kReplace), kStaged);
  EXPECT_EQ(piece(8, 1, true, Mode::kReplace), kStored);
  EXPECT_EQ(parts(), 400U);
}

TEST_F(LoadTest, fragments_join_the_next_piece_and_leave_nothing) {
  ASSERT_TRUE(group.did(SetVersion{kVersion4}));
  std::string pairs;
  Encoder(pairs).bytes("name"), Encoder(pairs).bytes(std::string(5'000, 'v'));
  const auto send = [&](uint64_t attempt, uint32_t number, std::string_view bytes, bool is_fragment) {
    return load({.type = api::ValueType::kHash,
                 .is_last = false,
                 .piece = number,
                 .attempt = attempt,
                 .contents = bytes,
                 .is_fragment = is_fragment});
  };
  for (const uint32_t number : {0U, 1U, 2U}) EXPECT_EQ(send(7, number, "given up", true), kStaged);
  EXPECT_EQ(send(8, 0, std::string_view(pairs).substr(0, 3), true), kStaged);
  EXPECT_EQ(parts(), 2U);
  for (int twice = 0; twice < 2; ++twice) EXPECT_EQ(send(8, 1, std::string_view(pairs).substr(3, 40), true), kStaged);
  group.reload();
  EXPECT_EQ(send(8, 2, std::string_view(pairs).substr(43), false), kStaged);
  EXPECT_EQ(piece(8, 3, true), kStored);
  EXPECT_EQ(parts(), 201U);
}

TEST_F(LoadTest, zeros_before_a_piece_are_part_of_its_string) {
  ASSERT_TRUE(group.did(SetVersion{kVersion4}));
  const auto loaded = [&] { return group.run(api::Delete{.key = key, .return_old = true}).value; };
  EXPECT_EQ(load({.contents = "a", .zeros = 2}), kStored);
  EXPECT_EQ(loaded(), std::string("\0\0a", 3));
  EXPECT_EQ(load({.is_last = false, .contents = "a", .zeros = 100'000}), kStaged);
  EXPECT_EQ(load({.is_last = false, .contents = "a", .zeros = 100'000}), kStaged) << "it came twice";
  EXPECT_EQ(load({.piece = 1, .zeros = 50'000}), kStored);
  EXPECT_EQ(parts(), 1U);
  EXPECT_EQ(loaded(), std::string(100'000, '\0') + 'a' + std::string(50'000, '\0'));
  EXPECT_EQ(group.run(api::Load{.key = key, .zeros = UINT32_MAX}).code, ErrorCode::kTooLarge);
  EXPECT_EQ(group.run(api::Load{.key = key, .type = api::ValueType::kSet, .zeros = 1}).code,
            ErrorCode::kInvalidArgument);
  EXPECT_EQ(std::pair(group.count(), parts()), (std::pair<uint64_t, uint64_t>(0, 0)));
}

TEST_F(LoadTest, only_version_4_stores_an_element_in_segments) {
  const std::string large(api::kValueBytesMax + 1, 'v');
  const api::Load list{.mode = Mode::kReplace, .type = api::ValueType::kList};
  const std::string element = api::write_strings(std::array<std::string_view, 1>{large});
  const std::string field = api::write_strings(std::array<std::string_view, 2>{"name", large});
  const auto parts_after = [&](api::Load command, std::string_view contents) {
    command.contents = contents;
    EXPECT_EQ(load(command), kStored);
    return parts();
  };
  ASSERT_TRUE(group.did(SetVersion{kVersion3}));
  EXPECT_EQ(parts_after(list, element), 1U);
  EXPECT_EQ(group.run(api::HashPut{.key = high_key(1), .pairs = field}).code, ErrorCode::kTooLarge);
  ASSERT_TRUE(group.did(SetVersion{kVersion4}));
  EXPECT_EQ(parts_after(list, element), 17U);
  EXPECT_EQ(parts_after({.mode = Mode::kReplace, .type = api::ValueType::kHash}, field), 18U);
  const std::string small = api::write_strings(std::array<std::string_view, 2>{"name", "v"});
  EXPECT_EQ(group.run(api::HashPut{.key = key, .pairs = small}).code, ErrorCode::kOk);
  EXPECT_EQ(parts(), 1U);
}

TEST_F(LoadTest, pieces_that_are_given_up_leave_nothing) {
  EXPECT_EQ(piece(7, 0, false), kStaged);
  EXPECT_EQ(piece(7, 1, false), kStaged);
  EXPECT_EQ(piece(8, 0, false), kStaged);
  EXPECT_EQ(piece(7, 2, true), kBroken);
  EXPECT_EQ(parts(), 201U);
  EXPECT_TRUE(group.set(key, "written meanwhile"));
  EXPECT_EQ(piece(8, 1, true), kKept);
  EXPECT_EQ(std::pair(group.get(key), parts()), (std::pair<std::string, uint64_t>("written meanwhile", 0)));
}

}  // namespace
}  // namespace flux::kv::testing
