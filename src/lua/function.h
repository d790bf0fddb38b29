// The names and the functions of a library of FUNCTION LOAD. The message of an error is that of Redis, without "ERR ".
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flux::lua {

// The name in a library's first line, such as "#!lua name=mylib".
Result<std::string> read_library_name(std::string_view code);
// Also for the name of a function.
Status check_library_name(std::string_view name);

// A function that a library has registered.
struct Function {
  std::string name;
  std::optional<std::string> description;
  std::vector<std::string> flags;
};
inline constexpr size_t kLibraryFunctionsMax = 10'000;
inline constexpr size_t kLibraryNamesBytesMax = 1_MiB;  // the names and descriptions of its functions

}  // namespace flux::lua
