flux_library(env_posix
  SOURCES posix_fs.cc epoll_loop.cc resolver.cc tcp_stream.cc tcp_network.cc thread_executor.cc turn_meter.cc
  DEPS env
  USES Threads::Threads)

flux_test(env_posix
  SOURCES posix_test.cc contract_test.cc turn_meter_test.cc
  DEPS env_posix env_testing)
