flux_library(server_resp
  SOURCES command_table.cc commands_connection.cc commands_wait.cc databases.cc door.cc door_stats.cc parser.cc reply.cc session.cc
    session_admission.cc session_blocking.cc session_calls.cc session_controls.cc session_pending.cc session_programs.cc
    cluster/cluster_map.cc
    cluster/commands_cluster.cc cluster/commands_sentinel.cc cluster/sentinel.cc keys/commands_index.cc
    keys/commands_search.cc keys/index_arguments.cc
    keys/commands_scan.cc keys/scan_cursor.cc operators/commands_access.cc operators/commands_client.cc
    operators/commands_process.cc operators/commands_server.cc operators/commands_slowlog.cc operators/commands_table.cc
    operators/controls.cc operators/eviction_setting.cc operators/monitor.cc pipeline/piecewise_reply.cc pipeline/positions.cc
    pipeline/read_pipeline.cc pipeline/read_run.cc pipeline/reply_queue.cc pipeline/request_order.cc
    pubsub/commands_pubsub.cc pubsub/key_events.cc pubsub/pubsub.cc pubsub/relay_host.cc
    pubsub/relayed_channels.cc pubsub/subscriptions.cc scripts/commands_function.cc scripts/commands_script.cc
    scripts/function_cache.cc scripts/function_changes.cc scripts/function_dump.cc scripts/function_set.cc
    scripts/evaluated_scripts.cc scripts/script_cache.cc scripts/script_engine.cc tracking/commands_tracking.cc tracking/own_writes.cc
    tracking/session_tracking.cc tracking/tracked_keyspace.cc tracking/tracking.cc transactions/commands_transaction.cc
    transactions/transaction.cc version.cc nodes/audience_exchange.cc nodes/client_call.cc nodes/one_server.cc
    nodes/other_doors.cc nodes/rosters.cc operators/client_filter.cc operators/commands_memory.cc
    operators/idle_clients.cc operators/refused_commands.cc pubsub/audiences.cc pubsub/pubsub_counts.cc keys/commands_swap.cc
    pipeline/client_room.cc pipeline/mixed_pipeline.cc pipeline/mixed_pipeline_links.cc nodes/interests.cc nodes/commit_order.cc
    nodes/confirmations.cc nodes/deliveries.cc pubsub/session_publishing.cc tracking/session_redirections.cc
    pipeline/write_window.cc
  DEPS server commands index lua rdb types api env base
  USES absl::flat_hash_map absl::strings)

# The compiler must see the path of a plain request as a whole.
set_target_properties(flux_server_resp PROPERTIES UNITY_BUILD_MODE GROUP)
get_target_property(sources flux_server_resp SOURCES)
foreach(source IN LISTS sources)
  string(REGEX MATCH "commands_" has_handlers ${source})
  set_source_files_properties(${source} PROPERTIES UNITY_GROUP resp_${has_handlers})
endforeach()
