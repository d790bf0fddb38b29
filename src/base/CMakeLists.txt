flux_library(base
  SOURCES boost_errors.cc status.cc check.cc cluster_version.cc crc32c.cc entropy.cc glob.cc hlc.cc histogram.cc log.cc codec.cc probe.cc progress.cc trace.cc
    memory_room.cc text_file.cc values.cc
  USES fmt::fmt spdlog::spdlog PkgConfig::ISAL)
# Its own object, so that a program with such a function can link the client.
set_source_files_properties(boost_errors.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

flux_test(base
  SOURCES base_test.cc memory_room_test.cc values_test.cc
  DEPS base)
