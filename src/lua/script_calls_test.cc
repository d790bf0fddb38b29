#include "lua/script_calls.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace flux::lua {
namespace {

// Such as "get K;set K-", with a K for each declared argument.
std::string calls_in(std::string_view text) {
  const std::optional<std::vector<VisibleCall>> calls = find_calls(text);
  if (!calls) return "hidden";
  std::string all;
  for (const VisibleCall& call : *calls) {
    all.append(all.empty() ? "" : ";").append(call.command).append(" ");
    for (const bool is_declared : call.is_declared) all += is_declared ? 'K' : '-';
  }
  return all;
}

TEST(ScriptCalls, are_found_with_their_declared_keys) {
  const std::pair<std::string_view, std::string_view> cases[] = {
      {"return 1", ""},
      {"redis.call('time')", "time "},
      {"redis.call('set', KEYS[1], redis.pcall(\"get\", KEYS[#KEYS]) .. f(a, b))", "set K-;get K"},
      {"redis.call('del', unpack(KEYS)) redis.call('del', unpack(ARGV))", "del K;del -"},
      {"redis.call('get', KEYS[1] .. ':x') redis.call('get', 'KEYS') redis.call('get', ARGV[1])", "get -;get -;get -"},
      {"local now, key = tonumber(ARGV[1]), KEYS[1] redis.call('zadd', key, now)", "zadd K-"},
      {"local key = KEYS[1]\nif key == 'a' then redis.call('get', key) end", "get K"},
      {"local key = KEYS[1] .. 'x' redis.call('get', key)", "get -"},
      {"local key = KEYS[1] or 'x' redis.call('get', key)", "get -"},
      {"local key = KEYS[1] key = key .. 1 redis.call('get', key)", "get -"},
      {"local a, key = 1 + 2, f(KEYS[1]) redis.call('get', key)", "get -"},
      {"local key = KEYS[1] local function f(a, key) redis.call('get', key) end", "get -"},
      {"for i, key in ipairs(KEYS) do redis.call('set', key, i) end", "set K-"},
      {"local key = KEYS[1] for _, key in ipairs(ARGV) do redis.call('del', key) end", "del -"},
      {"-- redis.call('get', 'a')\n--[=[ ]] redis ]=] return 'it\\'s redis', [[redis]], redis.sha1hex('')", ""},
      {"local call = redis.call call('get', 'a')", "hidden"},
      {"server.call('get', KEYS[1]) server.pcall('get', 'a')", "get K;get -"},
      {"local s = server s.call('get', 'a')", "hidden"},
      {"local r = redis r.call('get', 'a')", "hidden"},
      {"redis.call(ARGV[1], KEYS[1])", "hidden"},
      {"redis.call('g' .. 'et', KEYS[1])", "hidden"},
      {"loadstring(ARGV[1])()", "hidden"},
      {"redis.call('get', KEYS[1]", "hidden"},
      {"= in function ) '", ""}};
  for (const auto& [text, expected] : cases) EXPECT_EQ(calls_in(text), expected) << text;
}

TEST(ScriptCalls, show_which_databases_are_selected) {
  EXPECT_THAT(find_selections("f('select', 3) f('SELECT', '4') f('select', n) f('select', 1 + n) select('#', 1)"),
              testing::ElementsAre("3", "4", "", ""));
  EXPECT_THAT(find_selections("f('move', g(1, 2), 5) f('COPY', a, 'db', 'DB', 6, 'replace') f('move', a, n)"),
              testing::ElementsAre("5", "6", ""));
  EXPECT_THAT(find_selections("f('copy', a, 'db', 'replace') f('hset', a, 'db', 1, 'move', 2) f('select', 1"),
              testing::IsEmpty());
}

}  // namespace
}  // namespace flux::lua
