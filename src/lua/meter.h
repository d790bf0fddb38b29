// Counts the memory and the work of a Lua state, and decides when its script must end.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <lua.hpp>

#include "lua/host.h"

namespace flux::lua {

// Work is counted in steps. A step takes about as long as an instruction, or as copying this many bytes.
inline constexpr size_t kBytesPerStep = 32;
inline constexpr size_t kStepsPerQuestion = 1000;

// Once a script must end, every allocation fails. So the end is a memory error, for which Lua calls no error handler.
class Meter {
 public:
  // The limits hold between these two calls. Without `must_stop`, only the memory is limited.
  void start(lua_State* vm, std::function<bool()> must_stop);
  End finish();

  // Names the coroutine that runs from now on.
  void enter(lua_State* vm);

  // These functions raise an error in the running coroutine if the script must end.
  void check();
  void spend(size_t steps) {
    if (!try_spend(steps)) check();
  }
  void spend_bytes(size_t bytes) { spend(1 + bytes / kBytesPerStep); }
  // For an operation that may go through any one string or table.
  void spend_operation() { spend(kStepsPerQuestion / hook_interval_); }
  void ask_host() { spend(kStepsPerQuestion); }
  void end_as_too_large();
  // Goes on without asking the host for this many questions, or until the script has ended.
  void spare_questions(size_t count) { spared_questions_ = count; }
  // The script gets its arguments, or the reply to a command. The largest of these raises its limits.
  void note_given(size_t bytes);
  size_t given() const { return given_; }
  // Counts memory that a library holds outside of Lua.
  void reserve(size_t bytes);
  void release(size_t bytes) { used_ -= bytes; }

  // The allocator of the state.
  void* reallocate(void* block, size_t old_size, size_t new_size);
  size_t used() const { return used_; }
  // Counts all growth, also of blocks that were freed.
  uint64_t allocated() const { return allocated_; }

 private:
  static void on_hook(lua_State* vm, lua_Debug* event);
  bool try_spend(size_t steps) { return (steps_ += steps) < kStepsPerQuestion || may_go_on(); }
  bool may_go_on();
  bool may_grow(size_t bytes);
  void count_block(size_t size, int change);
  void plan_collection();

  std::function<bool()> must_stop_;
  lua_State* running_ = nullptr;
  End end_ = End::kReplied;
  size_t steps_ = 0;  // since the host was asked
  size_t spared_questions_ = 0;
  size_t used_ = 0;
  size_t given_ = 0;
  uint64_t allocated_ = 0;
  size_t limit_ = SIZE_MAX;
  size_t collect_at_ = SIZE_MAX;
  // The numbers of large blocks, by powers of two. Each power halves the number of instructions between two hooks.
  std::array<int, 8> large_blocks_{};
  size_t hook_interval_ = kStepsPerQuestion;
};

// REQUIRES: the data of the state's allocator is a Meter.
inline Meter& meter_of(lua_State* vm) {
  void* meter = nullptr;
  lua_getallocf(vm, &meter);
  return *static_cast<Meter*>(meter);
}

}  // namespace flux::lua
