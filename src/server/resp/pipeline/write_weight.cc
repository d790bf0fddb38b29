#include "server/resp/pipeline/write_weight.h"

#include <algorithm>

#include "api/command_scope.h"
#include "types/table.h"

namespace flux::server::resp {
namespace {

// A command that writes a whole value again counts as this large. So all that are under way end in time, even if their
// values are as large as they can be.
constexpr size_t kUnknownWorkBytes = 32_KiB;

// Whether the command may store another whole value.
bool stores_copy(const api::Command& command) {
  if (const auto* const copy = std::get_if<api::Copy>(&command)) return !copy->remove_source;
  const auto* const operation = std::get_if<api::Operation>(&command);
  if (operation == nullptr) return std::holds_alternative<api::CombineBits>(command);
  const types::Row* const row = types::find_row(operation->number);
  return operation->has(api::Operation::kGrows) && row != nullptr && row->work == types::kAll &&
         !api::only_key_of(operation->keys);
}

}  // namespace

// The memory limit is checked when a write arrives. So a connection has only as many copies under way as fit into a
// quarter of it.
size_t weight_of_work(const api::Command& command, const ProcessControl& process) {
  constexpr uint64_t kLargeCopyBytes = 2 * api::kCopiedBytesMax;
  const uint64_t limit = process.memory_bytes_max && stores_copy(command) ? process.memory_bytes_max() : 0;
  if (limit == 0) return kUnknownWorkBytes;
  return std::max<uint64_t>(kWriteBytesMax / std::max<uint64_t>(limit / 4 / kLargeCopyBytes, 1), kUnknownWorkBytes);
}

}  // namespace flux::server::resp
