flux_library(node_replica
  SOURCES expiry_sweeper.cc grouping.cc key_feed_keeper.cc outcomes.cc read_ahead.cc read_queue.cc replica.cc replica_leadership.cc replica_local_reads.cc
    replica_read.cc replica_repair.cc replica_write.cc requests.cc script_stage.cc shard_rates.cc
    evictor.cc key_uses.cc replica_eviction.cc victim_search.cc wait_queue.cc work_estimate.cc write_queue.cc
    coordinator.cc lock_queue.cc replica_status.cc replica_searches.cc replica_transactions.cc resolver.cc script_stage_locks.cc txn_batch.cc
  DEPS node_storage raft wal engine kv api env base)

flux_test(node_replica
  SOURCES evictor_test.cc grouping_test.cc queues_test.cc requests_test.cc
  DEPS node_replica)
