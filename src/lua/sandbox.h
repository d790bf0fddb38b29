// The state that all libraries of an interpreter share, and their helpers. Every function that takes a lua_State may
// raise a Lua error, which is a C++ exception.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_set>

#include "lua/meter.h"

namespace flux::lua {

// Bounds the recursion over nested values and over patterns, for the sake of the thread's stack.
inline constexpr int kDepthMax = 1000;

struct JsonSettings {
  int sparse_to_object = 0;
  int sparse_ratio = 2;
  int sparse_safe = 10;
  int encode_depth = kDepthMax;
  int decode_depth = kDepthMax;
  int precision = 14;
  int keep_buffer = 1;
  int encode_invalid_numbers = 0;  // 2: as null
  int decode_invalid_numbers = 1;
};

struct Registration;
// The tables and functions that belong to a kept function (kept_functions.h).
using KeptObjects = std::unordered_set<const void*>;

// Everything that a script can set. Each run begins with the defaults.
struct RunState {
  Host* host = nullptr;
  int protocol = 2;  // of the replies to the script's commands
  int log_lines = 0;
  std::optional<uint64_t> seeded_random;
  JsonSettings json;
  Registration* registration = nullptr;  // set while the top level of a library runs
  const KeptObjects* kept = nullptr;     // set while a kept function runs
  bool has_changed_kept = false;
};

struct Sandbox : Meter {
  RunState run;
  uint64_t random = 0x1234ABCD330E;
};
inline Sandbox& sandbox_of(lua_State* vm) { return static_cast<Sandbox&>(meter_of(vm)); }

// Thrown for a memory error in a coroutine that does not run. Lua would end the process.
struct Panic {};

// Raises an error that begins with the script's name and line.
[[noreturn]] void fail(lua_State* vm, std::string_view message);

inline void push(lua_State* vm, std::string_view text) {
  lua_pushlstring(vm, text.empty() ? "" : text.data(), text.size());
}
inline void push_count(lua_State* vm, size_t count) { lua_pushnumber(vm, static_cast<double>(count)); }
// Empty unless the value is a string or a number. A number on the stack becomes a string.
std::string_view to_text(lua_State* vm, int index);
std::string_view check_text(lua_State* vm, int index);
// Cuts off the fraction. Numbers out of range give the lowest integer, as they do in Redis on x86.
inline int64_t truncate(double number) {
  return number >= -0x1p63 && number < 0x1p63 ? static_cast<int64_t>(number) : INT64_MIN;
}
// Pushes a field of a table without using metamethods, and returns its type. REQUIRES: table > 0.
int push_field(lua_State* vm, int table, std::string_view name);

// Calls `visit` for each entry of a table, with the key and the value on top of the stack. REQUIRES: table > 0.
template <typename Visit>
void for_each_entry(lua_State* vm, int table, Visit visit) {
  Meter& meter = meter_of(vm);
  meter.spend_operation();
  const int key = lua_gettop(vm) + 1;
  for (lua_pushnil(vm); lua_next(vm, table) != 0; lua_settop(vm, key)) {
    meter.spend(4);
    visit(key, key + 1);
  }
}

struct TableShape {
  size_t entries = 0;
  bool has_only_indexes = true;  // all keys are positive integers
  size_t last_index = 0;
};
TableShape shape_of(lua_State* vm, int table);

// Sets functions in the table on top of the stack. Each can call the function that it replaces, with call_original().
void define(lua_State* vm, std::initializer_list<luaL_Reg> functions);
inline int call_original(lua_State* vm) { return lua_tocfunction(vm, lua_upvalueindex(1))(vm); }
// Replaces a function that may convert thousands of long strings to numbers.
int call_original_with_numbers(lua_State* vm);

// Replaces the table on top of the stack by a read-only proxy.
void freeze(lua_State* vm);
// If the first argument is a proxy, replaces it by its table, which must not reach the script.
bool unwrap_proxy(lua_State* vm);
// Call it before a change of the first argument. Raises an error unless that is a table that scripts may change.
void check_writable(lua_State* vm);

// Pushes the compiled function and returns true, or pushes the error message.
bool compile(lua_State* vm, std::string_view text, const char* name);

// A growing string that counts as memory and work of the script.
class Buffer {
 public:
  explicit Buffer(lua_State* vm) : meter_(meter_of(vm)) {}
  Buffer(const Buffer&) = delete;
  Buffer& operator=(const Buffer&) = delete;
  ~Buffer() { meter_.release(text_.size()); }

  void add(std::string_view text) {
    meter_.reserve(text.size());
    text_ += text;
  }
  void add(char c) { add({&c, 1}); }
  // REQUIRES: size <= 8.
  void add_integer(uint64_t value, size_t size, bool big_endian = true);
  std::string_view text() const { return text_; }

 private:
  Meter& meter_;
  std::string text_;
};

// Reads an unsigned integer. Only its lowest 8 bytes count.
uint64_t read_integer(std::string_view bytes, bool big_endian = true);
// Interprets the lowest `size` bytes as a number with a sign.
int64_t extend_sign(uint64_t value, size_t size);

}  // namespace flux::lua
