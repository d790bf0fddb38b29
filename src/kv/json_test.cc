// Goal: the commands JSON.* change documents as RedisJSON does, all or nothing, within their limits and on both
// engines.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "engine/testing/engine_fixture.h"
#include "kv/testing/shard_group.h"
#include "types/json.h"
#include "types/json_answers.h"
#include "types/testing/words.h"

namespace flux::kv::testing {
namespace {

// An answer as text, with the elements of an array in angle brackets.
std::string next_answer_text(Decoder& answer) {
  const types::AnswerToken token = types::read_token(answer);
  if (token.kind == types::AnswerKind::kNull) return "nil";
  if (token.kind == types::AnswerKind::kInteger) return std::to_string(token.number);
  if (token.kind != types::AnswerKind::kArray) return std::string(token.text);
  std::string text = "<";
  for (int64_t i = 0; i < token.number; ++i) text.append(i > 0 ? " " : "").append(next_answer_text(answer));
  return text + ">";
}

struct JsonStep {
  std::string_view call;
  std::string_view answer;
  std::string_view document = {};  // of the key d afterwards; empty: as at the start
};

constexpr std::string_view kJsonStart = R"({"a":[1,[2,3]],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})";

// Each begins with kJsonStart.
constexpr JsonStep kJsonSteps[] = {
    {"json.get d $..n", "[2,1.5]"},
    {"json.get d ..n", "2"},
    {"json.get d n t n", R"({"n":2,"t":true})"},
    {"json.get d n $.x", R"({"n":[2],"$.x":[]})"},
    {"json.get d n x", "Path does not exist"},
    {"json.get d indent - newline / space _ $.b", R"([/-{/--"a":_[],/--"n":_1.5/-}/])"},
    {"json.get none $..a", "nil"},
    {"json.mget d none text set d $..n", "<[2,1.5] nil nil nil [2,1.5]>"},
    {"json.mget d x", "<nil>"},
    {"json.type d $.*", "<array object integer string boolean>"},
    {"json.type d b.n", "number"},
    {"json.type d x", "nil"},
    {"json.type text", "Operation against a key holding the wrong kind of value"},
    {"json.resp d $.b", "<<{ a <[> n 1.5>>"},
    {"json.debug memory d $..a", "<9 2>"},
    {"json.strlen d $['s','n']", "<2 nil>"},
    {"json.strlen d n", "WRONGTYPE wrong type of path value - expected string"},
    {"json.arrlen d $..a", "<2 0>"},
    {"json.arrlen none", "nil"},
    {"json.arrlen none $", "could not perform this operation on a key that doesn't exist"},
    {"json.objlen d", "5"},
    {"json.objkeys d $['b','a']", "<<a n> nil>"},
    {"json.arrindex d $..a [2,3]", "<1 -1>"},
    {"json.arrindex d a 1.0", "-1"},
    {"json.arrindex d a[1] 3 0 -1", "-1"},

    {"json.set d $..a 0", "OK", R"({"a":0,"b":{"a":0,"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.set d b['\"'] {} nx", "OK", R"({"a":[1,[2,3]],"b":{"a":[],"n":1.5,"\"":{}},"n":2,"s":"\u00e4","t":true})"},
    {"json.set d $.n 0 nx", "nil"},
    {"json.set d $.x 0 xx", "nil"},
    {"json.set d $.x.y 0", "nil"},
    {"json.set d $.a[2] 0", "array index out of range"},
    {"json.set none $.a 0", "new objects must be created at the root"},
    {"json.mset d $ {} d $.x [1] d $.x[0] 2", "OK", R"({"x":[2]})"},
    {"json.mset d $ 1 none $.a 2", "new objects must be created at the root"},
    {R"(json.merge d $ {"a":null,"b":{"n":null,"x":{"y":null}},"s":[null],"t":{"u":1}})", "OK",
     R"({"b":{"a":[],"x":{}},"n":2,"s":[null],"t":{"u":1}})"},
    {"json.del d $..[0,0,1]", "2", R"({"a":[],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.forget d $..*", "5", "(none)"},
    {"json.del d $.x", "0"},
    {"json.clear d $.*", "3", R"({"a":[],"b":{},"n":0,"s":"\u00e4","t":true})"},
    {"json.toggle d t", "false", R"({"a":[1,[2,3]],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":false})"},
    {"json.toggle d $.n", "<nil>"},
    {"json.toggle d n", "Path does not exist or not a bool"},
    {"json.numincrby d $..['n','t'] 1", "[3,null,2.5]",
     R"({"a":[1,[2,3]],"b":{"a":[],"n":2.5},"n":3,"s":"\u00e4","t":true})"},
    {"json.nummultby d ..n 2", "3.0", R"({"a":[1,[2,3]],"b":{"a":[],"n":3.0},"n":4,"s":"\u00e4","t":true})"},
    {"json.numpowby d $..n 64", "numeric overflow"},
    {"json.numincrby d n true", "bad input number"},
    {R"(json.strappend d s "\n")", "3", R"({"a":[1,[2,3]],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4\n","t":true})"},
    {"json.arrappend d $.a..[?@] 7 8", "<nil 4 nil nil>",
     R"({"a":[1,[2,3,7,8]],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.arrinsert d $..* 0 7", "<3 nil nil nil nil nil 3 nil nil 1 nil>",
     R"({"a":[7,1,[7,2,3]],"b":{"a":[7],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.arrinsert d $..a -1 7", "index out of bounds"},
    {"json.arrpop d $..*", "<[2] nil nil nil nil nil 3 nil nil nil nil>",
     R"({"a":[1],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.arrpop d b.a -9223372036854775808", "nil"},
    {"json.arrtrim d $..a -1 99", "<1 0>", R"({"a":[[2,3]],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
    {"json.arrtrim d a 1 0", "0", R"({"a":[],"b":{"a":[],"n":1.5},"n":2,"s":"\u00e4","t":true})"},
};

class JsonCommandTest : public ::testing::Test {
 protected:
  JsonCommandTest() {
    EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}));
    group.set("text", "no JSON");
    call("sadd set a");
  }
  void TearDown() override { group.expect_replicas_agree(); }

  api::CommandResult run(std::string_view line) {
    return group.run(types::testing::parse_line(types::testing::split_words(line)).operation());
  }
  // The answer or the error.
  std::string call(std::string_view line) {
    const api::CommandResult result = run(line);
    Decoder answer(result.value);
    return result.code == ErrorCode::kOk ? next_answer_text(answer) : result.value;
  }
  static uint16_t number_of(std::string_view line) {
    return types::testing::parse_line(types::testing::split_words(line)).number;
  }

  engine::testing::Engines rocks{engine::testing::Kind::kRocks};
  ShardGroup group{1, &rocks.store()};
};

TEST_F(JsonCommandTest, each_command_answers_and_changes_as_in_redis) {
  for (const auto& [line, answer, document] : kJsonSteps) {
    group.set("d", kJsonStart);
    EXPECT_EQ(call(line), answer) << line;
    EXPECT_EQ(group.get("d"), document.empty() ? kJsonStart : document) << line;
  }
}

TEST_F(JsonCommandTest, calls_of_version_2_keep_their_rows) {
  EXPECT_EQ(number_of("json.set d $ 1 nx"), 170);
  EXPECT_EQ(number_of("json.get d noescape $.a['b'][*]"), 171);
  EXPECT_EQ(number_of("json.del d ."), 172);
  for (const char* line :
       {"json.set d $.a 1", "json.get d $..a", "json.get d a b", R"(json.get d ['\\'])", "json.del d a"})
    EXPECT_EQ(types::find_row(number_of(line))->version, kVersion3) << line;
}

TEST_F(JsonCommandTest, resp3_has_types_in_an_array_and_numbers_as_numbers) {
  group.set("d", kJsonStart);
  const auto in_resp3 = [&](std::string_view line) {
    const std::string answer = types::answer_for_resp3(number_of(line), run(line).value).value();
    Decoder decoder(answer);
    return next_answer_text(decoder);
  };
  EXPECT_EQ(in_resp3("json.type d $..n"), "<<integer number>>");
  EXPECT_EQ(in_resp3("json.type none"), "<nil>");
  EXPECT_EQ(in_resp3("json.nummultby d $..['n','t'] 2"), "<4 nil 3>");
  EXPECT_EQ(in_resp3("json.numincrby d n 0.1"), "<4.1>");
  EXPECT_FALSE(types::answer_for_resp3(number_of("json.arrlen d"), run("json.arrlen d a").value));
}

TEST_F(JsonCommandTest, a_change_beyond_a_limit_is_refused_whole) {
  using ::testing::HasSubstr;
  const std::string deep = std::string(127, '[') + std::string(127, ']');
  group.set("d", kJsonStart);
  for (const std::string& line :
       {"json.set d $..n " + deep, "json.set d b.x " + deep, "json.arrappend d a " + deep, "json.merge d b.n " + deep})
    EXPECT_THAT(call(line), HasSubstr("128 levels"));
  EXPECT_THAT(call("json.set d $.* \"" + std::string(4_MiB, 'x') + '"'), HasSubstr("16 MiB"));
  EXPECT_EQ(group.get("d"), kJsonStart);
  EXPECT_EQ(call("json.set d n " + deep), "OK");
  EXPECT_THAT(call("json.resp d"), HasSubstr("16 levels"));
  EXPECT_THAT(call("json.get d n..*..*..*..*"), HasSubstr("1048576 values"));
}

TEST_F(JsonCommandTest, a_document_that_is_stored_in_parts_can_be_changed) {
  group.set("d", "[\"" + std::string(40'000, 'x'));
  group.run(api::Append{.key = "d", .value = "\"]"});
  EXPECT_EQ(call("json.mget d d $[1]"), "<[] []>");
  EXPECT_EQ(call("json.arrappend d . 1"), "2");
  EXPECT_EQ(group.get("d"), "[\"" + std::string(40'000, 'x') + "\",1]");
  EXPECT_EQ(*group.engine().count_range(engine::Family::kParts, {}, {}), 0U);
}

TEST_F(JsonCommandTest, forged_fields_leave_a_document_or_nothing) {
  Rng rng(1);
  for (int round = 0; round < 3'000; ++round) {
    const types::testing::Line line = types::testing::split_words(kJsonSteps[rng.below(std::size(kJsonSteps))].call);
    types::Parsed parsed = types::testing::parse_line(line);
    const uint64_t byte = rng.chance(0.5) ? rng.below(4) : rng.next();
    parsed.arguments[rng.below(parsed.arguments.size())] = static_cast<char>(byte);
    if (rng.chance(0.1)) parsed.key_list = write_fields(parsed.keys.front());
    group.set("d", kJsonStart);
    group.run(parsed.operation());
    const std::string document = group.get("d");
    ASSERT_TRUE(document == "(none)" || types::json::check(document).ok()) << line.front() << ": " << document;
  }
}

}  // namespace
}  // namespace flux::kv::testing
