#include "lua/interpreter.h"

#include <gmock/gmock.h>

#include "lua/testing/fake_host.h"

namespace flux::lua {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;

class LuaTest : public ::testing::Test {
 protected:
  std::string run(std::string_view text, int protocol = 2) { return host_.run(interpreter_, text, protocol); }

  // Each case is an expression, and its values or its error as text.
  void expect_values(std::initializer_list<std::pair<std::string, std::string>> cases) {
    for (const auto& [expression, values] : cases) {
      EXPECT_EQ(
          run("local function show(_, ...) local t = {...} for i = 1, select('#', ...) do t[i] = tostring(t[i]) end "
              "return {ok = table.concat(t, ' '):gsub('^user_script:1: ', '')} end "
              "return show(pcall(function() return " +
              expression + " end))"),
          "+" + values + "\r\n")
          << expression;
    }
  }

  Interpreter interpreter_;
  FakeHost host_;
};

TEST_F(LuaTest, values_become_replies) {
  EXPECT_EQ(run("return {3.99, true, false, KEYS, #ARGV[1], nil, 1}"),
            "*5\r\n:3\r\n:1\r\n$-1\r\n*1\r\n$3\r\nkey\r\n:8\r\n");
  EXPECT_EQ(run("return {ok = 'a\\r\\nb'}"), "+a  b\r\n");
  EXPECT_EQ(run("return {map = {{double = 1.5}}}"), "*2\r\n:1\r\n$3\r\n1.5\r\n");
  EXPECT_EQ(run("return redis.error_reply('x')"), "-ERR x\r\n");
  EXPECT_THAT(run("local a = {} a[1] = a return a"), EndsWith("*1\r\n-ERR reached lua stack limit\r\n"));
}

TEST_F(LuaTest, replies_survive_the_way_through_a_script) {
  for (const char* reply : {"+OK\r\n", "-NO way\r\n", ":-7\r\n", "_\r\n", "#f\r\n", ",1.5\r\n", "(123\r\n",
                            "$0\r\n\r\n", "=5\r\ntxt:a\r\n", "%1\r\n:1\r\n~1\r\n:2\r\n", "*2\r\n*0\r\n#t\r\n"}) {
    host_.answer = reply;
    EXPECT_EQ(run("redis.setresp(3) return redis.pcall('x')", 3), reply);
  }
}

TEST_F(LuaTest, errors_name_the_script_and_the_line) {
  host_.answer = "-NO way\r\n";
  const std::string text = "#!lua\nreturn redis.call('x')";
  EXPECT_EQ(run(text), "-NO way script: " + sha1_hex(text) + ", on @user_script:2.\r\n");
  expect_values({{"redis.call('x')", "NO way"}, {"io", "Script attempted to access nonexistent global variable 'io'"}});
  EXPECT_THAT(run("error({})"), HasSubstr("-ERR unknown error"));
  EXPECT_THAT(run("local function f() f() end f()"), HasSubstr("stack overflow"));
  EXPECT_EQ(interpreter_.check("\x1bLua").message(),
            "Error compiling script (new function): user_script:1: unexpected symbol near 'char(27)'");
  EXPECT_EQ(interpreter_.check("#!lua flags=zzz\n").message(), "Unexpected flag in script shebang: zzz");
  EXPECT_TRUE(read_shebang("#!lua  flags=allow-stale,no-writes\r\n")->no_writes);
}

TEST_F(LuaTest, libraries_answer_as_in_redis) {
  expect_values({
      {"redis.call(0.1), redis.call(1e17), redis.call(2^53)", "0.1 100000000000000000 9007199254740992"},
      {"redis.call(1e19), redis.call(2^63), redis.call(-1/3)", "1e+19 9223372036854776000 -0.3333333333333333"},
      {"redis.call(1e-6), redis.call(1.5e-6), redis.call(0.0012345678)", "0.000001 1.5e-6 0.0012345678"},
      {"redis.call(1234567.125), redis.call(12345.678901234)", "1234567.125 1.2345678901234e+4"},
      {"server == redis, type(os.clock()), os.exit", "true number nil"},
      {"redis.sha1hex(''), redis.acl_check_cmd('set')", "da39a3ee5e6b4b0d3255bfef95601890afd80709 false"},
      {"('a=(b(c)) d'):find('(%w+)=()(%b())')", "1 8 a 3 (b(c))"},
      {"('abc'):gsub('%w-', '.')", ".a.b.c. 4"},
      {"('aa bc'):gsub('%f[%a](.)%1', '<%1%0>')", "<aaa> bc 1"},
      {"('a.b'):find('.', 1, true), ('ab'):rep(3), ('x]'):gmatch('[]]')()", "2 ababab ]"},
      {"('a'):match('[a')", "malformed pattern (missing ']')"},
      {"cjson.encode({{}, {a = '/\\1'}, 1/3, cjson.null})", R"([{},{"a":"\/\u0001"},0.33333333333333,null])"},
      {"(function(own) own.encode_number_precision(2) return own.encode(1/3), cjson.encode(1/3) end)(cjson.new())",
       "0.33 0.33333333333333"},
      {"cjson.encode({[20] = 1})", "Cannot serialise table: excessively sparse array"},
      {R"(unpack(cjson.decode('{"a": [1e2, true, "\\ud83d\\ude00"]}').a))", "100 true \xF0\x9F\x98\x80"},
      {"cjson.decode('[1,]')", "Expected value but found T_ARR_END at character 4"},
      {"cmsgpack.pack({-129, 256, {a = true}}):byte(1, -1)", "147 209 255 127 205 1 0 129 161 97 195"},
      {"cmsgpack.unpack_limit(cmsgpack.pack(0.1, -2^40, 3), 2)", "18 0.1 -1099511627776"},
      {"cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes in input."},
      {"struct.unpack('>!4hBc0sd', struct.pack('>!4hBc0sd', -2, 2, 'ab', 'c', 0.5))", "-2 ab c 0.5 17"},
      {"bit.tohex(-2, -2^31), bit.arshift(-8, 1), bit.bxor(1, 2, 7)", "FFFFFFFE -4 4"},
      {"unpack({}, -2^31, 2^31 - 1)", "too many results to unpack"},
      {"coroutine.wrap(function(a) coroutine.yield(a, 2) end)(1)", "1 2"},
      {"(loadstring(string.dump(function() end))), load(('return 1'):gmatch('.'))()", "nil 1"},
      {"rawget(_G, 'redis') == redis, next(bit) ~= nil", "true true"},
  });
}

TEST_F(LuaTest, scripts_leave_nothing_behind) {
  for (const char* text :
       {"x = 1", "redis.call = 1", "rawset(_G, 'x', 1)", "table.insert(math, 1)", "setmetatable(_G, nil)",
        "getmetatable(_G).__index = 1", "getmetatable('').__index.rep = 1", "getfenv(type).x = 1", "getfenv(0).x = 1",
        "loadstring('x = 1')()", "select(2, pairs(_G)).x = 1", "select(2, next(getmetatable(''))).x = 1"}) {
    EXPECT_THAT(run(text), HasSubstr("Attempt to modify a readonly table")) << text;
  }
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(run("local n = loadstring('return #cjson.encode(1/3)')() cjson.encode_number_precision(1) "
                  "setfenv(0, {}) setfenv(1, {}) return n"),
              ":16\r\n");
  }
  const auto draw_after_seed = [&] {
    run("math.randomseed(1)");
    return run("return math.random(1e9)");
  };
  EXPECT_NE(draw_after_seed(), draw_after_seed());
}

TEST_F(LuaTest, every_long_script_can_be_stopped) {
  const std::string prelude =
      "local function spin() while true do end end "
      "local wide = {} for i = 1, 15 do wide = {wide, wide, wide, wide, wide, wide} end ";
  for (const char* text :
       {"spin()", "while true do pcall(spin) end", "while true do xpcall(spin, spin) end", "xpcall(error, spin)",
        "while true do coroutine.resume(coroutine.create(spin)) end", "while true do load(spin) end",
        "load(math.random)",
        "local f = coroutine.wrap(function() while true do coroutine.yield() end end) while true do f() end",
        "while true do coroutine.wrap(function() end)(unpack({}, 1, 900)) end",
        "return ('a'):rep(99):find(('a*'):rep(30) .. 'b')", "return ('a'):rep(2e5):find(('a'):rep(1e5) .. 'b')",
        "table.insert({}, -2^31, 1)", "local t = {('x'):rep(7000):byte(1, -1)} table.sort(t) table.sort(t)",
        "while true do (''):rep(2^31 - 1) end", "loadstring('return ' .. ('a or '):rep(1e5) .. 'a')",
        "local s = ('1'):rep(1e6) while true do local n = s + 1 end", "return wide", "cjson.encode(wide)",
        "cmsgpack.pack(wide)"}) {
    for (const int questions : {0, 1, 2, 3, 4, 5, 6, 7, 8, 100}) {
      host_.questions = questions;
      EXPECT_EQ(run(prelude + text), "stopped") << text;
      EXPECT_EQ(FakeHost().run(interpreter_, "return #KEYS"), ":1\r\n");
    }
  }
}

TEST_F(LuaTest, memory_and_replies_are_bounded) {
  const std::string prelude = "local s, t = ('x'):rep(2^20), {} for i = 1, 100 do t[i] = s end ";
  for (const char* text : {"while true do pcall(function() s = s .. s end) end", "pcall(s.rep, s, 2^40)",
                           "table.concat(t)", "cmsgpack.pack(t)", "redis.pcall(unpack(t))", "return t"}) {
    EXPECT_EQ(run(prelude + text), "too large") << text;
  }
  EXPECT_EQ(run(prelude + "for i = 1, 200 do s = s .. 'y' end return 1"), ":1\r\n") << "garbage does not count";
}

TEST_F(LuaTest, the_cache_keeps_recent_scripts) {
  const auto is_cached = [&](std::string_view text) {
    std::string reply;
    interpreter_.run({.sha = sha1_hex(text), .text = "another text"}, host_, reply);
    return reply.starts_with(':');
  };
  for (int i = 0; i < 1100; ++i) {
    ASSERT_TRUE(interpreter_.check(fmt::format("return {}", i)).ok());
    ASSERT_TRUE(is_cached("return 0"));
  }
  EXPECT_FALSE(is_cached("return 1"));
}

constexpr std::string_view kCounting = R"(#!lua name=counting
  local calls = 0
  redis.register_function('count', function(keys, args) calls = calls + 1 return {calls, keys[1], args[1]} end)
  redis.register_function{function_name = 'spoil', description = 'd', flags = {'allow-oom', 'no-writes'},
                          callback = function() calls = 7 setfenv(0, {}) while true do end end})";

TEST_F(LuaTest, a_library_tells_its_functions) {
  const std::vector<Function> functions = interpreter_.load_library(kCounting, {}).value();
  ASSERT_EQ(functions.size(), 2U);
  EXPECT_EQ(functions[0].name, "count");
  EXPECT_EQ(functions[0].description, std::nullopt);
  EXPECT_EQ(functions[1].description, "d");
  EXPECT_THAT(functions[1].flags, ::testing::ElementsAre("no-writes", "allow-oom"));
  EXPECT_EQ(interpreter_.load_library("#!lua name=a\nwhile true do end", [] { return true; }).status().code(),
            ErrorCode::kTimeout);
}

TEST_F(LuaTest, a_function_sees_nothing_of_earlier_calls) {
  const std::string first = host_.call_function(interpreter_, kCounting, "count");
  EXPECT_EQ(first, "*3\r\n:1\r\n$3\r\nkey\r\n$8\r\nargument\r\n");
  FakeHost impatient;
  impatient.questions = 20;
  EXPECT_EQ(impatient.call_function(interpreter_, kCounting, "spoil"), "stopped");
  EXPECT_EQ(host_.call_function(interpreter_, kCounting, "absent"), "-ERR Function not found\r\n");
  EXPECT_EQ(run("return KEYS[1]"), "$3\r\nkey\r\n");
  EXPECT_EQ(host_.call_function(interpreter_, kCounting, "count"), first);
}

std::string library_with_constants(std::string_view body) {
  return fmt::format(R"(#!lua name=a
    local shared, count, words = {{3, 1, 2, inner = {{}}}}, 0, ('a b c'):gmatch('%a')
    local squares = {{}}
    for i = 1, 5000 do squares[i] = i * i end
    local function put(t) t.x = (t.x or 0) + 1 return t.x end
    local function get(t) return t end
    redis.register_function('f', function(keys, args) {} end))",
                     body);
}

TEST_F(LuaTest, a_function_that_only_reads_the_state_does_not_pay_for_the_top_level) {
  for (const char* body : {"return squares[7]", "local t = {a = 1} t.b = squares[7] return t.b",
                           "local t = {1} t[2] = squares[7] return t[2]",
                           "local t = {} for i, v in ipairs(get(shared)) do t[i] = squares[7] end return t[2]",
                           "local t = {} table.insert(t, squares[7]) table.sort(t, function(a, b) return a < b end) "
                           "if #keys > 0 then t[2] = 0 end return t[1]"}) {
    const std::string code = library_with_constants(body);
    FakeHost impatient;
    impatient.questions = 20;
    for (int i = 0; i < 2; ++i) EXPECT_EQ(impatient.call_function(interpreter_, code, "f"), ":49\r\n") << body;
  }
}

TEST_F(LuaTest, no_kind_of_change_reaches_the_next_call) {
  for (const char* body :
       {"count = count + 1 return count", "shared[1] = shared[1] + 1 return shared[1]", "return put(shared.inner)",
        "local t = {} t = shared t[1] = t[1] + 1 return t[1]", "local t = shared or {} t[1] = t[1] + 1 return t[1]",
        "local t = {} if #keys > 0 then t = get(shared) end t[1] = t[1] + 1 return t[1]",
        "local t = {0} for i = 1, 2 do t[1] = t[1] + 1 t = shared end return t[1]",
        "local t = {} for _, v in pairs({shared}) do t = v end t[1] = t[1] + 1 return t[1]",
        "local t = {}; (function() t = shared end)() t[1] = t[1] + 1 return t[1]",
        "local t = {shared} t[1][1] = t[1][1] + 1 return shared[1]", "table.insert(shared, 1) return #shared",
        "return table.remove(shared)", "local first = shared[1] table.sort(shared) return first",
        "rawset(shared, 1, shared[1] + 1) return shared[1]",
        "local had = getmetatable(shared) setmetatable(shared, {}) return had ~= nil", "return words()",
        "return loadstring('local t = ... t[1] = t[1] + 1 return t[1]')(shared)",
        "local t = setmetatable({}, {__newindex = shared.inner}) t.x = (shared.inner.x or 0) + 1 return shared.inner.x",
        "local s, x = shared, shared[1] + 1 setfenv(1, s) y = (y or 0) + x return y"}) {
    const std::string code = library_with_constants(body);
    const std::string first = host_.call_function(interpreter_, code, "f");
    EXPECT_NE(first[0], '-') << first;
    for (int i = 0; i < 2; ++i) EXPECT_EQ(host_.call_function(interpreter_, code, "f"), first) << body;
  }
}

TEST_F(LuaTest, a_function_cannot_change_the_globals) {
  for (const char* body : {"x = 1", "getfenv().x = 1", "rawset(getfenv(), 'x', 1)", "setmetatable(getfenv(), {})",
                           "getmetatable(getfenv()).__index = {}", "early.log = 1", "rawset(early, 'log', 1)"}) {
    const std::string code =
        fmt::format("#!lua name=a\nlocal early = redis redis.register_function('f', function() {} end)", body);
    EXPECT_THAT(host_.call_function(interpreter_, code, "f"), HasSubstr("readonly table")) << body;
  }
}

TEST_F(LuaTest, a_long_script_is_compiled_once_for_all_interpreters) {
  std::string text = "local function unused(t)\n";
  for (int i = 0; i < 10'000; ++i) text += fmt::format("t.f{0} = {0}\n", i);
  text += "end global = 1";
  const auto shared = std::make_shared<CompiledTexts>();
  Interpreter hurried(shared), patient(shared);
  const auto run_hurried = [&](std::string_view script) { return host_.questions = 3, host_.run(hurried, script); };
  EXPECT_EQ(run_hurried(text), "stopped");
  const std::string reply = FakeHost().run(patient, text);
  EXPECT_THAT(reply, HasSubstr("user_script:10002: Attempt to modify a readonly table"));
  EXPECT_EQ(run_hurried(text), reply);
  EXPECT_EQ(run_hurried("while true do end"), "stopped");

  shared->add({.sha = "pushes all others out", .bytecode = std::string(5_MiB, 'x')});
  Interpreter late(shared);
  const auto run_late = [&] { return host_.questions = 3, host_.run(late, text); };
  EXPECT_EQ(run_late(), "stopped");
  FakeHost().run(patient, text);
  EXPECT_EQ(run_late(), reply);
}

TEST_F(LuaTest, a_compiled_library_is_no_script) {
  ASSERT_TRUE(interpreter_.load_library(kCounting, {}).ok());
  EXPECT_THAT(run(kCounting), HasSubstr("is no script"));
  ASSERT_EQ(run("return 1"), ":1\r\n");
  EXPECT_THAT(host_.call_function(interpreter_, "return 1", "f"), HasSubstr("is no script"));
}

}  // namespace
}  // namespace flux::lua
