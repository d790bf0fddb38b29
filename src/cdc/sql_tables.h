// Creates the tables of an SQL archive, and adds what the archive of an earlier release lacks (docs/formats/stream.md).
#pragma once

#include <string_view>

#include "cdc/sql_database.h"

namespace flux::cdc {

// Which of the names kv_changelog and kv_current belong to plain tables of the operator (cdc/sql_plain_tables.h).
struct SqlLayout {
  bool has_plain_log = false;
  bool has_plain_current = false;

  // The table with all changes.
  std::string_view log() const { return has_plain_log ? "kv_history" : "kv_changelog"; }
};

// Only adds, so a consumer of an earlier release can go on with the archive. May be repeated after any error. Changes
// nothing in an archive that is up to date.
Result<SqlLayout> prepare_tables(SqlDatabase& database);

}  // namespace flux::cdc
