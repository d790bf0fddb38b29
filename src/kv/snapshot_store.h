// Reads collections from a snapshot of an engine.
#pragma once

#include <absl/functional/function_ref.h>

#include <string_view>

#include "engine/engine.h"
#include "kv/record_format.h"

namespace flux::kv {

// Passes the contents of a value (types/value.h) to `take` in pieces of about `bytes`, until it returns false.
using PieceVisitor = absl::FunctionRef<bool(std::string_view contents, bool is_last)>;
Status export_pieces(const engine::Snapshot& snapshot, std::string_view encoded_key, const Record& record, size_t bytes,
                     PieceVisitor take);

}  // namespace flux::kv
