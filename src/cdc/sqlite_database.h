// An SQLite database as archive: a file, without a server.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "cdc/sql_database.h"

struct sqlite3;
struct sqlite3_stmt;

namespace flux::cdc {

class SqliteDatabase final : public SqlDatabase {
 public:
  explicit SqliteDatabase(std::string path) : path_(std::move(path)) {}
  ~SqliteDatabase() override;

  const SqlDialect& dialect() const override;
  Status connect() override;
  Status begin() override;
  Result<uint64_t> run(std::string_view sql, std::span<const SqlValue> values) override;
  Result<std::optional<std::vector<std::string>>> first_row(std::string_view sql,
                                                            std::span<const SqlValue> values) override;
  Status rest() override;
  // Calls wait for other programs for five seconds at most.
  void interrupt() override {}

 private:
  void close();
  bool has_moved() const;
  // Writes the write-ahead log to the database file. `mode`: one of SQLITE_CHECKPOINT_*.
  Status checkpoint(int mode);
  // If the database file was renamed, gives it the transactions that only the log has.
  Status follow_moved_file();
  Result<sqlite3_stmt*> prepare(std::string_view sql, std::span<const SqlValue> values);
  Status error(int code) const;

  const std::string path_;
  sqlite3* database_ = nullptr;
  std::map<std::string, sqlite3_stmt*, std::less<>> statements_;  // by text
};

}  // namespace flux::cdc
