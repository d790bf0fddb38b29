// The library `struct`: values to and from binary records. Defaults are those of a little-endian machine with 64 bits.
#include <fmt/format.h>

#include <algorithm>
#include <bit>

#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// Goes through the fields of the format in the first argument.
class RecordFormat {
 public:
  explicit RecordFormat(lua_State* vm) : vm_(vm), at_(luaL_checkstring(vm, 1)) {}

  bool next() {
    while ((letter_ = *at_++) != '\0') {
      meter_of(vm_).spend_operation();
      if (letter_ == '<' || letter_ == '>') {
        big_endian_ = letter_ == '>';
      } else if (letter_ == '!') {
        alignment_ = read_number(8);
        if (!std::has_single_bit(alignment_)) fail(vm_, fmt::format("alignment {} is not a power of 2", alignment_));
      } else if (letter_ != ' ') {
        size_ = read_size();
        return true;
      }
    }
    return false;
  }

  char letter() const { return letter_; }
  // 0 for a string of any length.
  size_t size() const { return size_; }
  bool big_endian() const { return big_endian_; }
  bool is_string() const { return letter_ == 'c' || letter_ == 's'; }
  // The number of bytes between `offset` and the field.
  size_t padding(size_t offset) const {
    if (is_string() || size_ == 0) return 0;
    const size_t unit = std::min(size_, alignment_);
    return (unit - offset % unit) % unit;
  }

 private:
  size_t read_number(size_t otherwise) {
    const char* start = at_;
    size_t number = 0;
    for (; *at_ >= '0' && *at_ <= '9'; ++at_) {
      number = number * 10 + static_cast<size_t>(*at_ - '0');
      if (number > INT32_MAX) fail(vm_, "integral size overflow");
    }
    return at_ == start ? otherwise : number;
  }

  size_t read_size() {
    const auto is_among = [&](std::string_view letters) { return letters.find(letter_) != std::string_view::npos; };
    if (letter_ == 's') return 0;
    if (letter_ == 'c') return read_number(1);
    if (is_among("bBx")) return 1;
    if (is_among("hH")) return 2;
    if (letter_ == 'f') return 4;
    if (is_among("lLTd")) return 8;
    luaL_argcheck(vm_, is_among("iI"), 1, fmt::format("invalid format option '{}'", letter_).c_str());
    const size_t bytes = read_number(4);
    if (bytes > 32) fail(vm_, fmt::format("integral size {} is larger than limit of 32", bytes));
    return bytes;
  }

  lua_State* vm_;
  const char* at_;
  char letter_ = '\0';
  size_t size_ = 0;
  size_t alignment_ = 1;
  bool big_endian_ = false;
};

uint64_t field_bits(char letter, double number) {
  if (letter == 'f') return std::bit_cast<uint32_t>(static_cast<float>(number));
  if (letter == 'd') return std::bit_cast<uint64_t>(number);
  return number >= 0 && number < 0x1p64 ? static_cast<uint64_t>(number) : static_cast<uint64_t>(truncate(number));
}

double field_number(const RecordFormat& field, std::string_view bytes) {
  const uint64_t bits = read_integer(bytes, field.big_endian());
  if (field.letter() == 'f') return std::bit_cast<float>(static_cast<uint32_t>(bits));
  if (field.letter() == 'd') return std::bit_cast<double>(bits);
  return field.letter() >= 'a' ? static_cast<double>(extend_sign(bits, bytes.size())) : static_cast<double>(bits);
}

int struct_pack(lua_State* vm) {
  Buffer out(vm);
  int argument = 1;
  lua_pushnil(vm);  // as in Redis, the message about a missing argument says "nil"
  for (RecordFormat field(vm); field.next();) {
    out.add(std::string(field.padding(out.text().size()), '\0'));
    if (field.letter() == 'x') {
      out.add('\0');
    } else if (field.is_string()) {
      const std::string_view text = check_text(vm, ++argument);
      // The message of Redis names the argument after the wrong one.
      luaL_argcheck(vm, text.size() >= field.size(), argument + 1, "string too short");
      out.add(field.size() == 0 ? text : text.substr(0, field.size()));
      if (field.letter() == 's') out.add('\0');
    } else {
      const size_t size = std::min<size_t>(field.size(), 8);
      const std::string high_bytes(field.size() - size, '\0');
      if (field.big_endian()) out.add(high_bytes);
      out.add_integer(field_bits(field.letter(), luaL_checknumber(vm, ++argument)), size, field.big_endian());
      if (!field.big_endian()) out.add(high_bytes);
    }
  }
  push(vm, out.text());
  return 1;
}

int struct_unpack(lua_State* vm) {
  RecordFormat field(vm);
  const std::string_view data = check_text(vm, 2);
  const int64_t start = luaL_optinteger(vm, 3, 1);
  luaL_argcheck(vm, start > 0, 3, "offset must be 1 or greater");
  auto at = static_cast<size_t>(start - 1);
  const auto take = [&](size_t size) {
    luaL_argcheck(vm, at <= data.size() && size <= data.size() - at, 2, "data string too short");
    at += size;
    return data.substr(at - size, size);
  };
  lua_settop(vm, 2);
  while (field.next()) {
    luaL_checkstack(vm, 4, "too many results");
    take(field.padding(at));
    if (field.letter() == 'x') {
      take(1);
    } else if (field.letter() == 's') {
      const size_t end = data.find('\0', at);
      if (end == std::string_view::npos) fail(vm, "unfinished string in data");
      push(vm, take(end - at));
      take(1);
    } else if (field.letter() != 'c') {
      lua_pushnumber(vm, field_number(field, take(field.size())));
    } else if (field.size() > 0) {
      push(vm, take(field.size()));
    } else {
      if (lua_gettop(vm) == 2 || lua_isnumber(vm, -1) == 0) fail(vm, "format 'c0' needs a previous size");
      push(vm, take(static_cast<size_t>(truncate(lua_tonumber(vm, -1)))));
      lua_replace(vm, -2);
    }
  }
  push_count(vm, at + 1);
  return lua_gettop(vm) - 2;
}

int struct_size(lua_State* vm) {
  size_t size = 0;
  for (RecordFormat field(vm); field.next(); size += field.padding(size) + field.size()) {
    luaL_argcheck(vm, field.letter() != 's', 1, "option 's' has no fixed size");
    luaL_argcheck(vm, field.letter() != 'c' || field.size() > 0, 1, "option 'c0' has no fixed size");
  }
  push_count(vm, size);
  return 1;
}

}  // namespace

void open_struct(lua_State* vm) {
  lua_newtable(vm);
  define(vm, {{"pack", struct_pack}, {"size", struct_size}, {"unpack", struct_unpack}});
}

}  // namespace flux::lua
