#include "base/log.h"

#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <spdlog/sinks/ringbuffer_sink.h>
#include <atomic>
#include <memory>
#include <mutex>

#include "base/text.h"
#include "base/values.h"

namespace flux::log {
namespace {

struct Sink {
  std::mutex mutex;  // guards node, and keeps format and the loggers' patterns alike
  Format format = Format::kText;
  std::string node;
  std::shared_ptr<spdlog::sinks::ringbuffer_sink_mt> recent =
      std::make_shared<spdlog::sinks::ringbuffer_sink_mt>(1'000);
  std::shared_ptr<spdlog::logger> logger = make(std::make_shared<spdlog::sinks::stderr_sink_mt>());
  std::shared_ptr<spdlog::logger> recent_logger = make(recent);

  static std::shared_ptr<spdlog::logger> make(spdlog::sink_ptr sink) {
    auto made = std::make_shared<spdlog::logger>("fluxkv", std::move(sink));
    made->set_level(spdlog::level::trace);
    made->flush_on(spdlog::level::trace);
    made->set_pattern("%Y-%m-%dT%H:%M:%S.%eZ %^%L%$ %v", spdlog::pattern_time_type::utc);
    return made;
  }
};

Sink& sink() {
  static Sink* const instance = new Sink;  // never destroyed, because threads may log while the process ends
  return *instance;
}

Writer& custom_writer() {
  static Writer* const instance = new Writer;
  return *instance;
}

std::atomic<Level> g_level{Level::kWarn};

spdlog::level::level_enum to_spdlog(Level level) {
  switch (level) {
    case Level::kDebug:
      return spdlog::level::debug;
    case Level::kInfo:
      return spdlog::level::info;
    case Level::kWarn:
      return spdlog::level::warn;
    case Level::kError:
      return spdlog::level::err;
    case Level::kOff:
      return spdlog::level::off;
  }
  return spdlog::level::info;
}

// A line may quote foreign text, which must neither begin another line nor command a terminal.
std::string escape_controls(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    byte < 0x20 || byte == 0x7F ? out += fmt::format("\\x{:02x}", byte) : out += c;
  }
  return out;
}

std::string json_escape(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if (c == '"' || c == '\\') {
      out += '\\', out += c;
    } else if (static_cast<unsigned char>(c) < 0x20) {
      out += fmt::format("\\u{:04x}", static_cast<unsigned>(c));
    } else {
      out += c;
    }
  }
  return out;
}

void write_both(Level level, std::string_view line, std::string_view recent_line) {
  if (const Writer& writer = custom_writer()) return writer(level, line);
  Sink& s = sink();
  const std::lock_guard lock(s.mutex);
  const auto text_of = [&s](std::string_view text) {
    if (s.format == Format::kJson)
      return fmt::format(R"("node":"{}","msg":"{}")", json_escape(s.node), json_escape(text));
    return escape_controls(s.node.empty() ? std::string(text) : fmt::format("{} {}", s.node, text));
  };
  s.logger->log(to_spdlog(level), "{}", text_of(line));
  s.recent_logger->log(to_spdlog(level), "{}", text_of(recent_line));
}

}  // namespace

Result<Level> parse_level(std::string_view name) {
  // The second and third names are those of Redis.
  const std::string word = lower(trimmed(name));
  if (word == "debug") return Level::kDebug;
  if (word == "info" || word == "notice" || word == "verbose") return Level::kInfo;
  if (word == "warn" || word == "warning") return Level::kWarn;
  if (word == "error") return Level::kError;
  if (word == "off" || word == "nothing") return Level::kOff;
  return Status(ErrorCode::kInvalidArgument,
                fmt::format("log level '{}' is not one of debug, info, warn, error, off", name));
}

Result<Format> parse_format(std::string_view name) {
  const std::string word = lower(trimmed(name));
  if (word == "text") return Format::kText;
  if (word == "json") return Format::kJson;
  return Status(ErrorCode::kInvalidArgument, fmt::format("log format '{}' is not one of text, json", name));
}

void configure(Level level, Format format, std::string_view node) {
  set_level(level);
  set_format(format);
  const std::lock_guard lock(sink().mutex);
  sink().node = node;
}

void set_format(Format format) {
  Sink& s = sink();
  const std::lock_guard lock(s.mutex);
  s.format = format;
  for (const auto& logger : {s.logger, s.recent_logger})
    logger->set_pattern(format == Format::kJson ? R"({"ts":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l",%v})"
                                                : "%Y-%m-%dT%H:%M:%S.%eZ %^%L%$ %v",
                        spdlog::pattern_time_type::utc);
}

void set_writer(Writer writer) { custom_writer() = std::move(writer); }

void set_level(Level level) { g_level.store(level, std::memory_order_relaxed); }

Level level() { return g_level.load(std::memory_order_relaxed); }

bool enabled(Level level) { return level >= g_level.load(std::memory_order_relaxed); }

std::string recent_lines() {
  std::string text;
  for (const std::string& line : sink().recent->last_formatted()) text += line;
  return text;
}

void write(Level level, std::string_view line) { write_both(level, line, line); }

void write_quote(Level level, std::string_view head, std::string_view quote) {
  if (enabled(level)) write_both(level, fmt::format("{}{}", head, quote), fmt::format("{}(left out)", head));
}

}  // namespace flux::log
