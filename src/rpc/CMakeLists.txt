flux_library(rpc
  SOURCES channel.cc connection.cc framing.cc server.cc
  DEPS env base
  USES absl::flat_hash_map absl::strings Boost::headers PkgConfig::NGHTTP2 ZLIB::ZLIB)

if(FLUX_TESTS)
  add_executable(interop_server testing/interop_server.cc)
  target_link_libraries(interop_server PRIVATE flux_rpc flux_env_posix proto_testing)
endif()

flux_test(rpc
  SOURCES rpc_test.cc channel_test.cc
  DEPS rpc env_testing)

flux_fuzz(rpc rpc_fuzz.cc DEPS rpc env_testing)
