// The place of a request in a distributed trace (W3C Trace Context, "traceparent").
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace flux {

struct TraceContext {
  std::array<uint8_t, 16> trace{};  // the same in all spans of the trace
  uint64_t span = 0;                // the span that caused this request; 0: the trace begins with it
  bool operator==(const TraceContext&) const = default;
};

// Returns the context of a header "00-TRACE-SPAN-FLAGS" whose sender records the trace. nullopt: it does not, or the
// header is malformed.
std::optional<TraceContext> parse_traceparent(std::string_view text);
// Whether the header is well-formed, also if its sender does not record the trace.
bool is_traceparent(std::string_view text);
std::string to_traceparent(const TraceContext& context);

// Hexadecimal, as in the header.
std::string trace_text(const TraceContext& context);
std::string span_text(uint64_t span);

}  // namespace flux
