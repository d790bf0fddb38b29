#include "cdc/sql_tables.h"

#include <fmt/core.h>

namespace flux::cdc {
namespace {

// kv_latest has a kv_type only for keys without a kv_value. So the rows of earlier releases need no update.
constexpr std::string_view kStrings =
    "SELECT keyspace, kv_key, kv_value, updated_at, version, CASE WHEN kv_value IS NULL THEN 'too large' END AS "
    "missing "
    "FROM kv_latest WHERE kv_value IS NOT NULL OR kv_type='string'";
constexpr std::string_view kAllKeys =
    "SELECT keyspace, kv_key, kv_value, updated_at, version, key_hash, "
    "CASE WHEN kv_value IS NULL THEN kv_type ELSE 'string' END AS kv_type, "
    "CASE WHEN kv_value IS NOT NULL OR fields_version>=version THEN NULL "
    "WHEN kv_type='string' THEN 'too large' ELSE 'fields' END AS missing "
    "FROM kv_latest WHERE kv_value IS NOT NULL OR kv_type IS NOT NULL";

class TableMaker {
 public:
  explicit TableMaker(SqlDatabase& database) : database_(database), dialect_(database.dialect()) {}

  Result<SqlLayout> prepare() {
    FLUX_TRY(layout_.has_plain_log, is_plain("kv_changelog"));
    FLUX_TRY(layout_.has_plain_current, is_plain("kv_current"));
    FLUX_TRY(const bool has_streams, has("kv_streams", "place"));
    if (!has_streams) FLUX_RETURN_IF_ERROR(create_tables());
    FLUX_TRY(layout_.has_types, try_to(add_columns()));
    if (!layout_.has_types) return layout_;
    FLUX_TRY(layout_.has_elements, try_to(add_elements()));
    FLUX_RETURN_IF_ERROR(try_to(add_view("kv_keys", kAllKeys)).status());
    if (!layout_.has_plain_current) FLUX_RETURN_IF_ERROR(try_to(add_view("kv_current", kStrings)).status());
    return layout_;
  }

 private:
  Status run(std::string_view statement, std::string_view first = {}, std::string_view second = {}) {
    return database_.run(fmt::format(fmt::runtime(statement), first, second), {}).status();
  }

  // Returns whether a step has worked that the archive can do without. Errors that may pass stay errors.
  Result<bool> try_to(const Status& step) {
    if (step.ok()) return true;
    if (step.code() != ErrorCode::kInvalidArgument) return step;
    if (layout_.refusal.empty()) layout_.refusal = step.message();
    return false;
  }

  Status create_tables() {
    FLUX_RETURN_IF_ERROR(run(dialect_.log_table, layout_.log()));
    for (const std::string_view index : dialect_.log_indexes) FLUX_RETURN_IF_ERROR(run(index, layout_.log()));
    for (const std::string_view table : dialect_.tables) FLUX_RETURN_IF_ERROR(run(table));
    return {};
  }

  Status add_columns() {
    FLUX_RETURN_IF_ERROR(add_column(layout_.log(), "kv_type", "VARCHAR(16)"));
    FLUX_RETURN_IF_ERROR(add_column(layout_.log(), "edits", dialect_.text_type));
    FLUX_RETURN_IF_ERROR(add_column(layout_.log(), "causes", dialect_.text_type));
    FLUX_RETURN_IF_ERROR(add_column("kv_latest", "kv_type", "VARCHAR(16)"));
    return add_column("kv_latest", "fields_version", "BIGINT UNSIGNED");
  }

  Status add_elements() {
    FLUX_TRY(const bool exists, has("kv_elements", "name_hash"));
    if (!exists) FLUX_RETURN_IF_ERROR(run(dialect_.elements_table));
    // Changes nothing, but needs the rights SELECT, INSERT and DELETE. No other table of the archive needs DELETE.
    return run("REPLACE INTO kv_elements SELECT * FROM kv_elements WHERE 1=0");
  }

  Status add_view(std::string_view name, std::string_view query) {
    FLUX_TRY(const bool exists, has(name, "missing"));
    if (exists) return {};
    for (const std::string_view step : dialect_.replace_view) {
      if (Status status = run(step, name, query); !status.ok()) {
        [[maybe_unused]] const Status undone = run("ROLLBACK");  // fails if no transaction is open
        return status;
      }
    }
    return {};
  }

  Result<bool> has(std::string_view table, std::string_view column) {
    FLUX_TRY(const auto row, database_.first_row(fmt::format(fmt::runtime(dialect_.find_column), table, column), {}));
    return row.has_value();
  }

  Result<bool> is_plain(std::string_view table) {
    FLUX_TRY(const bool has_keys, has(table, "kv_key"));
    FLUX_TRY(const bool has_versions, has(table, "version"));
    return has_keys && !has_versions;
  }

  Status add_column(std::string_view table, std::string_view column, std::string_view type) {
    FLUX_TRY(const bool exists, has(table, column));
    if (exists) return {};
    Status status = run(fmt::format("ALTER TABLE {} ADD COLUMN {} {}", table, column, type));
    if (status.code() != ErrorCode::kInvalidArgument) return status;
    FLUX_TRY(const bool another_consumer_has_added_it, has(table, column));
    return another_consumer_has_added_it ? Status() : status;
  }

  SqlDatabase& database_;
  const SqlDialect& dialect_;
  SqlLayout layout_;
};

}  // namespace

Result<SqlLayout> prepare_tables(SqlDatabase& database) { return TableMaker(database).prepare(); }

}  // namespace flux::cdc
