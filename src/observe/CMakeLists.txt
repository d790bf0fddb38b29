flux_library(observe
  SOURCES request_log.cc spans.cc tracer.cc tracer_options.cc
  DEPS api env base
  USES Boost::json)

flux_test(observe
  SOURCES observe_test.cc
  DEPS observe env_testing)
