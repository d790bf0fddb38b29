// Creates the tables of an SQL archive, and adds what the archive of an earlier release lacks (docs/formats/stream.md).
#pragma once

#include <string>
#include <string_view>

#include "cdc/sql_database.h"

namespace flux::cdc {

// The tables and columns that a consumer fills.
struct SqlLayout {
  // kv_changelog, or kv_current, is a plain table of the operator (cdc/sql_plain_tables.h).
  bool has_plain_log = false;
  bool has_plain_current = false;
  bool has_types = false;     // the log has kv_type, edits and causes, and kv_latest has kv_type and fields_version
  bool has_elements = false;  // kv_elements can be filled; implies has_types
  std::string refusal;        // the database's reason why a table, column or view is lacking; empty: none is

  // The table with all changes.
  std::string_view log() const { return has_plain_log ? "kv_history" : "kv_changelog"; }
};

// Only adds, so a consumer of an earlier release can go on with the archive. May be repeated after any error. Changes
// nothing in an archive that is up to date. It is no error if the user may not add to the archive of an earlier
// release.
Result<SqlLayout> prepare_tables(SqlDatabase& database);

}  // namespace flux::cdc
