flux_library(transfer
  SOURCES
    comparison.cc copy_writer.cc cut_over.cc databases.cc destination.cc dialects.cc digest.cc export.cc fetcher.cc
    file_import.cc follower.cc indexes.cc key_events.cc keys_ahead.cc lanes.cc libraries.cc live_import.cc mapped_file.cc replica_guard.cc
    replication_link.cc rewriting.cc scan_follower.cc snapshot.cc source.cc source_replicas.cc spool.cc stream_follower.cc translator.cc
    user_import.cc users.cc
    bolt_reader.cc bolt_writer.cc etcd_database.cc etcd_destination.cc etcd_export.cc etcd_import.cc etcd_source.cc work_dir.cc
  DEPS tool server_etcd rpc server_resp server commands acl rdb backup client_blocking ctrl kv types api env_posix env base
  USES Boost::json)
set_target_properties(flux_transfer PROPERTIES UNITY_BUILD_BATCH_SIZE 0)

flux_test(transfer SOURCES indexes_test.cc DEPS transfer)
flux_fuzz(etcd_database etcd_database_fuzz.cc DEPS transfer)
