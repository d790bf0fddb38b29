// Reads the bytecode of a Lua function, to find out what it may assign to.
#pragma once

#include <lua.hpp>
#include <string>

namespace flux::lua {

// The bytecode of the Lua function on top of the stack; empty if it is huge.
std::string dump_function(lua_State* vm);

// Whether the instructions of the Lua function on top of the stack, and of all functions in its text, assign only to
// their own variables, and to tables that they have made themselves. False if in doubt. May raise a Lua error.
bool assigns_only_its_own(lua_State* vm);

}  // namespace flux::lua
