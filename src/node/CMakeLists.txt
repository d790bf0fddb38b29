add_subdirectory(storage)
add_subdirectory(replica)
add_subdirectory(control)

flux_library(node
  SOURCES
    admin_service.cc busy_notices.cc catalog.cc cluster_clock.cc join.cc lanes.cc migration.cc node_impl.cc node_registry.cc peer_links.cc peer_messages.cc peer_server.cc remote_writes.cc replica_set.cc router.cc
    group_reads.cc placement.cc readiness.cc router_runs.cc router_transactions.cc upgrader.cc memory_pressure.cc worker.cc clock_watch.cc leader_search.cc long_entries.cc disk_keeper.cc eviction_pacer.cc snapshot_transfers.cc snapshots.cc write_run.cc
    upkeep/backup_service.cc upkeep/cut_judge.cc upkeep/cutter.cc upkeep/open_bases.cc upkeep/parts.cc upkeep/recovery_service.cc
    upkeep/load_rows.cc upkeep/monitor_service.cc upkeep/removal_notices.cc upkeep/replication_service.cc
    upkeep/key_digests.cc upkeep/restore_service.cc upkeep/scrub_checks.cc upkeep/scrub_repairs.cc upkeep/scrub_scan.cc upkeep/scrub_scheduler.cc
    upkeep/scrub_service.cc upkeep/snapshot_bytes.cc upkeep/piece_order.cc erasing_scripts.cc
    upkeep/change_notes.cc upkeep/quota_ledger.cc upkeep/quota_service.cc foreign_peers.cc
  DEPS node_control node_replica node_storage net client ctrl kv types wal api env base)

target_compile_definitions(flux_node PRIVATE FLUX_VERSION="${PROJECT_VERSION}")

flux_test(node
  SOURCES cluster_clock_test.cc memory_pressure_test.cc node_registry_test.cc node_test.cc
    upkeep/cut_judge_test.cc upkeep/piece_order_test.cc upkeep/quota_ledger_test.cc ../ctrl/testing/controller.cc
  DEPS node env_testing)

flux_fuzz(node_message message_fuzz.cc DEPS node)
