flux_library(server_etcd
  SOURCES call.cc context.cc errors.cc joiner.cc keeper.cc link.cc listing.cc logins.cc response.cc rules.cc tail.cc txn_form.cc watcher.cc
    auth_methods.cc kv_methods.cc lease_methods.cc lock_methods.cc maintenance_methods.cc watch_methods.cc
    inner_client.cc member_methods.cc methods.cc metrics.cc passwords.cc snapshot.cc space.cc watch_index.cc
    door.cc json.cc json_connection.cc pages.cc shared_port.cc
  DEPS server_http server rpc types api env base
  USES proto_etcd absl::btree absl::strings Boost::json OpenSSL::Crypto PkgConfig::CRYPT)

flux_test(server_etcd SOURCES tick_pace_test.cc watch_index_test.cc DEPS server_etcd)

flux_fuzz(etcd_request request_fuzz.cc DEPS server_etcd kv env_testing)

set_target_properties(flux_server_etcd PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
