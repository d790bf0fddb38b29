// The libraries `math` and `bit`.
#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cmath>
#include <functional>

#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// The generator of POSIX's lrand48, so that a seed gives the same numbers as in Redis.
double draw_fraction(Sandbox& sandbox) {
  uint64_t& state = sandbox.run.seeded_random ? *sandbox.run.seeded_random : sandbox.random;
  state = (state * 0x5DEECE66D + 11) & 0xFFFFFFFFFFFF;
  return static_cast<double>((state >> 17) % INT32_MAX) / INT32_MAX;
}

int math_random(lua_State* vm) {
  const int count = lua_gettop(vm);
  if (count > 2) fail(vm, "wrong number of arguments");
  double number = draw_fraction(sandbox_of(vm));
  if (count > 0) {
    const double low = count == 2 ? luaL_checkint(vm, 1) : 1;
    const double high = luaL_checkint(vm, count);
    luaL_argcheck(vm, low <= high, count, "interval is empty");
    number = low + std::floor(number * (high - low + 1));
  }
  lua_pushnumber(vm, number);
  return 1;
}

int math_randomseed(lua_State* vm) {
  sandbox_of(vm).run.seeded_random = static_cast<uint64_t>(luaL_checkinteger(vm, 1)) << 16 | 0x330E;
  return 0;
}

uint32_t check_bits(lua_State* vm, int index) {
  meter_of(vm).spend_operation();
  return static_cast<uint32_t>(truncate(std::nearbyint(luaL_checknumber(vm, index))));
}

int return_bits(lua_State* vm, uint32_t bits) {
  lua_pushnumber(vm, static_cast<int32_t>(bits));
  return 1;
}

template <typename Operation>
int bit_fold(lua_State* vm) {
  uint32_t bits = check_bits(vm, 1);
  for (int i = 2; i <= lua_gettop(vm); ++i) bits = Operation()(bits, check_bits(vm, i));
  return return_bits(vm, bits);
}

int shift_count(lua_State* vm) { return static_cast<int>(check_bits(vm, 2) % 32); }

int bit_tobit(lua_State* vm) { return return_bits(vm, check_bits(vm, 1)); }
int bit_bnot(lua_State* vm) { return return_bits(vm, ~check_bits(vm, 1)); }
int bit_bswap(lua_State* vm) { return return_bits(vm, __builtin_bswap32(check_bits(vm, 1))); }
int bit_lshift(lua_State* vm) { return return_bits(vm, check_bits(vm, 1) << shift_count(vm)); }
int bit_rshift(lua_State* vm) { return return_bits(vm, check_bits(vm, 1) >> shift_count(vm)); }
int bit_rol(lua_State* vm) { return return_bits(vm, std::rotl(check_bits(vm, 1), shift_count(vm))); }
int bit_ror(lua_State* vm) { return return_bits(vm, std::rotr(check_bits(vm, 1), shift_count(vm))); }
int bit_arshift(lua_State* vm) {
  return return_bits(vm, static_cast<uint32_t>(static_cast<int32_t>(check_bits(vm, 1)) >> shift_count(vm)));
}

// A negative number of digits asks for upper case.
int bit_tohex(lua_State* vm) {
  const uint32_t bits = check_bits(vm, 1);
  const int digits = lua_isnone(vm, 2) ? 8 : std::clamp(static_cast<int32_t>(check_bits(vm, 2)), -8, 8);
  const std::string text = digits < 0 ? fmt::format("{:08X}", bits) : fmt::format("{:08x}", bits);
  push(vm, text.substr(static_cast<size_t>(8 - std::abs(digits))));
  return 1;
}

}  // namespace

void open_math(lua_State* vm) {
  luaopen_math(vm);
  define(vm, {{"max", call_original_with_numbers},
              {"min", call_original_with_numbers},
              {"random", math_random},
              {"randomseed", math_randomseed}});
}

void open_bit(lua_State* vm) {
  lua_newtable(vm);
  define(vm, {{"arshift", bit_arshift},
              {"band", bit_fold<std::bit_and<>>},
              {"bnot", bit_bnot},
              {"bor", bit_fold<std::bit_or<>>},
              {"bswap", bit_bswap},
              {"bxor", bit_fold<std::bit_xor<>>},
              {"lshift", bit_lshift},
              {"rol", bit_rol},
              {"ror", bit_ror},
              {"rshift", bit_rshift},
              {"tobit", bit_tobit},
              {"tohex", bit_tohex}});
}

}  // namespace flux::lua
