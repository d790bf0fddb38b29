#include <fmt/core.h>

#include <set>

#include "cdc/file_sink.h"
#include "cdc/mysql_database.h"
#include "cdc/rabbit_sink.h"
#include "cdc/sink.h"
#include "cdc/sql_sink.h"
#include "cdc/sqlite_database.h"

namespace flux::cdc {

std::string sink_name(const std::string& target) { return target.substr(0, target.find('?')); }

bool is_file_sink(std::string_view target) { return target.starts_with("file:") || target.starts_with("sqlite:"); }

Status check_sinks(env::Fs& fs, const std::vector<std::string>& targets) {
  std::set<std::string> names;
  for (const std::string& target : targets) {
    FLUX_RETURN_IF_ERROR(make_sink(fs, {.target = target, .stream = {}, .epoch = {}}).status());
    if (names.insert(sink_name(target)).second) continue;
    return {ErrorCode::kInvalidArgument,
            fmt::format("--to has {} twice; use two streams for the same server", sink_name(target))};
  }
  return {};
}

Result<std::unique_ptr<Sink>> make_sink(env::Fs& fs, const SinkOptions& options) {
  const std::string_view target = options.target;
  const std::string_view scheme = target.substr(0, std::min(target.find(':'), target.size()));
  const std::string path(target.substr(std::min(scheme.size() + 1, target.size())));
  const auto sql = [&](std::unique_ptr<SqlDatabase> database) -> std::unique_ptr<Sink> {
    return std::make_unique<SqlSink>(std::move(database), options.stream, options.epoch);
  };
  if ((scheme == "file" || scheme == "sqlite") && path.empty()) {
    return Status(ErrorCode::kInvalidArgument, fmt::format("{0}: needs a path, such as {0}:archive", scheme));
  }
  if (scheme == "file") return std::unique_ptr<Sink>(std::make_unique<FileSink>(fs, path));
  if (scheme == "sqlite") return sql(std::make_unique<SqliteDatabase>(path));
  if (scheme == "mysql") {
    FLUX_TRY(Target parsed, parse_target(fs, target, {"ca", "socket", "tls"}));
    FLUX_RETURN_IF_ERROR(MysqlDatabase::check(parsed));
    return sql(std::make_unique<MysqlDatabase>(std::move(parsed)));
  }
  if (scheme == "amqp" || scheme == "amqps") {
    FLUX_TRY(
        Target parsed,
        parse_target(fs, target, {"ca", "exchange", "queue", "queue-type", "value-max", "message-max", "mandatory"}));
    FLUX_TRY(std::unique_ptr<RabbitSink> sink, RabbitSink::make(std::move(parsed)));
    return std::unique_ptr<Sink>(std::move(sink));
  }
  return Status(ErrorCode::kInvalidArgument,
                fmt::format("'{}' is no sink; allowed are file:PATH, sqlite:PATH, mysql://USER@HOST/DATABASE and "
                            "amqp://USER@HOST/VHOST",
                            scheme));  // the rest may have a password
}

}  // namespace flux::cdc
