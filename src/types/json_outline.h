// Decides where the text of a large document is cut into parts (json_parts.h), in one pass over it.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "types/store.h"

namespace flux::types::json {

// A leaf ends with the child that gives it so many bytes. A child of this size is alone in its leaf, or is a branch.
inline constexpr size_t kLeafBytes = 4_KiB;

// A future leaf or branch. It points into the text.
struct Outline {
  std::string_view text;             // of a leaf: its children. Of a branch: its label
  uint32_t leaf_children = 0;        // 0: it is a branch
  bool is_object = false;            // of a branch
  std::vector<Outline> below = {};   // of a branch
  std::vector<uint64_t> names = {};  // the hashes of the names that it gives to an object
};

// The outline of a value has nothing below it if the value is small, or cannot be a branch: it is no array or object,
// has spaces between its own tokens, or repeats a name. REQUIRES: the text is JSON.
Outline outline_value(std::string_view text, Context& context);
// Returns a branch for children with commas between them. REQUIRES: there are no spaces between them, and no name is
// repeated.
Outline outline_children(std::string_view children, bool is_object, Context& context);

// All spellings of a name have the same hash. It is stored, so it never changes.
uint64_t hash_of_name(std::string_view quoted_name);

}  // namespace flux::types::json
