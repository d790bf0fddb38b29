flux_library(backup
  SOURCES
    connection.cc
  DEPS node_control node_replica client_blocking ctrl kv engine api env base
  USES Boost::json OpenSSL::Crypto PkgConfig::ZSTD)
