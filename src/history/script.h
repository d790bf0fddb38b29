// Operations of a history as Lua scripts. Each reads its key, decides, and writes: it is right only if it is atomic.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/rng.h"
#include "history/operation.h"

namespace flux::history {

// Returns the words of an EVAL. Some scripts count to `slow_count` between their read and their write, and some do not
// declare their key. REQUIRES: `kind` is kGet, kAdd, kLock, kUnlock or kTake, and the key has no braces.
std::vector<std::string> eval_of(Kind kind, std::string_view key, std::string_view argument, Rng& rng,
                                 uint64_t slow_count);

}  // namespace flux::history
