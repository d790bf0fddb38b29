flux_library(lua
  SOURCES bytecode.cc interpreter.cc kept_functions.cc lib_base.cc lib_cjson.cc lib_cmsgpack.cc lib_numbers.cc
          lib_redis.cc lib_register.cc lib_string.cc lib_struct.cc lib_table.cc meter.cc pattern.cc replies.cc sandbox.cc
          script_calls.cc script_text.cc
  DEPS base
  USES FluxKV::lua OpenSSL::Crypto)

flux_test(lua
  SOURCES interpreter_test.cc script_calls_test.cc
  DEPS lua)

flux_fuzz(lua_script script_fuzz.cc DEPS lua)
flux_bench(lua SOURCES interpreter_bench.cc DEPS lua)
