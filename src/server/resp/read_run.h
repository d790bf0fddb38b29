// Reads of one value each that follow each other in a pipeline, and go to the same group. They travel as one request
// (docs/design/0002-read-write-order.md).
#pragma once

#include <absl/container/inlined_vector.h>

#include <string>

#include "api/kv_service.h"

namespace flux::server::resp {

struct ReadRun {
  static constexpr size_t kReadsMax = 32;
  using Slots = absl::InlinedVector<uint64_t, kReadsMax>;

  GroupId group;
  api::ReadRequest request;  // without keys
  Slots slots = {};
  std::string keys = {};  // one after another
  absl::InlinedVector<uint32_t, kReadsMax> key_ends = {};
};

}  // namespace flux::server::resp
