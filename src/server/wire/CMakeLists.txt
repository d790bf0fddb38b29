flux_library(server_wire
  SOURCES catalog_writes.cc door.cc visible_keys.cc
  DEPS server net types acl api env base)
