// Answers queries about one key (api/query.h), for reads and for Looks in the log alike.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "api/kv_service.h"
#include "api/query.h"
#include "kv/draft.h"
#include "types/table.h"

namespace flux::kv {

// Returns the wanted part of a key that exists. The answer points into the record or into `buffer`. The errors of the
// user are kWrongType, kInvalidArgument and kTooLarge; all others are the engine's.
Result<std::string_view> answer_query(Draft& draft, std::string_view encoded_key, const Record& record,
                                      const api::Query& query, WallMillis clock, std::string& buffer);

// Answers Aspect::kOperation. `item` points into `answer`.
Status ask_operation(Draft& draft, std::string_view query, api::KeyspaceRef keyspace,
                     std::span<const std::string_view> keys, WallMillis clock, const types::Observer& observers,
                     std::string& answer, api::Item& item);

// Without the key and the value.
inline api::Item item_of(const Record& record) {
  return {.found = true, .type = record.type, .version = record.version, .deadline = record.deadline};
}

}  // namespace flux::kv
