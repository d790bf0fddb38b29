#include "cdc/sql_tables.h"

#include <fmt/core.h>

namespace flux::cdc {
namespace {

// kv_latest has a kv_type only for keys without a kv_value. So the rows of earlier releases need no update.
constexpr std::string_view kCurrentKeys =
    "SELECT keyspace, kv_key, kv_value, updated_at, version, key_hash, "
    "CASE WHEN kv_value IS NULL THEN kv_type ELSE 'string' END AS kv_type, "
    "CASE WHEN kv_value IS NOT NULL OR fields_version>=version THEN NULL "
    "WHEN kv_type='string' THEN 'too large' ELSE 'fields' END AS missing "
    "FROM kv_latest WHERE kv_value IS NOT NULL OR kv_type IS NOT NULL";

class TableMaker {
 public:
  explicit TableMaker(SqlDatabase& database) : database_(database), dialect_(database.dialect()) {}

  Result<SqlLayout> prepare() {
    SqlLayout layout;
    FLUX_TRY(layout.has_plain_log, is_plain("kv_changelog"));
    FLUX_TRY(layout.has_plain_current, is_plain("kv_current"));
    FLUX_TRY(const bool has_streams, has("kv_streams", "place"));
    FLUX_TRY(const bool has_hashes, has("kv_latest", "fields_version"));
    if (!has_streams || !has_hashes) FLUX_RETURN_IF_ERROR(run(dialect_.elements_table));
    if (!has_streams) {
      FLUX_RETURN_IF_ERROR(run(dialect_.log_table, layout.log()));
      for (const std::string_view index : dialect_.log_indexes) FLUX_RETURN_IF_ERROR(run(index, layout.log()));
      for (const std::string_view table : dialect_.tables) FLUX_RETURN_IF_ERROR(run(table));
    }
    FLUX_RETURN_IF_ERROR(add_column(layout.log(), "kv_type", "VARCHAR(16)"));
    FLUX_RETURN_IF_ERROR(add_column(layout.log(), "edits", dialect_.text_type));
    FLUX_RETURN_IF_ERROR(add_column(layout.log(), "causes", dialect_.text_type));
    FLUX_RETURN_IF_ERROR(add_column("kv_latest", "kv_type", "VARCHAR(16)"));
    FLUX_RETURN_IF_ERROR(add_column("kv_latest", "fields_version", "BIGINT UNSIGNED"));
    FLUX_TRY(const bool has_view, has("kv_current", "missing"));
    if (has_view || layout.has_plain_current) return layout;
    for (const std::string_view step : dialect_.replace_view) FLUX_RETURN_IF_ERROR(run(step, kCurrentKeys));
    return layout;
  }

 private:
  Status run(std::string_view statement, std::string_view argument = {}) {
    return database_.run(fmt::format(fmt::runtime(statement), argument), {}).status();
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
    return database_.run(fmt::format("ALTER TABLE {} ADD COLUMN {} {}", table, column, type), {}).status();
  }

  SqlDatabase& database_;
  const SqlDialect& dialect_;
};

}  // namespace

Result<SqlLayout> prepare_tables(SqlDatabase& database) { return TableMaker(database).prepare(); }

}  // namespace flux::cdc
