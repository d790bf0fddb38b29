flux_library(backup
  SOURCES
    connection.cc recover.cc
  DEPS node_control node_replica client_blocking ctrl kv engine api env base
  USES Boost::json OpenSSL::Crypto PkgConfig::ZSTD)
