flux_library(index
  SOURCES condition.cc query_parser.cc query_vectors.cc query_words.cc ranges.cc row.cc terms.cc vectors.cc words.cc
  DEPS types api base
  USES PkgConfig::UTF8PROC)

flux_test(index
  SOURCES query_test.cc words_test.cc
  DEPS index)

flux_fuzz(query query_fuzz.cc DEPS index)
