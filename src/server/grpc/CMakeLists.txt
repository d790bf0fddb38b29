flux_library(server_grpc
  SOURCES answer.cc cluster_methods.cc convert.cc door.cc health_methods.cc index_methods.cc kv_methods.cc
    migration_methods.cc reflection_methods.cc watch_method.cc
  DEPS server_http server rpc api base
  USES proto_fluxkv proto_grpc Boost::json)
