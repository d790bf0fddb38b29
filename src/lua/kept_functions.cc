#include "lua/kept_functions.h"

#include <utility>

#include "lua/bytecode.h"

namespace flux::lua {
namespace {

constexpr size_t kFunctionsMax = 1'024;
constexpr size_t kBytesMax = 16_MiB;
// Deeper nesting is rare, and would take much of the thread's stack.
constexpr int kNestingMax = 100;

bool collect_constant(lua_State* vm, int index, int depth, KeptObjects& objects);

// The state of a C function, such as the place of an iterator, is in upvalues that are no functions.
bool collect_upvalues(lua_State* vm, int function, int depth, KeptObjects& objects) {
  const bool is_of_c = lua_iscfunction(vm, function) != 0;
  bool is_constant = true;
  for (int i = 1; is_constant && lua_getupvalue(vm, function, i) != nullptr; ++i) {
    is_constant = is_of_c ? lua_isnil(vm, -1) || lua_iscfunction(vm, -1) != 0
                          : collect_constant(vm, lua_gettop(vm), depth, objects);
    lua_pop(vm, 1);
  }
  if (is_of_c || !is_constant) return is_constant;
  lua_pushvalue(vm, function);
  is_constant = assigns_only_its_own(vm);
  lua_pop(vm, 1);
  return is_constant;
}

// Adds the tables and functions that a value leads to. Returns false if one of the functions may change any of them.
// A top level can make neither coroutines nor metatables.
bool collect_constant(lua_State* vm, int index, int depth, KeptObjects& objects) {
  if (!lua_istable(vm, index) && !lua_isfunction(vm, index)) return true;
  if (!objects.insert(lua_topointer(vm, index)).second) return true;
  if (++depth > kNestingMax || lua_checkstack(vm, 4) == 0) return false;
  if (lua_isfunction(vm, index)) return collect_upvalues(vm, index, depth, objects);
  bool is_constant = true;
  for_each_entry(vm, index, [&](int key, int value) {
    is_constant =
        is_constant && collect_constant(vm, key, depth, objects) && collect_constant(vm, value, depth, objects);
  });
  return is_constant;
}

}  // namespace

bool KeptFunctions::push(lua_State* vm, std::string_view sha, std::string_view name) {
  const auto found = kept_.find(key_of(sha, name));
  if (found == kept_.end() || found->second.function == LUA_NOREF) return false;
  lua_rawgeti(vm, LUA_REGISTRYINDEX, found->second.function);
  begin_call(vm, found->second);
  return true;
}

void KeptFunctions::offer(lua_State* vm, std::string_view sha, std::string_view name, size_t bytes) {
  std::string key = key_of(sha, name);
  if (bytes > kBytesMax || kept_.contains(key)) return;
  Kept kept;
  if (!collect_constant(vm, lua_gettop(vm), 0, kept.objects)) return void(kept_[std::move(key)]);
  lua_pushvalue(vm, -1);
  kept.function = luaL_ref(vm, LUA_REGISTRYINDEX);
  bytes_ += bytes;
  begin_call(vm, kept_[std::move(key)] = std::move(kept));
}

void KeptFunctions::begin_call(lua_State* vm, Kept& kept) {
  running_ = &kept;
  sandbox_of(vm).run.kept = &kept.objects;
}

void KeptFunctions::end_run(lua_State* vm) {
  RunState& run = sandbox_of(vm).run;
  if (Kept* const kept = std::exchange(running_, nullptr); kept != nullptr && run.has_changed_kept) {
    luaL_unref(vm, LUA_REGISTRYINDEX, kept->function);
    *kept = {};
  }
  run.kept = nullptr;
  if (tried_.size() <= kFunctionsMax && bytes_ <= kBytesMax) return;
  for (const auto& [key, kept] : std::exchange(kept_, {})) luaL_unref(vm, LUA_REGISTRYINDEX, kept.function);
  tried_.clear();
  bytes_ = 0;
}

}  // namespace flux::lua
