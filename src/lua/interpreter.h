// Runs the Lua 5.1 scripts and functions of Redis 7.0 in a sandbox. It knows nothing of keys: commands go to a Host,
// and replies in both directions are bytes of RESP.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "lua/compiled_texts.h"
#include "lua/function.h"
#include "lua/host.h"

namespace flux::lua {

// 40 digits in lower case.
std::string sha1_hex(std::string_view text);

// The flags in a first line such as "#!lua flags=no-writes".
struct Shebang {
  bool is_present = false;
  bool no_writes = false;
  bool allow_oom = false;
};
// The message of an error is that of Redis, without "ERR ".
Result<Shebang> read_shebang(std::string_view text);

struct Invocation {
  std::string_view sha;  // names the compiled script in the cache; it is checked against `text` before compiling
  std::string_view text;
  Words keys;
  Words arguments;
  int protocol = 2;  // of the reply
  // If set, `text` is a library, and this is the name of one of its functions, spelled as it is registered. The top
  // level of the library runs before each call, so its variables never have values from an earlier call.
  std::string_view function = {};
};

// No script sees anything that an earlier one has left. Not thread-safe.
class Interpreter {
 public:
  Interpreter() : Interpreter(nullptr) {}
  explicit Interpreter(std::shared_ptr<CompiledTexts> shared);
  ~Interpreter();

  // Checks the shebang and the syntax. The message of an error is that of Redis, without "ERR ".
  // `must_stop` is asked as a Host is. A check that it stops finds no error.
  Status check(std::string_view text, std::function<bool()> must_stop = {});
  // Runs the top level of a library, and returns its functions. Errors are as above. kTimeout: `must_stop` was true.
  Result<std::vector<Function>> load_library(std::string_view code, std::function<bool()> must_stop);
  // Appends the script's reply.
  End run(const Invocation& invocation, Host& host, std::string& reply);

 private:
  class State;
  std::unique_ptr<State> state_;
};

}  // namespace flux::lua
