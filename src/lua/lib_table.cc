// The functions on tables. A table with 30 entries can have a length of a billion, so all loops report to the meter.
#include <fmt/format.h>

#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

int table_length(lua_State* vm) {
  const size_t length = lua_objlen(vm, 1);
  luaL_argcheck(vm, length < INT32_MAX, 1, "table too long");
  return static_cast<int>(length);
}

void move_element(lua_State* vm, int from, int to) {
  meter_of(vm).spend(2);
  lua_rawgeti(vm, 1, from);
  lua_rawseti(vm, 1, to);
}

int table_insert(lua_State* vm) {
  check_writable(vm);
  if (lua_gettop(vm) != 2 && lua_gettop(vm) != 3) fail(vm, "wrong number of arguments to 'insert'");
  const int end = table_length(vm) + 1;
  const int place = lua_gettop(vm) == 3 ? luaL_checkint(vm, 2) : end;
  for (int i = end; i > place; --i) move_element(vm, i - 1, i);
  lua_rawseti(vm, 1, place);
  return 0;
}

int table_remove(lua_State* vm) {
  check_writable(vm);
  const int last = table_length(vm);
  const int place = luaL_optint(vm, 2, last);
  if (place < 1 || place > last) return 0;
  lua_rawgeti(vm, 1, place);
  // The last move brings the nil that follows the elements.
  for (int i = place; i <= last; ++i) move_element(vm, i + 1, i);
  return 1;
}

int table_concat(lua_State* vm) {
  luaL_checktype(vm, 1, LUA_TTABLE);
  const std::string_view separator = lua_isnoneornil(vm, 2) ? "" : check_text(vm, 2);
  const int last = luaL_optint(vm, 4, table_length(vm));
  Buffer out(vm);
  for (int64_t i = luaL_optint(vm, 3, 1); i <= last; ++i) {
    lua_rawgeti(vm, 1, static_cast<int>(i));
    if (lua_isstring(vm, -1) == 0) {
      fail(vm, fmt::format("invalid value ({}) at index {} in table for 'concat'", luaL_typename(vm, -1), i));
    }
    out.add(to_text(vm, -1));
    if (i < last) out.add(separator);
    lua_pop(vm, 1);
  }
  push(vm, out.text());
  return 1;
}

int metered_less(lua_State* vm) {
  meter_of(vm).spend_operation();
  lua_pushboolean(vm, lua_lessthan(vm, 1, 2));
  return 1;
}

int metered_callback(lua_State* vm) {
  meter_of(vm).spend_operation();
  lua_pushvalue(vm, lua_upvalueindex(1));
  lua_insert(vm, 1);
  lua_call(vm, 2, 1);
  return 1;
}

// A callback from a library runs no instructions, so the hook would not see it.
int table_with_callback(lua_State* vm) {
  lua_settop(vm, 2);
  if (lua_iscfunction(vm, 2) != 0) lua_pushcclosure(vm, metered_callback, 1);
  return call_original(vm);
}

int table_sort(lua_State* vm) {
  check_writable(vm);
  if (!lua_isnoneornil(vm, 2)) return table_with_callback(vm);
  lua_settop(vm, 1);
  lua_pushcfunction(vm, metered_less);
  return call_original(vm);
}

}  // namespace

void open_table(lua_State* vm) {
  luaopen_table(vm);
  define(vm, {{"concat", table_concat},
              {"foreach", table_with_callback},
              {"foreachi", table_with_callback},
              {"insert", table_insert},
              {"remove", table_remove},
              {"sort", table_sort}});
}

}  // namespace flux::lua
