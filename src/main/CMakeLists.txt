flux_library(main
  SOURCES
    backup.cc backup_flags.cc backup_list.cc backup_repository.cc backup_restore.cc
    build_info.cc cdc.cc certificate_folder.cc certificates.cc command_line.cc common_options.cc descriptors.cc dev.cc etcd_agent.cc
    etcd_options.cc exposure.cc gateway.cc gateway_options.cc live_settings.cc password.cc heap.cc process.cc resources.cc server_options.cc
    service_manager.cc settings.cc tool_flags.cc tracing.cc user_file.cc
    audit_writer.cc etcd_config_file.cc etcd_doors.cc etcd_flag_table.cc etcd_flags.cc etcd_metrics.cc node_settings.cc password_reset.cc
  DEPS admin tool backup gateway upstream discovery cdc tls observe node server_resp server_http server_grpc server_wire server_etcd
    client client_blocking history wal net api env_posix env base
  USES CLI11::CLI11 yaml-cpp Boost::json)
set_target_properties(flux_main PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
# Sanitizers have their own allocator.
if(NOT FLUX_SANITIZE)
  target_link_libraries(flux_main PUBLIC PkgConfig::JEMALLOC)
  target_compile_definitions(flux_main PRIVATE FLUX_JEMALLOC)
endif()

# A new commit recompiles this one small source.
set(commit_header ${CMAKE_CURRENT_BINARY_DIR}/generated/flux_commit.h)
add_custom_target(commit_header BYPRODUCTS ${commit_header}
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DOUTPUT=${commit_header} -P ${PROJECT_SOURCE_DIR}/cmake/commit.cmake)
add_dependencies(flux_main commit_header)
add_dependencies(generated_sources commit_header)
set_source_files_properties(build_info.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
  INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/generated COMPILE_DEFINITIONS FLUX_VERSION="${PROJECT_VERSION}")

add_subdirectory(ctl)

add_executable(fluxkv fluxkv.cc)
target_link_libraries(fluxkv PRIVATE flux_main)
flux_build_as(fluxkv cold)

flux_test(main
  SOURCES resources_test.cc settings_test.cc spelling_test.cc
  DEPS main)

flux_fuzz(settings settings_fuzz.cc DEPS main)
