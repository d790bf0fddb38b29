// Goal: a run of writes or of reads has the effects and the answers of its parts.
#include <fmt/core.h>
#include <gtest/gtest.h>

#include <deque>

#include "api/command_scope.h"
#include "api/elements.h"
#include "api/errors.h"
#include "engine/memory/memory_engine.h"
#include "kv/entry_codec.h"
#include "kv/state_machine.h"
#include "kv/testing/shard_group.h"
#include "types/testing/words.h"

namespace flux::kv {
namespace {

std::vector<api::WriteReply> apply_entry(StateMachine& machine, std::string_view requests, NodeId reader = kNobody) {
  std::string bytes;
  begin_entry(bytes);
  bytes += requests;
  const Index index = machine.applied().index + 1;
  stamp_entry(bytes, version_at(WallMillis(1'000 + index.value())));
  const Entry entry{
      .index = index, .term = Term(1), .type = EntryType::kCommand, .data = SharedBytes(std::move(bytes))};
  std::vector<api::WriteReply> replies;
  EXPECT_TRUE(machine.apply(entry, &replies, reader).ok());
  EXPECT_TRUE(machine.write_changes().ok());
  return replies;
}

class Applier {
 public:
  Applier() { EXPECT_TRUE(machine.load().ok()); }

  std::vector<api::WriteReply> apply(std::string_view requests) { return apply_entry(machine, requests); }
  void write(const api::Command& command) {
    std::string request;
    EXPECT_TRUE(api::append_request(request, {.commands = {&command, 1}}).ok());
    apply(request);
  }
  std::vector<std::string> read(const api::GetRequest& get) {
    machine.read({.what = get}, {}, rng, outcome);
    std::vector<std::string> values;
    for (const api::Item& item : outcome.items) values.emplace_back(item.found ? item.value : "missing");
    return values;
  }

  std::unique_ptr<engine::Engine> engine = engine::make_memory_engine({});
  StateMachine machine{GroupId(1), *engine};
  Rng rng{1};
  ReadOutcome outcome;
};

api::Command random_command_of_run(Rng& rng) {
  constexpr std::string_view kKeys[] = {"a", "b", "c"};
  const std::string_view key = kKeys[rng.below(std::size(kKeys))];
  const api::Expiry soon{.kind = api::Expiry::Kind::kIn, .millis = static_cast<int64_t>(rng.below(3))};
  const api::Command commands[] = {
      api::Put{.key = key, .value = "7"},
      api::Put{.key = key, .value = "x", .expiry = soon, .condition = api::Condition::kIfAbsent},
      api::Delete{.key = key},
      api::Increment{.key = key, .delta = 2},
      api::HashPut{.key = key, .pairs = "\1f\0015"},
      api::HashDelete{.key = key, .names = "\1f"},
      api::HashIncrement{.key = key, .name = "f", .delta = "1"}};
  return commands[rng.below(std::size(commands))];
}

TEST(RunOfWrites, leaves_the_same_state_and_results_as_single_requests) {
  Applier joined, single;
  Rng rng(1);
  for (int round = 0; round < 500; ++round) {
    const api::KeyspaceRef keyspace = rng.chance(0.5) ? api::KeyspaceRef() : api::KeyspaceRef{.id = KeyspaceId(3)};
    api::RunEncoder run(keyspace);
    std::string requests;
    for (uint64_t n = rng.between(1, api::RunEncoder::kCommandsMax); n > 0; --n) {
      const api::Command command = random_command_of_run(rng);
      ASSERT_TRUE(api::fits_run(command) && run.add(command));
      ASSERT_TRUE(api::append_request(requests, {.commands = {&command, 1}, .keyspace = keyspace}).ok());
    }
    const api::WriteReply whole = joined.apply(std::move(run).finish()).at(0);
    const std::vector<api::WriteReply> parts = single.apply(requests);
    ASSERT_EQ(whole.results.size(), parts.size());
    for (size_t i = 0; i < parts.size(); ++i) ASSERT_EQ(whole.results[i], parts[i].results.at(0));
    ASSERT_EQ(whole.position, parts.back().position);
    ASSERT_EQ(*joined.engine->state_hash(), *single.engine->state_hash());
  }
}

TEST(RunOfWrites, is_refused_during_a_restore) {
  testing::ShardGroup group(1);
  ASSERT_TRUE(group.configure(1, {testing::cut(testing::Cut::kOwn, 1), testing::cut(testing::Cut::kOwn, 2)}));
  ASSERT_TRUE(group.did(SetEpoch{.restore_steps = 1}));
  api::RunEncoder run({});
  ASSERT_TRUE(run.add(api::Put{.key = "a"}) && run.add(api::Put{.key = "b"}));
  const api::WriteReply reply = apply_entry(group.machine(), std::move(run).finish()).at(0);
  ASSERT_EQ(reply.results.size(), 2U);
  for (const api::CommandResult& result : reply.results) EXPECT_EQ(result.value, api::loading().message());
  EXPECT_EQ(group.machine().key_count(), 0U);
}

std::string mixed_run_of(std::span<const api::Command> commands, uint32_t firm = 0) {
  std::string request;
  EXPECT_TRUE(api::append_request(request, {.commands = commands, .mixed_run = api::MixedRun{firm}}).ok());
  return request;
}

TEST(MixedRun, leaves_the_same_state_and_results_as_single_requests) {
  Applier joined, single;
  Rng rng(2);
  for (int round = 0; round < 200; ++round) {
    std::vector<api::Command> commands(rng.between(1, 100));
    std::string requests;
    for (api::Command& command : commands) {
      const std::string_view key = rng.chance(0.5) ? "a" : "b";
      const api::Command others[] = {api::Look{.key = key}, api::Look{key, {api::Aspect::kHashPairs}},
                                     api::Append{key, "1"}, api::SetExpiry{key, {api::Expiry::Kind::kIn, 2}}};
      command = rng.chance(0.5) ? random_command_of_run(rng) : others[rng.below(std::size(others))];
      ASSERT_TRUE(api::append_request(requests, {.commands = {&command, 1}}).ok());
    }
    const api::WriteReply whole = joined.apply(mixed_run_of(commands)).at(0);
    const std::vector<api::WriteReply> parts = single.apply(requests);
    for (size_t i = 0; i < parts.size(); ++i) ASSERT_EQ(whole.results.at(i), parts[i].results.at(0));
    ASSERT_EQ(*joined.engine->state_hash(), *single.engine->state_hash());
  }
}

// Some elements are so long that they have parts of their own.
types::testing::Line random_call_on_collection(Rng& rng, bool grows, uint64_t keys) {
  constexpr std::string_view kGrowing[] = {"rpush l{0} {1}", "lpush l{0} {1}", "sadd s{0} {1}", "zadd z{0} {2} {1}"};
  constexpr std::string_view kOthers[] = {"lpop l{0} 5",     "rpop l{0}",          "lset l{0} {2} {1}",
                                          "lindex l{0} {2}", "ltrim l{0} 2 -3",    "srem s{0} {1}",
                                          "spop s{0} 5",     "sismember s{0} {1}", "zrem z{0} {1}",
                                          "zpopmin z{0} 5",  "zrange z{0} {2} 99", "zadd z{0} gt {2} {1}",
                                          "sadd l{0} {1}"};
  const std::string_view form =
      rng.chance(grows ? 0.9 : 0.1) ? kGrowing[rng.below(std::size(kGrowing))] : kOthers[rng.below(std::size(kOthers))];
  const uint64_t key = rng.below(keys), number = rng.below(1'000), index = rng.below(100);
  const std::string element = std::string(number % 50 == 0 ? 2 * number : 30, 'e') + std::to_string(number);
  return types::testing::split_words(fmt::format(fmt::runtime(form), key, element, index));
}

TEST(MixedRun, collections_that_stay_open_get_the_same_bytes) {
  Applier joined, single;
  Rng rng(3);
  for (int round = 0; round < 120; ++round) {
    std::deque<types::testing::Line> lines;
    std::deque<types::Parsed> calls;
    std::deque<std::string> queries;
    std::vector<api::Command> commands(300);
    std::string requests;
    for (api::Command& command : commands) {
      lines.push_back(random_call_on_collection(rng, round % 20 < 10, round < 80 ? 1 : 8));
      command = calls.emplace_back(types::testing::parse_line(lines.back())).operation();
      if (!calls.back().writes()) {
        const std::string& query = queries.emplace_back(types::query_of(calls.back().operation()));
        command = api::Look{lines.back()[1], {api::Aspect::kOperation, query}};
      }
      if (rng.chance(0.002)) command = api::Delete{.key = lines.back()[1]};
      ASSERT_TRUE(api::append_request(requests, {.commands = {&command, 1}}).ok());
    }
    const api::WriteReply whole = joined.apply(mixed_run_of(commands)).at(0);
    const std::vector<api::WriteReply> parts = single.apply(requests);
    for (size_t i = 0; i < parts.size(); ++i) ASSERT_EQ(whole.results.at(i), parts[i].results.at(0)) << lines[i][0];
    ASSERT_EQ(*joined.engine->state_hash(), *single.engine->state_hash()) << round;
  }
}

TEST(MixedRun, leaves_out_only_reads_that_are_not_firm) {
  Applier applier;
  const std::string large(api::kEntryWorkTarget, 'v');
  applier.write(api::Put{.key = "large", .value = large});
  const api::Command look = api::Look{.key = "large"};
  const std::vector<api::Command> commands = {look, look, look, look, api::Increment{"n", 1}};
  const api::WriteReply reply = applier.apply(mixed_run_of(commands, 2)).at(0);
  for (size_t i = 0; i < commands.size(); ++i)
    EXPECT_EQ(reply.results.at(i).code, i == 3 ? ErrorCode::kOverloaded : ErrorCode::kOk) << i;
}

TEST(MixedRun, a_follower_runs_the_firm_reads_of_a_node_without_a_replica) {
  Applier follower;
  const std::string value(10_KiB, 'v');
  follower.write(api::Put{.key = "k", .value = value});
  const std::vector<api::Command> looks(5, api::Look{.key = "k"});
  const auto answered = [&](bool sees_log, uint32_t firm, uint64_t runs) {
    std::string requests, counts;
    for (uint64_t number = 0; number < runs; ++number)
      api::append_with_origin(requests, mixed_run_of(looks, firm), {NodeId(7), number, sees_log});
    for (const api::WriteReply& reply : apply_entry(follower.machine, requests, NodeId(2)))
      counts += std::to_string(std::ranges::count(reply.results, ErrorCode::kOk, &api::CommandResult::code));
    return counts;
  };
  EXPECT_EQ(answered(true, 5, 1), "0");
  EXPECT_EQ(answered(false, 2, 1), "2");
  EXPECT_EQ(answered(false, 5, 3), "555");
}

TEST(RunOfReads, answers_each_query_and_ends_after_much_work) {
  Applier applier;
  const std::string large(600_KiB, 'v');
  applier.write(api::Put{.key = "large", .value = large});
  applier.write(api::Put{.key = "text", .value = "t"});
  applier.write(api::HashPut{.key = "hash", .pairs = "\1f\1v\1g\1w"});
  const std::string_view keys[] = {"hash", "text", "none", "hash", "large", "large", "text"};
  const api::Query queries[] = {
      {api::Aspect::kHashNames}, {}, {api::Aspect::kHashCount}, {api::Aspect::kHashValues}, {api::Aspect::kNothing},
      {api::Aspect::kNothing},   {}};
  EXPECT_EQ(applier.read({.keys = keys, .run = queries}),
            (std::vector<std::string>{"\1f\1g", "t", "missing", "\1v\1w", "", ""}));
  EXPECT_TRUE(applier.outcome.status.ok());
  applier.read({.keys = std::span(keys).subspan(1, 2), .run = std::span(queries).first(2)});
  EXPECT_EQ(applier.outcome.status.code(), ErrorCode::kWrongType);
}

}  // namespace
}  // namespace flux::kv
