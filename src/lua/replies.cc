#include "lua/replies.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>

#include "base/shortest_digits.h"
#include "base/text.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

class ReplyWriter {
 public:
  ReplyWriter(lua_State* vm, int protocol, std::string& out)
      : vm_(vm),
        sandbox_(sandbox_of(vm)),
        is_resp3_(protocol == 3),
        out_(out),
        limit_(out.size() + kReplyBytesMax + sandbox_.given()) {}

  void add_value(int index, int depth) {
    const int top = lua_gettop(vm_);
    switch (lua_type(vm_, index)) {
      case LUA_TSTRING:
        return add_bulk(to_text(vm_, index));
      case LUA_TNUMBER:
        return add_number(':', truncate(lua_tonumber(vm_, index)));
      case LUA_TBOOLEAN:
        return add_boolean(lua_toboolean(vm_, index) != 0);
      case LUA_TTABLE:
        add_table(index, depth + 1);
        return lua_settop(vm_, top);
      default:
        return add_null();
    }
  }

 private:
  void add(std::string_view head, std::string_view text = {}) {
    if (out_.size() + head.size() + text.size() + 2 > limit_) sandbox_.end_as_too_large();
    sandbox_.spend(8 + text.size() / kBytesPerStep);
    out_.append(head).append(text).append("\r\n");
  }

  void add_number(char type, auto number) { add({&type, 1}, fmt::format_int(number).c_str()); }
  void add_null() { add(is_resp3_ ? "_" : "$-1"); }

  void add_bulk(std::string_view text) {
    add_number('$', text.size());
    add("", text);
  }

  void add_boolean(bool value) {
    if (sandbox_.run.protocol == 2) return value ? add(":1") : add_null();
    is_resp3_ ? add(value ? "#t" : "#f") : add(value ? ":1" : ":0");
  }

  // RESP2 has a bulk string instead of the type.
  void add_resp3_line(std::string_view type, std::string_view text) { is_resp3_ ? add(type, text) : add_bulk(text); }

  void add_double(double number) {
    add_resp3_line(",", number == 0 && std::signbit(number) ? "-0" : shortest_digits(number));
  }

  // Pushes the field if it has the type.
  bool has(int table, std::string_view name, int type) {
    if (push_field(vm_, table, name) == type) return true;
    lua_pop(vm_, 1);
    return false;
  }

  // The string on top of the stack, up to a zero byte and without line breaks.
  std::string top_as_line() {
    std::string line = lua_tostring(vm_, -1);
    std::ranges::replace_if(line, [](char c) { return c == '\r' || c == '\n'; }, ' ');
    return line;
  }

  void add_table(int table, int depth) {
    if (depth > kDepthMax || lua_checkstack(vm_, 8) == 0) return add("-ERR reached lua stack limit");
    if (has(table, "err", LUA_TSTRING)) return add("-", top_as_line());
    if (has(table, "ok", LUA_TSTRING)) return add("+", top_as_line());
    if (has(table, "double", LUA_TNUMBER)) return add_double(lua_tonumber(vm_, -1));
    if (has(table, "big_number", LUA_TSTRING)) return add_resp3_line("(", top_as_line());
    if (const int inner = lua_gettop(vm_) + 1; has(table, "verbatim_string", LUA_TTABLE) &&
                                               has(inner, "format", LUA_TSTRING) && has(inner, "string", LUA_TSTRING)) {
      return add_verbatim(to_text(vm_, -2), to_text(vm_, -1));
    }
    if (has(table, "map", LUA_TTABLE)) return add_entries(lua_gettop(vm_), true, depth);
    if (has(table, "set", LUA_TTABLE)) return add_entries(lua_gettop(vm_), false, depth);
    add_array(table, depth);
  }

  void add_verbatim(std::string_view format, std::string_view text) {
    if (!is_resp3_) return add_bulk(text);
    std::string head(format.substr(0, 3));
    head.resize(3, ' ');
    add_number('=', text.size() + 4);
    add(head + ':', text);
  }

  void add_entries(int table, bool is_map, int depth) {
    size_t count = shape_of(vm_, table).entries;
    is_resp3_ ? add_number(is_map ? '%' : '~', count) : add_number('*', is_map ? 2 * count : count);
    for_each_entry(vm_, table, [&](int key, int value) {
      add_value(key, depth);
      if (is_map) add_value(value, depth);
      --count;
    });
    // The collector may have taken entries of a weak table since they were counted.
    for (count *= is_map ? 2 : 1; count > 0; --count) add_null();
  }

  void add_array(int table, int depth) {
    int count = 0;
    for (lua_rawgeti(vm_, table, 1); !lua_isnil(vm_, -1); lua_rawgeti(vm_, table, ++count + 1)) {
      lua_pop(vm_, 1);
      sandbox_.spend(1);
    }
    add_number('*', count);
    for (int i = 1; i <= count; ++i) {
      lua_pop(vm_, 1);
      lua_rawgeti(vm_, table, i);
      add_value(lua_gettop(vm_), depth);
    }
  }

  lua_State* vm_;
  Sandbox& sandbox_;
  bool is_resp3_;
  std::string& out_;
  size_t limit_;
};

// Consumes `size` bytes and the line break after them.
std::string_view take_line(std::string_view& reply, size_t size) {
  FLUX_CHECK(reply.size() >= 2 && size <= reply.size() - 2);
  const std::string_view line = reply.substr(0, size);
  reply.remove_prefix(size + 2);
  return line;
}

void push_aggregate(lua_State* vm, char type, size_t count, std::string_view& reply) {
  luaL_checkstack(vm, 5, "reply is nested too deeply");
  lua_createtable(vm, type == '*' ? static_cast<int>(count) : 0, 0);
  for (size_t i = 1; i <= count; ++i) {
    type == '*' ? push_count(vm, i) : push_reply(vm, reply);
    type == '~' ? lua_pushboolean(vm, 1) : push_reply(vm, reply);
    lua_rawset(vm, -3);
  }
  if (type != '*') wrap_in_table(vm, type == '%' ? "map" : "set");
}

void push_verbatim(lua_State* vm, std::string_view text) {
  push(vm, text.substr(4));
  wrap_in_table(vm, "string");
  push(vm, text.substr(0, 3));
  lua_setfield(vm, -2, "format");
  wrap_in_table(vm, "verbatim_string");
}

}  // namespace

void wrap_in_table(lua_State* vm, const char* field) {
  lua_createtable(vm, 0, 1);
  lua_insert(vm, -2);
  lua_setfield(vm, -2, field);
}

void push_reply(lua_State* vm, std::string_view& reply) {
  meter_of(vm).spend(8);
  std::string_view line = take_line(reply, reply.find("\r\n"));
  const char type = line.front();
  line.remove_prefix(1);
  const int64_t number = parse_integer(line).value_or(0);
  const auto size = static_cast<size_t>(number);
  switch (type) {
    case ':':
      return lua_pushinteger(vm, number);
    case '_':
      return lua_pushnil(vm);
    case '#':
      return lua_pushboolean(vm, line == "t");
    case '$':
      return number < 0 ? lua_pushboolean(vm, 0) : push(vm, take_line(reply, size));
    case '=':
      return push_verbatim(vm, take_line(reply, size));
    case '*':
    case '%':
    case '~':
      return number < 0 ? lua_pushboolean(vm, 0) : push_aggregate(vm, type, size, reply);
    case ',':
      lua_pushnumber(vm, std::strtod(std::string(line).c_str(), nullptr));
      return wrap_in_table(vm, "double");
    default:
      push(vm, line);
      return wrap_in_table(vm, type == '+' ? "ok" : type == '(' ? "big_number" : "err");
  }
}

void append_reply(lua_State* vm, int protocol, std::string& out) {
  ReplyWriter(vm, protocol, out).add_value(lua_gettop(vm), 0);
}

}  // namespace flux::lua
