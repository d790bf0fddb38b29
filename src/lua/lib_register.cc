#include "lua/lib_register.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <optional>

#include "base/text.h"
#include "lua/libraries.h"
#include "lua/replies.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// In the order of FUNCTION LIST.
constexpr std::array<std::string_view, 5> kFunctionFlags = {"no-writes", "allow-oom", "allow-stale", "no-cluster",
                                                            "allow-cross-slot-keys"};
// Longer than each flag, and than the name of each argument.
constexpr size_t kKeywordBytesMax = 32;

// Raises an error without the line, as Redis does here.
[[noreturn]] void refuse_registration(lua_State* vm, std::string_view message) {
  push(vm, fmt::format("ERR {}", message));
  wrap_in_table(vm, "err");
  lua_error(vm);
  std::abort();
}

// The views point into values on the stack.
struct RegisterArguments {
  std::optional<std::string_view> name;
  std::optional<std::string_view> description;
  int callback = 0;  // its place on the stack
  std::array<bool, kFunctionFlags.size()> flags = {};
};

// Leaves a copy of the value on the stack, because a key must not become a string during a traversal.
std::string keyword_at(lua_State* vm, int index) {
  lua_pushvalue(vm, index);
  return lower(to_text(vm, -1).substr(0, kKeywordBytesMax));
}

void read_function_flags(lua_State* vm, int table, RegisterArguments& arguments) {
  for (int place = 1;; ++place, lua_pop(vm, 2)) {
    meter_of(vm).spend(4);
    lua_rawgeti(vm, table, place);
    if (lua_isnil(vm, -1)) return;
    const auto flag = std::ranges::find(kFunctionFlags, keyword_at(vm, -1));
    if (flag == kFunctionFlags.end()) refuse_registration(vm, "unknown flag given");
    arguments.flags[static_cast<size_t>(flag - kFunctionFlags.begin())] = true;
  }
}

RegisterArguments read_named_arguments(lua_State* vm) {
  if (!lua_istable(vm, 1)) {
    refuse_registration(vm,
                        "calling redis.register_function with a single argument is only applicable to Lua table "
                        "(representing named arguments).");
  }
  constexpr int kName = 2, kDescription = 3, kCallback = 4;  // their places on the stack
  lua_settop(vm, kCallback);
  RegisterArguments arguments;
  for_each_entry(vm, 1, [&](int key, int value) {
    if (lua_isstring(vm, key) == 0) {
      refuse_registration(vm, "named argument key given to redis.register_function is not a string");
    }
    const std::string word = keyword_at(vm, key);
    const auto keep = [&](int place, bool fits, std::string_view type) {
      if (!fits) {
        refuse_registration(vm, fmt::format("{} argument given to redis.register_function must be a {}", word, type));
      }
      lua_pushvalue(vm, value);
      lua_replace(vm, place);
    };
    if (word == "function_name") return keep(kName, lua_isstring(vm, value) != 0, "string");
    if (word == "description") return keep(kDescription, lua_isstring(vm, value) != 0, "string");
    if (word == "callback") return keep(kCallback, lua_isfunction(vm, value), "function");
    if (word != "flags") refuse_registration(vm, "unknown argument given to redis.register_function");
    if (!lua_istable(vm, value)) {
      refuse_registration(vm, "flags argument to redis.register_function must be a table representing function flags");
    }
    read_function_flags(vm, value, arguments);
  });
  if (lua_isnil(vm, kName)) refuse_registration(vm, "redis.register_function must get a function name argument");
  if (lua_isnil(vm, kCallback)) refuse_registration(vm, "redis.register_function must get a callback argument");
  arguments.name = to_text(vm, kName);
  if (!lua_isnil(vm, kDescription)) arguments.description = to_text(vm, kDescription);
  arguments.callback = kCallback;
  return arguments;
}

RegisterArguments read_positional_arguments(lua_State* vm) {
  if (lua_isstring(vm, 1) == 0) refuse_registration(vm, "first argument to redis.register_function must be a string");
  if (!lua_isfunction(vm, 2)) refuse_registration(vm, "second argument to redis.register_function must be a function");
  return {.name = to_text(vm, 1), .description = {}, .callback = 2};
}

void collect_function(lua_State* vm, const RegisterArguments& arguments, Registration& registration) {
  const std::string_view name = *arguments.name;
  registration.bytes += name.size() + arguments.description.value_or("").size();
  if (registration.functions.size() == kLibraryFunctionsMax || registration.bytes > kLibraryNamesBytesMax) {
    refuse_registration(vm, fmt::format("a library may have {} functions, with {} bytes of names and descriptions",
                                        kLibraryFunctionsMax, kLibraryNamesBytesMax));
  }
  if (const Status status = check_library_name(name); !status.ok()) refuse_registration(vm, status.message());
  if (!registration.lower_names.insert(lower(name)).second) {
    refuse_registration(vm, "Function already exists in the library");
  }
  Function& function = registration.functions.emplace_back();
  function.name = name;
  if (arguments.description) function.description.emplace(*arguments.description);
  for (size_t i = 0; i < kFunctionFlags.size(); ++i) {
    if (arguments.flags[i]) function.flags.emplace_back(kFunctionFlags[i]);
  }
}

int register_function(lua_State* vm) {
  Registration* const registration = sandbox_of(vm).run.registration;
  if (registration == nullptr) {
    refuse_registration(vm, "redis.register_function can only be called on FUNCTION LOAD command");
  }
  const int count = lua_gettop(vm);
  if (count != 1 && count != 2) refuse_registration(vm, "wrong number of arguments to redis.register_function");
  const RegisterArguments arguments = count == 1 ? read_named_arguments(vm) : read_positional_arguments(vm);
  meter_of(vm).spend_bytes(arguments.name->size());
  if (registration->wanted.empty()) {
    collect_function(vm, arguments, *registration);
  } else if (arguments.name == registration->wanted) {
    lua_pushvalue(vm, arguments.callback);
    lua_rawseti(vm, LUA_REGISTRYINDEX, registration->callback_slot);
  }
  return 0;
}

// The top level also runs before calls of a function, but its lines belong to FUNCTION LOAD.
int log_while_loading(lua_State* vm) {
  const Registration* const registration = sandbox_of(vm).run.registration;
  return registration != nullptr && !registration->wanted.empty() ? 0 : call_original(vm);
}

}  // namespace

void open_registration(lua_State* vm) {
  open_redis(vm);
  const int whole = lua_gettop(vm);
  lua_newtable(vm);
  for (const char* name :
       {"log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM"}) {
    lua_getfield(vm, whole, name);
    lua_setfield(vm, -2, name);
  }
  define(vm, {{"log", log_while_loading}, {"register_function", register_function}});
  lua_replace(vm, whole);
}

}  // namespace flux::lua
