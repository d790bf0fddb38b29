// Runs the Lua 5.1 scripts of Redis 7.0 in a sandbox. It knows nothing of keys: commands go to a Host, and replies in
// both directions are bytes of RESP.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace flux::lua {

using Words = std::span<const std::string_view>;

// The memory that one script may use.
inline constexpr size_t kMemoryBytesMax = 64_MiB;
inline constexpr size_t kReplyBytesMax = 20_MiB;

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

class Host {
 public:
  // Carries out a command and appends its reply, in version `protocol` of RESP. `command` is not empty.
  virtual void call(Words command, int protocol, std::string& reply) = 0;
  // For redis.acl_check_cmd. An error: there is no such command.
  virtual Result<bool> may_call(Words command) = 0;
  // Asked after each call(), and after about 1,000 instructions or as much other work. True ends the script, even
  // inside pcall.
  virtual bool must_stop() = 0;

 protected:
  ~Host() = default;
};

struct Invocation {
  std::string_view sha;  // names the compiled script in the cache; it is checked against `text` before compiling
  std::string_view text;
  Words keys;
  Words arguments;
  int protocol = 2;  // of the reply
};

enum class End : uint8_t {
  kReplied,   // the reply may be an error of the script
  kStopped,   // by Host::must_stop(); there is no reply
  kTooLarge,  // the memory or the reply has reached its limit; there is no reply
};

// No script sees anything that an earlier one has left. Not thread-safe.
class Interpreter {
 public:
  Interpreter();
  ~Interpreter();

  // Checks the shebang and the syntax. The message of an error is that of Redis, without "ERR ".
  // A script passes unchecked if `host` stops the compiler.
  Status check(std::string_view text, Host* host = nullptr);
  // Appends the script's reply.
  End run(const Invocation& invocation, Host& host, std::string& reply);

 private:
  class State;
  std::unique_ptr<State> state_;
};

}  // namespace flux::lua
