// The libraries that reach the host: `redis`, which is also `server`, and `os`.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/shortest_digits.h"
#include "lua/interpreter.h"
#include "lua/libraries.h"
#include "lua/replies.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

constexpr int kLogNotice = 2;
constexpr int kLogWarning = 3;
constexpr int kLogLinesMax = 16;  // of one run
constexpr size_t kLogLineBytesMax = 1_KiB;

int return_error(lua_State* vm, std::string_view message) {
  push(vm, fmt::format("ERR {}", message));
  wrap_in_table(vm, "err");
  return 1;
}

int raise_error(lua_State* vm, std::string_view message) {
  return_error(vm, message);
  return lua_error(vm);
}

// The words point into the arguments on the stack.
Result<std::vector<std::string_view>> command_words(lua_State* vm) {
  const int count = lua_gettop(vm);
  if (count == 0) return invalid_argument("Please specify at least one argument for this redis lib call");
  std::vector<std::string_view> words;
  words.reserve(static_cast<size_t>(count));
  size_t bytes = 0;
  for (int i = 1; i <= count; ++i) {
    if (lua_isstring(vm, i) == 0)
      return invalid_argument("Lua redis lib command arguments must be strings or integers");
    if (lua_type(vm, i) == LUA_TNUMBER) {
      push(vm, shortest_digits(lua_tonumber(vm, i)));  // Lua's own conversion keeps only 14 digits
      lua_replace(vm, i);
    }
    bytes += words.emplace_back(to_text(vm, i)).size();
  }
  // One long string may be given thousands of times.
  if (bytes > kMemoryBytesMax + meter_of(vm).given()) meter_of(vm).end_as_too_large();
  return words;
}

template <bool kRaises>
int redis_call(lua_State* vm) {
  const auto words = command_words(vm);
  if (!words.ok()) return (kRaises ? raise_error : return_error)(vm, words.status().message());
  Sandbox& sandbox = sandbox_of(vm);
  std::string reply;
  sandbox.run.host->call(*words, sandbox.run.protocol, reply);
  sandbox.note_given(reply.size());
  sandbox.ask_host();
  lua_settop(vm, 0);
  std::string_view rest = reply;
  push_reply(vm, rest);
  return kRaises && reply.starts_with('-') ? lua_error(vm) : 1;
}

int redis_acl_check_cmd(lua_State* vm) {
  const auto words = command_words(vm);
  if (!words.ok()) return raise_error(vm, words.status().message());
  const Result<bool> may = sandbox_of(vm).run.host->may_call(*words);
  meter_of(vm).ask_host();
  if (!may.ok()) return raise_error(vm, "Invalid command passed to redis.acl_check_cmd()");
  lua_pushboolean(vm, *may);
  return 1;
}

bool has_one_string(lua_State* vm) { return lua_gettop(vm) == 1 && lua_type(vm, 1) == LUA_TSTRING; }

int redis_status_reply(lua_State* vm) {
  if (!has_one_string(vm)) return return_error(vm, "wrong number or type of arguments");
  wrap_in_table(vm, "ok");
  return 1;
}

// The first of several words is the error code.
int redis_error_reply(lua_State* vm) {
  if (!has_one_string(vm)) return return_error(vm, "wrong number or type of arguments");
  std::string_view text = lua_tostring(vm, 1);
  if (text.starts_with('-')) text.remove_prefix(1);
  text = text.substr(0, text.find_last_not_of("\r\n") + 1);
  if (text.find(' ') == std::string_view::npos) return return_error(vm, text);
  push(vm, text);
  wrap_in_table(vm, "err");
  return 1;
}

int redis_sha1hex(lua_State* vm) {
  if (lua_gettop(vm) != 1) return raise_error(vm, "wrong number of arguments");
  const std::string_view text = to_text(vm, 1);
  meter_of(vm).spend(100 + text.size());
  push(vm, sha1_hex(text));
  return 1;
}

int redis_setresp(lua_State* vm) {
  if (lua_gettop(vm) != 1) return raise_error(vm, "redis.setresp() requires one argument.");
  const int64_t protocol = lua_tointeger(vm, 1);
  if (protocol != 2 && protocol != 3) return raise_error(vm, "RESP version must be 2 or 3.");
  sandbox_of(vm).run.protocol = static_cast<int>(protocol);
  return 0;
}

int redis_log(lua_State* vm) {
  if (lua_gettop(vm) < 2) return raise_error(vm, "redis.log() requires two arguments or more.");
  if (lua_isnumber(vm, 1) == 0) return raise_error(vm, "First argument must be a number (log level).");
  const int64_t level = lua_tointeger(vm, 1);
  if (level < 0 || level > kLogWarning) return raise_error(vm, "Invalid debug level.");
  int& lines = sandbox_of(vm).run.log_lines;
  const Host* const host = sandbox_of(vm).run.host;
  if (level < kLogNotice || lines == kLogLinesMax || (host != nullptr && !host->may_log())) return 0;
  ++lines;
  std::string line;
  for (int i = 2; i <= lua_gettop(vm) && line.size() < kLogLineBytesMax; ++i) {
    if (i > 2) line += ' ';
    line += to_text(vm, i).substr(0, kLogLineBytesMax - line.size());
  }
  // A script must not forge lines of the log.
  std::ranges::replace_if(line, [](char c) { return static_cast<uint8_t>(c) < ' '; }, ' ');
  log::write_quote(level == kLogWarning ? log::Level::kWarn : log::Level::kInfo, "a script says: ", line);
  return 0;
}

int redis_replicate_commands(lua_State* vm) {
  lua_pushboolean(vm, 1);
  return 1;
}

// The flags have no effect: all replicas get all writes.
int redis_set_repl(lua_State* vm) {
  if (lua_gettop(vm) != 1) return raise_error(vm, "redis.set_repl() requires two arguments.");
  if (const int64_t flags = lua_tointeger(vm, 1); flags >= 0 && flags <= 3) return 0;
  return raise_error(vm, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
}

// These two functions behave as in Redis without its debugger.
int redis_debug(lua_State*) { return 0; }
int redis_breakpoint(lua_State* vm) {
  lua_pushboolean(vm, 0);
  return 1;
}

int os_clock(lua_State* vm) {
  lua_pushnumber(vm, sandbox_of(vm).run.host->seconds());
  return 1;
}

}  // namespace

void open_os(lua_State* vm) {
  lua_newtable(vm);
  define(vm, {{"clock", os_clock}});
}

void open_redis(lua_State* vm) {
  lua_newtable(vm);
  define(vm, {{"acl_check_cmd", redis_acl_check_cmd},
              {"breakpoint", redis_breakpoint},
              {"call", redis_call<true>},
              {"debug", redis_debug},
              {"error_reply", redis_error_reply},
              {"log", redis_log},
              {"pcall", redis_call<false>},
              {"replicate_commands", redis_replicate_commands},
              {"set_repl", redis_set_repl},
              {"setresp", redis_setresp},
              {"sha1hex", redis_sha1hex},
              {"status_reply", redis_status_reply}});
  static constexpr std::pair<const char*, int> kConstants[] = {{"LOG_DEBUG", 0},
                                                               {"LOG_VERBOSE", 1},
                                                               {"LOG_NOTICE", kLogNotice},
                                                               {"LOG_WARNING", kLogWarning},
                                                               {"REPL_NONE", 0},
                                                               {"REPL_AOF", 1},
                                                               {"REPL_SLAVE", 2},
                                                               {"REPL_REPLICA", 2},
                                                               {"REPL_ALL", 3},
                                                               {"REDIS_VERSION_NUM", 0x070400}};
  for (const auto& [name, value] : kConstants) {
    lua_pushinteger(vm, value);
    lua_setfield(vm, -2, name);
  }
  push(vm, "7.4.0");
  lua_setfield(vm, -2, "REDIS_VERSION");
}

}  // namespace flux::lua
