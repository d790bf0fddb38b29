flux_library(server
  SOURCES
    change_json.cc feed_snapshot.cc feed_snapshot_collections.cc gather_facts.cc listing.cc open_feed.cc prefix_filter.cc read_as_of.cc read_level.cc request_timer.cc
    grpc/answer.cc grpc/cluster_methods.cc grpc/convert.cc grpc/door.cc grpc/health_methods.cc grpc/kv_methods.cc
    grpc/migration_methods.cc grpc/reflection_methods.cc grpc/watch_method.cc
    access/access.cc access/authorization.cc access/edit.cc access/judge.cc access/login_delays.cc access/principal.cc access/secret.cc
    access/subnet.cc access/user_table.cc
    http/chunked_body.cc http/cluster_routes.cc http/debug_routes.cc http/door.cc http/json.cc http/kv_routes.cc http/message.cc http/metrics.cc http/openapi.cc http/routes.cc http/upkeep_routes.cc http/watch_route.cc
    http/browser_guard.cc http/console_routes.cc http/field_routes.cc http/long_request.cc http/survey_routes.cc http/user_routes.cc
    resp/cluster_map.cc resp/command_table.cc resp/commands_access.cc resp/commands_cluster.cc resp/commands_connection.cc resp/commands_key.cc resp/commands_pubsub.cc resp/commands_scan.cc
    resp/commands_server.cc resp/commands_slowlog.cc resp/commands_string.cc resp/door.cc resp/expiry_arguments.cc resp/key_events.cc resp/parser.cc
    resp/pubsub.cc resp/reply.cc resp/request_order.cc resp/scan_cursor.cc resp/session.cc resp/session_controls.cc resp/subscriptions.cc
    resp/commands_bits.cc resp/commands_hash.cc resp/commands_lcs.cc resp/commands_object.cc resp/formatters.cc
    resp/commands_script.cc resp/commands_transaction.cc resp/commands_wait.cc resp/positions.cc resp/program.cc resp/script_cache.cc resp/script_engine.cc resp/transaction.cc resp/write_weight.cc
    resp/commands_client.cc resp/commands_process.cc resp/controls.cc resp/monitor.cc resp/subcommands.cc
    resp/relay_host.cc resp/relayed_channels.cc resp/session_admission.cc resp/reply_queue.cc resp/read_pipeline.cc resp/read_run.cc
    blocking_call.cc http/command_route.cc resp/commands_types.cc resp/session_blocking.cc resp/databases.cc
    resp/commands_function.cc resp/function_cache.cc resp/function_changes.cc resp/function_dump.cc resp/function_set.cc
    resp/commands_sentinel.cc resp/sentinel.cc
    resp/commands_tracking.cc resp/eviction_setting.cc resp/own_writes.cc resp/session_tracking.cc resp/tracked_keyspace.cc resp/tracking.cc
    wire/catalog_writes.cc wire/door.cc wire/visible_keys.cc
    index_calls.cc index_groups.cc grpc/index_methods.cc http/index_routes.cc resp/commands_index.cc
    element_edits.cc
  DEPS admin console doctor index lua rdb rpc net types acl api env base
  USES proto_fluxkv proto_grpc absl::flat_hash_map absl::strings absl::time Boost::headers Boost::json prometheus-cpp::core
       OpenSSL::Crypto profiler)

# The doors have different headers, so each of the large ones is a unit of its own.
set_target_properties(flux_server PROPERTIES UNITY_BUILD_MODE GROUP)
get_target_property(sources flux_server SOURCES)
foreach(source IN LISTS sources)
  string(REGEX MATCH "^(grpc|http|resp)" door ${source})
  set_source_files_properties(${source} PROPERTIES UNITY_GROUP server_${door})
endforeach()

flux_test(server
  SOURCES
    access/access_test.cc change_json_test.cc open_feed_test.cc read_as_of_test.cc
    http/browser_test.cc http/cluster_routes_test.cc http/http_test.cc http/users_test.cc
    resp/cluster_map_test.cc resp/cluster_test.cc resp/parser_test.cc
    resp/positions_test.cc resp/pubsub_test.cc resp/resp_test.cc resp/runs_test.cc resp/scan_test.cc resp/users_test.cc
    resp/tracking_test.cc wire/users_test.cc wire/wire_test.cc
  DEPS server env_testing)

flux_fuzz(change change_fuzz.cc DEPS server)
flux_fuzz(http_request http/request_fuzz.cc DEPS server env_testing)
flux_fuzz(resp_request resp/request_fuzz.cc DEPS server)
flux_fuzz(wire_request wire/request_fuzz.cc DEPS server env_testing)
