# The programs that tests/cluster runs.
if(FLUX_TESTS)
  add_custom_target(cluster_programs DEPENDS fluxkv fluxctl hello_fluxkv watch_fluxkv interop_server cut_ranges)
  flux_test(golden
    SOURCES golden/samples_version_3.cc golden/samples_version_2.cc golden/samples_version_1.cc golden/samples_types.cc golden/golden_test.cc golden/sources_test.cc
    DEPS backup node)
  target_compile_definitions(golden_test PRIVATE FLUX_GOLDEN="${CMAKE_CURRENT_SOURCE_DIR}/golden")
endif()
