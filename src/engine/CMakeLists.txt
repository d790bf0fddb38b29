flux_library(engine
  SOURCES batch.cc engine.cc snapshot_format.cc snapshot_file.cc
          memory/leaf.cc memory/table.cc memory/table_iterator.cc memory/memory_engine.cc memory/save_point.cc
          rocksdb/compactor.cc rocksdb/downgrade.cc rocksdb/erased_ranges.cc rocksdb/fetcher.cc rocksdb/layer.cc
          rocksdb/layer_budget.cc rocksdb/old_rocks.cc rocksdb/rocks_engine.cc rocksdb/rocks_group.cc rocksdb/rocks_iterator.cc
          rocksdb/rocks_options.cc rocksdb/rocks_readers.cc rocksdb/rocks_store.cc rocksdb/rocks_writer.cc
          rocksdb/unsaved_layers.cc rocksdb/disk_waits.cc
  DEPS env
  USES absl::btree absl::flat_hash_map FluxKV::rocksdb)
if(FLUX_SANITIZE STREQUAL "thread")
  # An object file, so that the linker puts it into every program that uses the engine.
  add_library(flux_engine_tsan OBJECT rocksdb/tsan_suppressions.cc)
  target_link_libraries(flux_engine INTERFACE $<TARGET_OBJECTS:flux_engine_tsan>)
  add_dependencies(flux_engine flux_engine_tsan)
endif()

if(FLUX_TESTS)
  add_executable(cut_ranges EXCLUDE_FROM_ALL testing/cut_ranges_main.cc)
  target_link_libraries(cut_ranges PRIVATE flux_engine FluxKV::rocksdb)
endif()

flux_test(engine
  SOURCES batch_test.cc engine_test.cc engine_model_test.cc snapshot_file_test.cc memory/leaf_test.cc
          rocksdb/disk_faults_test.cc rocksdb/downgrade_test.cc rocksdb/erased_ranges_test.cc rocksdb/layers_test.cc
          rocksdb/rocks_iterator_test.cc rocksdb/rocks_store_test.cc rocksdb/disk_waits_test.cc
  DEPS engine env_testing)

flux_fuzz(snapshot snapshot_fuzz.cc DEPS engine env_testing)

flux_bench(engine SOURCES engine_bench.cc DEPS engine)
