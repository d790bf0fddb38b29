// An SQL database, as the archive needs it (cdc/sql_sink.h).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/status.h"

namespace flux::cdc {

// NULL, a number, or bytes that outlive the call.
using SqlValue = std::variant<std::monostate, uint64_t, std::string_view>;

// The same statements in the words of each database.
struct SqlDialect {
  // Statements that create the tables. Those that exist stay.
  std::string_view log_table;                 // with {0} for its name
  std::vector<std::string_view> log_indexes;  // likewise
  std::vector<std::string_view> tables;
  std::string_view elements_table;
  std::string_view find_column;                // finds a row if the table or view {0} has the column {1}
  std::vector<std::string_view> replace_view;  // makes {0} the view of the query {1}
  std::string_view text_type;                  // of a column for long texts
  // The end of an INSERT into the log whose row exists: the row only gains the values that it lacks.
  std::string_view complete_known;
  std::string_view complete_edits;  // follows it if the log has that column
  // The end of an INSERT into kv_latest whose row exists: the newer value stays.
  std::string_view keep_newest;
  std::string_view keep_newest_type;  // its {0} if kv_latest has the columns for types
  std::string_view insert_stream;     // adds a row for a stream to kv_streams unless there is one
  std::string_view key_bytes;         // the key, to be compared byte by byte
  std::string_view value_bytes;       // a parameter that is compared with it
  std::string_view plain_key;         // the key in a plain table, to be compared with that of kv_latest
};

// For one thread. Errors: kUnavailable: connect again; kOverloaded: try again, for another client was in the way;
// kTooLarge: a value is too large for the database; kNoSpace; kInvalidArgument: the operator must change something.
class SqlDatabase {
 public:
  virtual ~SqlDatabase() = default;
  virtual const SqlDialect& dialect() const = 0;
  // Opens a new connection, and ends the old one.
  virtual Status connect() = 0;
  // Begins a transaction.
  virtual Status begin() = 0;
  // `how`: COMMIT or ROLLBACK.
  virtual Status end(std::string_view how) { return run(how, {}).status(); }
  // Runs a statement whose parameters are written as `?`, and returns how many rows it has found or added. The
  // statement is prepared once for each text.
  virtual Result<uint64_t> run(std::string_view sql, std::span<const SqlValue> values) = 0;
  // Returns the first row; nullopt: there is none.
  virtual Result<std::optional<std::vector<std::string>>> first_row(std::string_view sql,
                                                                    std::span<const SqlValue> values) = 0;
  // Called while no changes wait.
  virtual Status rest() { return {}; }
  // Makes a call that blocks return soon, with an error. Any thread.
  virtual void interrupt() = 0;
};

// Runs a statement for many rows of `columns` values, in few calls. It has `begin`, a list such as (?,?),(?,?), and
// `end`.
Status run_for_rows(SqlDatabase& database, std::string_view begin, std::string_view end, size_t columns,
                    std::span<const SqlValue> values);

// "2026-01-31T12:00:00.123Z" as databases want it.
std::string sql_time(const std::string& time);

}  // namespace flux::cdc
