flux_library(main
  SOURCES
    cdc.cc certificate_folder.cc certificates.cc command_line.cc common_options.cc descriptors.cc dev.cc etcd_agent.cc
    etcd_options.cc exposure.cc gateway.cc gateway_options.cc live_settings.cc password.cc process.cc server_options.cc settings.cc
  DEPS gateway upstream discovery cdc tls observe node server client client_blocking history wal net api env_posix env base
  USES CLI11::CLI11 yaml-cpp Boost::json)
# Sanitizers have their own allocator.
if(NOT FLUX_SANITIZE)
  target_link_libraries(flux_main PUBLIC PkgConfig::JEMALLOC)
  target_compile_definitions(flux_main PRIVATE FLUX_JEMALLOC)
endif()

target_compile_definitions(flux_main PRIVATE FLUX_VERSION="${PROJECT_VERSION}")

add_subdirectory(ctl)

add_executable(fluxkv fluxkv.cc)
target_link_libraries(fluxkv PRIVATE flux_main)
target_compile_definitions(fluxkv PRIVATE FLUX_VERSION="${PROJECT_VERSION}")

flux_test(main
  SOURCES settings_test.cc
  DEPS main)

flux_fuzz(settings settings_fuzz.cc DEPS main)
