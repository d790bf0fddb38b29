# The target FluxKV::rocksdb. Before version 9.10, RocksDB has bugs that lose data. So an older library of the system is
# used only if scripts/get-rocksdb has left none that links here.
option(FLUX_SYSTEM_ROCKSDB "Use the system's RocksDB, even if it is old" OFF)

find_package(RocksDB REQUIRED)
set(FLUX_ROCKSDB_DIR ${PROJECT_SOURCE_DIR}/build/rocksdb)
file(GLOB archive CONFIGURE_DEPENDS ${FLUX_ROCKSDB_DIR}/librocksdb.a)
set(FLUX_ROCKSDB_IS_STATIC OFF)

if(archive AND RocksDB_VERSION VERSION_LESS 9.10 AND NOT FLUX_SYSTEM_ROCKSDB)
  set(symbols ${PROJECT_SOURCE_DIR}/src/engine/rocksdb/newer_runtime.cc)
  set(compression snappy z bz2 lz4 zstd)
  try_compile(FLUX_ROCKSDB_IS_STATIC SOURCES ${symbols} SOURCE_FROM_CONTENT main.cc "int main() {}" NO_CACHE
    LINK_LIBRARIES -Wl,--whole-archive ${archive} -Wl,--no-whole-archive ${compression} gflags)  # for its tools
endif()

if(FLUX_ROCKSDB_IS_STATIC)
  add_library(rocksdb_runtime STATIC ${symbols})
  add_library(FluxKV::rocksdb STATIC IMPORTED)
  set_target_properties(FluxKV::rocksdb PROPERTIES IMPORTED_LOCATION ${archive})
  target_include_directories(FluxKV::rocksdb INTERFACE ${FLUX_ROCKSDB_DIR}/include)
  target_link_libraries(FluxKV::rocksdb INTERFACE rocksdb_runtime ${compression} Threads::Threads)
else()
  add_library(FluxKV::rocksdb ALIAS RocksDB::rocksdb-shared)
  if(RocksDB_VERSION VERSION_LESS 9.10 AND NOT FLUX_SYSTEM_ROCKSDB)
    message(WARNING "RocksDB ${RocksDB_VERSION} can lose data, and no newer one links here: see docs/operations/install.md")
  endif()
endif()
