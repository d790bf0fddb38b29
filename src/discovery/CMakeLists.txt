flux_library(discovery
  SOURCES etcd_client.cc registration.cc service_watcher.cc
  DEPS rpc env base
  USES proto_etcd Boost::json)

flux_test(discovery
  SOURCES discovery_test.cc
  DEPS discovery env_testing)
