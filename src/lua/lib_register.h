// The API of the top level of a library: redis.register_function, and little else.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "lua/function.h"

struct lua_State;

namespace flux::lua {

// The state of one run of the top level of a library.
struct Registration {
  // If set, the run only looks for the callback of this function, and stores it at `callback_slot` of the registry.
  std::string_view wanted = {};
  int callback_slot = 0;

  // Otherwise it collects all functions.
  std::vector<Function> functions = {};
  std::set<std::string> lower_names = {};
  size_t bytes = 0;  // of their names and descriptions
};

// Leaves the library `redis` of the top level on top of the stack.
void open_registration(lua_State* vm);

}  // namespace flux::lua
