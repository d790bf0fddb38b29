// A MySQL or MariaDB server as archive.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "cdc/interruptible_socket.h"
#include "cdc/sql_database.h"
#include "cdc/target.h"

struct st_mysql;
struct st_mysql_stmt;

namespace flux::cdc {

class MysqlDatabase final : public SqlDatabase {
 public:
  // `target`: mysql://USER@HOST:PORT/DATABASE, with the parameters `tls`, `ca` (a PEM file) and `socket`.
  explicit MysqlDatabase(Target target) : target_(std::move(target)) {}
  ~MysqlDatabase() override { close(); }

  // kInvalidArgument if the parameters contradict each other.
  static Status check(const Target& target);

  const SqlDialect& dialect() const override;
  Status connect() override;
  Status begin() override;
  Status end(std::string_view how) override;
  Result<uint64_t> run(std::string_view sql, std::span<const SqlValue> values) override;
  Result<std::optional<std::vector<std::string>>> first_row(std::string_view sql,
                                                            std::span<const SqlValue> values) override;
  void interrupt() override { socket_.interrupt(); }

 private:
  Status open_connection();
  void close();
  Result<st_mysql_stmt*> execute(std::string_view sql, std::span<const SqlValue> values);
  Status error(unsigned code, const char* message) const;

  const Target target_;
  st_mysql* connection_ = nullptr;
  std::map<std::string, st_mysql_stmt*, std::less<>> statements_;  // by text
  uint64_t packet_max_ = 0;  // the server ends the connection instead of taking more at once
  InterruptibleSocket socket_;
};

}  // namespace flux::cdc
