// Keeps the elements of collections in the table kv_elements of an SQL archive.
//
// kv_latest.fields_version says up to which version the elements are right. A change is applied only if it follows that
// version without a gap, and so only once. Otherwise the collection stays behind, until the stream brings it whole.
#pragma once

#include <span>

#include "cdc/event.h"
#include "cdc/sql_database.h"

namespace flux::cdc {

// Applies changes of keys, in order. REQUIRES: a transaction is open, in which kv_latest has got these events.
Status update_elements(SqlDatabase& database, std::span<const Event> events);

}  // namespace flux::cdc
