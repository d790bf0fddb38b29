// Writes the changes of a Document into the parts that it was read from.
#pragma once

#include <vector>

#include "types/byte_string.h"
#include "types/json_document.h"

namespace flux::types::json {

// Returns the changes of the text, by ascending offset. Errors fail the budget. Ends the use of the document.
// REQUIRES: document.root().is_branch().
std::vector<Splice> save_changes(Document& document, Parts& parts);

}  // namespace flux::types::json
