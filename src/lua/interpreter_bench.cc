#include <benchmark/benchmark.h>

#include "lua/testing/fake_host.h"

namespace flux::lua {
namespace {

void run_cached_limiter(benchmark::State& state) {
  constexpr std::string_view kText =
      "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], ARGV[1]) end return n";
  const std::string sha = sha1_hex(kText);
  const std::string_view words[] = {"key", "60"};
  Interpreter interpreter;
  FakeHost host;
  host.answer = ":1\r\n";
  for ([[maybe_unused]] auto each : state) {
    std::string reply;
    interpreter.run({sha, kText, {words, 1}, {words + 1, 1}}, host, reply);
  }
}
BENCHMARK(run_cached_limiter);

}  // namespace
}  // namespace flux::lua
