// Feeds any bytes to the parsers of JSON, of JSONPath and of its regular expressions.
#include <cstdint>

#include "types/testing/json_trial.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  flux::types::json::testing::try_path_and_document({reinterpret_cast<const char*>(data), size});
  return 0;
}
