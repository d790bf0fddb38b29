// Goal: the counted work of each command follows what its row declares, and work can stop wherever it is counted.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <set>

#include "kv/speculation.h"
#include "kv/testing/shard_group.h"
#include "types/testing/words.h"

namespace flux::kv::testing {
namespace {

using types::testing::Line;
using types::testing::parse_line;
using types::testing::split_words;

constexpr uint64_t kFew = 400, kMany = 8 * kFew;

enum class Shape : uint8_t {
  kDense,
  kWithDeadlines,  // of all keys, and of all fields
  kSparse,         // all elements but the last hundred are gone, and a bitmap has only its last bit
};

// A group with the keys of the sample calls, each with `size` elements.
class Filled {
 public:
  Filled(uint64_t size, Shape shape) {
    EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}));
    EXPECT_TRUE(group.did(SetVersion{kVersion2}) && group.did(SetVersion{kVersion3}));
    const uint64_t gone = shape == Shape::kSparse ? size - 100 : 0;
    for (const std::string key : {"l", "l2"}) add({"rpush", key}, size, name), call({"ltrim", key, text(gone), "-1"});
    for (const std::string key : {"s", "s2", "s3"}) add({"sadd", key}, size, name), add({"srem", key}, gone, name);
    for (const std::string key : {"z", "z2", "z3"}) add({"zadd", key}, size, scored), add({"zrem", key}, gone, name);
    add({"geoadd", "g", "15", "37", "a", "15", "37", "b"}, size,
        [](uint64_t i) { return Line{"15", "37", name(i)[0]}; });
    add({"zrem", "g"}, gone, name);
    fill_hash(size, gone, shape);
    fill_stream(size, gone);
    group.set("t", std::string(shape == Shape::kSparse ? 100 : 20 * size, 'v'));
    for (uint64_t i = shape == Shape::kSparse ? size / 8 - 1 : 0; i < size / 8; ++i)
      group.run(api::SetRange{.key = "bits", .offset = 4'096 * (i + 8), .value = "x"});
    if (shape != Shape::kWithDeadlines) return;
    for (const std::string_view key : {"l", "s", "z", "g", "h", "x", "t", "bits"})
      group.run(api::SetExpiry{.key = key, .expiry = {api::Expiry::Kind::kIn, 1'000'000}});
  }

  // Runs a command on a draft, so that the keys stay as they are. Returns its steps.
  uint64_t steps_of(const api::Command& command, types::WorkMeter::Supervisor* supervisor = nullptr) {
    Speculation draft(group.machine(), version_at(WallMillis(group.now_ms)), Speculation::View::kLive);
    std::optional<types::WorkMeter::Supervision> supervision;
    if (supervisor != nullptr) supervision.emplace(draft.meter(), *supervisor);
    // A read that is alone in its request would run only for its client.
    const bool has_run = draft.follow({.commands = {command, api::Compare{.key = "none"}}});
    EXPECT_NE(has_run, draft.meter().has_stopped());
    return draft.meter().steps();
  }

  ShardGroup group{1};

 private:
  static std::string text(uint64_t number) { return std::to_string(number); }
  static Line name(uint64_t i) { return {"member" + text(i)}; }
  static Line scored(uint64_t i) { return {text(i), name(i)[0]}; }
  void call(const Line& line) { EXPECT_EQ(group.run(parse_line(line).operation()).code, ErrorCode::kOk) << line[0]; }
  void add(Line line, uint64_t count, const std::function<Line(uint64_t)>& words_of) {
    for (uint64_t i = 0; i < count; ++i) std::ranges::copy(words_of(i), std::back_inserter(line));
    if (count > 0) call(line);
  }
  void fill_hash(uint64_t size, uint64_t gone, Shape shape) {
    add({"hsetex", "h", "fields", text(size + 1), "a", "1"}, size, [](uint64_t i) { return Line{name(i)[0], "v"}; });
    add({"hgetdel", "h", "fields", text(gone)}, gone, name);
    if (shape == Shape::kWithDeadlines) add({"hexpire", "h", "1000", "fields", text(size)}, size, name);
  }
  void fill_stream(uint64_t size, uint64_t gone) {
    const auto id = [](uint64_t i) { return Line{"0-" + text(i + 1)}; };
    for (uint64_t i = 0; i < size; ++i) call({"xadd", "x", id(i)[0], "f", "v"});
    call({"xgroup", "create", "x", "g", "0"});
    call({"xreadgroup", "group", "g", "d", "count", text(size - 1), "streams", "x", ">"});
    add({"xack", "x", "g"}, gone, id);
    add({"xdel", "x"}, gone, id);
  }
};

// Work with the depth of a tree passes for constant, and sorting for linear.
bool is_constant(uint64_t few, uint64_t many) { return many <= 2 * few + 50; }
bool is_linear(uint64_t few, uint64_t many) { return many <= 2 * (kMany / kFew) * few + 50; }

// The steps that a task takes in a group.
uint64_t steps_during(ShardGroup& group, const std::function<void()>& task) {
  const uint64_t before = group.machine().meter().steps();
  task();
  return group.machine().meter().steps() - before;
}

class WorkTest : public ::testing::TestWithParam<Shape> {
 protected:
  // `may_grow`: with the number of elements that the keys have now.
  void expect_growth(std::string_view name, const api::Command& command, bool may_grow) {
    const uint64_t few = small.steps_of(command), many = large.steps_of(command);
    EXPECT_TRUE(may_grow && GetParam() != Shape::kSparse ? is_linear(few, many) : is_constant(few, many))
        << name << ": " << few << " steps, and then " << many;
  }

  Filled small{kFew, GetParam()};
  Filled large{kMany, GetParam()};
};
INSTANTIATE_TEST_SUITE_P(Shapes, WorkTest, ::testing::Values(Shape::kDense, Shape::kWithDeadlines, Shape::kSparse));

TEST_P(WorkTest, each_row_grows_no_faster_than_it_declares) {
  std::set<uint16_t> rows;
  for (const std::string_view call : types::testing::kSampleCalls) {
    const Line line = split_words(call);
    const types::Parsed parsed = parse_line(line);
    const types::Row& row = *types::find_row(parsed.number);
    const bool takes_many = row.work == types::kSome && row.elements(parsed.arguments) >= kFew;
    const bool trims = call.starts_with("xadd x maxlen");  // entries that earlier calls have paid for
    expect_growth(call, parsed.operation(), row.work == types::kAll || takes_many || trims);
    rows.insert(row.number);
  }
  EXPECT_EQ(rows.size(), types::table().size());
}

TEST_P(WorkTest, the_commands_without_a_row_follow_what_they_touch) {
  using enum api::Aspect;
  const std::string pair = api::write_strings(std::vector<std::string_view>{"a", "1"});
  const std::string field = api::write_strings(std::vector<std::string_view>{"a"});
  const std::string bits = write_fields(api::BitRange()), scan = write_fields(api::HashScan());
  const std::string range = write_fields(api::StringRange{.first = 40'000, .last = 40'100});
  const std::map<std::string, api::Command> constant = {
      {"hset", api::HashPut{.key = "h", .pairs = pair}},
      {"hdel", api::HashDelete{.key = "h", .names = field}},
      {"hincrby", api::HashIncrement{.key = "h", .name = "a", .delta = "1"}},
      {"hlen", api::Look{"h", {kHashCount}}},
      {"hget", api::Look{"h", {kHashGet, field}}},
      {"hscan", api::Look{"h", {kHashScan, scan}}},
      {"expire", api::SetExpiry{.key = "z", .expiry = {api::Expiry::Kind::kIn, 5}}},
      {"memory usage", api::Look{"s", {kMemory}}},
      {"setrange", api::SetRange{.key = "bits", .offset = 5, .value = "x"}},
      {"append", api::Append{.key = "bits", .value = "x"}},
      {"getrange", api::Look{"bits", {kStringRange, range}}},
      {"rename", api::Copy{.source = "h", .destination = "{h}2", .remove_source = true}}};
  for (const auto& [name, command] : constant) expect_growth(name, command, false);
  const std::map<std::string, api::Command> linear = {{"hgetall", api::Look{"h", {kHashPairs}}},
                                                      {"dump", api::Look{"x", {kContents}}},
                                                      {"bitcount", api::Look{"bits", {kBitCount, bits}}},
                                                      {"copy of a hash", api::Copy{.source = "h", .destination = "c"}},
                                                      {"copy of a list", api::Copy{.source = "l", .destination = "c"}}};
  for (const auto& [name, command] : linear) expect_growth(name, command, true);
}

TEST_P(WorkTest, background_commands_do_not_grow_with_the_elements_that_they_leave) {
  const auto steps_of = [](ShardGroup& group, const api::Command& command) {
    return steps_during(group, [&] { group.run(command); });
  };
  const std::string hash = api::encoded_key({}, "h");
  const api::Command commands[] = {api::ExpireDue{.encoded_key = hash, .deadline = WallMillis(1)}, api::DeleteAll{}};
  for (const api::Command& command : commands)
    EXPECT_TRUE(is_constant(steps_of(small.group, command), steps_of(large.group, command))) << command.index();
}

TEST_P(WorkTest, an_eviction_follows_its_victims) {
  const auto evict = [](ShardGroup& group, std::string_view key) {
    group.set("last", "1");
    group.run(api::SetExpiry{.key = key, .expiry = {api::Expiry::Kind::kIn, 1'000}});
    const Evict victims{{{api::encoded_key({}, key), group.machine().last_version()}}};
    return steps_during(group, [&] { EXPECT_EQ(group.shard(victims).integer, 1) << key; });
  };
  for (const std::string_view key : {"l", "s", "z", "h", "x", "bits"})
    EXPECT_TRUE(is_linear(evict(small.group, key), evict(large.group, key))) << key;
  EXPECT_TRUE(is_constant(evict(small.group, "last"), evict(large.group, "last")));
}

TEST_P(WorkTest, a_move_follows_the_data_and_each_of_its_entries_is_short) {
  struct Moved {
    uint64_t all = 0, longest = 0;
  };
  const auto move = [](ShardGroup& from) {
    ShardGroup to{2};
    EXPECT_TRUE(to.configure(1, {}) && to.did(SetVersion{kVersion2}) && to.did(SetVersion{kVersion3}));
    EXPECT_TRUE(from.configure(2, {cut(Cut::kGive, 1, 2), cut(Cut::kGive, 2, 2)}));
    EXPECT_TRUE(to.configure(2, {cut(Cut::kOwn, 1, 1), cut(Cut::kOwn, 2, 1)}));
    Moved steps;
    for (const uint64_t shard : {1U, 2U}) {
      for (bool is_last = false; !is_last;) {
        const uint64_t one = steps_during(to, [&] { is_last = pull_once(from, to, shard, 2, 2_KiB); });
        steps = {.all = steps.all + one, .longest = std::max(steps.longest, one)};
      }
    }
    EXPECT_EQ(to.hash(), from.hash());
    return steps;
  };
  const Moved few = move(small.group), many = move(large.group);
  EXPECT_TRUE(is_linear(few.all, many.all)) << few.all << " steps, and then " << many.all;
  // The packed string travels whole.
  EXPECT_TRUE(is_constant(few.longest + 20 * kMany / types::WorkMeter::kStepBytes, many.longest)) << many.longest;
}

TEST_P(WorkTest, a_feed_adds_no_work_that_grows) {
  const api::Command commands[] = {api::SetRange{.key = "bits", .offset = 5, .value = "x"},
                                   api::SetExpiry{.key = "bits", .expiry = {api::Expiry::Kind::kIn, 1'000}},
                                   api::SetExpiry{.key = "z", .expiry = {api::Expiry::Kind::kIn, 1'000}}};
  const Line lines[] = {split_words("rpush l x"), split_words("zadd z 1 x"), split_words("xadd x * f v")};
  for (ShardGroup* const group : {&small.group, &large.group}) {
    EXPECT_TRUE(group->did(BeginFeed{.keyspace = api::kDefaultKeyspaceId, .limits = {.old_values = true}}));
    group->run(commands[0]);  // the feed takes its one copy of the string
  }
  const auto expect_constant = [&](const api::Command& command) {
    const auto steps_in = [&](ShardGroup& group) { return steps_during(group, [&] { group.run(command); }); };
    EXPECT_TRUE(is_constant(steps_in(small.group), steps_in(large.group))) << command.index();
  };
  std::ranges::for_each(commands, expect_constant);
  for (const Line& line : lines) expect_constant(parse_line(line).operation());
}

TEST(Work, a_piece_of_a_restore_costs_the_same_after_many_others) {
  using enum api::ValueType;
  for (const api::ValueType type : {kString, kHash, kList, kSet}) {
    Filled filled(kFew, Shape::kDense);
    std::vector<uint64_t> steps;
    for (uint32_t piece = 0; piece < 64; ++piece) {
      std::string contents;
      for (uint32_t i = 0; i < 2'000; ++i) Encoder(contents).bytes("member" + std::to_string(piece * 2'000 + i));
      const api::Load load{.key = "k", .type = type, .is_last = false, .piece = piece, .contents = contents};
      steps.push_back(steps_during(filled.group, [&] {
        EXPECT_EQ(filled.group.run(load).integer, static_cast<int64_t>(api::Load::Outcome::kStaged));
      }));
    }
    EXPECT_TRUE(is_constant(steps[7], steps.back())) << api::name_of(type) << ": " << steps[7] << ", " << steps.back();
  }
}

TEST(Work, each_lookup_of_a_member_is_counted) {
  Filled filled(kFew, Shape::kDense);
  Line line = {"smismember", "s"};
  line.resize(2 + kMany, "a");
  EXPECT_GE(filled.steps_of(parse_line(line).operation()), kMany);
}

TEST(Work, a_draft_that_has_failed_is_not_written_in_parts) {
  for (const size_t changes : {1U, 1'000U}) {
    const auto engine = engine::make_memory_engine({});
    Draft draft(*engine);
    for (size_t i = 0; i < changes; ++i) draft.put_raw(engine::Family::kMeta, std::to_string(i), "v");
    draft.fail({ErrorCode::kIo, "a sink could not read"});
    EXPECT_EQ(draft.write_part().code(), ErrorCode::kIo);
    EXPECT_EQ(engine->count_range(engine::Family::kMeta, {}, {}).value(), 0U);
  }
}

// A command that visits elements without counting them would hold its loop.
TEST(Work, a_walk_is_counted_and_ends_soon_after_it_is_stopped) {
  struct Stop final : types::WorkMeter::Supervisor {
    bool may_go_on(uint64_t) override { return ++looks < 3; }
    int looks = 0;
  };
  Filled filled(kMany, Shape::kDense);
  for (const std::string_view call : {"lrem l 0 none",
                                      "lpos l none",
                                      "linsert l before none x",
                                      "lrange l 0 -1",
                                      "ltrim l 0 0",
                                      "sort l alpha",
                                      "smembers s",
                                      "sintercard 2 s s2",
                                      "sunionstore c s s2",
                                      "sdiff s s2",
                                      "spop s 3000",
                                      "srandmember s -3000",
                                      "zunionstore c 2 z z2",
                                      "zintercard 2 z z2",
                                      "zremrangebyscore z 1 +inf",
                                      "zrangestore c z 0 -1",
                                      "zpopmin z 3000",
                                      "geosearch g fromlonlat 15 37 byradius 9 km",
                                      "xrange x - +",
                                      "xtrim x maxlen 1",
                                      "xpending x g - + 9999",
                                      "xautoclaim x g e 0 - count 3000",
                                      "xgroup delconsumer x g d"}) {
    const Line line = split_words(call);
    const types::Parsed parsed = parse_line(line);
    const uint64_t whole = filled.steps_of(parsed.operation());
    EXPECT_GE(whole, kMany / 8) << call;
    Stop stop;
    const uint64_t stopped = filled.steps_of(parsed.operation(), &stop);
    EXPECT_TRUE(stop.looks < 3 || stopped <= 2'000 + whole / 4) << call << ": " << stopped << " of " << whole;
  }
}

}  // namespace
}  // namespace flux::kv::testing
