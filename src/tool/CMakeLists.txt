flux_library(tool
  SOURCES common.cc output.cc resp_client.cc wait.cc
  DEPS admin history client_blocking api env_posix env base)

flux_test(tool
  SOURCES output_test.cc wait_test.cc
  DEPS tool)
