// Turns the search of a client into the question for the groups.
#pragma once

#include "server/index_messages.h"

namespace flux::server {

// The lookup has no limit yet, and wants no documents. kInvalidArgument: the search does not fit the index.
Result<index::Lookup> lookup_of(const SearchIndex& search, const api::IndexDefinition& index);
// The cursor with which a client's next search goes on as this lookup would.
std::string cursor_of(const index::Lookup& lookup, const api::IndexDefinition& index);

}  // namespace flux::server
