// Goal: hashes behave like maps on both engines, also while their shard moves, and no part outlives its hash.
#include <gtest/gtest.h>

#include "api/elements.h"
#include "api/read_codec.h"
#include "engine/testing/engine_fixture.h"
#include "kv/collection_format.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

using api::Aspect;
using FieldMap = std::map<std::string, std::string>;

constexpr api::KeyspaceRef kOrderedKeys{.id = KeyspaceId(2), .kind = api::KeyspaceKind::kRange};

std::string pairs_of(const FieldMap& fields) {
  std::string pairs;
  for (const auto& [name, value] : fields) Encoder(pairs).bytes(name), Encoder(pairs).bytes(value);
  return pairs;
}

void add_pairs(FieldMap& fields, Decoder pairs) {
  while (pairs.remaining() > 0) {
    const std::string_view name = pairs.bytes();
    EXPECT_TRUE(fields.emplace(name, pairs.bytes()).second) << name;
  }
}

FieldMap numbered_fields(int count) {
  FieldMap fields;
  for (int i = 0; i < count; ++i) fields[std::to_string(i)] = "v";
  return fields;
}

uint64_t parts_in(ShardGroup& group) { return *group.engine().count_range(engine::Family::kParts, {}, {}); }

// Two groups with replicas on both engines. `owner` has shard 2, with all keys of the tests.
class HashTest : public ::testing::Test {
 protected:
  HashTest() {
    EXPECT_TRUE(owner->configure(config, {cut(Cut::kOwn, 2)}));
    EXPECT_TRUE(other->configure(config, {}));
  }
  ~HashTest() override {
    for (ShardGroup* group : {owner, other}) group->expect_replicas_agree();
  }

  api::CommandResult run(const api::Command& command) {
    return owner->apply({.commands = {&command, 1}, .keyspace = keyspace}).results.at(0);
  }
  // Asks with a Look and with a read, which must agree.
  Result<std::string> ask(std::string_view of, const api::Query& query) {
    const api::CommandResult result = run(api::Look{.key = of, .query = query});
    api::OwnedReadReply looked;
    looked.assign({&result, 1});
    owner->machine().read({.what = api::GetRequest{.keys = {&of, 1}, .query = query}, .keyspace = keyspace},
                          WallMillis(0), rng, owner->outcome);
    EXPECT_EQ(looked.view().status, owner->outcome.status);
    FLUX_RETURN_IF_ERROR(looked.view().status);
    EXPECT_EQ(looked.view().items[0].value, owner->outcome.items[0].value);
    return std::string(looked.view().items[0].value);
  }
  FieldMap fields_of(std::string_view of) {
    FieldMap fields;
    add_pairs(fields, Decoder(*ask(of, {Aspect::kHashPairs})));
    return fields;
  }

  void change_at_random() {
    const std::string& one = keys[rng.below(keys.size())];
    const std::string& two = keys[rng.below(keys.size())];
    FieldMap some;
    for (uint64_t n = rng.between(1, 4); n > 0; --n) {
      some[std::to_string(rng.below(12))] = std::string(rng.chance(0.2) ? 70 : 1, static_cast<char>(rng.next()));
    }
    const uint64_t choice = rng.below(20);
    if (choice < 9) {
      int64_t added = 0;
      for (const auto& [name, value] : some) added += model[one].insert_or_assign(name, value).second ? 1 : 0;
      EXPECT_EQ(run(api::HashPut{.key = one, .pairs = pairs_of(some)}).integer, added);
    } else if (choice < 13) {
      const std::string& name = some.begin()->first;
      EXPECT_EQ(run(api::HashDelete{.key = one, .names = write_fields(name)}).applied, model[one].erase(name) == 1);
    } else if (choice < 17) {
      const bool renames = rng.chance(0.6);
      run(api::Copy{.source = one, .destination = two, .replace = true, .remove_source = renames});
      if (!model[one].empty()) model[two] = renames ? std::exchange(model[one], {}) : model[one];
    } else if (choice < 18) {
      run(api::Restore{.key = one, .type = api::ValueType::kHash, .contents = pairs_of(some), .replace = true});
      model[one] = some;
    } else {
      remove_at_random(one);
    }
  }
  void remove_at_random(const std::string& victim) {
    const std::string encoded = api::encoded_key(keyspace, victim);
    if (rng.chance(0.1)) {
      run(api::DeleteRange{.start = encoded, .end = encoded + '\0'});
    } else if (rng.chance(0.5)) {
      run(api::SetExpiry{.key = victim, .expiry = {.kind = api::Expiry::Kind::kIn, .millis = 1}});
    } else {
      if (rng.chance(0.5)) run(api::Put{.key = victim});
      run(api::Delete{.key = victim});
    }
    model[victim].clear();
  }

  void move_while_changing() {
    ++config;
    EXPECT_TRUE(owner->did(BeginMigrationLog{ShardId(2), config, 1}));
    EXPECT_TRUE(other->did(BeginStaging{ShardId(2), kMiddle, "", GroupId(owner->id), config, 1}));
    for (uint64_t chunks = rng.below(30); chunks > 0; --chunks) {
      pull_once(*owner, *other, 2, 0, rng.between(1, 600));
      if (rng.chance(0.1)) other->reload();
      change_at_random();
    }
    EXPECT_TRUE(owner->configure(config, {cut(Cut::kGive, 2, other->id)}));
    EXPECT_TRUE(other->configure(config, {cut(Cut::kOwn, 2, owner->id)}));
    pull_all(*owner, *other, 2, config);
    EXPECT_TRUE(owner->did(Release{ShardId(2), ConfigNum(config)}));
    erase_all(*owner, 2, 2);
    EXPECT_TRUE(other->did(Confirm{ShardId(2), ConfigNum(config)}));
    owner->now_ms = other->now_ms = std::max(owner->now_ms, other->now_ms);
    std::swap(owner, other);
  }

  void expect_model() {
    const std::vector<Overdue> due = owner->machine().due(WallMillis(owner->now_ms), 100).value();
    for (const Overdue& each : due) run(api::ExpireDue{.encoded_key = each.encoded_key, .deadline = each.deadline});
    uint64_t parts = 0;
    for (const auto& [name, fields] : model) {
      EXPECT_EQ(fields_of(name), fields);
      if (*ask(name, {Aspect::kEncoding}) == "hashtable") parts += fields.size();
    }
    EXPECT_EQ(parts_in(*owner), parts);
    EXPECT_EQ(parts_in(*other), 0u);
  }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup first{1, &rocks.store(), {.migration_log_records_max = 100}};
  ShardGroup second{2, &rocks.store()};
  ShardGroup* owner = &first;
  ShardGroup* other = &second;
  uint64_t config = 1;
  api::KeyspaceRef keyspace;
  const std::string key = "{" + high_key(0) + "}";
  const std::vector<std::string> keys = {key, key + '\0', key + '\0' + '\1', high_key(1), high_key(2)};
  std::map<std::string, FieldMap> model;
  Rng rng{7};
};

TEST_F(HashTest, random_changes_survive_moves) {
  for (const api::KeyspaceRef each : {api::KeyspaceRef(), kOrderedKeys, api::KeyspaceRef{.id = KeyspaceId(3)}}) {
    keyspace = each;
    for (int move = 0; move < 40 && !HasFailure(); ++move) {
      move_while_changing();
      expect_model();
    }
    const api::KeyRange all = api::within(keyspace, kMiddle, {});
    run(api::DeleteRange{.start = all.start, .end = all.end});
    model.clear();
    expect_model();
  }
  owner->expect_log_makes_the_same();
}

TEST_F(HashTest, one_request_may_fill_a_migration_log_many_times) {
  owner->now_ms = 0;  // the versions follow each other without gaps
  EXPECT_TRUE(owner->did(BeginMigrationLog{ShardId(2), 1, 1}));
  EXPECT_TRUE(other->did(BeginStaging{ShardId(2), kMiddle, "", GroupId(owner->id), 1, 1}));
  run(api::HashPut{.key = key, .pairs = pairs_of(numbered_fields(600))});
  pull_all(*owner, *other, 2);
  EXPECT_EQ(parts_in(*other), 600u);
  run(api::DeleteRange{.start = kMiddle});
  pull_all(*owner, *other, 2);
  EXPECT_EQ(parts_in(*other), 0u);
}

TEST_F(HashTest, a_packed_hash_keeps_its_order) {
  run(api::HashPut{.key = key, .pairs = "\1z\1v\1a\1v\1m\1v\1z\2vv"});
  EXPECT_FALSE(run(api::HashPut{.key = key, .pairs = "\1a\1w", .only_new = true}).applied);
  EXPECT_EQ(*ask(key, {Aspect::kHashPairs}), "\1z\2vv\1a\1v\1m\1v");
  run(api::HashPut{.key = key, .pairs = pairs_of(numbered_fields(125))});
  EXPECT_EQ(parts_in(*owner), 0u);
  EXPECT_EQ(run(api::HashIncrement{.key = key, .name = "n", .delta = "-5"}).integer, -5);
  EXPECT_EQ(parts_in(*owner), 129u);
}

TEST_F(HashTest, from_version_4_on_a_hash_keeps_its_order_as_long_as_in_redis) {
  EXPECT_TRUE(owner->did(SetVersion{kVersion4}));
  std::string pairs;
  for (int i = 512; i > 0; --i) {
    const std::string pair = pairs_of({{fmt::format("{:64}", i), std::string(64, 'v')}});
    run(api::HashPut{.key = key, .pairs = pair});
    pairs += pair;
  }
  EXPECT_EQ(*ask(key, {Aspect::kHashPairs}), pairs);
  EXPECT_EQ(parts_in(*owner), 0u);
  run(api::HashPut{.key = key, .pairs = "\1a\1v"});
  EXPECT_EQ(parts_in(*owner), 513u);
}

TEST_F(HashTest, from_version_4_on_a_small_hash_keeps_long_values_in_its_head) {
  EXPECT_TRUE(owner->did(SetVersion{kVersion4}));
  FieldMap fields = {{"a", std::string(4'000, 'a')}, {"b", std::string(94, 'b')}};
  run(api::HashPut{.key = key, .pairs = pairs_of(fields)});
  EXPECT_EQ(parts_in(*owner), 0u);
  EXPECT_EQ(*ask(key, {Aspect::kEncoding}), "hashtable");
  fields["b"] += 'b';
  run(api::HashPut{.key = key, .pairs = pairs_of(fields)});
  EXPECT_EQ(parts_in(*owner), 2u);
  EXPECT_EQ(fields_of(key), fields);
}

TEST_F(HashTest, thousands_of_changes_to_a_large_packed_hash_fit_into_one_entry) {
  EXPECT_TRUE(owner->did(SetVersion{kVersion4}));
  FieldMap fields;
  for (int i = 0; i < 500; ++i) fields[fmt::format("{:64}", i)] = std::string(64, 'v');
  run(api::HashPut{.key = key, .pairs = pairs_of(fields)});
  std::vector<api::Command> commands(5'000, api::HashIncrement{.key = key, .name = "n", .delta = "1"});
  commands.emplace_back(api::SetExpiry{.key = key, .expiry = {.kind = api::Expiry::Kind::kIn, .millis = 1'000}});
  EXPECT_TRUE(owner->apply({.commands = commands}).results.back().applied);
}

TEST_F(HashTest, one_request_spreads_several_hashes_of_a_slot) {
  const std::string many = pairs_of(numbered_fields(1'100)), fewer = pairs_of(numbered_fields(200));
  const api::Command commands[] = {api::HashPut{.key = key, .pairs = many},
                                   api::Copy{.source = key, .destination = keys[1]}, api::Delete{.key = key},
                                   api::HashPut{.key = key, .pairs = fewer}};
  owner->apply({.commands = commands});
  model = {{key, numbered_fields(200)}, {keys[1], numbered_fields(1'100)}};
  expect_model();
}

TEST_F(HashTest, a_scan_finds_each_field_once_and_a_sample_repeats_none) {
  run(api::HashPut{.key = key, .pairs = pairs_of(numbered_fields(300))});
  FieldMap found;
  api::HashScan scan{.count = 7};
  do {
    const std::string page = *ask(key, {Aspect::kHashScan, write_fields(scan)});
    Decoder decoder(page);
    scan.cursor = std::stoull(std::string(decoder.bytes()));
    add_pairs(found, decoder);
  } while (scan.cursor != 0);
  EXPECT_EQ(found, numbered_fields(300));
  for (const uint64_t count : {0U, 1U, 100U, 299U, 1'000U}) {
    found.clear();
    const api::HashSample sample{.seed = count, .count = count, .with_values = true};
    add_pairs(found, Decoder(*ask(key, {Aspect::kHashSample, write_fields(sample)})));
    EXPECT_EQ(found.size(), std::min<uint64_t>(count, 300));
  }
}

TEST_F(HashTest, a_refused_command_changes_nothing) {
  keyspace = kOrderedKeys;
  model[key] = {{"f", std::string(100'000, 'v')}};
  const std::string pairs = pairs_of(model[key]), zeros(40'000, '\0');
  run(api::HashPut{.key = key, .pairs = pairs});
  const api::Command of_strings[] = {api::Put{.key = key, .return_old = true},
                                     api::Delete{.key = key, .return_old = true},
                                     api::Increment{.key = key},
                                     api::Append{.key = key},
                                     api::SetRange{.key = key},
                                     api::SetExpiry{.key = key, .return_value = true},
                                     api::Look{.key = key}};
  for (const api::Command& command : of_strings) EXPECT_EQ(run(command).code, ErrorCode::kWrongType);
  EXPECT_EQ(run(api::HashPut{.key = key, .pairs = "\1a\1v\1b"}).code, ErrorCode::kInvalidArgument);
  EXPECT_EQ(run(api::HashPut{.key = key, .pairs = pairs_of({{"", ""}, {zeros + zeros, ""}})}).code,
            ErrorCode::kTooLarge);
  EXPECT_EQ(run(api::Copy{.source = key, .destination = zeros, .remove_source = true}).code, ErrorCode::kTooLarge);
  for (const uint64_t count : {uint64_t{1'000}, UINT64_MAX}) {
    const api::HashSample sample{.count = count, .may_repeat = true, .with_values = true};
    EXPECT_EQ(ask(key, {Aspect::kHashSample, write_fields(sample)}).status().code(), ErrorCode::kTooLarge);
  }
  expect_model();
}

TEST(CollectionFormat, parts_lie_on_the_same_side_of_a_bound_as_their_key) {
  std::vector<std::string> keys = {api::encoded_key(kOrderedKeys, "")};
  for (size_t i = 0; i < 13; ++i) {
    for (const char byte : {'\0', '\1', '\xFF'}) keys.push_back(keys[i] + byte);
  }
  for (const std::string& bound : keys) {
    for (const std::string& key : keys) EXPECT_EQ(home_of(key) + "\xFF" < parts_range(bound, {}).start, key < bound);
  }
}

TEST(CollectionFormat, unknown_flags_are_unsupported) {
  for (const char flags : {'\x4E', '\x40', '\x42', '\x22', '\x80'}) {
    EXPECT_EQ(read_record(flags + std::string(20, '\0')).status().code(), ErrorCode::kUnsupported);
  }
}

}  // namespace
}  // namespace flux::kv::testing
