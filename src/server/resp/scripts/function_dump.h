// The payload of FUNCTION DUMP and FUNCTION RESTORE, which is that of Redis.
//
//   payload  library ... | the footer of rdb/dump.h
//   library  245 (1) | its code, as an RDB string
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::server::resp {

std::string write_function_dump(std::span<const std::string_view> codes);
// Returns the code of each library. The message of an error is that of Redis, without "ERR ".
Result<std::vector<std::string>> read_function_dump(std::string_view payload);
// The same for a payload without its footer.
Result<std::vector<std::string>> read_function_dump_body(std::string_view body);

}  // namespace flux::server::resp
