// Parses values as people type them. Flags, the environment, configuration files, CONFIG SET and fluxctl all use these
// functions, so a value means the same everywhere.
//
// Each function ignores the case of letters, and spaces around the value. nullopt: the text is no such value.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flux {

// The text without the spaces, tabs and line ends around it.
std::string_view trimmed(std::string_view text);
// The trimmed parts between commas, including empty ones. A blank text has no parts.
std::vector<std::string_view> split_list(std::string_view text);
// Replaces the escapes of a URL, such as "%41". A '%' without two hexadecimal digits stands for itself, and sets
// `has_bad_escape`. Spaces and the case of letters stay.
std::string percent_decoded(std::string_view text, bool* has_bad_escape = nullptr);

// yes, true, on, y or 1; no, false, off, n or 0.
std::optional<bool> parse_switch(std::string_view text);
// "1000000", "1_000_000", or "1e+06" as Helm prints large numbers.
std::optional<uint64_t> parse_whole_number(std::string_view text);

// The meaning of a unit of one letter, as in "1g".
enum class UnitLetter : uint8_t {
  kDecimal,  // powers of 1000, as in Redis and Kubernetes
  kBinary,   // powers of 1024
};
// Returns bytes, below 2^63: "4096", "512MiB", "1.5 GiB". "1Gi" and "1gb" are powers of 1024, too, as in Redis.
std::optional<uint64_t> parse_size(std::string_view text, UnitLetter letter = UnitLetter::kDecimal);
// "300ms", "1.5s", "1h30m", "2 days". Only "0" needs no unit.
std::optional<Micros> parse_duration(std::string_view text);
// A time after 1970 with its zone: "2026-01-31T12:00:00.123Z", "2026-01-31 14:00 +0200", "2026-01-31 12:00:00 UTC".
// The message of kInvalidArgument continues a sentence that begins with the text.
Result<WallMillis> parse_date_time(std::string_view text);

}  // namespace flux
