// Fills tables that the operator has created under the names of the archive, with plain columns:
//
//   kv_changelog(event_type SET or DEL, kv_key VARCHAR(512), kv_value TEXT, event_time)
//   kv_current(kv_key VARCHAR(512) PRIMARY KEY, kv_value TEXT NOT NULL, updated_at)
//
// They have no versions, so the archive's own tables beside them decide which changes are new. Those also hold the
// keys and values that do not fit here. All calls need an open transaction.
#pragma once

#include <span>
#include <string_view>

#include "cdc/event.h"
#include "cdc/sql_tables.h"

namespace flux::cdc {

// Logs the changes of keys that are new. Call it before the archive's own log gets them.
Status add_plain_log_rows(SqlDatabase& database, const SqlLayout& layout, std::span<const Event> events);

// Writes or deletes the row of a key. Call it after kv_latest has got the event.
Status update_plain_current(SqlDatabase& database, const SqlLayout& layout, const Event& event);

// Deletes the keys whose rows of kv_latest meet `condition`, which has the parameters `values`. Call it before
// kv_latest changes.
Status clear_plain_tables(SqlDatabase& database, const SqlLayout& layout, std::string_view condition,
                          std::span<const SqlValue> values, std::string_view time);

}  // namespace flux::cdc
