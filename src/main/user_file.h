// Reads the files that people name in flags.
#pragma once

#include <string>

#include "base/status.h"

namespace flux::main {

// Returns the bytes of a file, which may also be a pipe such as /dev/stdin. The message of kInvalidArgument begins with
// the path and names the cause.
Result<std::string> read_user_file(const std::string& path, size_t bytes_max);

}  // namespace flux::main
