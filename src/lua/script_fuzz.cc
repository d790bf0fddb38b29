// Any bytes as a script, as a library of functions, and as input of the built-in libraries: each run ends, and the
// interpreter still works afterwards.
#include "lua/script_calls.h"
#include "lua/testing/fake_host.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace flux::lua;
  static Interpreter interpreter;
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  find_calls(input);
  find_selections(input);
  constexpr std::string_view kUseLibraries = R"(
    local input = redis.call('get')
    local head, tail = input:match('([^\n]*)\n?(.*)')
    pcall(string.gsub, tail, head, tail)
    pcall(function() struct.pack(head, struct.unpack(head, tail)) end)
    local _, json = pcall(cjson.decode, input)
    local _, packed = pcall(cmsgpack.unpack, input)
    return {json, packed, cmsgpack.pack(json), cjson.encode(packed)})";
  for (const std::string_view text : {input, kUseLibraries}) {
    FakeHost host;
    host.questions = static_cast<int64_t>(size % 200);
    host.answer = fmt::format("${}\r\n{}\r\n", size, input);
    host.run(interpreter, text, size % 2 == 0 ? 2 : 3);
  }
  for (const std::string& code : {std::string(input), "#!lua name=fuzz\n" + std::string(input)}) {
    const auto functions =
        interpreter.load_library(code, [questions = size % 200]() mutable { return questions-- == 0; });
    if (!functions.ok()) continue;
    FakeHost host;
    host.questions = 400;
    host.call_function(interpreter, code, functions->back().name);
  }
  FLUX_CHECK(FakeHost().run(interpreter, "return redis.call('echo', cjson.encode(KEYS):upper())") ==
             "$7\r\n[\"KEY\"]\r\n");
  return 0;
}
