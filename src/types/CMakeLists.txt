flux_library(types
  SOURCES answer.cc args.cc buckets.cc byte_string.cc call.cc geohash.cc hash.cc hyperloglog.cc keys.cc kinds.cc list.cc
    numbers.cc open_collections.cc page.cc pages.cc record.cc set.cc sorted_set.cc stream.cc stream_groups.cc stream_id.cc stream_producers.cc table.cc tree.cc
    trigonometry.cc value.cc xxh3.cc
    json.cc json_answers.cc json_document.cc json_excerpts.cc json_find.cc json_key.cc json_number.cc json_outline.cc json_parts.cc
    json_path.cc json_regex.cc json_saving.cc json_scanner.cc json_select.cc
    bloom.cc bloom_commands.cc bloom_shape.cc
    counter_commands.cc geo_commands.cc hash_commands.cc hyperloglog_commands.cc list_commands.cc set_commands.cc sort_commands.cc
    sorted_set_algebra.cc sorted_set_commands.cc stream_commands.cc stream_group_commands.cc stream_info_commands.cc
    stream_read_commands.cc string_commands.cc
    json_commands.cc json_read_commands.cc json_value_commands.cc json_write_commands.cc
    etcd/etcd_commands.cc etcd/etcd_store.cc etcd/history.cc etcd/leases.cc etcd/parts.cc etcd/sending.cc etcd/transaction.cc
  DEPS api base
  USES absl::flat_hash_map absl::flat_hash_set absl::int128 absl::node_hash_map)
# All processors must compute the same scores.
target_compile_options(flux_types PRIVATE -ffp-contract=off)
# A command is many small steps, and GCC otherwise stops inlining them in such large units.
target_compile_options(flux_types PRIVATE $<$<CXX_COMPILER_ID:GNU>:--param=inline-unit-growth=150;-finline-limit=150>)

flux_test(types
  SOURCES geohash_test.cc json_number_test.cc json_path_test.cc json_regex_test.cc json_test.cc numbers_test.cc
  DEPS types)

flux_fuzz(json json_fuzz.cc DEPS types)

# The commands change more often than the storage.
set_target_properties(flux_types PROPERTIES UNITY_BUILD_MODE GROUP)
get_target_property(sources flux_types SOURCES)
foreach(source IN LISTS sources)
  string(REGEX MATCH "(commands|algebra)" is_command ${source})
  if(source MATCHES "^json")
    set_source_files_properties(${source} PROPERTIES UNITY_GROUP json)
  elseif(source MATCHES "^etcd/")
    set_source_files_properties(${source} PROPERTIES UNITY_GROUP etcd)
  elseif(is_command)
    set_source_files_properties(${source} PROPERTIES UNITY_GROUP commands)
  else()
    set_source_files_properties(${source} PROPERTIES UNITY_GROUP storage)
  endif()
endforeach()

# With the precompiled headers, GCC makes 4 % more instructions of the commands on collections (tests/instructions.py).
if(NOT FLUX_SANITIZE)
  set_target_properties(flux_types PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
endif()
