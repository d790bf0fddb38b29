flux_library(gateway
  SOURCES
    caller.cc cluster_info.cc coalescer.cc form_routes.cc group_breakers.cc rate_limit.cc read_cache.cc routes.cc stats.cc
    worker.cc
  DEPS upstream discovery server_http client ctrl net api env base
  USES absl::flat_hash_map Boost::json)
target_compile_definitions(flux_gateway PRIVATE FLUX_VERSION="${PROJECT_VERSION}")

flux_test(gateway
  SOURCES decorators_test.cc rate_limit_test.cc
  DEPS gateway env_testing)

flux_fuzz(form form_fuzz.cc DEPS gateway env_testing)
