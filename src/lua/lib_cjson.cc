// JSON, with the interface and the messages of Lua CJSON 2.1.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <new>

#include "base/text.h"
#include "lua/libraries.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

// The characters with a short escape, and the letters of their escapes.
constexpr std::string_view kJsonEscaped = "\"\\/\b\f\n\r\t";
constexpr std::string_view kJsonEscapes = "\"\\/bfnrt";

// The functions of a module from cjson.new() have its settings as their upvalue.
JsonSettings& settings_of(lua_State* vm) {
  void* const own = lua_touserdata(vm, lua_upvalueindex(1));
  return own != nullptr ? *static_cast<JsonSettings*>(own) : sandbox_of(vm).run.json;
}

class JsonEncoder {
 public:
  JsonEncoder(lua_State* vm, Buffer& out) : vm_(vm), settings_(settings_of(vm)), out_(out) {}

  void add_value(int index, int depth) {
    switch (lua_type(vm_, index)) {
      case LUA_TNIL:
      case LUA_TLIGHTUSERDATA:
        return out_.add("null");
      case LUA_TBOOLEAN:
        return out_.add(lua_toboolean(vm_, index) != 0 ? "true" : "false");
      case LUA_TNUMBER:
        return add_number(index);
      case LUA_TSTRING:
        return add_string(to_text(vm_, index));
      case LUA_TTABLE:
        return add_table(index, depth + 1);
      default:
        refuse(index, "type not supported");
    }
  }

 private:
  [[noreturn]] void refuse(int index, std::string_view why) {
    fail(vm_, fmt::format("Cannot serialise {}: {}", luaL_typename(vm_, index), why));
  }

  void add_number(int index) {
    const double number = lua_tonumber(vm_, index);
    if (!std::isfinite(number)) {
      if (settings_.encode_invalid_numbers == 0) refuse(index, "must not be NaN or Inf");
      if (settings_.encode_invalid_numbers == 2) return out_.add("null");
    }
    out_.add(std::isnan(number) ? "nan" : fmt::format("{:.{}g}", number, settings_.precision));
  }

  void add_string(std::string_view text) {
    out_.add('"');
    size_t copied = 0;
    for (size_t i = 0; i < text.size(); ++i) {
      const auto c = static_cast<uint8_t>(text[i]);
      if (c >= ' ' && c != 0x7F && c != '"' && c != '\\' && c != '/') continue;
      out_.add(text.substr(copied, i - copied));
      copied = i + 1;
      const size_t escape = kJsonEscaped.find(text[i]);
      out_.add(escape == std::string_view::npos ? fmt::format("\\u{:04x}", c)
                                                : std::string{'\\', kJsonEscapes[escape]});
    }
    out_.add(text.substr(copied));
    out_.add('"');
  }

  void add_table(int table, int depth) {
    if (depth > std::min(settings_.encode_depth, kDepthMax) || lua_checkstack(vm_, 5) == 0) {
      fail(vm_, fmt::format("Cannot serialise, excessive nesting ({})", depth));
    }
    const TableShape shape = shape_of(vm_, table);
    if (!shape.has_only_indexes || shape.entries == 0) return add_object(table, depth);
    if (settings_.sparse_ratio > 0 && shape.last_index > shape.entries * static_cast<size_t>(settings_.sparse_ratio) &&
        shape.last_index > static_cast<size_t>(settings_.sparse_safe)) {
      if (settings_.sparse_to_object == 0) refuse(table, "excessively sparse array");
      return add_object(table, depth);
    }
    for (size_t i = 1; i <= shape.last_index; ++i) {
      out_.add(i == 1 ? '[' : ',');
      lua_rawgeti(vm_, table, static_cast<int>(i));
      add_value(lua_gettop(vm_), depth);
      lua_pop(vm_, 1);
    }
    out_.add(']');
  }

  void add_object(int table, int depth) {
    out_.add('{');
    for_each_entry(vm_, table, [&](int key, int value) {
      if (lua_isstring(vm_, key) == 0) refuse(key, "table key must be a number or string");
      if (!out_.text().ends_with('{')) out_.add(',');
      const bool is_number = lua_type(vm_, key) == LUA_TNUMBER;
      if (is_number) out_.add('"');
      add_value(key, depth);
      out_.add(is_number ? "\":" : ":");
      add_value(value, depth);
    });
    out_.add('}');
  }

  lua_State* vm_;
  const JsonSettings& settings_;
  Buffer& out_;
};

class JsonDecoder {
 public:
  // The text ends at its first zero byte.
  JsonDecoder(lua_State* vm, const char* text) : vm_(vm), sandbox_(sandbox_of(vm)), text_(text), at_(text) {}

  void push_document() {
    advance();
    push_value(0);
    if (advance() != "T_END") refuse("the end");
  }

 private:
  [[noreturn]] void refuse(std::string_view expected) {
    fail(vm_, fmt::format("Expected {} but found {} at character {}", expected, token_, token_start_ - text_ + 1));
  }

  // Completes the value that begins with the current token.
  void push_value(int depth) {
    if (token_ == "T_STRING" || token_ == "T_NUMBER" || token_ == "T_BOOLEAN" || token_ == "T_NULL") return;
    const bool is_object = token_ == "T_OBJ_BEGIN";
    if (!is_object && token_ != "T_ARR_BEGIN") refuse("value");
    if (++depth > std::min(settings_of(vm_).decode_depth, kDepthMax) || lua_checkstack(vm_, 6) == 0) {
      fail(vm_, fmt::format("Found too many nested data structures ({}) at character {}", depth, at_ - text_));
    }
    lua_newtable(vm_);
    const std::string_view closing = is_object ? "T_OBJ_END" : "T_ARR_END";
    if (advance() == closing) return;
    for (int i = 1;; ++i, advance()) {
      if (is_object) {
        if (token_ != "T_STRING") refuse("object key string");
        if (advance() != "T_COLON") refuse("colon");
        advance();
        push_value(depth);
        lua_rawset(vm_, -3);
      } else {
        push_value(depth);
        lua_rawseti(vm_, -2, i);
      }
      if (advance() == closing) return;
      if (token_ != "T_COMMA") refuse(is_object ? "comma or object end" : "comma or array end");
    }
  }

  // Reads a token, and pushes its value if it has one. Returns the name that messages use for the token or the mistake.
  std::string_view advance() {
    const char* before = at_;
    while (*at_ == ' ' || *at_ == '\t' || *at_ == '\n' || *at_ == '\r') ++at_;
    token_start_ = at_;
    token_ = read_token();
    sandbox_.spend(static_cast<size_t>(at_ - before));
    return token_;
  }

  bool skip(std::string_view word) {
    for (size_t i = 0; i < word.size(); ++i) {
      if (at_[i] != word[i]) return false;
    }
    at_ += word.size();
    return true;
  }

  std::string_view read_token() {
    if (*at_ == '\0') return "T_END";
    if (skip("\"")) return read_string();
    if (skip(",")) return "T_COMMA";
    if (skip(":")) return "T_COLON";
    if (skip("{")) return "T_OBJ_BEGIN";
    if (skip("}")) return "T_OBJ_END";
    if (skip("[")) return "T_ARR_BEGIN";
    if (skip("]")) return "T_ARR_END";
    if (skip("true") || skip("false")) {
      lua_pushboolean(vm_, *token_start_ == 't');
      return "T_BOOLEAN";
    }
    if (!skip("null")) return read_number();
    lua_pushlightuserdata(vm_, nullptr);
    return "T_NULL";
  }

  std::string_view read_number() {
    const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
    const char* digits = *at_ == '-' ? at_ + 1 : at_;
    const bool is_json =
        is_digit(digits[0]) && (digits[0] != '0' || !(is_digit(digits[1]) || (digits[1] | 0x20) == 'x'));
    char* end = nullptr;
    const double number = std::strtod(at_, &end);
    if (end == at_ || *at_ == '.' || *at_ < ' ' || (!is_json && settings_of(vm_).decode_invalid_numbers == 0)) {
      return *at_ == '-' || is_digit(*at_) ? "invalid number" : "invalid token";
    }
    at_ = end;
    lua_pushnumber(vm_, number);
    return "T_NUMBER";
  }

  std::string_view read_string() {
    const char* start = token_start_;
    Buffer out(vm_);
    while (true) {
      const char* plain = at_;
      while (*at_ != '"' && *at_ != '\\' && *at_ != '\0') ++at_;
      out.add({plain, at_});
      if (skip("\"")) break;
      token_start_ = at_;
      if (*at_ == '\0') return "unexpected end of string";
      if (at_[1] == 'u') {
        if (!read_code_point(out)) return "invalid unicode escape code";
        continue;
      }
      const size_t escape = kJsonEscapes.find(at_[1]);
      if (escape == std::string_view::npos) return "invalid escape code";
      out.add(kJsonEscaped[escape]);
      at_ += 2;
    }
    token_start_ = start;
    push(vm_, out.text());
    return "T_STRING";
  }

  // Reads one escaped unit of UTF-16; -1 if there is none.
  int read_unit() {
    if (!skip("\\u")) return -1;
    int unit = 0;
    for (int i = 0; i < 4; ++i, ++at_) {
      if (hex_digit(*at_) < 0) return -1;
      unit = unit * 16 + hex_digit(*at_);
    }
    return unit;
  }

  bool read_code_point(Buffer& out) {
    const auto is_low_surrogate = [](int unit) { return unit >= 0xDC00 && unit < 0xE000; };
    int point = read_unit();
    if (point < 0 || is_low_surrogate(point)) return false;
    if (point >= 0xD800 && point < 0xDC00) {
      const int low = read_unit();
      if (!is_low_surrogate(low)) return false;
      point = 0x10000 + (point - 0xD800) * 0x400 + (low - 0xDC00);
    }
    static constexpr int kLeads[] = {0, 0xC0, 0xE0, 0xF0};
    int more = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
    out.add(static_cast<char>(kLeads[more] | point >> (6 * more)));
    while (more-- > 0) out.add(static_cast<char>(0x80 | (point >> (6 * more) & 0x3F)));
    return true;
  }

  lua_State* vm_;
  Sandbox& sandbox_;
  const char* text_;
  const char* at_;
  const char* token_start_ = nullptr;
  std::string_view token_;
};

int json_encode(lua_State* vm) {
  luaL_argcheck(vm, lua_gettop(vm) == 1, 1, "expected 1 argument");
  Buffer out(vm);
  JsonEncoder(vm, out).add_value(1, 0);
  push(vm, out.text());
  return 1;
}

int json_decode(lua_State* vm) {
  luaL_argcheck(vm, lua_gettop(vm) == 1, 1, "expected 1 argument");
  const std::string_view text = check_text(vm, 1);
  if (text.size() >= 2 && (text[0] == '\0' || text[1] == '\0'))
    fail(vm, "JSON parser does not support UTF-16 or UTF-32");
  JsonDecoder(vm, lua_tostring(vm, 1)).push_document();
  return 1;
}

// These functions change a setting if their argument is given, and push the setting.
template <int JsonSettings::* kSetting, int kLeast = 1, int kMost = INT32_MAX, int kArgument = 1>
int json_number(lua_State* vm) {
  int& setting = settings_of(vm).*kSetting;
  const int64_t wanted = luaL_optinteger(vm, kArgument, setting);
  luaL_argcheck(vm, wanted >= kLeast && wanted <= kMost, kArgument,
                fmt::format("expected integer between {} and {}", kLeast, kMost).c_str());
  setting = static_cast<int>(wanted);
  lua_pushinteger(vm, setting);
  return 1;
}

template <int JsonSettings::* kSetting, bool kAllowsNull = false>
int json_switch(lua_State* vm) {
  static constexpr const char* kNames[] = {"off", "on", kAllowsNull ? "null" : nullptr, nullptr};
  int& setting = settings_of(vm).*kSetting;
  setting = lua_isboolean(vm, 1) ? lua_toboolean(vm, 1) : luaL_checkoption(vm, 1, kNames[setting], kNames);
  setting == 2 ? push(vm, "null") : lua_pushboolean(vm, setting);
  return 1;
}

int json_sparse_array(lua_State* vm) {
  lua_settop(vm, 3);
  json_switch<&JsonSettings::sparse_to_object>(vm);
  json_number<&JsonSettings::sparse_ratio, 0, INT32_MAX, 2>(vm);
  json_number<&JsonSettings::sparse_safe, 0, INT32_MAX, 3>(vm);
  return 3;
}

int json_new(lua_State* vm);

// Replaces the settings on top of the stack by a module that uses them. Nil stands for those of the running script.
void make_module(lua_State* vm) {
  constexpr luaL_Reg kFunctions[] = {
      {"decode", json_decode},
      {"decode_invalid_numbers", json_switch<&JsonSettings::decode_invalid_numbers>},
      {"decode_max_depth", json_number<&JsonSettings::decode_depth>},
      {"encode", json_encode},
      {"encode_invalid_numbers", json_switch<&JsonSettings::encode_invalid_numbers, true>},
      {"encode_keep_buffer", json_switch<&JsonSettings::keep_buffer>},
      {"encode_max_depth", json_number<&JsonSettings::encode_depth>},
      {"encode_number_precision", json_number<&JsonSettings::precision, 1, 14>},
      {"encode_sparse_array", json_sparse_array},
      {"new", json_new}};
  lua_newtable(vm);
  for (const luaL_Reg& each : kFunctions) {
    lua_pushvalue(vm, -2);
    lua_pushcclosure(vm, each.func, 1);
    lua_setfield(vm, -2, each.name);
  }
  lua_pushlightuserdata(vm, nullptr);
  lua_setfield(vm, -2, "null");
  lua_replace(vm, -2);
}

int json_new(lua_State* vm) {
  new (lua_newuserdata(vm, sizeof(JsonSettings))) JsonSettings();
  make_module(vm);
  return 1;
}

}  // namespace

void open_cjson(lua_State* vm) {
  lua_pushnil(vm);
  make_module(vm);
}

}  // namespace flux::lua
