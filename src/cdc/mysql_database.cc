#include "cdc/mysql_database.h"

#include <errmsg.h>
#include <fmt/core.h>
#include <mysql.h>
#include <mysqld_error.h>

#include <utility>

#include "base/log.h"
#include "base/overloaded.h"
#include "base/types.h"

namespace flux::cdc {
namespace {

constexpr unsigned kConnectSeconds = 10;
// FLUSHDB of a large keyspace is one statement. A server that has vanished is noticed earlier.
constexpr unsigned kAnswerSeconds = 24 * 3600;

// MySQL 8 says so when wait_timeout has passed. The headers of MariaDB have another error by this number.
constexpr unsigned kInteractionTimeout = 4031;

// `version` is assigned last: MySQL uses the new value of a column in the assignments after it.
// `kv_value` comes after `updated_at` for the same reason.
//
// A key that was found among all keys is right at the version at which it was read (`seen`), even if the row has a
// later one: the cluster may have been restored from a backup.
#define FLUX_IS_NEWER "VALUES(seen)>=version"
const SqlDialect kMysqlDialect{
    .log_table =
        "CREATE TABLE IF NOT EXISTS {0}(version BIGINT UNSIGNED NOT NULL, key_hash BINARY(16) NOT NULL, "
        "event_type VARCHAR(8) NOT NULL, cause VARCHAR(16) NOT NULL, keyspace VARCHAR(255) NOT NULL, "
        "kv_key MEDIUMBLOB NOT NULL, kv_value LONGBLOB, prev_version BIGINT UNSIGNED, event_time DATETIME(3) NOT NULL, "
        "consumed_at DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), kv_type VARCHAR(16), edits LONGTEXT, "
        "causes LONGTEXT, PRIMARY KEY(version,key_hash), "
        "KEY {0}_key(kv_key(255)), KEY {0}_time(event_time)) "
        "ENGINE=InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
    .log_indexes = {},
    .tables = {"CREATE TABLE IF NOT EXISTS kv_latest(key_hash BINARY(16) NOT NULL PRIMARY KEY, "
               "keyspace VARCHAR(255) NOT NULL, slot SMALLINT UNSIGNED NOT NULL, kv_key MEDIUMBLOB NOT NULL, "
               "kv_value LONGBLOB, seen BIGINT UNSIGNED NOT NULL, updated_at DATETIME(3) NOT NULL, "
               "version BIGINT UNSIGNED NOT NULL, kv_type VARCHAR(16), fields_version BIGINT UNSIGNED, "
               "KEY kv_latest_key(kv_key(255))) "
               "ENGINE=InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
               "CREATE TABLE IF NOT EXISTS kv_streams(name VARCHAR(255) NOT NULL PRIMARY KEY, "
               "epoch BIGINT UNSIGNED NOT NULL, place MEDIUMTEXT NOT NULL, resolved BIGINT UNSIGNED NOT NULL) "
               "ENGINE=InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"},
    .elements_table =
        "CREATE TABLE IF NOT EXISTS kv_elements(key_hash BINARY(16) NOT NULL, name_hash BINARY(16) NOT NULL, "
        "name MEDIUMBLOB NOT NULL, value LONGBLOB NOT NULL, PRIMARY KEY(key_hash,name_hash)) ENGINE=InnoDB",
    .find_column =
        "SELECT 1 FROM information_schema.columns WHERE table_schema=DATABASE() AND table_name=_utf8mb4'{0}' "
        "AND column_name=_utf8mb4'{1}'",
    .replace_view = {"CREATE OR REPLACE VIEW {0} AS {1}"},
    .text_type = "LONGTEXT",
    .complete_known = " ON DUPLICATE KEY UPDATE kv_value=COALESCE(kv_value,VALUES(kv_value))",
    .complete_edits = ", edits=COALESCE(edits,VALUES(edits))",
    .keep_newest =
        " ON DUPLICATE KEY UPDATE seen=GREATEST(seen,VALUES(seen)), "
        "updated_at=IF(" FLUX_IS_NEWER
        ",VALUES(updated_at),updated_at), "
        "kv_value=IF(" FLUX_IS_NEWER
        ",VALUES(kv_value),kv_value), "
        "{0}version=IF(" FLUX_IS_NEWER ",VALUES(version),version)",
    // Each assignment sees the results of those before it.
    .keep_newest_type = "fields_version=IF(" FLUX_IS_NEWER
                        " AND NOT COALESCE(kv_type=VALUES(kv_type),0),NULL,fields_version), "
                        "kv_type=IF(" FLUX_IS_NEWER ",VALUES(kv_type),kv_type), ",
    .insert_stream =
        "INSERT INTO kv_streams(name,epoch,place,resolved) VALUES(?,0,'',0) "
        "ON DUPLICATE KEY UPDATE name=name",
    .key_bytes = "kv_key",
    .value_bytes = "?",
    .plain_key = "CAST(kv_key AS BINARY)",
};
#undef FLUX_IS_NEWER

std::string tls_mode(const Target& target) {
  return target.parameter("tls", target.parameter("ca", "").empty() ? "no" : "verify-identity");
}

MYSQL_BIND bound(const SqlValue& value) {
  MYSQL_BIND bind{};
  std::visit(Overloaded{
                 [&](std::monostate) { bind.buffer_type = MYSQL_TYPE_NULL; },
                 [&](const uint64_t& number) {
                   bind.buffer_type = MYSQL_TYPE_LONGLONG;
                   bind.is_unsigned = 1;
                   bind.buffer = const_cast<uint64_t*>(&number);  // the library only reads it
                 },
                 [&](std::string_view bytes) {
                   bind.buffer_type = MYSQL_TYPE_BLOB;
                   bind.buffer = const_cast<char*>(bytes.data());  // likewise
                   bind.buffer_length = bytes.size();
                 },
             },
             value);
  return bind;
}

}  // namespace

const SqlDialect& MysqlDatabase::dialect() const { return kMysqlDialect; }

void MysqlDatabase::close() {
  socket_.clear();
  for (const auto& [sql, statement] : statements_) mysql_stmt_close(statement);
  statements_.clear();
  if (connection_ != nullptr) mysql_close(connection_);
  connection_ = nullptr;
}

Status MysqlDatabase::error(unsigned code, const char* message) const {
  const std::string text = fmt::format("{}: {} (error {})", target_.shown(), message, code);
  switch (code) {
    case ER_LOCK_WAIT_TIMEOUT:
    case ER_LOCK_DEADLOCK:
      return {ErrorCode::kOverloaded, text};
    case ER_DISK_FULL:
    case ER_RECORD_FILE_FULL:
      return {ErrorCode::kNoSpace, text};
    case ER_NET_PACKET_TOO_LARGE:
    case ER_DATA_TOO_LONG:
    case ER_TRANS_CACHE_FULL:  // max_binlog_cache_size
      return {ErrorCode::kTooLarge, text};
    case ER_TRUNCATED_WRONG_VALUE:  // such as the time of a foreign message
    case ER_TRUNCATED_WRONG_VALUE_FOR_FIELD:
      return {ErrorCode::kCorruption, text};
    case CR_CONNECTION_ERROR:
    case CR_CONN_HOST_ERROR:
    case CR_SERVER_GONE_ERROR:
    case CR_SERVER_LOST:
    case ER_SERVER_SHUTDOWN:
    case ER_CONNECTION_KILLED:
    case kInteractionTimeout:
    case ER_OPTION_PREVENTS_STATEMENT:  // the server is read-only for a while
      return {ErrorCode::kUnavailable, text};
    default:
      return {ErrorCode::kInvalidArgument, text};
  }
}

Status MysqlDatabase::check(const Target& target) {
  const std::string tls = tls_mode(target);
  if (tls != "no" && tls != "required" && tls != "verify-ca" && tls != "verify-identity") {
    return {ErrorCode::kInvalidArgument, "tls must be no, required, verify-ca or verify-identity"};
  }
  if (tls.starts_with("verify") == target.parameter("ca", "").empty()) {
    return {ErrorCode::kInvalidArgument, "tls=verify-ca and tls=verify-identity need ca=FILE, and only they use it"};
  }
  return {};
}

Status MysqlDatabase::open_connection() {
  const std::string tls = tls_mode(target_);
  const std::string ca = target_.parameter("ca", "");
  if (tls != "no") mysql_ssl_set(connection_, nullptr, nullptr, ca.empty() ? nullptr : ca.c_str(), nullptr, nullptr);
  const my_bool verifies_name = tls == "verify-identity" ? 1 : 0;
  mysql_options(connection_, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, &verifies_name);
  // The library takes a socket for the host "localhost" whatever the port is, and for no other host.
  const std::string socket = target_.parameter("socket", "");
  const unsigned tcp = MYSQL_PROTOCOL_TCP;
  if (socket.empty() && target_.port != 0) mysql_options(connection_, MYSQL_OPT_PROTOCOL, &tcp);
  // With CLIENT_FOUND_ROWS an UPDATE that changes nothing still finds its row.
  if (mysql_real_connect(connection_, socket.empty() ? target_.host.c_str() : "localhost", target_.user.c_str(),
                         target_.password.c_str(), target_.path.c_str(), target_.port,
                         socket.empty() ? nullptr : socket.c_str(), CLIENT_FOUND_ROWS) == nullptr) {
    return error(mysql_errno(connection_), mysql_error(connection_));
  }
  // Unless it verifies the name, the library goes on in plain text with a server that has no TLS.
  if (tls != "no" && mysql_get_ssl_cipher(connection_) == nullptr) {
    return {ErrorCode::kInvalidArgument, fmt::format("{}: the server offers no TLS", target_.shown())};
  }
  return socket_.set(static_cast<int>(mysql_get_socket(connection_)));
}

Status MysqlDatabase::connect() {
  close();
  static std::once_flag once;
  std::call_once(once, [] { mysql_library_init(0, nullptr, nullptr); });
  connection_ = mysql_init(nullptr);
  mysql_options(connection_, MYSQL_OPT_CONNECT_TIMEOUT, &kConnectSeconds);
  mysql_options(connection_, MYSQL_OPT_READ_TIMEOUT, &kAnswerSeconds);
  mysql_options(connection_, MYSQL_OPT_WRITE_TIMEOUT, &kAnswerSeconds);
  mysql_options(connection_, MYSQL_SET_CHARSET_NAME, "binary");
  FLUX_RETURN_IF_ERROR(open_connection());
  // The server's defaults must not change what the statements do. Someone who holds a lock delays the archive, but does
  // not block it for a day, as would be usual.
  FLUX_RETURN_IF_ERROR(run("SET time_zone='+00:00', sql_mode='STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', autocommit=1, "
                           "completion_type=0, sql_safe_updates=0, sql_big_selects=1, lock_wait_timeout=10, "
                           "innodb_lock_wait_timeout=10",
                           {})
                           .status());
  const uint64_t before = std::exchange(packet_max_, UINT64_MAX);
  FLUX_TRY(const auto packet, first_row("SELECT @@max_allowed_packet", {}));
  if (packet) packet_max_ = std::strtoull((*packet)[0].c_str(), nullptr, 10);
  constexpr uint64_t kPacketMin = 64_MiB;
  if (packet_max_ < kPacketMin && packet_max_ != before) {
    log::warn("{}: max_allowed_packet is {} -> larger changes will not fit; set it to 64M", target_.shown(),
              packet_max_);
  }
  return {};
}

// A consumer that freezes or loses its network in a transaction would keep its rows locked for eight hours, against the
// one that takes over. MySQL has no timeout for transactions alone.
Status MysqlDatabase::begin() {
  FLUX_RETURN_IF_ERROR(run("SET wait_timeout=10", {}).status());
  return run("START TRANSACTION", {}).status();
}

Status MysqlDatabase::end(std::string_view how) {
  FLUX_RETURN_IF_ERROR(run(how, {}).status());
  // The transaction has ended. If this fails, the next statement finds the connection lost.
  [[maybe_unused]] const Result<uint64_t> restored = run("SET wait_timeout=DEFAULT", {});
  return {};
}

Result<MYSQL_STMT*> MysqlDatabase::execute(std::string_view sql, std::span<const SqlValue> values) {
  if (connection_ == nullptr) return Status(ErrorCode::kUnavailable, "there is no connection");
  auto found = statements_.find(sql);
  if (found == statements_.end()) {
    MYSQL_STMT* const statement = mysql_stmt_init(connection_);
    if (mysql_stmt_prepare(statement, sql.data(), sql.size()) != 0) {
      Status status = error(mysql_stmt_errno(statement), mysql_stmt_error(statement));
      mysql_stmt_close(statement);
      return status;
    }
    found = statements_.emplace(sql, statement).first;
  }
  MYSQL_STMT* const statement = found->second;
  std::vector<MYSQL_BIND> binds;
  binds.reserve(values.size());
  constexpr uint64_t kValueOverhead = 16;
  uint64_t bytes = 0;
  for (const SqlValue& value : values) {
    binds.push_back(bound(value));
    bytes += binds.back().buffer_length + kValueOverhead;
  }
  if (bytes > packet_max_) {
    return Status(ErrorCode::kTooLarge, fmt::format("{}: a statement has {} bytes, but max_allowed_packet is {}",
                                                    target_.shown(), bytes, packet_max_));
  }
  const bool is_bound = binds.empty() || mysql_stmt_bind_param(statement, binds.data()) == 0;
  if (is_bound && mysql_stmt_execute(statement) == 0) return statement;
  return error(mysql_stmt_errno(statement), mysql_stmt_error(statement));
}

Result<uint64_t> MysqlDatabase::run(std::string_view sql, std::span<const SqlValue> values) {
  if (values.empty()) {  // some of these cannot be prepared
    if (connection_ == nullptr) return Status(ErrorCode::kUnavailable, "there is no connection");
    if (mysql_real_query(connection_, sql.data(), sql.size()) == 0) return mysql_affected_rows(connection_);
    return error(mysql_errno(connection_), mysql_error(connection_));
  }
  FLUX_TRY(MYSQL_STMT* const statement, execute(sql, values));
  return mysql_stmt_affected_rows(statement);
}

Result<std::optional<std::vector<std::string>>> MysqlDatabase::first_row(std::string_view sql,
                                                                         std::span<const SqlValue> values) {
  FLUX_TRY(MYSQL_STMT* const statement, execute(sql, values));
  // Without buffers the first fetch tells how long the columns are.
  std::vector<MYSQL_BIND> binds(mysql_stmt_field_count(statement));
  std::vector<unsigned long> lengths(binds.size());  // NOLINT(google-runtime-int): the type of the library
  for (size_t i = 0; i < binds.size(); ++i) {
    binds[i].buffer_type = MYSQL_TYPE_STRING;
    binds[i].length = &lengths[i];
  }
  mysql_stmt_bind_result(statement, binds.data());
  const int code = mysql_stmt_fetch(statement);
  std::optional<std::vector<std::string>> row;
  if (code == 0 || code == MYSQL_DATA_TRUNCATED) {
    row.emplace(binds.size());
    for (size_t i = 0; i < binds.size(); ++i) {
      std::string& column = (*row)[i];
      column.resize(lengths[i]);
      binds[i].buffer = column.data();
      binds[i].buffer_length = column.size();
      if (!column.empty()) mysql_stmt_fetch_column(statement, &binds[i], static_cast<unsigned>(i), 0);
    }
  }
  const Status status = code == 1 ? error(mysql_stmt_errno(statement), mysql_stmt_error(statement)) : Status();
  mysql_stmt_free_result(statement);
  FLUX_RETURN_IF_ERROR(status);
  return row;
}

}  // namespace flux::cdc
