flux_library(search
  SOURCES codes.cc dictionary.cc document.cc expression.cc graph.cc index.cc kernels.cc matching.cc nodes.cc
    phrases.cc pipeline.cc
    ranking.cc search.cc stemmer.cc text_field.cc true_distances.cc vector_field.cc
  DEPS index types api base
  USES PkgConfig::HIGHWAY ${STEMMER})
# Highway includes this file once for each set of instructions.
set_source_files_properties(kernels.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON
  COMPILE_OPTIONS "-include;cstdint")

flux_test(search
  SOURCES document_test.cc pipeline_test.cc text_test.cc vector_test.cc
  DEPS search kv)

flux_fuzz(search search_fuzz.cc DEPS search)
