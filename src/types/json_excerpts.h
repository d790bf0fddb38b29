// Shows a change of a large document as a change of a small one, so that an index need not read all of it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "types/json_parts.h"

namespace flux::types::json {

// Two JSON texts. Each has the children around the change, inside the arrays and objects that lead to them. All other
// children are left out or null, and have not changed. So a path of names and wildcards finds each changed value.
struct Excerpts {
  std::string before;
  std::string after;
};

// Takes the String::edits() that have led to the parts. Nothing if they are no splices, or span much of the document.
std::optional<Excerpts> excerpts_of(Parts& parts, std::string_view edits);

}  // namespace flux::types::json
