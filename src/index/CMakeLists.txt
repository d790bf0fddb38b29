flux_library(index
  SOURCES condition.cc query.cc ranges.cc row.cc terms.cc
  DEPS types api base)

flux_test(index
  SOURCES query_test.cc
  DEPS index)

flux_fuzz(query query_fuzz.cc DEPS index)
