// The interface through which a script reaches the store, and the limits of a script.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace flux::lua {

using Words = std::span<const std::string_view>;

// The memory that one script may use, and its reply. Both grow with what it is given (Meter::note_given()).
inline constexpr size_t kMemoryBytesMax = 64_MiB;
inline constexpr size_t kReplyBytesMax = 20_MiB;

class Host {
 public:
  // Carries out a command and appends its reply, in version `protocol` of RESP. `command` is not empty.
  virtual void call(Words command, int protocol, std::string& reply) = 0;
  // For redis.acl_check_cmd. An error: there is no such command.
  virtual Result<bool> may_call(Words command) = 0;
  // Asked after each call(), and after about 1,000 instructions or as much other work. True ends the script, even
  // inside pcall.
  virtual bool must_stop() = 0;
  // False: redis.log() writes nothing.
  virtual bool may_log() const { return true; }
  // If set, math.random begins with it.
  virtual std::optional<uint64_t> random_seed() const { return std::nullopt; }
  // For os.clock: the seconds since any fixed time.
  virtual double seconds() const { return 0; }

 protected:
  ~Host() = default;
};

enum class End : uint8_t {
  kReplied,   // the reply may be an error of the script
  kStopped,   // by Host::must_stop(); there is no reply
  kTooLarge,  // the memory or the reply has reached its limit; there is no reply
};

}  // namespace flux::lua
