#include "main/live_settings.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>

#include "base/log.h"
#include "base/values.h"
#include "server/resp/operators/eviction_setting.h"

namespace flux::main {
namespace {

using LiveSetting = server::resp::Setting;
using Change = Result<std::function<void()>>;

// Redis's names for the log levels. CONFIG GET shows them.
struct LevelName {
  std::string_view name;
  log::Level level;
};
constexpr LevelName kLevels[] = {{"debug", log::Level::kDebug},
                                 {"notice", log::Level::kInfo},
                                 {"warning", log::Level::kWarn},
                                 {"error", log::Level::kError},
                                 {"nothing", log::Level::kOff}};

LiveSetting log_level() {
  const auto get = [] {
    const auto* found = std::find_if(std::begin(kLevels), std::end(kLevels),
                                     [](const LevelName& each) { return each.level == log::level(); });
    return std::string(found->name);
  };
  const auto prepare = [](std::string_view value) -> Change {
    const Result<log::Level> wanted = log::parse_level(value);
    if (wanted.ok()) return std::function<void()>([level = *wanted] { log::set_level(level); });
    return Status(ErrorCode::kInvalidArgument,
                  "argument(s) must be one of the following: debug, verbose, notice, warning, error, nothing");
  };
  return {.name = "loglevel", .get = get, .prepare = prepare};
}

LiveSetting max_memory(node::Node& node) {
  const auto prepare = [&node](std::string_view value) -> Change {
    const std::optional<uint64_t> bytes = parse_size(value);
    if (!bytes) return Status(ErrorCode::kInvalidArgument, "argument must be a memory value");
    return std::function<void()>([&node, bytes = *bytes] { node.set_memory_bytes_max(bytes); });
  };
  return {.name = "maxmemory", .get = [&node] { return std::to_string(node.memory_bytes_max()); }, .prepare = prepare};
}

LiveSetting max_clients(size_t fit, std::function<server::resp::Door&()> door, std::function<void(size_t)> limit) {
  const auto prepare = [fit, limit = std::move(limit)](std::string_view value) -> Change {
    const size_t count = parse_whole_number(value).value_or(0);
    if (count == 0) {
      return Status(ErrorCode::kInvalidArgument, "argument must be a positive number");
    }
    if (count > fit) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("the system allows open files for {} clients only; see 'ulimit -n'", fit));
    }
    return std::function<void()>([limit, count] { limit(count); });
  };
  return {.name = "maxclients", .get = [door] { return std::to_string(door().connections_max()); }, .prepare = prepare};
}

LiveSetting idle_timeout(std::function<server::resp::Door&()> door) {
  const auto prepare = [door](std::string_view value) -> Change {
    const std::optional<Micros> time = parse_idle_time(value);
    if (!time) return Status(ErrorCode::kInvalidArgument, "argument must be between 0 and 2147483647 inclusive");
    return std::function<void()>([door, time = *time] { door().set_idle_timeout(time); });
  };
  return {.name = "timeout", .get = [door] { return idle_seconds(door().idle_timeout()); }, .prepare = prepare};
}

LiveSetting key_events(std::function<server::resp::Door&()> door) {
  const auto prepare = [door](std::string_view value) -> Change {
    FLUX_TRY(const server::resp::EventClasses classes, server::resp::parse_event_classes(value));
    return std::function<void()>([door, classes] { door().set_event_classes(classes); });
  };
  return {.name = std::string(server::resp::kEventsSetting),
          .get = [door] { return server::resp::event_letters(door().event_classes()); },
          .prepare = prepare};
}

std::optional<int64_t> parse_count(std::string_view text, int64_t low) {
  if (low < 0 && trimmed(text) == "-1") return -1;
  const std::optional<uint64_t> value = parse_whole_number(text);
  return value ? std::optional(static_cast<int64_t>(*value)) : std::nullopt;
}

// In microseconds; -1 turns the log off.
LiveSetting slow_after(api::RequestLog& requests) {
  const auto get = [&requests] {
    const Micros time = requests.slow_after();
    return time == Micros::max() ? std::string("-1") : std::to_string(time.count());
  };
  const auto prepare = [&requests](std::string_view value) -> Change {
    const std::optional<Micros> time = parse_slow_time(value);
    if (!time) return Status(ErrorCode::kInvalidArgument, "argument must be between -1 and 9223372036854775807");
    return std::function<void()>([&requests, time = *time] { requests.set_slow_after(time); });
  };
  return {.name = "slowlog-log-slower-than", .get = get, .prepare = prepare};
}

LiveSetting slow_count_max(api::RequestLog& requests) {
  const auto prepare = [&requests](std::string_view value) -> Change {
    constexpr int64_t kMost = 100'000;
    const std::optional<int64_t> count = parse_count(value, 0);
    if (!count || *count > kMost) return Status(ErrorCode::kInvalidArgument, "argument must be between 0 and 100000");
    return std::function<void()>(
        [&requests, count = *count] { requests.set_slow_count_max(static_cast<size_t>(count)); });
  };
  return {.name = "slowlog-max-len",
          .get = [&requests] { return std::to_string(requests.slow_count_max()); },
          .prepare = prepare};
}

}  // namespace

std::optional<Micros> parse_slow_time(std::string_view text) {
  if (const std::optional<Micros> time = parse_duration(text)) return time;
  const std::optional<int64_t> micros = parse_count(text, -1);
  return micros ? std::optional(*micros < 0 ? Micros::max() : Micros(*micros)) : std::nullopt;
}

std::optional<Micros> parse_idle_time(std::string_view text) {
  constexpr uint64_t kSecondsMax = INT32_MAX;
  const std::optional<uint64_t> seconds = parse_whole_number(text);
  if (seconds) return *seconds <= kSecondsMax ? std::optional<Micros>(Millis(*seconds * 1'000)) : std::nullopt;
  const std::optional<Micros> time = parse_duration(text);
  return time && *time % Millis(1'000) == Micros(0) && *time <= Millis(kSecondsMax * 1'000) ? time : std::nullopt;
}

std::string idle_seconds(Micros timeout) { return std::to_string(timeout / Millis(1'000)); }

Setting idle_timeout_row() {
  return {
      "resp-idle-timeout", "TIME",
      "Close a RESP connection whose client has been idle for so long, as Redis's 'timeout' does; a plain number is "
      "seconds, and 0 means never",
      "0"};
}

Result<Micros> read_idle_timeout(const Settings& settings) {
  const std::optional<Micros> time = parse_idle_time(settings.get("resp-idle-timeout"));
  if (!time) return invalid_argument("--resp-idle-timeout is no time of whole seconds, such as 300 or 5m");
  return *time;
}

std::vector<LiveSetting> visible_settings(const ProcessOptions& options, node::Node& node, api::RequestLog& requests,
                                          size_t clients_fit, std::function<server::resp::Door&()> door,
                                          std::function<void(size_t)> limit_clients) {
  const auto fixed = [](std::string name, std::string value) {
    return LiveSetting{.name = std::move(name), .get = [value] { return value; }, .prepare = nullptr};
  };
  return {
      fixed("appendfsync", std::string(to_string(options.node.fsync))),
      fixed("appendonly", "yes"),
      fixed("bind", options.listen_resp.host),
      fixed("cluster-enabled", options.resp_cluster ? "yes" : "no"),
      fixed("databases", "16"),
      fixed("dir", options.node.data_dir),
      log_level(),
      max_clients(clients_fit, door, std::move(limit_clients)),
      max_memory(node),
      fixed(std::string(server::resp::kEvictionSetting), ""),  // the door has a value for each keyspace
      key_events(door),
      fixed("port", std::to_string(options.listen_resp.port)),
      fixed("save", ""),
      slow_after(requests),
      slow_count_max(requests),
      idle_timeout(door),
  };
}

}  // namespace flux::main
