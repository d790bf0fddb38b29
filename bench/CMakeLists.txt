# Built only on request: ./x build release grpc_load
add_executable(grpc_load EXCLUDE_FROM_ALL grpc_load.cc)
target_link_libraries(grpc_load PRIVATE
  flux_env_posix flux_env flux_base CLI11::CLI11 Boost::json fmt::fmt PkgConfig::NGHTTP2)

add_executable(etcd_load EXCLUDE_FROM_ALL etcd_load.cc)
target_link_libraries(etcd_load PRIVATE flux_rpc flux_env_posix proto_etcd CLI11::CLI11 Boost::json fmt::fmt)

add_executable(http_echo EXCLUDE_FROM_ALL http_echo.cc)
target_link_libraries(http_echo PRIVATE Boost::json fmt::fmt)

add_executable(rocks_scan EXCLUDE_FROM_ALL rocks_scan.cc)
target_link_libraries(rocks_scan PRIVATE FluxKV::rocksdb fmt::fmt)

add_executable(read_history EXCLUDE_FROM_ALL read_history.cc)
target_link_libraries(read_history PRIVATE flux_client_blocking)

add_library(slow_disk MODULE EXCLUDE_FROM_ALL slow_disk.cc)
set_target_properties(slow_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
target_link_libraries(slow_disk PRIVATE ${CMAKE_DL_LIBS})
target_compile_options(slow_disk PRIVATE ${FLUX_SHAREABLE} -U_FORTIFY_SOURCE)  # which defines pread() inline

add_executable(relay EXCLUDE_FROM_ALL relay.cc)

add_executable(sinks EXCLUDE_FROM_ALL sinks.cc)
target_link_libraries(sinks PRIVATE flux_cdc flux_env_posix fmt::fmt PkgConfig::MARIADB PkgConfig::RABBITMQ)
