// The libraries that scripts see. Each function leaves the table of its library on top of the stack.
#pragma once

struct lua_State;

namespace flux::lua {

// Lua's own libraries, with the functions replaced that could leave the sandbox or run without end.
void open_base(lua_State* vm);
// REQUIRES: open_base() was called.
void open_coroutine(lua_State* vm);
void open_math(lua_State* vm);
void open_string(lua_State* vm);
void open_table(lua_State* vm);

void open_bit(lua_State* vm);
void open_cjson(lua_State* vm);
void open_cmsgpack(lua_State* vm);
void open_os(lua_State* vm);
void open_redis(lua_State* vm);
void open_struct(lua_State* vm);

}  // namespace flux::lua
