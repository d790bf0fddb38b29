// Converts RocksDB's statuses to ours.
#pragma once

#include <rocksdb/status.h>

#include <string_view>

#include "base/status.h"

namespace flux::engine {

// `what` names the attempted operation. NotFound is an error here. If it is a valid answer, check for it first.
// Never returns kInvalidArgument, which the state machine would take for an error of the user.
inline Status from_rocks(const rocksdb::Status& status, std::string_view what) {
  if (status.ok()) return {};
  ErrorCode code = ErrorCode::kIo;
  if (status.IsCorruption()) {
    code = ErrorCode::kCorruption;
  } else if (status.IsNoSpace()) {
    code = ErrorCode::kNoSpace;
  } else if (status.IsNotFound()) {
    code = ErrorCode::kNotFound;
  } else if (status.IsNotSupported()) {
    code = ErrorCode::kUnsupported;
  } else if (status.IsShutdownInProgress() || status.IsAborted()) {
    code = ErrorCode::kCancelled;
  }
  return Status(code, std::string("RocksDB: ").append(what).append(": ").append(status.ToString()));
}

}  // namespace flux::engine
