// Goal: each step of a transaction over groups does the right thing, however late or often it comes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/testing/expect_probe.h"
#include "kv/batch_run.h"
#include "kv/patched_effects.h"
#include "kv/prepared_effects.h"
#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

using ::testing::ElementsAre;

class Steps : public ::testing::Test {
 protected:
  Steps() {
    group.did(SetVersion{kVersion2});
    group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)});
  }

  static BatchId batch(uint64_t number, uint64_t coordinator = 2, uint64_t term = 1) {
    return {.group = GroupId(coordinator), .term = Term(term), .number = number};
  }
  static std::string encoded(std::string_view key) { return api::encoded_key({}, key); }
  api::CommandResult step(const Step& step) {
    const std::string bytes = write_fields(step);
    return group.run(api::TxnStep{.bytes = bytes});
  }
  // Returns the lock version.
  Version lock(const BatchId& id, std::string_view key) {
    const api::CommandResult result = step(Lock{.id = id, .keys = {{encoded(key)}}});
    EXPECT_TRUE(result.applied) << result.value;
    return read_fields<Fetched>(result.value, "").value().lock_version;
  }
  static std::string sets(std::string_view key, std::string_view value, Version version) {
    Effect effect{.version = version, .key = encoded(key)};
    append_record(effect.value, {.version = version, .value = value});
    return write_fields(effect);
  }
  bool finish(const BatchId& id, Version lock_version, Version last, std::string_view effects = {}) {
    return step(Finish{id, lock_version, {.last = last, .clock = wall_of(last)}, effects}).applied;
  }
  // The keys of the feed's changes after a version, and how far the page goes.
  std::pair<std::vector<std::string>, Version> feed(Version after = {}) {
    Rng rng(1);
    group.machine().read({.what = api::FeedRequest{.group = GroupId(1), .after = after}}, {}, rng, group.outcome);
    const api::FeedPage page = read_fields<api::FeedPage>(group.outcome.items.at(0).value, "").value();
    std::vector<std::string> keys;
    const std::vector<api::Change> changes = api::read_changes(page.changes).value();
    EXPECT_TRUE(std::ranges::is_sorted(changes, {}, &api::Change::version));
    for (const api::Change& change : changes) {
      if (change.version > after) keys.emplace_back(api::decoded_key(change.key));
    }
    return {keys, page.through};
  }
  api::Item version_since(std::string_view key, Version since) {
    Rng rng(1);
    const std::string arguments = write_fields(since);
    group.machine().read({.what = api::GetRequest{.keys = {&key, 1}, .query = {api::Aspect::kVersionSince, arguments}}},
                         {}, rng, group.outcome);
    return group.outcome.items.at(0);
  }

  ShardGroup group{1};
};

TEST_F(Steps, a_locked_key_takes_no_write_and_no_other_lock) {
  lock(batch(1), "a");
  EXPECT_FALSE(group.set("a", "1"));
  EXPECT_FALSE(group.ask(api::DeleteRange{}).status.ok());
  EXPECT_TRUE(group.set("b", "1"));
  EXPECT_FALSE(step(Lock{.id = batch(2), .keys = {{encoded("b")}, {encoded("a")}}}).applied);
  EXPECT_FALSE(step(Lock{.id = batch(2), .ranges = {api::keyspace_range({})}}).applied);
  EXPECT_TRUE(group.set("b", "2"));
  step(Finish{.id = batch(1)});
  EXPECT_TRUE(group.set("a", "1"));
}

TEST_F(Steps, T01_late_lock_then_repeated_finish) {
  const flux::testing::ExpectProbe reached("a late Lock has locked the keys again");
  const Version locked = lock(batch(1), "a");
  const std::string effects = sets("a", "old", locked + 1);
  EXPECT_TRUE(finish(batch(1), locked, locked + 1, effects));
  ASSERT_TRUE(group.set("a", "new"));
  lock(batch(1), "a");
  EXPECT_FALSE(finish(batch(1), locked, locked + 1, effects));
  EXPECT_EQ(group.get("a"), "new");
  EXPECT_TRUE(group.machine().locks().empty());
}

class PreparedSteps : public Steps {
 protected:
  PreparedSteps() {
    group.did(SetVersion{kVersion3});
    locked = lock(batch(1), "a");
    lock(batch(1), "b");
    for (const char* const key : {"a", "b"}) writer.add(read_effects(sets(key, "new", locked + 5)).value().front());
    pieces.clear();
    while (writer.piece_count() > 0) pieces.push_back(writer.take_piece());
  }
  bool prepare(uint64_t number) { return step(Prepare{batch(1), locked, number, pieces.at(number)}).applied; }
  bool commit() { return finish(batch(1), locked, locked + 5, writer.share()); }
  bool has_pieces() {
    return group.engine().iterate(engine::Family::kMeta, kPreparedPrefix, api::after_prefix(kPreparedPrefix))->valid();
  }

  Version locked;
  ShareWriter writer{1};
  std::vector<std::string> pieces;
};

TEST_F(PreparedSteps, take_effect_with_the_finish_and_only_once) {
  EXPECT_FALSE(prepare(1)) << "out of order";
  EXPECT_TRUE(prepare(0) && prepare(1) && prepare(0));
  EXPECT_TRUE(has_pieces());
  EXPECT_EQ(group.get("a"), "(none)");
  EXPECT_TRUE(commit());
  EXPECT_EQ(group.get("a") + group.get("b"), "newnew");
  EXPECT_FALSE(prepare(0)) << "late";
  lock(batch(1), "a");
  EXPECT_FALSE(prepare(0)) << "behind a late Lock";
  EXPECT_FALSE(has_pieces());
}

TEST_F(PreparedSteps, vanish_with_an_abort) {
  EXPECT_TRUE(prepare(0) && prepare(1));
  step(Finish{.id = batch(1)});
  EXPECT_FALSE(has_pieces());
  EXPECT_EQ(group.get("a"), "(none)");
}

TEST_F(PreparedSteps, do_nothing_if_a_recovery_has_lost_one) {
  EXPECT_TRUE(prepare(0));
  EXPECT_FALSE(commit());
  EXPECT_EQ(group.get("a"), "(none)");
  EXPECT_TRUE(!has_pieces() && group.machine().locks().empty());
}

TEST_F(Steps, a_group_of_version_2_proposes_nothing_of_a_prepare) {
  const auto code_of = [&](const Step& step) { return group.machine().check_proposal(*encode_step(step)).code(); };
  const std::string marker = write_fields(Effect{.kind = Effect::Kind::kPrepared});
  EXPECT_EQ(code_of(Prepare{}), ErrorCode::kPrecondition);
  EXPECT_EQ(code_of(Finish{.effects = marker}), ErrorCode::kPrecondition);
  group.did(SetVersion{kVersion3});
  EXPECT_EQ(code_of(Prepare{}), ErrorCode::kOk);
  EXPECT_EQ(code_of(Finish{.effects = marker}), ErrorCode::kOk);
  EXPECT_EQ(code_of(Prepare{.effects = marker}), ErrorCode::kCorruption);
}

class PatchedSteps : public Steps {
 protected:
  PatchedSteps() {
    group.did(SetVersion{kVersion3});
    group.did(SetVersion{kVersion4});
    group.set("a", old_value);
  }
  // The effects of a run on the old value, in which "a" gets these values. An absent one erases it.
  std::vector<Effect> patched(Version version, const std::vector<std::optional<std::string>>& values) {
    BatchData data;
    std::string record;
    append_record(record, {.version = Version(1), .value = old_value});
    const std::string key = encoded("a");
    EXPECT_TRUE(data.add({.keys = {{key, record}}}).ok());
    std::vector<Effect> effects;
    for (const std::optional<std::string>& value : values) {
      effects.push_back(value ? read_effects(sets("a", *value, version))->front()
                              : Effect{.kind = Effect::Kind::kEraseHead, .version = version, .key = key});
      effects.back().cause = api::ChangeCause::kAppend;
    }
    use_patches(effects, data);
    return effects;
  }
  static std::string bytes_of(const std::vector<Effect>& effects) {
    std::string bytes;
    for (const Effect& effect : effects) append_fields(bytes, effect);
    return bytes;
  }

  const std::string old_value = std::string(1'000, 'o');
};

TEST_F(PatchedSteps, give_the_last_value_of_any_series) {
  const flux::testing::ExpectProbe reached("a transaction sets a value aside for its patch");
  const std::optional<std::string> choices[] = {
      std::nullopt, "", "short", old_value, "new " + old_value, old_value + " new", std::string(1'000, 'n')};
  Rng rng(1);
  for (uint64_t number = 1; number <= 1'000; ++number) {
    ASSERT_TRUE(group.set("a", old_value));
    std::vector<std::optional<std::string>> values(1 + rng.below(6));
    for (auto& value : values) value = choices[rng.below(std::size(choices))];
    const Version locked = lock(batch(number), "a");
    ASSERT_TRUE(finish(batch(number), locked, locked + 1, bytes_of(patched(locked + 1, values))));
    ASSERT_EQ(group.get("a"), values.back().value_or("(none)")) << number;
  }
  EXPECT_LT(bytes_of(patched(Version(1), {"", "", old_value + "1", old_value + "12"})).size(), 200);
}

TEST_F(PatchedSteps, do_nothing_if_a_recovery_has_lost_the_lock_of_their_key) {
  const Version locked = lock(batch(1), "b");
  const std::string effects = sets("b", "new", locked + 1) + bytes_of(patched(locked + 1, {old_value + "1"}));
  EXPECT_EQ(step(Finish{batch(1), locked, {.last = locked + 1}, effects}).code, ErrorCode::kDataLoss);
  EXPECT_EQ(group.get("a") + group.get("b"), old_value + "(none)");
  EXPECT_TRUE(group.machine().locks().empty());
}

TEST_F(PatchedSteps, change_no_collection_whose_lock_a_recovery_has_lost) {
  Effect head{.key = encoded("a")};
  std::string value;
  types::append_head(value, {.count = 1, .body = "generation"});
  append_record(head.value, {.version = Version(1), .value = value, .type = api::ValueType::kHash, .is_spread = true});
  const Effect effects[] = {head,
                            {.kind = Effect::Kind::kPutPart, .key = head.key, .name = "part", .value = "v"},
                            {.kind = Effect::Kind::kErasePart, .key = head.key, .name = "part"},
                            {.kind = Effect::Kind::kEraseHead, .cause = api::ChangeCause::kRename, .key = head.key}};
  for (uint64_t number = 1; Effect effect : effects) {
    const BatchId id = batch(number++);
    const Version locked = lock(id, "b");
    effect.version = locked + 1;
    const std::string share = sets("b", "new", locked + 1) + write_fields(effect);
    EXPECT_EQ(step(Finish{id, locked, {.last = locked + 1}, share}).code, ErrorCode::kDataLoss) << id.number;
    EXPECT_EQ(group.get("a") + group.get("b"), old_value + "(none)") << id.number;
  }
  const Version locked = lock(batch(9), "b");
  EXPECT_TRUE(finish(batch(9), locked, locked + 1, sets("a", "whole", locked + 1)));
  EXPECT_EQ(group.get("a"), "whole");
  const Version again = lock(batch(10), "b");
  const Effect deletion{
      .kind = Effect::Kind::kEraseHead, .cause = api::ChangeCause::kDelete, .version = again + 1, .key = head.key};
  EXPECT_TRUE(finish(batch(10), again, again + 1, write_fields(deletion)));
  EXPECT_EQ(group.get("a"), "(none)");
}

TEST_F(Steps, a_group_of_version_3_proposes_no_patch) {
  group.did(SetVersion{kVersion3});
  const std::string patch = write_fields(Effect{.kind = Effect::Kind::kPatchPart});
  for (const Step& each : {Step(Finish{.effects = patch}), Step(Prepare{.effects = patch})})
    EXPECT_EQ(group.machine().check_proposal(*encode_step(each)).code(), ErrorCode::kPrecondition);
}

TEST(Guesses, come_from_the_most_similar_command_and_run_out) {
  const auto get = [](std::string_view key) { return api::Command(api::Look{.key = key}); };
  Guesses guesses(0);
  EXPECT_EQ(guesses.guess(get("user:1:age")), nullptr);
  guesses.learn(get("user:1:age"), {.value = "40"});
  guesses.learn(get("user:1:name"), {.value = "Ann"});
  EXPECT_EQ(guesses.guess(api::Increment{.key = "user:2:age"}), nullptr);
  EXPECT_EQ(guesses.guess(get("user:2:age"))->value, "40");
  EXPECT_EQ(guesses.guess(get("user:2:name"))->value, "Ann");
  size_t repeated = 0, others = 0;
  while (guesses.guess(get("link")) != nullptr) ++repeated;
  while (guesses.guess(get(std::to_string(others))) != nullptr) ++others;
  EXPECT_EQ(repeated, 4);
  EXPECT_EQ(2 + repeated + others, 16);
}

TEST(ShareWriter, keeps_a_flush_in_the_share_at_its_place) {
  ShareWriter writer(1_KiB);
  for (const Effect::Kind kind :
       {Effect::Kind::kErase, Effect::Kind::kErase, Effect::Kind::kClear, Effect::Kind::kErase})
    writer.add({.kind = kind});
  std::vector<Effect::Kind> kinds;
  for (const std::vector<Effect> share = *read_effects(writer.share()); const Effect& each : share)
    kinds.push_back(each.kind);
  EXPECT_THAT(kinds, ElementsAre(Effect::Kind::kPrepared, Effect::Kind::kClear, Effect::Kind::kPrepared));
  EXPECT_EQ(read_effects(writer.take_piece())->size(), 2);
}

TEST_F(Steps, T06_a_decide_of_another_term_commits_nothing) {
  const BatchId id = batch(1, 1, 2);
  const Version locked = lock(id, "a");
  const std::string effects = sets("a", "1", locked + 1);
  EXPECT_FALSE(step(Decide{id, {{.last = locked + 1}, {{GroupId(1), {}, locked, effects}, {GroupId(2)}}}}).applied);
  EXPECT_TRUE(group.machine().transactions().decisions().empty());
  const std::string reply = write_fields(Step(Reply{}));
  EXPECT_EQ(group.ask(api::TxnStep{.bytes = reply}).status.code(), ErrorCode::kWrongShard);
}

TEST_F(Steps, T12_a_second_lock_keeps_the_lock_version_and_tells_the_newer_one) {
  const Version locked = lock(batch(1), "a");
  group.set("b", "1");
  const Version written = group.machine().last_version();
  const std::string answer = step(Lock{.id = batch(1), .keys = {{encoded("b")}}}).value;
  const Fetched second = read_fields<Fetched>(answer, "").value();
  EXPECT_EQ(second.lock_version, locked);
  EXPECT_GT(second.version, written);
}

TEST_F(Steps, T13_group_that_was_only_read_raises_its_clock) {
  group.set("a", "1", {.kind = api::Expiry::Kind::kIn, .millis = 500});
  const Version last = version_at(WallMillis(group.now_ms + 900));
  EXPECT_TRUE(finish(batch(1), lock(batch(1), "a"), last));
  EXPECT_EQ(group.get("a"), "(none)");
  EXPECT_GT(group.ask(api::Put{.key = "b"}).position.version, last);
}

TEST_F(Steps, T14_locked_key_reaches_its_deadline) {
  group.set("a", "1", {.kind = api::Expiry::Kind::kIn, .millis = 10});
  const WallMillis deadline(group.now_ms + 9);
  lock(batch(1), "a");
  group.now_ms += 100;
  EXPECT_TRUE(group.machine().due(WallMillis(group.now_ms), 10)->empty());
  EXPECT_FALSE(group.run(api::ExpireDue{.encoded_key = encoded("a"), .deadline = deadline}).applied);
  const std::string_view key = "a";
  EXPECT_TRUE(group.machine().locks_met_by({.what = api::GetRequest{.keys = {&key, 1}}}, {}).has_due_key);
  step(Finish{.id = batch(1)});
  EXPECT_LE(group.machine().next_deadline(), WallMillis(group.now_ms));
  EXPECT_EQ(group.machine().due(WallMillis(group.now_ms), 10)->size(), 1);
}

TEST_F(Steps, T15_key_comes_and_goes_between_rounds) {
  const Version since = group.machine().last_version();
  EXPECT_FALSE(version_since("a", since).found);
  group.set("a", "1");
  group.run(api::Delete{.key = "a"});
  EXPECT_TRUE(version_since("a", since).found);
  EXPECT_FALSE(version_since("a", group.machine().last_version()).found);
}

TEST_F(Steps, T16_key_changes_below_the_groups_clock) {
  group.set("a", "1");
  const Version locked = lock(batch(1), "a");
  group.set("b", "1");
  const Version since = group.machine().last_version(), first = version_since("a", since).version;
  ASSERT_TRUE(finish(batch(1), locked, locked + 1, sets("a", "2", locked + 1)));
  EXPECT_LE(version_since("a", since).version, since);
  EXPECT_NE(version_since("a", since).version, first);
}

TEST_F(Steps, T18_generation_equals_no_local_one) {
  const Version version(1'000);
  const std::string local = [&] {
    Draft draft(group.engine());
    draft.set_cause(api::ChangeCause::kPut, version);
    return draft.new_generation();
  }();
  std::set<std::string> generations = {local};
  const BatchData data;
  WatchedKeys sink;
  for (const uint64_t coordinator : {1U, 2U}) {
    Draft draft(group.engine());
    draft.speculate(data, sink, GroupId(coordinator), version);
    for (int i = 0; i < 2; ++i) {
      draft.set_cause(api::ChangeCause::kPut, version + 1);
      EXPECT_TRUE(generations.insert(draft.new_generation()).second);
    }
  }
}

TEST_F(Steps, a_feed_waits_at_a_lock_and_then_has_its_changes_in_their_place) {
  group.did(BeginFeed{.keyspace = api::kDefaultKeyspaceId});
  const Version begin = group.machine().last_version();
  group.set("before", "1");
  const Version locked = lock(batch(1), "a");
  lock(batch(1), "b");
  group.set("between", "1");
  const Version between = group.machine().last_version();
  group.set("after", std::string(300'000, 'x'));
  EXPECT_THAT(feed(begin).first, ElementsAre("before"));
  EXPECT_EQ(feed(begin).second, locked);
  ASSERT_TRUE(finish(batch(1), locked, between + 1, sets("a", "1", between - 1) + sets("b", "1", between + 1)));
  EXPECT_THAT(feed(locked).first, ElementsAre("a", "between", "b", "after"));
  EXPECT_EQ(feed(locked).second, group.machine().last_version());
  const uint64_t bytes = group.machine().feeds().bytes();
  group.reload();
  EXPECT_EQ(group.machine().feeds().bytes(), bytes);
  group.expect_log_makes_the_same();
}

TEST_F(Steps, T19_feed_begins_under_a_lock) {
  const Version locked = lock(batch(1), "a");
  group.did(BeginFeed{.keyspace = api::kDefaultKeyspaceId});
  const Version begin = group.machine().last_version();
  EXPECT_EQ(feed(begin).second, begin);
  const Version far = version_at(WallMillis(group.now_ms + 50));
  ASSERT_TRUE(finish(batch(1), locked, far, sets("a", "1", locked + 1) + sets("a", "2", far)));
  EXPECT_THAT(feed().first, ElementsAre("a"));
}

TEST_F(Steps, T20_a_restart_keeps_locks_and_decisions) {
  lock(batch(1), "a");
  const BatchId own = batch(2, 1);
  const Version locked = lock(own, "b");
  const std::string mine = sets("b", "1", locked + 1), theirs = sets("c", "1", locked + 1);
  ASSERT_TRUE(step(Decide{own, {{.last = locked + 1}, {{GroupId(1), {}, locked, mine}, {GroupId(2), {}, {}, theirs}}}})
                  .applied);
  group.reload();
  EXPECT_FALSE(group.set("a", "1"));
  EXPECT_EQ(group.get("b"), "1");
  std::string buffer;
  EXPECT_EQ(group.machine().transactions().decision(own, buffer)->shares.at(0).effects, theirs);
  step(Forget{{own}});
  group.reload();
  EXPECT_TRUE(group.machine().transactions().decisions().empty());
}

TEST_F(Steps, a_locked_range_is_not_given_away) {
  lock(batch(1), low_key(1));
  const ApplyConfig gives_low{ConfigNum(2), {cut(Cut::kGive, 1, 2), cut(Cut::kOwn, 2)}};
  EXPECT_EQ(group.shard(gives_low).code, ErrorCode::kPrecondition);
  EXPECT_TRUE(group.configure(2, {cut(Cut::kOwn, 1), cut(Cut::kGive, 2, 2)}));
  EXPECT_EQ(step(Lock{.id = batch(2), .keys = {{encoded(high_key(1))}}}).code, ErrorCode::kWrongShard);
}

TEST(BatchData, misses_what_it_has_not_fetched_and_nothing_else) {
  BatchData data;
  std::string head, record;
  types::append_head(head, {.count = 3, .bytes = 1_GiB, .body = "g"});
  const Record spread{.version = Version(1), .value = head, .is_spread = true};
  append_record(record, spread);
  const std::string key = api::encoded_key({}, "k"), prefix = types::parts_prefix(key, spread);
  ASSERT_TRUE(
      data.add({.keys = {{key, record}}, .spans = {{true, {prefix + "b", prefix + "d"}, {{prefix + "c", "C"}}}}}).ok());
  std::string value;
  EXPECT_TRUE(*data.get(engine::Family::kParts, prefix + "c", value));
  EXPECT_FALSE(*data.get(engine::Family::kParts, prefix + "b", value));
  EXPECT_FALSE(*data.get(engine::Family::kParts, types::home_of(key) + "new", value));
  const auto it = data.iterate(engine::Family::kParts, prefix + "b", prefix + "z");
  EXPECT_TRUE(it->valid());
  it->next();
  EXPECT_EQ(data.miss_count(), 0);
  EXPECT_FALSE(it->valid() || it->status().ok());
  EXPECT_FALSE(data.get(engine::Family::kParts, prefix + "a", value).ok());
  const Misses misses = data.take_misses();
  ASSERT_EQ(misses.spans.size(), 2);
  EXPECT_EQ(misses.spans[0].wanted.range.start, prefix + "a");
  EXPECT_EQ(misses.spans[1].wanted.range.start, prefix + "d");
}

TEST(BatchData, reads_a_collection_in_pieces_until_a_command_walks_it) {
  const auto last_wish = [](uint64_t collection_bytes, int rounds) {
    BatchData data;
    std::string head, record, value;
    types::append_head(head, {.count = 3, .bytes = collection_bytes, .body = "g"});
    const Record spread{.version = Version(1), .value = head, .is_spread = true};
    append_record(record, spread);
    const std::string key = api::encoded_key({}, "k"), prefix = types::parts_prefix(key, spread);
    EXPECT_TRUE(data.add({.keys = {{key, record}}}).ok());
    uint64_t bytes = 0;
    for (int round = 0; round < rounds; ++round) {
      EXPECT_FALSE(data.iterate(engine::Family::kParts, prefix + "a", prefix + "z")->valid());
      bytes = data.take_misses().spans.at(0).wanted.bytes_max;
    }
    return bytes;
  };
  EXPECT_GE(last_wish(512_KiB, 5), 512_KiB);
  EXPECT_LE(last_wish(16_MiB, 12), 128_KiB);
  EXPECT_GE(last_wish(16_MiB, 13), 16_MiB);
  EXPECT_LE(last_wish(1_GiB, 13), 128_KiB);
}

}  // namespace
}  // namespace flux::kv::testing
