#include "main/live_settings.h"

#include <fmt/core.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <optional>

#include "base/log.h"
#include "base/text.h"

namespace flux::main {
namespace {

using LiveSetting = server::resp::Setting;
using Change = Result<std::function<void()>>;

// Parses a number with one of Redis's units: 1k is 1000, 1kb is 1024.
std::optional<uint64_t> parse_memory(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc()) return std::nullopt;
  const std::string unit = lower(std::string_view(end, static_cast<size_t>(text.data() + text.size() - end)));
  struct Unit {
    std::string_view name;
    uint64_t bytes;
  };
  static constexpr Unit kUnits[] = {{"", 1},          {"b", 1},       {"k", 1'000},         {"kb", 1_KiB},
                                    {"m", 1'000'000}, {"mb", 1_MiB},  {"g", 1'000'000'000}, {"gb", 1_GiB},
                                    {"kib", 1_KiB},   {"mib", 1_MiB}, {"gib", 1_GiB}};
  for (const Unit& known : kUnits) {
    if (known.name != unit) continue;
    if (value > UINT64_MAX / known.bytes) return std::nullopt;
    return value * known.bytes;
  }
  return std::nullopt;
}

// Redis's names for the log levels. CONFIG GET shows the first name that fits.
struct LevelName {
  std::string_view name;
  log::Level level;
};
constexpr LevelName kLevels[] = {{"debug", log::Level::kDebug},  {"notice", log::Level::kInfo},
                                 {"verbose", log::Level::kInfo}, {"warning", log::Level::kWarn},
                                 {"error", log::Level::kError},  {"nothing", log::Level::kOff}};

LiveSetting log_level() {
  const auto get = [] {
    const auto* found = std::find_if(std::begin(kLevels), std::end(kLevels),
                                     [](const LevelName& each) { return each.level == log::level(); });
    return std::string(found->name);
  };
  const auto prepare = [](std::string_view value) -> Change {
    const std::string wanted = lower(value);
    for (const LevelName& each : kLevels) {
      if (each.name != wanted) continue;
      return std::function<void()>([level = each.level] { log::set_level(level); });
    }
    return Status(ErrorCode::kInvalidArgument,
                  "argument(s) must be one of the following: debug, verbose, notice, warning, error, nothing");
  };
  return {.name = "loglevel", .get = get, .prepare = prepare};
}

LiveSetting max_memory(node::Node& node) {
  const auto prepare = [&node](std::string_view value) -> Change {
    const std::optional<uint64_t> bytes = parse_memory(value);
    if (!bytes) return Status(ErrorCode::kInvalidArgument, "argument must be a memory value");
    return std::function<void()>([&node, bytes = *bytes] { node.set_memory_bytes_max(bytes); });
  };
  return {.name = "maxmemory", .get = [&node] { return std::to_string(node.memory_bytes_max()); }, .prepare = prepare};
}

LiveSetting max_clients(size_t fit, std::function<server::resp::Door&()> door) {
  const auto prepare = [fit, door](std::string_view value) -> Change {
    size_t count = 0;
    const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), count);
    if (error != std::errc() || end != value.data() + value.size() || count == 0) {
      return Status(ErrorCode::kInvalidArgument, "argument must be a positive number");
    }
    if (count > fit) {
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("the system allows open files for {} clients only; see 'ulimit -n'", fit));
    }
    return std::function<void()>([door, count] { door().set_connections_max(count); });
  };
  return {.name = "maxclients", .get = [door] { return std::to_string(door().connections_max()); }, .prepare = prepare};
}

LiveSetting key_events(std::function<server::resp::Door&()> door) {
  const auto prepare = [door](std::string_view value) -> Change {
    FLUX_TRY(const server::resp::EventClasses classes, server::resp::parse_event_classes(value));
    return std::function<void()>([door, classes] { door().set_event_classes(classes); });
  };
  return {.name = "notify-keyspace-events",
          .get = [door] { return server::resp::event_letters(door().event_classes()); },
          .prepare = prepare};
}

std::optional<int64_t> parse_count(std::string_view text, int64_t low) {
  const std::optional<int64_t> value = parse_integer(text);
  return value && *value >= low ? value : std::nullopt;
}

// In microseconds; -1 turns the log off.
LiveSetting slow_after(api::RequestLog& requests) {
  const auto get = [&requests] {
    const Micros time = requests.slow_after();
    return time == Micros::max() ? std::string("-1") : std::to_string(time.count());
  };
  const auto prepare = [&requests](std::string_view value) -> Change {
    const std::optional<int64_t> micros = parse_count(value, -1);
    if (!micros) return Status(ErrorCode::kInvalidArgument, "argument must be between -1 and 9223372036854775807");
    return std::function<void()>(
        [&requests, micros = *micros] { requests.set_slow_after(micros < 0 ? Micros::max() : Micros(micros)); });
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

std::vector<LiveSetting> visible_settings(const ProcessOptions& options, node::Node& node, api::RequestLog& requests,
                                          size_t clients_fit, std::function<server::resp::Door&()> door) {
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
      max_clients(clients_fit, door),
      max_memory(node),
      fixed("maxmemory-policy", "noeviction"),
      key_events(door),
      fixed("port", std::to_string(options.listen_resp.port)),
      fixed("save", ""),
      slow_after(requests),
      slow_count_max(requests),
      fixed("timeout", "0"),
  };
}

}  // namespace flux::main
