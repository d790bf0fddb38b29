flux_library(node_replica
  SOURCES
    replica.cc applier.cc replica_status.cc replica_context.cc replica_log.cc leadership.cc requests.cc grouping.cc shard_rates.cc
    write_path.cc write_path_outcomes.cc write_queue.cc outcomes.cc work_estimate.cc expiry_sweeper.cc
    read_path.cc read_path_local.cc read_queue.cc read_ahead.cc fetch_list.cc long_reads.cc wait_queue.cc wait_gate.cc key_feed_keeper.cc
    derived_indexes.cc index_job.cc index_queue.cc link_files.cc
    evictor.cc key_uses.cc victim_search.cc
    script_stage.cc script_stage_locks.cc coordinator.cc crossing_prefixes.cc lock_queue.cc resolver.cc txn_batch.cc
    quota_account.cc quota_guard.cc
  DEPS node_storage raft wal engine kv types api env base)

flux_test(node_replica
  SOURCES evictor_test.cc grouping_test.cc queues_test.cc quota_account_test.cc requests_test.cc work_estimate_test.cc
  DEPS node_replica)
