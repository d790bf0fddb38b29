#include "kv/collection_format.h"

namespace flux::kv {

uint64_t stored_bytes(const engine::Engine& engine, std::string_view low, std::string_view high) {
  const api::KeyRange parts = parts_range(low, high);
  return engine.approximate_bytes(engine::Family::kData, low, high) +
         engine.approximate_bytes(engine::Family::kParts, parts.start, parts.end);
}

}  // namespace flux::kv
