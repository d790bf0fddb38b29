// Converts replies in RESP to Lua values and back, by the rules of Redis.
#pragma once

#include <string>
#include <string_view>

struct lua_State;

namespace flux::lua {

// Replaces the value on top of the stack by a table that has it as its only field.
void wrap_in_table(lua_State* vm, const char* field);

// Consumes one reply and pushes its value. REQUIRES: the reply is well-formed.
void push_reply(lua_State* vm, std::string_view& reply);

// Appends the value on top of the stack. Runs no metamethods. Ends the script if the reply exceeds kReplyBytesMax.
void append_reply(lua_State* vm, int protocol, std::string& out);

}  // namespace flux::lua
