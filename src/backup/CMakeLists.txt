add_subdirectory(stores)

flux_library(backup
  SOURCES
    connection.cc
  DEPS backup_stores node_control node_replica client_blocking ctrl kv engine api env base
  USES Boost::json OpenSSL::Crypto PkgConfig::ZSTD)
