flux_library(node_storage
  SOURCES disk_budget.cc engines.cc identity.cc persister.cc replica_list.cc sealed.cc snapshot_store.cc start_room.cc
          version_pin.cc
  DEPS wal engine raft kv net env base)

flux_test(node_storage
  SOURCES storage_test.cc
  DEPS node_storage env_testing)
