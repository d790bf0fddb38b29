flux_library(base
  SOURCES status.cc check.cc cluster_version.cc crc32c.cc entropy.cc glob.cc hlc.cc histogram.cc log.cc codec.cc probe.cc progress.cc trace.cc
    text_file.cc values.cc
  USES fmt::fmt spdlog::spdlog PkgConfig::ISAL)

flux_test(base
  SOURCES base_test.cc values_test.cc
  DEPS base)
