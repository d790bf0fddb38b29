// A host for tests, which stops a script after a number of questions.
#pragma once

#include <fmt/format.h>

#include "lua/interpreter.h"

namespace flux::lua {

// A command is answered with `answer`, or with its last word if `answer` is empty. Only "get" is allowed by the ACL.
struct FakeHost final : Host {
  void call(Words command, int, std::string& reply) override {
    reply += answer.empty() ? fmt::format("${}\r\n{}\r\n", command.back().size(), command.back()) : answer;
  }
  Result<bool> may_call(Words command) override { return command[0] == "get"; }
  bool must_stop() override { return --questions < 0; }

  // Returns the reply, "stopped" or "too large".
  std::string run(Interpreter& interpreter, std::string_view text, int protocol = 2, std::string_view function = {}) {
    const std::string_view words[] = {"key", "argument"};
    std::string reply;
    const End end =
        interpreter.run({sha1_hex(text), text, {words, 1}, {words + 1, 1}, protocol, function}, *this, reply);
    FLUX_CHECK(reply.empty() == (end != End::kReplied));
    return end == End::kReplied ? reply : end == End::kStopped ? "stopped" : "too large";
  }

  std::string call_function(Interpreter& interpreter, std::string_view library, std::string_view function) {
    return run(interpreter, library, 2, function);
  }

  int64_t questions = INT64_MAX;
  std::string answer;
};

}  // namespace flux::lua
