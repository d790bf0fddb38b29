flux_library(main_ctl
  SOURCES
    answers.cc backup.cc bench.cc bench_command.cc cert.cc change.cc chaos.cc client.cc clock.cc cluster.cc data.cc doctor.cc health.cc index.cc
    lost_writes.cc old_directory.cc output.cc placement.cc plan.cc promote.cc recover.cc replication.cc request_json.cc
    scrub.cc shard.cc slow.cc snapshot_diff.cc spellings.cc status.cc
    stream.cc talk.cc test_hosts.cc txn.cc upgrade.cc verify.cc verify_load.cc verify_transactions.cc wal.cc watch.cc
    transfer/commands.cc transfer/comparison.cc transfer/cut_over.cc transfer/databases.cc transfer/destination.cc transfer/digest.cc
    transfer/export.cc transfer/file_import.cc transfer/follower.cc transfer/libraries.cc transfer/live_import.cc transfer/mapped_file.cc
    transfer/lanes.cc transfer/replication_link.cc transfer/rewriting.cc transfer/snapshot.cc transfer/source.cc transfer/spool.cc transfer/translator.cc transfer/work_dir.cc
    transfer/copy_writer.cc transfer/fetcher.cc transfer/key_events.cc transfer/keys_ahead.cc transfer/replica_guard.cc
    transfer/scan_follower.cc transfer/stream_follower.cc
  DEPS main server_resp rdb backup cdc client_blocking history node_replica node_storage raft kv types engine wal api env_posix env base
  USES CLI11::CLI11 Boost::json)

# The import is a unit of its own.
set_target_properties(flux_main_ctl PROPERTIES UNITY_BUILD_MODE GROUP)
get_target_property(sources flux_main_ctl SOURCES)
foreach(source IN LISTS sources)
  string(REGEX MATCH "^transfer" part ${source})
  set_source_files_properties(${source} PROPERTIES UNITY_GROUP ctl_${part})
endforeach()

# The load driver must outrun the servers that it measures.
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  set_source_files_properties(bench.cc PROPERTIES COMPILE_OPTIONS -O2)
endif()

add_executable(fluxctl fluxctl.cc)
target_link_libraries(fluxctl PRIVATE flux_main_ctl)

flux_test(main_ctl
  SOURCES bench_command_test.cc output_test.cc
  DEPS main_ctl)
