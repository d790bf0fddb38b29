// Passwords for the programs that log in. Other users of the machine would see one among the arguments.
#pragma once

#include <string>

#include "base/status.h"

namespace flux::main {

// Returns the first line of the file. Without a path: the value of the environment's `variable`, or nothing.
// kInvalidArgument names the `setting`.
Result<std::string> read_password(const std::string& path, const char* variable,
                                  std::string_view setting = "--password-file");

}  // namespace flux::main
