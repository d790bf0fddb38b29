// The global functions, and coroutines.
#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

int base_read_raw(lua_State* vm) {
  unwrap_proxy(vm);
  return call_original(vm);
}

int base_write_raw(lua_State* vm) {
  check_writable(vm);
  return call_original(vm);
}

// The metatable may lead assignments to a kept table.
int base_setmetatable(lua_State* vm) {
  sandbox_of(vm).run.has_changed_kept = true;
  return base_write_raw(vm);
}

int base_setfenv(lua_State* vm) {
  sandbox_of(vm).run.has_changed_kept = true;
  return call_original(vm);
}

// The upvalue is the function `next`.
int base_pairs(lua_State* vm) {
  luaL_checktype(vm, 1, LUA_TTABLE);
  lua_settop(vm, 1);
  lua_pushvalue(vm, lua_upvalueindex(1));
  lua_insert(vm, 1);
  lua_pushnil(vm);
  return 3;
}

int base_xpcall(lua_State* vm) {
  const int results = call_original(vm);
  if (lua_toboolean(vm, -results) == 0) meter_of(vm).ask_host();
  return results;
}

// As in Redis, the error of a command arrives as its text.
int base_pcall(lua_State* vm) {
  const int results = base_xpcall(vm);
  if (lua_toboolean(vm, 1) != 0 || !lua_istable(vm, 2)) return results;
  if (push_field(vm, 2, "err") == LUA_TSTRING) lua_replace(vm, 2);
  lua_settop(vm, 2);
  return 2;
}

int base_unpack(lua_State* vm) {
  luaL_checktype(vm, 1, LUA_TTABLE);
  const int64_t first = luaL_optint(vm, 2, 1);
  const int64_t last = luaL_optint(vm, 3, static_cast<int>(lua_objlen(vm, 1)));
  const int64_t count = last - first + 1;
  if (count <= 0) return 0;
  if (count > LUAI_MAXCSTACK || lua_checkstack(vm, static_cast<int>(count)) == 0)
    fail(vm, "too many results to unpack");
  meter_of(vm).spend(static_cast<size_t>(count));
  for (int64_t i = first; i <= last; ++i) lua_rawgeti(vm, 1, static_cast<int>(i));
  return static_cast<int>(count);
}

int return_nil_and_error(lua_State* vm) {
  meter_of(vm).ask_host();
  lua_pushnil(vm);
  lua_insert(vm, -2);
  return 2;
}

int compile_or_return_error(lua_State* vm, std::string_view text, const char* name) {
  sandbox_of(vm).run.has_changed_kept = true;  // nobody has looked at this code
  return compile(vm, text, name) ? 1 : return_nil_and_error(vm);
}

int base_loadstring(lua_State* vm) {
  const std::string_view text = check_text(vm, 1);
  return compile_or_return_error(vm, text, luaL_optstring(vm, 2, lua_tostring(vm, 1)));
}

// Gathers the whole text first, so that no script runs inside the parser.
int base_load(lua_State* vm) {
  luaL_checktype(vm, 1, LUA_TFUNCTION);
  const char* name = luaL_optstring(vm, 2, "=(load)");
  Buffer source(vm);
  do {
    lua_settop(vm, 2);
    meter_of(vm).spend_operation();
    lua_pushvalue(vm, 1);
    if (lua_pcall(vm, 0, 1, 0) != 0) return return_nil_and_error(vm);
    if (!lua_isnil(vm, -1) && lua_isstring(vm, -1) == 0) {
      push(vm, "reader function must return a string");
      return return_nil_and_error(vm);
    }
    source.add(to_text(vm, -1));
  } while (!to_text(vm, -1).empty());
  return compile_or_return_error(vm, source.text(), name);
}

// Settings of the collector are ignored: they would outlast the script.
int base_collectgarbage(lua_State* vm) {
  const std::string_view option = luaL_optstring(vm, 1, "collect");
  if (option == "stop" || option == "restart" || option == "setpause" || option == "setstepmul") {
    lua_pushnumber(vm, 0);
    return 1;
  }
  meter_of(vm).ask_host();
  return call_original(vm);
}

int coroutine_resume(lua_State* vm) {
  luaL_argcheck(vm, lua_isthread(vm, 1), 1, "coroutine expected");
  Meter& meter = meter_of(vm);
  // Each switch of coroutines restarts the count of instructions.
  meter.ask_host();
  int results = 0;
  meter.enter(lua_tothread(vm, 1));
  try {
    results = call_original(vm);
  } catch (const Panic&) {
    // The meter has refused memory, and raises that error again below.
  } catch (...) {
    meter.enter(vm);
    throw;
  }
  meter.enter(vm);
  meter.ask_host();
  return results;
}

// The upvalues are Lua's own `resume` and the coroutine.
int resume_wrapped(lua_State* vm) {
  lua_pushvalue(vm, lua_upvalueindex(2));
  lua_insert(vm, 1);
  const int results = coroutine_resume(vm);
  if (lua_toboolean(vm, -results) != 0) return results - 1;
  if (lua_isstring(vm, -1) != 0) fail(vm, to_text(vm, -1));
  return lua_error(vm);
}

// The upvalues are Lua's own `create` and `resume`.
int coroutine_wrap(lua_State* vm) {
  call_original(vm);
  lua_pushvalue(vm, lua_upvalueindex(2));
  lua_insert(vm, -2);
  lua_pushcclosure(vm, resume_wrapped, 2);
  return 1;
}

}  // namespace

void open_base(lua_State* vm) {
  lua_pushcfunction(vm, luaopen_base);
  lua_call(vm, 0, 1);
  for (const char* name : {"dofile", "loadfile", "newproxy", "print"}) {
    lua_pushnil(vm);
    lua_setfield(vm, -2, name);
  }
  define(vm, {{"collectgarbage", base_collectgarbage},
              {"load", base_load},
              {"loadstring", base_loadstring},
              {"next", base_read_raw},
              {"pcall", base_pcall},
              {"rawget", base_read_raw},
              {"rawset", base_write_raw},
              {"setfenv", base_setfenv},
              {"setmetatable", base_setmetatable},
              {"unpack", base_unpack},
              {"xpcall", base_xpcall}});
  lua_getfield(vm, -1, "next");
  lua_pushcclosure(vm, base_pairs, 1);
  lua_setfield(vm, -2, "pairs");
}

void open_coroutine(lua_State* vm) {
  lua_getglobal(vm, "coroutine");
  lua_getfield(vm, -1, "create");
  lua_getfield(vm, -2, "resume");
  lua_pushcclosure(vm, coroutine_wrap, 2);
  lua_setfield(vm, -2, "wrap");
  define(vm, {{"resume", coroutine_resume}});
}

}  // namespace flux::lua
