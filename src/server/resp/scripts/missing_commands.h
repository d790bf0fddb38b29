// The commands that a script can call in Redis 7, and that FluxKV does not have.
#pragma once

#include <string>
#include <string_view>

#include "base/text.h"

namespace flux::server::resp {

inline bool is_missing_command(std::string_view name) {
  constexpr std::string_view kNames = " migrate swapdb ";
  return name.size() < 32 && name.find(' ') == std::string_view::npos &&
         kNames.find(" " + lower(name) + " ") != std::string_view::npos;
}

}  // namespace flux::server::resp
