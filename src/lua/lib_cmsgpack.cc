// MessagePack, with the interface of Redis's `cmsgpack`. Like that library, it knows no binary and no extension types.
#include <fmt/format.h>

#include <bit>

#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// Deeper tables are packed as nil, which also ends cycles.
constexpr int kPackedDepthMax = 16;

// The first byte of a value. The tags for wider numbers and lengths follow those for the narrowest.
constexpr uint64_t kFixMap = 0x80, kFixArray = 0x90, kFixString = 0xA0, kNil = 0xC0, kFalse = 0xC2, kTrue = 0xC3,
                   kFloat = 0xCA, kDouble = 0xCB, kUint8 = 0xCC, kInt8 = 0xD0, kString8 = 0xD9, kArray16 = 0xDC,
                   kMap16 = 0xDE, kNegativeFixInt = 0xE0;

void pack_tagged(Buffer& out, uint64_t tag, uint64_t value = 0, size_t size = 0) {
  out.add_integer(tag, 1);
  out.add_integer(value, size);
}

// `tag` stands for `size` bytes. Both grow until the value fits.
void pack_narrowest(Buffer& out, uint64_t tag, uint64_t value, size_t size) {
  const uint64_t significant = tag == kInt8 ? ~value << 1 : value;
  for (; size < 8 && significant >> (8 * size) != 0; size *= 2) ++tag;
  pack_tagged(out, tag, value, size);
}

void pack_number(Buffer& out, double number) {
  if (const int64_t integer = truncate(number); static_cast<double>(integer) == number) {
    const auto bits = static_cast<uint64_t>(integer);
    if (integer >= -32 && integer < 128) return pack_tagged(out, bits);
    return pack_narrowest(out, integer < 0 ? kInt8 : kUint8, bits, 1);
  }
  const auto narrow = static_cast<float>(number);
  if (static_cast<double>(narrow) == number) return pack_tagged(out, kFloat, std::bit_cast<uint32_t>(narrow), 4);
  pack_tagged(out, kDouble, std::bit_cast<uint64_t>(number), 8);
}

void pack_value(lua_State* vm, Buffer& out, int index, int depth) {
  const int type = lua_type(vm, index);
  if (type == LUA_TNUMBER) return pack_number(out, lua_tonumber(vm, index));
  if (type == LUA_TBOOLEAN) return pack_tagged(out, lua_toboolean(vm, index) != 0 ? kTrue : kFalse);
  if (type == LUA_TSTRING) {
    const std::string_view text = to_text(vm, index);
    text.size() < 32 ? pack_tagged(out, kFixString + text.size()) : pack_narrowest(out, kString8, text.size(), 1);
    return out.add(text);
  }
  if (type != LUA_TTABLE || depth == kPackedDepthMax) return pack_tagged(out, kNil);
  luaL_checkstack(vm, 4, "Too many arguments for MessagePack pack.");
  const TableShape shape = shape_of(vm, index);
  const bool is_array = shape.has_only_indexes && shape.last_index == shape.entries;
  if (shape.entries < 16) {
    pack_tagged(out, (is_array ? kFixArray : kFixMap) + shape.entries);
  } else {
    pack_narrowest(out, is_array ? kArray16 : kMap16, shape.entries, 2);
  }
  if (!is_array) {
    return for_each_entry(vm, index, [&](int key, int value) {
      pack_value(vm, out, key, depth + 1);
      pack_value(vm, out, value, depth + 1);
    });
  }
  for (size_t i = 1; i <= shape.entries; ++i) {
    lua_rawgeti(vm, index, static_cast<int>(i));
    pack_value(vm, out, lua_gettop(vm), depth + 1);
    lua_pop(vm, 1);
  }
}

struct Unpacker {
  std::string_view take(size_t size) {
    if (size > rest.size()) fail(vm, "Missing bytes in input.");
    meter_of(vm).spend_bytes(size);
    const std::string_view bytes = rest.substr(0, size);
    rest.remove_prefix(size);
    return bytes;
  }

  // Reads 2^power bytes.
  uint64_t take_integer(uint64_t power) { return read_integer(take(size_t{1} << power)); }

  void push_table(uint64_t entries, bool is_map, int depth) {
    if (depth == kDepthMax) fail(vm, "Too many nested values in input.");
    lua_newtable(vm);
    for (uint64_t i = 1; i <= entries; ++i) {
      is_map ? push_value(depth + 1) : push_count(vm, i);
      push_value(depth + 1);
      lua_rawset(vm, -3);
    }
  }

  void push_value(int depth) {
    luaL_checkstack(vm, 4, "too many return values at once; use unpack_one or unpack_limit instead.");
    const uint64_t tag = take_integer(0);
    const auto is_among = [&](uint64_t first, uint64_t count) { return tag >= first && tag < first + count; };
    if (tag < kFixMap || tag >= kNegativeFixInt) return lua_pushinteger(vm, extend_sign(tag, 1));
    if (tag < kFixString) return push_table(tag % 16, tag < kFixArray, depth);
    if (tag < kNil) return push(vm, take(tag - kFixString));
    if (tag == kNil) return lua_pushnil(vm);
    if (tag == kFalse || tag == kTrue) return lua_pushboolean(vm, tag == kTrue);
    if (tag == kFloat) return lua_pushnumber(vm, std::bit_cast<float>(static_cast<uint32_t>(take_integer(2))));
    if (tag == kDouble) return lua_pushnumber(vm, std::bit_cast<double>(take_integer(3)));
    if (is_among(kUint8, 4)) return push_count(vm, take_integer(tag - kUint8));
    if (is_among(kInt8, 4))
      return lua_pushinteger(vm, extend_sign(take_integer(tag - kInt8), size_t{1} << (tag - kInt8)));
    if (is_among(kString8, 3)) return push(vm, take(take_integer(tag - kString8)));
    if (is_among(kArray16, 4)) return push_table(take_integer(1 + tag % 2), tag >= kMap16, depth);
    fail(vm, "Bad data format in input.");
  }

  lua_State* vm;
  std::string_view rest;
};

int msgpack_pack(lua_State* vm) {
  luaL_argcheck(vm, lua_gettop(vm) > 0, 0, "MessagePack pack needs input.");
  Buffer out(vm);
  for (int i = 1; i <= lua_gettop(vm); ++i) pack_value(vm, out, i, 0);
  push(vm, out.text());
  return 1;
}

int msgpack_unpack(lua_State* vm) {
  int count = 0;
  for (Unpacker unpacker{vm, check_text(vm, 1)}; !unpacker.rest.empty(); ++count) unpacker.push_value(0);
  return count;
}

// The results are the offset of the next value, or -1 at the end, and the values.
int unpack_some(lua_State* vm, int limit, int offset) {
  if (limit == 0 && offset == 0) return msgpack_unpack(vm);
  const std::string_view input = check_text(vm, 1);
  if (offset < 0 || limit < 0)
    fail(vm, fmt::format("Invalid request to unpack with offset of {} and limit of {}.", offset, limit));
  const auto start = static_cast<size_t>(offset);
  if (start > input.size()) fail(vm, fmt::format("Start offset {} greater than input length {}.", start, input.size()));
  Unpacker unpacker{vm, input.substr(start)};
  int count = 0;
  for (; count < limit && !unpacker.rest.empty(); ++count) unpacker.push_value(0);
  lua_pushnumber(vm, unpacker.rest.empty() ? -1 : static_cast<double>(input.size() - unpacker.rest.size()));
  lua_insert(vm, -count - 1);
  return count + 1;
}

int msgpack_unpack_one(lua_State* vm) { return unpack_some(vm, 1, luaL_optint(vm, 2, 0)); }
int msgpack_unpack_limit(lua_State* vm) { return unpack_some(vm, luaL_checkint(vm, 2), luaL_optint(vm, 3, 0)); }

}  // namespace

void open_cmsgpack(lua_State* vm) {
  lua_newtable(vm);
  define(vm, {{"pack", msgpack_pack},
              {"unpack", msgpack_unpack},
              {"unpack_limit", msgpack_unpack_limit},
              {"unpack_one", msgpack_unpack_one}});
}

}  // namespace flux::lua
