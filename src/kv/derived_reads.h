// Answers an index::GroupQuestion from a derived index and the keys that it has absorbed.
#pragma once

#include "index/group_reads.h"
#include "kv/derived_index.h"

namespace flux::kv {

// If the index does not equal the view, the answer says that it is not built, and has no percentage. Errors: those of
// search::search(), and index::too_many_matches().
Result<index::GroupAnswer> answer_question(const DerivedIndex& derived, IndexView& view,
                                           const index::GroupQuestion& question, types::WorkMeter& meter);

}  // namespace flux::kv
