#include "lua/interpreter.h"

#include <fmt/format.h>

#include <list>
#include <unordered_map>
#include <utility>

#include "lua/bytecode.h"
#include "lua/kept_functions.h"
#include "lua/lib_register.h"
#include "lua/libraries.h"
#include "lua/replies.h"
#include "lua/sandbox.h"

namespace flux::lua {
namespace {

constexpr size_t kCachedScriptsMax = 1024;
constexpr size_t kCachedTextBytesMax = 2_MiB;
// If the memory has grown by this much since the last full collection between two runs, the next one follows.
constexpr size_t kGarbageBytesMax = 8_MiB;
constexpr size_t kLoadErrorBytesMax = 1_KiB;
constexpr size_t kFirstTopLevelQuestions = 3'000;  // some tens of milliseconds

int refuse_unknown_global(lua_State* vm) {
  fail(vm, fmt::format("Script attempted to access nonexistent global variable '{}'", to_text(vm, 2)));
}

// The error handler of scripts. Returns the text of the error reply. Its upvalue points to the script's digest,
// or to the function's name.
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

// With what each word takes in a request.
size_t bytes_of(Words words) {
  size_t bytes = 8 * words.size();
  for (const std::string_view word : words) bytes += word.size();
  return bytes;
}

}  // namespace

class Interpreter::State {
 public:
  explicit State(std::shared_ptr<CompiledTexts> shared)
      : shared_(std::move(shared)), vm_(lua_newstate(allocate, static_cast<Meter*>(&sandbox_))) {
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

  Result<std::vector<Function>> load_library(std::string_view code, std::function<bool()> must_stop) {
    sandbox_.run = {};
    Registration registration;
    Status status;
    const End end = metered(std::move(must_stop), [&] { status = run_top_level(sha1_hex(code), code, registration); });
    if (end == End::kStopped)
      return Status(ErrorCode::kTimeout, "Error registering functions: ERR FUNCTION LOAD timeout");
    if (end == End::kTooLarge)
      return Status(ErrorCode::kTooLarge, "Error registering functions: ERR not enough memory");
    FLUX_RETURN_IF_ERROR(status);
    if (registration.functions.empty()) return invalid_argument("No functions registered");
    return std::move(registration.functions);
  }

  End run(const Invocation& invocation, Host& host, std::string& reply) {
    const size_t size_before = reply.size();
    sandbox_.run = {.host = &host, .seeded_random = host.random_seed()};
    const End end = metered([this, &host] { return !is_loading_ && host.must_stop(); },
                            [&] {
                              sandbox_.note_given(bytes_of(invocation.keys) + bytes_of(invocation.arguments));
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
    bool is_library;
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
        {"bit", open_bit},       {"cjson", open_cjson}, {"cmsgpack", open_cmsgpack}, {"coroutine", open_coroutine},
        {"math", open_math},     {"os", open_os},       {"redis", open_redis},       {"string", open_string},
        {"struct", open_struct}, {"table", open_table}};
    open_base(vm_);
    const int globals = lua_gettop(vm_);
    for (const auto& [name, open] : kLibraries) {
      open(vm_);
      freeze(vm_);
      lua_setfield(vm_, globals, name);
      lua_settop(vm_, globals);
    }
    add_valkeys_name();
    // A script that asks for the metatable of strings gets a read-only copy.
    push(vm_, "");
    lua_getmetatable(vm_, -1);
    lua_getfield(vm_, globals, "string");
    wrap_in_table(vm_, "__index");
    freeze(vm_);
    lua_setfield(vm_, -2, "__metatable");
    lua_settop(vm_, globals);

    refuse_unknown_fields();
    lua_pushvalue(vm_, globals);
    freeze(vm_);
    lua_pushvalue(vm_, -1);
    lua_setfield(vm_, globals, "_G");
    environment_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    globals_ = luaL_ref(vm_, LUA_REGISTRYINDEX);

    lua_pushlightuserdata(vm_, &running_name_);
    lua_pushcclosure(vm_, describe_error, 1);
    error_handler_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    open_library_environment();
    clean_up();
  }

  // For the globals on top of the stack.
  void add_valkeys_name() {
    lua_getfield(vm_, -1, "redis");
    lua_setfield(vm_, -2, "server");
  }

  // For the table on top of the stack.
  void refuse_unknown_fields() {
    lua_pushcfunction(vm_, refuse_unknown_global);
    wrap_in_table(vm_, "__index");
    lua_setmetatable(vm_, -2);
  }

  // A function keeps the environment of the top level that made it. So that is an empty table, whose metatable leads
  // first to the globals of the top level, and then to those of scripts.
  void open_library_environment() {
    open_registration(vm_);
    refuse_unknown_fields();
    freeze(vm_);
    wrap_in_table(vm_, "redis");
    add_valkeys_name();
    refuse_unknown_fields();
    top_level_globals_ = luaL_ref(vm_, LUA_REGISTRYINDEX);

    lua_newtable(vm_);
    lua_newtable(vm_);
    lua_pushvalue(vm_, -1);
    library_metatable_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    lua_setmetatable(vm_, -2);
    freeze(vm_);
    library_environment_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
    lua_pushboolean(vm_, 0);
    callback_ = luaL_ref(vm_, LUA_REGISTRYINDEX);
  }

  void show_to_libraries(int globals) {
    push_registered(library_metatable_);
    push_registered(globals);
    lua_setfield(vm_, -2, "__index");
    lua_pop(vm_, 1);
  }

  Status compile_script(std::string_view text) {
    FLUX_TRY(const Shebang shebang, read_shebang(text));
    if (compile(vm_, text.substr(shebang.is_present ? text.find('\n') : 0), "@user_script")) return {};
    return invalid_argument(fmt::format("Error compiling script (new function): {}", to_text(vm_, -1)));
  }

  Status compile_library(std::string_view code) {
    FLUX_RETURN_IF_ERROR(read_library_name(code).status());
    if (compile(vm_, code.substr(code.find('\n')), "@user_function")) return {};
    return invalid_argument(
        fmt::format("Error compiling function: {}", to_text(vm_, -1).substr(0, kLoadErrorBytesMax)));
  }

  // Pushes the function, if there is bytecode. Loading is not stopped halfway: it would never reach the cache.
  bool load_shared(std::string_view sha, bool is_library) {
    const auto compiled = shared_->find(sha, is_library);
    if (compiled == nullptr) return false;
    sandbox_.ask_host();
    is_loading_ = true;
    lua_gc(vm_, LUA_GCSTOP, 0);
    const int status = luaL_loadbuffer(vm_, compiled->bytecode.data(), compiled->bytecode.size(), "");
    lua_gc(vm_, LUA_GCRESTART, 0);
    is_loading_ = false;
    sandbox_.check();
    if (status != 0) lua_pop(vm_, 1);
    return status == 0;
  }

  // Pushes the compiled script or library, and makes it the first of the cache.
  Status push_script(std::string_view sha, std::string_view text, bool is_library = false) {
    const bool is_shared = shared_ != nullptr && text.size() >= CompiledTexts::kTextBytesMin;
    if (const auto found = by_sha_.find(sha); found != by_sha_.end()) {
      if (found->second->is_library != is_library) return invalid_argument("A library is no script, nor the reverse");
      scripts_.splice(scripts_.begin(), scripts_, found->second);
    } else {
      if (!is_shared || !load_shared(sha, is_library)) {
        if (sha1_hex(text) != sha) return invalid_argument("The text of the script does not have this SHA1 digest");
        FLUX_RETURN_IF_ERROR(is_library ? compile_library(text) : compile_script(text));
        if (is_shared) shared_->add({std::string(sha), is_library, dump_function(vm_)});
      }
      const int function = luaL_ref(vm_, LUA_REGISTRYINDEX);
      scripts_.push_front({std::string(sha), function, text.size(), is_library});
      by_sha_.emplace(scripts_.front().sha, scripts_.begin());
      text_bytes_ += text.size();
    }
    push_registered(scripts_.front().function);
    if (is_shared && shared_->is_missed(sha)) shared_->add({std::string(sha), is_library, dump_function(vm_)});
    return {};
  }

  Status run_top_level(std::string_view sha, std::string_view code, Registration& registration) {
    FLUX_RETURN_IF_ERROR(push_script(sha, code, true));
    push_registered(library_environment_);
    lua_setfenv(vm_, -2);
    show_to_libraries(top_level_globals_);
    sandbox_.run.registration = &registration;
    const int status = lua_pcall(vm_, 0, 0, 0);
    sandbox_.run.registration = nullptr;
    sandbox_.check();
    if (status == 0) return {};
    const bool has_code = lua_istable(vm_, -1);
    if (has_code) push_field(vm_, lua_gettop(vm_), "err");
    return invalid_argument(fmt::format("Error registering functions: {}{}", has_code ? "" : "ERR ",
                                        to_text(vm_, -1).substr(0, kLoadErrorBytesMax)));
  }

  void push_words(Words words) {
    lua_createtable(vm_, static_cast<int>(words.size()), 0);
    for (int index = 0; const std::string_view word : words) {
      sandbox_.spend_bytes(word.size());
      push(vm_, word);
      lua_rawseti(vm_, -2, ++index);
    }
  }

  // Sets a global of scripts; null removes it.
  void set_words(const char* name, const Words* words) {
    push_registered(globals_);
    words != nullptr ? push_words(*words) : lua_pushnil(vm_);
    lua_setfield(vm_, -2, name);
    lua_pop(vm_, 1);
  }

  Status push_new_callback(const Invocation& invocation) {
    // A host that gives each call a moment would otherwise stop a long top level each time, and nothing be kept.
    if (kept_.is_first_try(invocation.sha, invocation.function)) sandbox_.spare_questions(kFirstTopLevelQuestions);
    const uint64_t allocated_before = sandbox_.allocated();
    Registration registration{.wanted = invocation.function, .callback_slot = callback_};
    FLUX_RETURN_IF_ERROR(run_top_level(invocation.sha, invocation.text, registration));
    push_registered(callback_);
    if (!lua_isfunction(vm_, -1)) return invalid_argument("Function not found");
    kept_.offer(vm_, invocation.sha, invocation.function, sandbox_.allocated() - allocated_before);
    sandbox_.spare_questions(0);
    return {};
  }

  // Pushes the callback of a function, and its two arguments.
  Status push_function(const Invocation& invocation) {
    if (!kept_.push(vm_, invocation.sha, invocation.function)) FLUX_RETURN_IF_ERROR(push_new_callback(invocation));
    show_to_libraries(globals_);
    push_words(invocation.keys);
    push_words(invocation.arguments);
    return {};
  }

  // Runs the script or function, and pushes its result or its error.
  void push_result(const Invocation& invocation) {
    const bool is_function = !invocation.function.empty();
    running_name_ = is_function ? invocation.function : invocation.sha;
    push_registered(error_handler_);
    const int handler = lua_gettop(vm_);
    const Status pushed = is_function ? push_function(invocation) : push_script(invocation.sha, invocation.text);
    if (!pushed.ok()) {
      push(vm_, "ERR " + pushed.message());
      return wrap_in_table(vm_, "err");
    }
    set_words("KEYS", is_function ? nullptr : &invocation.keys);
    set_words("ARGV", is_function ? nullptr : &invocation.arguments);
    const int status = lua_pcall(vm_, is_function ? 2 : 0, 1, handler);
    sandbox_.check();
    if (status == 0) return;
    if (status != LUA_ERRRUN)
      push(vm_, fmt::format("ERR Error running script {}, {}", running_name_, to_text(vm_, -1)));
    wrap_in_table(vm_, "err");
  }

  // Drops everything that the last script can have changed. No limit holds here, so nothing raises an error.
  void clean_up() {
    kept_.end_run(vm_);
    push_registered(globals_);
    for (const char* name : {"KEYS", "ARGV"}) {
      lua_pushboolean(vm_, 0);
      lua_setfield(vm_, -2, name);
    }
    lua_pushboolean(vm_, 0);
    lua_rawseti(vm_, LUA_REGISTRYINDEX, callback_);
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

  const std::shared_ptr<CompiledTexts> shared_;  // may be null
  bool is_loading_ = false;                      // see load_shared()
  Sandbox sandbox_;
  lua_State* vm_;
  // References into the registry.
  int globals_ = LUA_NOREF;
  int environment_ = LUA_NOREF;  // the read-only proxy of the globals
  int error_handler_ = LUA_NOREF;
  int top_level_globals_ = LUA_NOREF;
  int library_environment_ = LUA_NOREF;
  int library_metatable_ = LUA_NOREF;  // of the table behind library_environment_
  int callback_ = LUA_NOREF;           // of the function that is called; false between calls
  std::string_view running_name_;
  KeptFunctions kept_;

  std::list<Script> scripts_;  // the most recently used first
  std::unordered_map<std::string_view, std::list<Script>::iterator> by_sha_;
  size_t text_bytes_ = 0;
  size_t used_after_collection_ = 0;
};

Interpreter::Interpreter(std::shared_ptr<CompiledTexts> shared) : state_(std::make_unique<State>(std::move(shared))) {}
Interpreter::~Interpreter() = default;

Status Interpreter::check(std::string_view text, std::function<bool()> must_stop) {
  return state_->check(text, std::move(must_stop));
}

Result<std::vector<Function>> Interpreter::load_library(std::string_view code, std::function<bool()> must_stop) {
  return state_->load_library(code, std::move(must_stop));
}

End Interpreter::run(const Invocation& invocation, Host& host, std::string& reply) {
  return state_->run(invocation, host, reply);
}

}  // namespace flux::lua
