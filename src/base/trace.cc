#include "base/trace.h"

#include <fmt/format.h>

#include "base/text.h"

namespace flux {
namespace {

// Reads `bytes` bytes of hexadecimal digits in lower case, as the standard wants them.
template <typename Take>
bool read_hex(std::string_view text, size_t bytes, Take take) {
  for (size_t i = 0; i < bytes; ++i) {
    const char high = text[2 * i], low = text[2 * i + 1];
    if ((high >= 'A' && high <= 'F') || (low >= 'A' && low <= 'F')) return false;
    if (hex_digit(high) < 0 || hex_digit(low) < 0) return false;
    take(static_cast<uint8_t>(hex_digit(high) * 16 + hex_digit(low)));
  }
  return true;
}

std::optional<TraceContext> read_traceparent(std::string_view text, bool only_sampled) {
  constexpr size_t kTraceAt = 3, kSpanAt = 36, kFlagsAt = 53, kSize = 55;
  if (text.size() < kSize || text[2] != '-' || text[kSpanAt - 1] != '-' || text[kFlagsAt - 1] != '-') {
    return std::nullopt;
  }
  uint8_t version = 0, flags = 0;
  TraceContext context;
  size_t at = 0;
  const bool is_valid =
      read_hex(text, 1, [&](uint8_t byte) { version = byte; }) &&
      read_hex(text.substr(kTraceAt), 16, [&](uint8_t byte) { context.trace[at++] = byte; }) &&
      read_hex(text.substr(kSpanAt), 8, [&](uint8_t byte) { context.span = context.span << 8 | byte; }) &&
      read_hex(text.substr(kFlagsAt), 1, [&](uint8_t byte) { flags = byte; });
  // Later versions may be longer, but begin in the same way.
  const bool is_known = version == 0 ? text.size() == kSize : version != 0xFF;
  const bool is_sampled = (flags & 1) != 0;
  if (!is_valid || !is_known || (only_sampled && !is_sampled) || context.span == 0 ||
      context.trace == TraceContext().trace) {
    return std::nullopt;
  }
  return context;
}

}  // namespace

std::optional<TraceContext> parse_traceparent(std::string_view text) { return read_traceparent(text, true); }

bool is_traceparent(std::string_view text) { return read_traceparent(text, false).has_value(); }

std::string to_traceparent(const TraceContext& context) {
  return fmt::format("00-{}-{}-01", trace_text(context), span_text(context.span));
}

std::string trace_text(const TraceContext& context) { return fmt::format("{:02x}", fmt::join(context.trace, "")); }
std::string span_text(uint64_t span) { return fmt::format("{:016x}", span); }

}  // namespace flux
