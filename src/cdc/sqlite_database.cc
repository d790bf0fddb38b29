#include "cdc/sqlite_database.h"

#include <fmt/core.h>
#include <sqlite3.h>

#include "base/log.h"
#include "base/overloaded.h"
#include "base/text.h"

namespace flux::cdc {
namespace {

// Columns without a type keep text as text and other bytes as bytes, so that people can write WHERE kv_key='name'.
//
// A key that was found among all keys is right at the version at which it was read (`seen`), even if the row has a
// later one: the cluster may have been restored from a backup.
#define FLUX_IS_NEWER "excluded.seen>=version"
const SqlDialect kSqliteDialect{
    .log_table =
        "CREATE TABLE IF NOT EXISTS {0}(version INTEGER NOT NULL, key_hash BLOB NOT NULL, "
        "event_type TEXT NOT NULL, cause TEXT NOT NULL, keyspace TEXT NOT NULL, kv_key, kv_value, "
        "prev_version INTEGER, event_time TEXT NOT NULL, "
        "consumed_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f','now')), "
        "kv_type VARCHAR(16), edits TEXT, causes TEXT, PRIMARY KEY(version,key_hash))",
    .log_indexes = {"CREATE INDEX IF NOT EXISTS {0}_key ON {0}(kv_key,version)",
                    "CREATE INDEX IF NOT EXISTS {0}_time ON {0}(event_time)"},
    .tables = {"CREATE TABLE IF NOT EXISTS kv_latest(key_hash BLOB PRIMARY KEY, keyspace TEXT NOT NULL, "
               "slot INTEGER NOT NULL, kv_key, kv_value, seen INTEGER NOT NULL, updated_at TEXT NOT NULL, "
               "version INTEGER NOT NULL, kv_type VARCHAR(16), fields_version BIGINT UNSIGNED)",
               "CREATE INDEX IF NOT EXISTS kv_latest_key ON kv_latest(kv_key)",
               "CREATE TABLE IF NOT EXISTS kv_streams(name TEXT PRIMARY KEY, epoch INTEGER NOT NULL, "
               "place TEXT NOT NULL, resolved INTEGER NOT NULL)"},
    .elements_table =
        "CREATE TABLE IF NOT EXISTS kv_elements(key_hash BLOB NOT NULL, name_hash BLOB NOT NULL, name, "
        "value, PRIMARY KEY(key_hash,name_hash))",
    .find_column = "SELECT 1 FROM pragma_table_info('{0}') WHERE name='{1}'",
    .replace_view = {"BEGIN IMMEDIATE", "DROP VIEW IF EXISTS {0}", "CREATE VIEW {0} AS {1}", "COMMIT"},
    .text_type = "TEXT",
    .complete_known = " ON CONFLICT(version,key_hash) DO UPDATE SET kv_value=coalesce(kv_value,excluded.kv_value)",
    .complete_edits = ", edits=coalesce(edits,excluded.edits)",
    .keep_newest =
        " ON CONFLICT(key_hash) DO UPDATE SET seen=max(seen,excluded.seen), "
        "kv_value=CASE WHEN " FLUX_IS_NEWER
        " THEN excluded.kv_value ELSE kv_value END, "
        "{0}updated_at=CASE WHEN " FLUX_IS_NEWER
        " THEN excluded.updated_at ELSE updated_at END, "
        "version=CASE WHEN " FLUX_IS_NEWER " THEN excluded.version ELSE version END",
    .keep_newest_type = "kv_type=CASE WHEN " FLUX_IS_NEWER
                        " THEN excluded.kv_type ELSE kv_type END, "
                        "fields_version=CASE WHEN " FLUX_IS_NEWER
                        " AND NOT coalesce(kv_type=excluded.kv_type,0) THEN NULL ELSE fields_version END, ",
    .insert_stream = "INSERT INTO kv_streams(name,epoch,place,resolved) VALUES(?,0,'',0) ON CONFLICT DO NOTHING",
    .key_bytes = "CAST(kv_key AS BLOB)",
    .value_bytes = "CAST(? AS BLOB)",
    .plain_key = "kv_key",
};
#undef FLUX_IS_NEWER

int bind(sqlite3_stmt* statement, int at, const SqlValue& value) {
  return std::visit(
      Overloaded{
          [&](std::monostate) { return sqlite3_bind_null(statement, at); },
          [&](uint64_t number) { return sqlite3_bind_int64(statement, at, static_cast<int64_t>(number)); },
          [&](std::string_view bytes) {
            const bool is_text = is_utf8(bytes) && bytes.find('\0') == std::string_view::npos;
            // A null pointer would be NULL.
            const char* const data = bytes.empty() ? "" : bytes.data();
            return is_text ? sqlite3_bind_text64(statement, at, data, bytes.size(), SQLITE_STATIC, SQLITE_UTF8)
                           : sqlite3_bind_blob64(statement, at, data, bytes.size(), SQLITE_STATIC);
          },
      },
      value);
}

}  // namespace

const SqlDialect& SqliteDatabase::dialect() const { return kSqliteDialect; }

bool SqliteDatabase::has_moved() const {
  int moved = 0;
  if (database_ != nullptr) sqlite3_file_control(database_, "main", SQLITE_FCNTL_HAS_MOVED, &moved);
  return moved != 0;
}

Status SqliteDatabase::checkpoint(int mode) {
  const int code = sqlite3_wal_checkpoint_v2(database_, "main", mode, nullptr, nullptr);
  return code == SQLITE_OK ? Status() : error(code);
}

Status SqliteDatabase::rest() {
  // So the file is whole without its log, for whoever copies or moves it. A reader may be in the way until next time.
  const Status status = database_ == nullptr ? Status() : checkpoint(SQLITE_CHECKPOINT_PASSIVE);
  return status.code() == ErrorCode::kOverloaded ? Status() : status;
}

Status SqliteDatabase::follow_moved_file() {
  // The log keeps the old name, and SQLite does not write it back when it closes a file that has moved.
  return has_moved() ? checkpoint(SQLITE_CHECKPOINT_TRUNCATE) : Status();
}

SqliteDatabase::~SqliteDatabase() {
  if (const Status status = follow_moved_file(); !status.ok()) {
    log::error("{} -> the file that was moved lacks the changes in {}-wal", status.message(), path_);
  }
  close();
}

void SqliteDatabase::close() {
  for (const auto& [sql, statement] : statements_) sqlite3_finalize(statement);
  statements_.clear();
  sqlite3_close(database_);
  database_ = nullptr;
}

Status SqliteDatabase::error(int code) const {
  const std::string text = fmt::format("SQLite: {}: {}", path_, sqlite3_errmsg(database_));
  switch (code & 0xFF) {
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
      return {ErrorCode::kOverloaded, text};
    case SQLITE_FULL:
      return {ErrorCode::kNoSpace, text};
    case SQLITE_TOOBIG:
      return {ErrorCode::kTooLarge, text};
    case SQLITE_IOERR:
      return {ErrorCode::kUnavailable, text};
    default:
      return {ErrorCode::kInvalidArgument, text};
  }
}

Status SqliteDatabase::connect() {
  FLUX_RETURN_IF_ERROR(follow_moved_file());
  close();
  constexpr int kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
  if (const int code = sqlite3_open_v2(path_.c_str(), &database_, kFlags, nullptr); code != SQLITE_OK) {
    return error(code);
  }
  constexpr int kWaitForOthersMs = 5'000;
  sqlite3_busy_timeout(database_, kWaitForOthersMs);
  sqlite3_extended_result_codes(database_, 1);
  // Readers do not wait for the archive, and each transaction is on disk when it ends. Keys come in any order, so a
  // transaction changes many pages: with 64 MiB of them in memory and in the log, most are written only once.
  for (const char* const pragma : {"PRAGMA journal_mode=WAL", "PRAGMA synchronous=FULL", "PRAGMA cache_size=-65536",
                                   "PRAGMA wal_autocheckpoint=16384"}) {
    if (const int code = sqlite3_exec(database_, pragma, nullptr, nullptr, nullptr); code != SQLITE_OK) {
      return error(code);
    }
  }
  return {};
}

Result<sqlite3_stmt*> SqliteDatabase::prepare(std::string_view sql, std::span<const SqlValue> values) {
  if (database_ == nullptr) return Status(ErrorCode::kUnavailable, "SQLite: the database is not open");
  auto found = statements_.find(sql);
  if (found == statements_.end()) {
    sqlite3_stmt* statement = nullptr;
    const int code = sqlite3_prepare_v3(database_, sql.data(), static_cast<int>(sql.size()), SQLITE_PREPARE_PERSISTENT,
                                        &statement, nullptr);
    if (code != SQLITE_OK) return error(code);
    found = statements_.emplace(sql, statement).first;
  }
  sqlite3_reset(found->second);
  for (size_t i = 0; i < values.size(); ++i) {
    if (const int code = bind(found->second, static_cast<int>(i) + 1, values[i]); code != SQLITE_OK) return error(code);
  }
  return found->second;
}

Status SqliteDatabase::begin() {
  // SQLite would go on with a file that nobody can find any more.
  if (has_moved()) {
    return {ErrorCode::kUnavailable, fmt::format("SQLite: {} was removed or renamed", path_)};
  }
  return run("BEGIN IMMEDIATE", {}).status();
}

Result<uint64_t> SqliteDatabase::run(std::string_view sql, std::span<const SqlValue> values) {
  FLUX_TRY(sqlite3_stmt* const statement, prepare(sql, values));
  const int code = sqlite3_step(statement);
  const Status status = code == SQLITE_DONE || code == SQLITE_ROW ? Status() : error(code);
  sqlite3_reset(statement);
  sqlite3_clear_bindings(statement);
  FLUX_RETURN_IF_ERROR(status);
  return static_cast<uint64_t>(sqlite3_changes64(database_));
}

Result<std::optional<std::vector<std::string>>> SqliteDatabase::first_row(std::string_view sql,
                                                                          std::span<const SqlValue> values) {
  FLUX_TRY(sqlite3_stmt* const statement, prepare(sql, values));
  const int code = sqlite3_step(statement);
  std::optional<std::vector<std::string>> row;
  if (code == SQLITE_ROW) {
    row.emplace();
    for (int i = 0; i < sqlite3_column_count(statement); ++i) {
      const void* const bytes = sqlite3_column_blob(statement, i);
      row->emplace_back(static_cast<const char*>(bytes), static_cast<size_t>(sqlite3_column_bytes(statement, i)));
    }
  }
  const Status status = code == SQLITE_DONE || code == SQLITE_ROW ? Status() : error(code);
  sqlite3_reset(statement);
  FLUX_RETURN_IF_ERROR(status);
  return row;
}

}  // namespace flux::cdc
