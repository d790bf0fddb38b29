// Keeps a function of a library from one call to the next, with all that the top level has made for it, as long as no
// call can have changed any of that. So the top level need not run again (docs/design/0037-functions.md).
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>

#include "lua/sandbox.h"

namespace flux::lua {

class KeptFunctions {
 public:
  // Pushes the function and returns true, if it is kept.
  bool push(lua_State* vm, std::string_view sha, std::string_view name);
  // True only for the first call with a function, as long as it is remembered.
  bool is_first_try(std::string_view sha, std::string_view name) { return tried_.insert(key_of(sha, name)).second; }
  // Keeps the function on top of the stack, if it can be. `bytes`: the memory that its top level has just taken. May
  // raise a Lua error.
  void offer(lua_State* vm, std::string_view sha, std::string_view name, size_t bytes);
  // Call it after each run. Raises no error.
  void end_run(lua_State* vm);

 private:
  struct Kept {
    int function = LUA_NOREF;  // in the registry; none: calls may change it
    KeptObjects objects;
  };
  static std::string key_of(std::string_view sha, std::string_view name) { return std::string(sha).append(name); }
  void begin_call(lua_State* vm, Kept& kept);

  std::map<std::string, Kept> kept_;
  std::set<std::string> tried_;
  Kept* running_ = nullptr;
  size_t bytes_ = 0;
};

}  // namespace flux::lua
