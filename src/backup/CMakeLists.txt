add_subdirectory(stores)

flux_library(backup
  SOURCES
    agent.cc base_copy.cc base_file.cc chain_writer.cc cipher.cc connection.cc flushes.cc group_replay.cc inventory.cc
    kept_keys.cc keyspace_flushes.cc keyspace_settings.cc loader.cc moment.cc prune.cc replay.cc recover.cc repository.cc
    repository_watch.cc restore.cc restore_plan.cc sealer.cc target.cc timelines.cc unique_check.cc user_keys.cc verify.cc
    whole_restore.cc workspace.cc
  DEPS backup_stores node_control node_replica client_blocking discovery ctrl kv types index engine api env_posix env base
  USES Boost::json OpenSSL::Crypto PkgConfig::ZSTD)

flux_test(backup
  SOURCES backup_test.cc
  DEPS backup)

flux_fuzz(backup backup_fuzz.cc DEPS backup)
