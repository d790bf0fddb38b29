// Answers queries about one key (api/query.h), for reads and for Looks in the log alike.
#pragma once

#include <string>
#include <string_view>

#include "api/query.h"
#include "kv/draft.h"

namespace flux::kv {

// Returns the wanted part of a key that exists. The answer points into the record or into `buffer`. The errors of the
// user are kWrongType, kInvalidArgument and kTooLarge; all others are the engine's.
Result<std::string_view> answer_query(Draft& draft, std::string_view encoded_key, const Record& record,
                                      const api::Query& query, WallMillis clock, std::string& buffer);

}  // namespace flux::kv
