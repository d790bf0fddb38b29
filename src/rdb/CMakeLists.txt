flux_library(rdb
  SOURCES bloom.cc dump.cc encoding.cc file_reader.cc file_writer.cc pieces.cc stream_reader.cc stream_writer.cc value_reader.cc
    value_writer.cc
  DEPS types api base
  USES absl::flat_hash_set PkgConfig::ISAL)

flux_test(rdb
  SOURCES dump_test.cc file_test.cc
  DEPS rdb)

flux_fuzz(rdb rdb_fuzz.cc DEPS rdb)
