#include "engine/engine.h"

#include <fmt/core.h>

#include "engine/hash.h"

namespace flux::engine {

Status check_key_sizes(const Batch& batch) {
  if (batch.bytes() <= kKeyBytesMax) return {};
  for (size_t i = 0; i < batch.size(); ++i) {
    const Batch::Change change = batch.change(i);
    if (change.kind != Batch::Kind::kPut || change.key.size() <= kKeyBytesMax) continue;
    return {ErrorCode::kTooLarge, fmt::format("a key of {} bytes; the limit is {}", change.key.size(), kKeyBytesMax)};
  }
  return {};
}

Status values_too_large(size_t bytes_max) {
  return Status(ErrorCode::kTooLarge,
                fmt::format("the values of the keys are larger than {} bytes together; read fewer at once", bytes_max));
}

Result<uint64_t> content_hash(const Snapshot& snapshot, Family family, std::string_view low, std::string_view high) {
  uint64_t sum = 0;
  const std::unique_ptr<Iterator> it = snapshot.iterate(family, low, high);
  for (; it->valid(); it->next()) sum += record_hash(family, it->key(), it->value());
  FLUX_RETURN_IF_ERROR(it->status());
  return sum;
}

Result<uint64_t> state_hash(const Snapshot& snapshot) {
  uint64_t sum = 0;
  for (const Family family : kFamilies) {
    FLUX_TRY(const uint64_t part, content_hash(snapshot, family, "", ""));
    sum += part;
  }
  return sum;
}

Result<std::optional<std::string>> Engine::last_key(Family family, std::string_view low, std::string_view high) {
  const std::unique_ptr<Iterator> it = iterate_backward(family, low, high);
  FLUX_RETURN_IF_ERROR(it->status());
  return it->valid() ? std::optional<std::string>(it->key()) : std::nullopt;
}

Result<uint64_t> Engine::state_hash() { return engine::state_hash(*snapshot()); }

}  // namespace flux::engine
