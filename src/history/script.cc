#include "history/script.h"

#include <fmt/core.h>

namespace flux::history {
namespace {

constexpr std::string_view kScriptStart =
    "local key, given = ARGV[1], ARGV[2] local value = redis.call('get', key) for i = 1, ARGV[3] do end ";

std::string_view script_end(Kind kind) {
  switch (kind) {
    case Kind::kGet:
      return "return value";
    case Kind::kAdd:
      return "value = (value or 0) + given redis.call('set', key, value) return value";
    case Kind::kLock:
      return "if value then return value end redis.call('set', key, given) return given";
    case Kind::kUnlock:
      return "return value == given and redis.call('del', key) or 0";
    case Kind::kTake:
      return "value = (value or 0) + 1 if value > given + 0 then return 0 end redis.call('set', key, value) return "
             "value";
    default:
      FLUX_CHECK(false, "there is no script for a {}", to_string(kind));
  }
}

}  // namespace

std::vector<std::string> eval_of(Kind kind, std::string_view key, std::string_view argument, Rng& rng,
                                 uint64_t slow_count) {
  return {"EVAL",
          fmt::format("{}{}", kScriptStart, script_end(kind)),
          "1",
          rng.chance(0.3) ? fmt::format("{{{}}}", key) : std::string(key),
          std::string(key),
          std::string(argument),
          std::to_string(rng.chance(0.3) ? slow_count : 0)};
}

}  // namespace flux::history
