// The answer to --version.
#pragma once

#include <string>
#include <string_view>

namespace flux::main {

// For example "fluxkv 0.3.0 (commit 1a2b3c4, cluster versions 1 to 3)".
std::string version_line(std::string_view program);

}  // namespace flux::main
