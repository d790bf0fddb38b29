#include "lua/interpreter.h"

#include <fmt/format.h>

#include <list>
#include <unordered_map>
#include <utility>

#include "lua/libraries.h"
#include "lua/replies.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

constexpr size_t kCachedScriptsMax = 1024;
constexpr size_t kCachedTextBytesMax = 2_MiB;
// If the memory has grown by this much since the last full collection between two runs, the next one follows.
constexpr size_t kGarbageBytesMax = 8_MiB;

int refuse_unknown_global(lua_State* vm) {
  fail(vm, fmt::format("Script attempted to access nonexistent global variable '{}'", to_text(vm, 2)));
}

// The error handler of scripts. Returns the text of the error reply. Its upvalue points to the script's digest.
int describe_error(lua_State* vm) {
  std::string text = "ERR ";
  if (lua_istable(vm, 1)) {
    text = push_field(vm, 1, "err") == LUA_TSTRING ? lua_tostring(vm, -1) : "ERR unknown error";
  } else if (lua_isboolean(vm, 1)) {
    text += lua_toboolean(vm, 1) != 0 ? "true" : "false";
  } else {
    text += lua_isstring(vm, 1) != 0 ? lua_tostring(vm, 1) : luaL_typename(vm, 1);
  }
  const auto* sha = static_cast<const std::string_view*>(lua_touserdata(vm, lua_upvalueindex(1)));
  lua_Debug frame{};
  for (int level = 1; level <= LUAI_MAXCCALLS && lua_getstack(vm, level, &frame) != 0; ++level) {
    lua_getinfo(vm, "Sl", &frame);
    if (frame.currentline < 0) continue;
    text += fmt::format(" script: {}, on {}:{}.", *sha, frame.source, frame.currentline);
    break;
  }
  push(vm, text);
  return 1;
}

}  // namespace

class Interpreter::State {
 public:
  State() : vm_(lua_newstate(allocate, static_cast<Meter*>(&sandbox_))) {
    lua_atpanic(vm_, [](lua_State*) -> int { throw Panic(); });
    FLUX_CHECK(protect([&] { open_libraries(); }));
  }
  ~State() { lua_close(vm_); }

  Status check(std::string_view text, std::function<bool()> must_stop) {
    Status status;
    const End end = metered(std::move(must_stop), [&] { status = push_script(sha1_hex(text), text); });
    return end != End::kTooLarge
               ? status
               : Status(ErrorCode::kTooLarge, "Error compiling script (new function): not enough memory");
  }

  End run(const Invocation& invocation, Host& host, std::string& reply) {
    const size_t size_before = reply.size();
    sandbox_.run = {.host = &host, .seeded_random = host.random_seed()};
    const End end = metered([&host] { return host.must_stop(); },
                            [&] {
                              push_result(invocation);
                              append_reply(vm_, invocation.protocol, reply);
                            });
    if (end != End::kReplied) reply.resize(size_before);
    return end;
  }

 private:
  struct Script {
    std::string sha;
    int function;  // in the registry
    size_t text_bytes;
  };

  static void* allocate(void* meter, void* block, size_t old_size, size_t new_size) {
    return static_cast<Meter*>(meter)->reallocate(block, old_size, new_size);
  }

  // Returns false if `body` raised a Lua error.
  template <typename Body>
  bool protect(Body body) {
    const auto call = [](lua_State* vm) {
      (*static_cast<Body*>(lua_touserdata(vm, 1)))();
      return 0;
    };
    const int status = lua_cpcall(vm_, call, &body);
    lua_settop(vm_, 0);
    return status == 0;
  }

  template <typename Body>
  End metered(std::function<bool()> must_stop, Body body) {
    sandbox_.start(vm_, std::move(must_stop));
    const bool is_complete = protect(body);
    const End end = sandbox_.finish();
    clean_up();
    return end == End::kReplied && !is_complete ? End::kTooLarge : end;
  }

  void push_registered(int reference) { lua_rawgeti(vm_, LUA_REGISTRYINDEX, reference); }

  void open_libraries() {
    static constexpr std::pair<const char*, void (*)(lua_State*)> kLibraries[] = {
        {"bit", open_bit},    {"cjson", open_cjson}, {"cmsgpack", open_cmsgpack}, {"coroutine", open_coroutine},
        {"math", open_math},  {"redis", open_redis}, {"string", open_string},     {"struct", open_struct},
        {"table", open_table}};
    open_base(vm_);
    const int globals = lua_gettop(vm_);
    for (const auto& [name, open] : kLibraries) {
      open(vm_);
      freeze(vm_);
      lua_setfield(vm_, globals, name);
      lua_settop(vm_, globals);
    }
    // A script that asks for the metatable of strings gets a read-only copy.
    push(vm_, "");
    lua_getmetatable(vm_, -1);
    lua_getfield(vm_, globals, "string");
    wrap_in_table(vm_, "__index");
    freeze(vm_);
    lua_setfield(vm_, -2, "__metatable");
    lua_settop(vm_, globals);

    lua_pushcfunction(vm_, refuse_unknown_global);
    wrap_in_table(vm_, "__index");
    lua_setmetatable(vm_, globals);
    lua_pushvalue(vm_, globals);
    freeze(vm_);
    lua_pushvalue(vm_, -1);
    lua_setfield(vm_, globals, "_G");
    environment_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    globals_ = luaL_ref(vm_, LUA_REGISTRYINDEX);

    lua_pushlightuserdata(vm_, &running_sha_);
    lua_pushcclosure(vm_, describe_error, 1);
    error_handler_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    clean_up();
  }

  // Pushes the compiled script, and makes it the first of the cache.
  Status push_script(std::string_view sha, std::string_view text) {
    if (const auto found = by_sha_.find(sha); found != by_sha_.end()) {
      scripts_.splice(scripts_.begin(), scripts_, found->second);
    } else {
      if (sha1_hex(text) != sha) return invalid_argument("The text of the script does not have this SHA1 digest");
      FLUX_TRY(const Shebang shebang, read_shebang(text));
      if (!compile(vm_, text.substr(shebang.is_present ? text.find('\n') : 0), "@user_script")) {
        return invalid_argument(fmt::format("Error compiling script (new function): {}", to_text(vm_, -1)));
      }
      const int function = luaL_ref(vm_, LUA_REGISTRYINDEX);
      scripts_.push_front({std::string(sha), function, text.size()});
      by_sha_.emplace(scripts_.front().sha, scripts_.begin());
      text_bytes_ += text.size();
    }
    push_registered(scripts_.front().function);
    return {};
  }

  void set_words(const char* name, Words words) {
    push_registered(globals_);
    lua_createtable(vm_, static_cast<int>(words.size()), 0);
    for (int index = 0; const std::string_view word : words) {
      sandbox_.spend_bytes(word.size());
      push(vm_, word);
      lua_rawseti(vm_, -2, ++index);
    }
    lua_setfield(vm_, -2, name);
    lua_pop(vm_, 1);
  }

  // Runs the script, and pushes its result or its error.
  void push_result(const Invocation& invocation) {
    running_sha_ = invocation.sha;
    push_registered(error_handler_);
    if (const Status status = push_script(invocation.sha, invocation.text); !status.ok()) {
      push(vm_, "ERR " + status.message());
      return wrap_in_table(vm_, "err");
    }
    set_words("KEYS", invocation.keys);
    set_words("ARGV", invocation.arguments);
    const int status = lua_pcall(vm_, 0, 1, -2);
    sandbox_.check();
    if (status == 0) return;
    if (status != LUA_ERRRUN)
      push(vm_, fmt::format("ERR Error running script {}, {}", invocation.sha, to_text(vm_, -1)));
    wrap_in_table(vm_, "err");
  }

  // Drops everything that the last script can have changed. No limit holds here, so nothing raises an error.
  void clean_up() {
    push_registered(globals_);
    for (const char* name : {"KEYS", "ARGV"}) {
      lua_pushboolean(vm_, 0);
      lua_setfield(vm_, -2, name);
    }
    // With setfenv, a script can replace the environments of the thread and of its own function.
    push_registered(environment_);
    lua_replace(vm_, LUA_GLOBALSINDEX);
    if (!scripts_.empty()) {
      push_registered(scripts_.front().function);
      push_registered(environment_);
      lua_setfenv(vm_, -2);
    }
    lua_settop(vm_, 0);

    while (scripts_.size() > kCachedScriptsMax || (scripts_.size() > 1 && text_bytes_ > kCachedTextBytesMax)) {
      luaL_unref(vm_, LUA_REGISTRYINDEX, scripts_.back().function);
      text_bytes_ -= scripts_.back().text_bytes;
      by_sha_.erase(scripts_.back().sha);
      scripts_.pop_back();
    }
    if (sandbox_.used() > used_after_collection_ + kGarbageBytesMax) {
      lua_gc(vm_, LUA_GCCOLLECT, 0);
      used_after_collection_ = sandbox_.used();
    }
  }

  Sandbox sandbox_;
  lua_State* vm_;
  // References into the registry.
  int globals_ = LUA_NOREF;
  int environment_ = LUA_NOREF;  // the read-only proxy of the globals
  int error_handler_ = LUA_NOREF;
  std::string_view running_sha_;

  std::list<Script> scripts_;  // the most recently used first
  std::unordered_map<std::string_view, std::list<Script>::iterator> by_sha_;
  size_t text_bytes_ = 0;
  size_t used_after_collection_ = 0;
};

Interpreter::Interpreter() : state_(std::make_unique<State>()) {}
Interpreter::~Interpreter() = default;

Status Interpreter::check(std::string_view text, std::function<bool()> must_stop) {
  return state_->check(text, std::move(must_stop));
}

End Interpreter::run(const Invocation& invocation, Host& host, std::string& reply) {
  return state_->run(invocation, host, reply);
}

}  // namespace flux::lua
