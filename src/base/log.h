// The process log: one line per event, written as `cause -> decision`.
//
// Levels: error: an operator must act. warn: rare, and the system recovers by itself. info: changes of roles and
// configuration. debug: the steps of a request.
//
// Thread-safe. Never log secrets or values.
#pragma once

#include <fmt/core.h>

#include <functional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::log {

enum class Level : uint8_t { kDebug, kInfo, kWarn, kError, kOff };

// Parses "debug", "info", "warn", "error" or "off".
Result<Level> parse_level(std::string_view name);

enum class Format : uint8_t { kText, kJson };
Result<Format> parse_format(std::string_view name);

// Sets the level and the format. Lines go to standard error and carry the name `node`, which is empty for tools. Before
// this call only warnings and errors are written, as text.
void configure(Level level, Format format, std::string_view node);

// Sends all lines to `writer` instead of standard error; a null `writer` undoes this. Call before any thread logs.
using Writer = std::function<void(Level, std::string_view)>;
void set_writer(Writer writer);

// Changes only the level. Thread-safe.
void set_level(Level level);
// Changes only the format. Thread-safe.
void set_format(Format format);
Level level();
bool enabled(Level level);
void write(Level level, std::string_view line);
// For a line that quotes a user, and so may have values. recent_lines() has only `head`.
void write_quote(Level level, std::string_view head, std::string_view quote);
// The newest thousand lines of the process, as text.
std::string recent_lines();

template <typename... Args>
void debug(fmt::format_string<Args...> format, Args&&... args) {
  if (enabled(Level::kDebug)) write(Level::kDebug, fmt::format(format, std::forward<Args>(args)...));
}
template <typename... Args>
void info(fmt::format_string<Args...> format, Args&&... args) {
  if (enabled(Level::kInfo)) write(Level::kInfo, fmt::format(format, std::forward<Args>(args)...));
}
template <typename... Args>
void warn(fmt::format_string<Args...> format, Args&&... args) {
  if (enabled(Level::kWarn)) write(Level::kWarn, fmt::format(format, std::forward<Args>(args)...));
}
template <typename... Args>
void error(fmt::format_string<Args...> format, Args&&... args) {
  if (enabled(Level::kError)) write(Level::kError, fmt::format(format, std::forward<Args>(args)...));
}

}  // namespace flux::log
