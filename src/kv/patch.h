// The difference between two byte strings (docs/formats/transactions.md).
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace flux::kv {

// Takes linear time. The patch is short if the strings differ in few places, but not always the shortest.
std::string make_patch(std::string_view base, std::string_view target);
// Returns the target. nullopt: the patch is malformed, or reaches beyond the base.
std::optional<std::string> apply_patch(std::string_view base, std::string_view patch);

}  // namespace flux::kv
