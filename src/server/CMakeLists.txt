flux_library(server
  SOURCES blocking_call.cc change_json.cc element_edits.cc feed_snapshot.cc feed_snapshot_collections.cc gather_facts.cc
    aggregation.cc aggregations.cc index_calls.cc index_groups.cc index_lookups.cc
    listing.cc open_feed.cc prefix_filter.cc read_as_of.cc read_level.cc request_timer.cc
    access/access.cc access/authorization.cc access/edit.cc access/judge.cc access/login_delays.cc access/principal.cc
    access/secret.cc access/subnet.cc access/user_table.cc
    access/audit_line.cc access/audit_log.cc audited_requests.cc dry_run.cc etcd_operations.cc gate.cc operations.cc paced_kv.cc
    claiming_kv.cc
  DEPS admin commands doctor search index types acl api env base
  USES absl::flat_hash_map absl::strings absl::time Boost::headers Boost::json OpenSSL::Crypto)
set_target_properties(flux_server PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
foreach(door resp http grpc wire etcd)
  add_subdirectory(${door})
endforeach()

flux_test(server
  SOURCES change_json_test.cc open_feed_test.cc read_as_of_test.cc access/access_test.cc http/browser_test.cc
    access/audit_log_test.cc
    http/cluster_routes_test.cc http/http_test.cc http/users_test.cc resp/command_table_test.cc resp/parser_test.cc
    resp/pending_reply_test.cc resp/pipeline/write_window_test.cc
    resp/resp_test.cc resp/users_test.cc resp/cluster/cluster_map_test.cc resp/cluster/cluster_test.cc
    resp/keys/scan_test.cc resp/pipeline/positions_test.cc resp/pipeline/runs_test.cc resp/pubsub/pubsub_test.cc
    resp/nodes/interests_test.cc resp/pipeline/mixed_pipeline_test.cc resp/tracking/tracking_test.cc wire/users_test.cc wire/wire_test.cc
  DEPS server_resp server_http server_wire env_testing)

flux_fuzz(change change_fuzz.cc DEPS server)
flux_fuzz(http_request http/request_fuzz.cc DEPS server_http env_testing)
flux_fuzz(resp_request resp/request_fuzz.cc DEPS server_resp)
flux_fuzz(wire_request wire/request_fuzz.cc DEPS server_wire env_testing)
