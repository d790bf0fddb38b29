// The string functions whose time is not bounded by the size of their arguments.
#include <fmt/format.h>

#include <algorithm>

#include "lua/libraries.h"
#include "lua/pattern.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// The third argument as an offset. It counts from 1, or from the end if it is negative.
size_t search_start(lua_State* vm, std::string_view subject) {
  const auto size = static_cast<int64_t>(subject.size());
  const int64_t given = luaL_optinteger(vm, 3, 1);
  return static_cast<size_t>(std::clamp<int64_t>(given < 0 ? size + given : given - 1, 0, size));
}

int find_plain(lua_State* vm, std::string_view subject, std::string_view wanted) {
  Meter& meter = meter_of(vm);
  for (size_t at = search_start(vm, subject); (at = subject.find(wanted.substr(0, 1), at)) != std::string_view::npos;
       ++at) {
    meter.spend_bytes(wanted.size());
    if (!subject.substr(at).starts_with(wanted)) continue;
    push_count(vm, at + 1);
    push_count(vm, at + wanted.size());
    return 2;
  }
  lua_pushnil(vm);
  return 1;
}

int string_find(lua_State* vm) {
  const std::string_view subject = check_text(vm, 1);
  const std::string_view pattern = check_text(vm, 2);
  if (lua_toboolean(vm, 4) != 0 || pattern.find_first_of("$%(*+-.?[^") >= pattern.find('\0'))
    return find_plain(vm, subject, pattern);
  Matcher matcher(vm, subject, pattern, true);
  if (!matcher.find(search_start(vm, subject))) {
    lua_pushnil(vm);
    return 1;
  }
  push_count(vm, matcher.begin() + 1);
  push_count(vm, matcher.end());
  return 2 + (matcher.has_captures() ? matcher.push_captures() : 0);
}

int string_match(lua_State* vm) {
  const std::string_view subject = check_text(vm, 1);
  Matcher matcher(vm, subject, check_text(vm, 2), true);
  if (matcher.find(search_start(vm, subject))) return matcher.push_captures();
  lua_pushnil(vm);
  return 1;
}

size_t next_start(const Matcher& matcher) { return std::max(matcher.end(), matcher.begin() + 1); }

// The upvalues are the subject, the pattern and the offset.
int next_match(lua_State* vm) {
  Matcher matcher(vm, to_text(vm, lua_upvalueindex(1)), to_text(vm, lua_upvalueindex(2)), false);
  if (!matcher.find(static_cast<size_t>(lua_tointeger(vm, lua_upvalueindex(3))))) return 0;
  push_count(vm, next_start(matcher));
  lua_replace(vm, lua_upvalueindex(3));
  return matcher.push_captures();
}

int string_gmatch(lua_State* vm) {
  check_text(vm, 1);
  check_text(vm, 2);
  lua_settop(vm, 2);
  push_count(vm, 0);
  lua_pushcclosure(vm, next_match, 3);
  return 1;
}

void add_expanded(lua_State* vm, const Matcher& matcher, std::string_view text, Buffer& out) {
  for (size_t at = 0; (at = text.find('%')) != std::string_view::npos;
       text.remove_prefix(std::min(at + 2, text.size()))) {
    out.add(text.substr(0, at));
    const char escaped = at + 1 < text.size() ? text[at + 1] : '\0';
    if (escaped == '0') {
      out.add(matcher.matched());
    } else if (escaped >= '1' && escaped <= '9') {
      matcher.push_capture(static_cast<size_t>(escaped - '1'));
      out.add(to_text(vm, -1));
      lua_pop(vm, 1);
    } else {
      out.add(escaped);
    }
  }
  out.add(text);
}

void add_replacement(lua_State* vm, const Matcher& matcher, Buffer& out) {
  if (lua_isstring(vm, 3) != 0) return add_expanded(vm, matcher, to_text(vm, 3), out);
  meter_of(vm).spend_operation();
  if (lua_istable(vm, 3)) {
    matcher.push_capture(0);
    lua_gettable(vm, 3);
  } else {
    lua_pushvalue(vm, 3);
    lua_call(vm, matcher.push_captures(), 1);
  }
  const bool replaces = lua_toboolean(vm, -1) != 0;
  if (replaces && lua_isstring(vm, -1) == 0)
    fail(vm, fmt::format("invalid replacement value (a {})", luaL_typename(vm, -1)));
  out.add(replaces ? to_text(vm, -1) : matcher.matched());
  lua_pop(vm, 1);
}

int string_gsub(lua_State* vm) {
  const std::string_view subject = check_text(vm, 1);
  Matcher matcher(vm, subject, check_text(vm, 2), true);
  const int most = std::min(luaL_optint(vm, 4, INT32_MAX), matcher.is_anchored() ? 1 : INT32_MAX);
  luaL_argcheck(vm, lua_isstring(vm, 3) != 0 || lua_istable(vm, 3) || lua_isfunction(vm, 3), 3,
                "string/function/table expected");
  Buffer out(vm);
  size_t copied = 0;
  int count = 0;
  for (size_t from = 0; count < most && matcher.find(from); from = next_start(matcher), ++count) {
    out.add(subject.substr(copied, matcher.begin() - copied));
    add_replacement(vm, matcher, out);
    copied = matcher.end();
  }
  out.add(subject.substr(copied));
  push(vm, out.text());
  lua_pushinteger(vm, count);
  return 2;
}

int string_rep(lua_State* vm) {
  const std::string_view text = check_text(vm, 1);
  const size_t size = text.size() * static_cast<size_t>(std::clamp<int64_t>(luaL_checkinteger(vm, 2), 0, INT32_MAX));
  if (size > kMemoryBytesMax) meter_of(vm).end_as_too_large();
  std::string block(text.substr(0, size));
  while (block.size() < std::min<size_t>(size, 4_KiB)) block += block;
  Buffer out(vm);
  while (out.text().size() < size) out.add(std::string_view(block).substr(0, size - out.text().size()));
  push(vm, out.text());
  return 1;
}

}  // namespace

void open_string(lua_State* vm) {
  luaopen_string(vm);
  define(vm, {{"char", call_original_with_numbers},
              {"find", string_find},
              {"format", call_original_with_numbers},
              {"gfind", string_gmatch},
              {"gmatch", string_gmatch},
              {"gsub", string_gsub},
              {"match", string_match},
              {"rep", string_rep}});
}

}  // namespace flux::lua
