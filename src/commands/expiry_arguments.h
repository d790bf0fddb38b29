// Arguments that set an expiry: the options EX, PX, EXAT and PXAT, and the times in EXPIRE and similar commands.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "api/command.h"

namespace flux::commands {

enum class ExpiryUnit : uint8_t { kSecondsFromNow, kMillisFromNow, kSecondsUnix, kMillisUnix };
enum class Positive : uint8_t { kRequired, kNotRequired };

// Recognizes EX, PX, EXAT and PXAT in any case.
std::optional<ExpiryUnit> expiry_option(std::string_view option);

// Reads a time. Returns the error for the client, or an empty string.
std::string read_expiry(std::string_view text, ExpiryUnit unit, Positive positive, std::string_view command,
                        api::Expiry& expiry);

}  // namespace flux::commands
