flux_library(upstream
  SOURCES editions.cc exchange.cc http_mapping.cc invoker.cc reflection.cc schema.cc upstream.cc wire_check.cc
  DEPS discovery server_http client rpc api env base
  USES proto_fluxkv proto_grpc absl::strings Boost::json)

flux_test(upstream
  SOURCES upstream_test.cc
  DEPS upstream env_testing)

flux_fuzz(upstream upstream_fuzz.cc DEPS upstream env_testing)
