// Estimates the memory that a request needs in a node until it is answered.
#pragma once

#include <algorithm>
#include <cstdint>

#include "api/command.h"
#include "api/limits.h"
#include "base/overloaded.h"

namespace flux::api {

// A smaller request claims no memory.
inline constexpr uint64_t kUnclaimedBytesMax = 64_KiB;

// A value that does not pass the log whole exists as the request or its source, in the effects, and in the engine.
inline constexpr uint64_t kCopiesOfValue = 3;

// A request that the log takes whole has further copies: in the entry, the log's buffers and each link.
constexpr uint64_t memory_for_request(uint64_t bytes, uint64_t arguments = 0) {
  constexpr uint64_t kCopiesInLog = 7, kArgumentBytes = 300;
  return std::max(kCopiesInLog * std::min<uint64_t>(bytes, kRequestBytesMax), kCopiesOfValue * bytes) +
         kArgumentBytes * arguments;
}

// The bytes of values that a command brings.
inline size_t carried_bytes(const Command& command) {
  return std::visit(
      Overloaded{
          [](const Put& put) { return put.value.size(); }, [](const Append& append) { return append.value.size(); },
          [](const SetRange& range) { return range.value.size(); }, [](const HashPut& put) { return put.pairs.size(); },
          [](const Restore& restore) { return restore.contents.size(); },
          [](const Operation& operation) { return operation.has(Operation::kGrows) ? operation.arguments.size() : 0; },
          [](const auto&) { return size_t{0}; }},
      command);
}

}  // namespace flux::api
