#include "lua/meter.h"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <utility>

namespace flux::lua {
namespace {

constexpr size_t kLargeBlockBytes = 8_KiB;

}  // namespace

void Meter::start(lua_State* vm, std::function<bool()> must_stop) {
  must_stop_ = std::move(must_stop);
  steps_ = given_ = 0;
  limit_ = used_ + kMemoryBytesMax;
  plan_collection();
  enter(vm);
}

End Meter::finish() {
  must_stop_ = nullptr;
  spared_questions_ = 0;
  running_ = nullptr;
  limit_ = SIZE_MAX;
  return std::exchange(end_, End::kReplied);
}

void Meter::enter(lua_State* vm) {
  running_ = vm;
  lua_sethook(vm, on_hook, LUA_MASKCOUNT, static_cast<int>(hook_interval_));
}

void Meter::check() {
  if (end_ != End::kReplied) lua_newuserdata(running_, 1);
}

void Meter::end_as_too_large() {
  end_ = End::kTooLarge;
  check();
}

void Meter::note_given(size_t bytes) {
  // A short string in a table takes several times its size.
  const auto room_for = [](size_t given) { return std::min<size_t>(6 * given, 1_GiB); };
  if (bytes <= std::max<size_t>(given_, 1_MiB)) return;
  limit_ += room_for(bytes) - room_for(std::exchange(given_, bytes));
  plan_collection();
}

void Meter::reserve(size_t bytes) {
  if (!may_grow(bytes)) check();
  used_ += bytes;
}

void* Meter::reallocate(void* block, size_t old_size, size_t new_size) {
  if (new_size > old_size && !may_grow(new_size - old_size)) return nullptr;
  used_ = used_ - old_size + new_size;
  if (new_size > old_size) allocated_ += new_size - old_size;
  if (new_size >= kLargeBlockBytes) count_block(new_size, 1);
  if (old_size >= kLargeBlockBytes) count_block(old_size, -1);
  if (new_size == 0) {
    std::free(block);
    return nullptr;
  }
  void* moved = std::realloc(block, new_size);
  FLUX_CHECK(moved != nullptr);
  return moved;
}

void Meter::on_hook(lua_State* vm, lua_Debug*) {
  Meter& meter = meter_of(vm);
  meter.ask_host();
  // Lua's collector knows nothing of the limit, and it falls behind a script that makes large strings.
  if (meter.used_ < meter.collect_at_) return;
  lua_gc(vm, LUA_GCCOLLECT, 0);
  meter.plan_collection();
}

void Meter::plan_collection() { collect_at_ = used_ + std::max<size_t>((limit_ - used_) / 2, 4_MiB); }

bool Meter::may_go_on() {
  steps_ = 0;
  if (spared_questions_ > 0) return --spared_questions_, end_ == End::kReplied;
  if (end_ == End::kReplied && must_stop_ && must_stop_()) end_ = End::kStopped;
  return end_ == End::kReplied;
}

bool Meter::may_grow(size_t bytes) {
  if (end_ == End::kReplied && bytes > limit_ - used_) end_ = End::kTooLarge;
  return end_ == End::kReplied && try_spend(1 + bytes / kBytesPerStep);
}

void Meter::count_block(size_t size, int change) {
  size_t powers = large_blocks_.size();
  large_blocks_[std::min(static_cast<size_t>(std::bit_width(size / kLargeBlockBytes)), powers) - 1] += change;
  while (powers > 0 && large_blocks_[powers - 1] == 0) --powers;
  const size_t before = std::exchange(hook_interval_, kStepsPerQuestion >> powers);
  if (hook_interval_ != before && running_ != nullptr) enter(running_);
}

}  // namespace flux::lua
