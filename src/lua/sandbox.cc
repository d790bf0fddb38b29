#include "lua/sandbox.h"

#include <algorithm>
#include <cmath>
#include <cstdlib>

namespace flux::lua {
namespace {

int refuse_change(lua_State* vm) { fail(vm, "Attempt to modify a readonly table"); }

// Gives the parser small pieces, because some texts take quadratic time.
const char* read_piece(lua_State* vm, void* data, size_t* size) {
  auto& rest = *static_cast<std::string_view*>(data);
  const std::string_view piece = rest.substr(0, 128);
  meter_of(vm).spend(4 * piece.size());
  rest.remove_prefix(piece.size());
  *size = piece.size();
  return piece.data();
}

}  // namespace

void fail(lua_State* vm, std::string_view message) {
  luaL_where(vm, 1);
  push(vm, message);
  lua_concat(vm, 2);
  lua_error(vm);
  std::abort();
}

std::string_view to_text(lua_State* vm, int index) {
  size_t size = 0;
  const char* text = lua_tolstring(vm, index, &size);
  return {text, size};
}

std::string_view check_text(lua_State* vm, int index) {
  size_t size = 0;
  const char* text = luaL_checklstring(vm, index, &size);
  return {text, size};
}

int push_field(lua_State* vm, int table, std::string_view name) {
  push(vm, name);
  lua_rawget(vm, table);
  return lua_type(vm, -1);
}

TableShape shape_of(lua_State* vm, int table) {
  TableShape shape;
  for_each_entry(vm, table, [&](int key, int) {
    ++shape.entries;
    const double index = lua_type(vm, key) == LUA_TNUMBER ? lua_tonumber(vm, key) : 0;
    if (index >= 1 && index <= INT32_MAX && index == std::floor(index)) {
      shape.last_index = std::max(shape.last_index, static_cast<size_t>(index));
    } else {
      shape.has_only_indexes = false;
    }
  });
  return shape;
}

void define(lua_State* vm, std::initializer_list<luaL_Reg> functions) {
  for (const luaL_Reg& each : functions) {
    lua_getfield(vm, -1, each.name);
    lua_pushcclosure(vm, each.func, 1);
    lua_setfield(vm, -2, each.name);
  }
}

int call_original_with_numbers(lua_State* vm) {
  // This trial can be stopped, and takes as long as the conversions of the original.
  for (int i = lua_gettop(vm); i > 0; --i) {
    const size_t size = lua_type(vm, i) == LUA_TSTRING ? lua_objlen(vm, i) : 0;
    if (size > kBytesPerStep) lua_isnumber(vm, i);
    meter_of(vm).spend(1 + size);
  }
  return call_original(vm);
}

void freeze(lua_State* vm) {
  const int table = lua_gettop(vm);
  const int proxy = table + 1;
  lua_newtable(vm);
  lua_newtable(vm);
  lua_pushvalue(vm, table);
  lua_setfield(vm, -2, "__index");
  define(vm, {{"__newindex", refuse_change}});
  // A script that asks for the metatable gets the proxy itself.
  lua_pushvalue(vm, proxy);
  lua_setfield(vm, -2, "__metatable");
  lua_setmetatable(vm, proxy);
  lua_pushvalue(vm, proxy);
  lua_pushvalue(vm, table);
  lua_rawset(vm, LUA_REGISTRYINDEX);
  lua_replace(vm, table);
}

bool unwrap_proxy(lua_State* vm) {
  luaL_checktype(vm, 1, LUA_TTABLE);
  lua_pushvalue(vm, 1);
  lua_rawget(vm, LUA_REGISTRYINDEX);
  if (lua_isnil(vm, -1)) {
    lua_pop(vm, 1);
    return false;
  }
  lua_replace(vm, 1);
  return true;
}

void check_writable(lua_State* vm) {
  if (unwrap_proxy(vm)) refuse_change(vm);
  RunState& run = sandbox_of(vm).run;
  if (run.kept != nullptr && run.kept->contains(lua_topointer(vm, 1))) run.has_changed_kept = true;
}

bool compile(lua_State* vm, std::string_view text, const char* name) {
  // After a space, the first byte of bytecode is an ordinary syntax error.
  if (text.starts_with('\x1b')) text = " \x1b";
  lua_gc(vm, LUA_GCSTOP, 0);
  const int status = lua_load(vm, read_piece, &text, name);
  lua_gc(vm, LUA_GCRESTART, 0);
  meter_of(vm).check();
  return status == 0;
}

void Buffer::add_integer(uint64_t value, size_t size, bool big_endian) {
  char bytes[8];
  for (size_t i = 0; i < size; ++i) bytes[big_endian ? size - 1 - i : i] = static_cast<char>(value >> (8 * i));
  add({bytes, size});
}

uint64_t read_integer(std::string_view bytes, bool big_endian) {
  uint64_t value = 0;
  for (size_t i = 0; i < bytes.size(); ++i) {
    value = value << 8 | static_cast<uint8_t>(bytes[big_endian ? i : bytes.size() - 1 - i]);
  }
  return value;
}

int64_t extend_sign(uint64_t value, size_t size) {
  const size_t unused = 64 - 8 * std::clamp<size_t>(size, 1, 8);
  return static_cast<int64_t>(value << unused) >> unused;
}

}  // namespace flux::lua
