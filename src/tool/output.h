// Formats the output of the tools.
#pragma once

#include <fmt/core.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/progress.h"
#include "base/table.h"

namespace flux::tool {

enum class Format : uint8_t { kTable, kJson };

inline void print_table(const Rows& rows) { fmt::print("{}", table_text(rows)); }

// Prints a line. A reader that has gone is no error.
void say(const std::string& line);
// "1 key", "2 keys".
std::string counted(uint64_t count, std::string_view noun);

// Printable ASCII stays as it is; other bytes become \xNN.
std::string escape(std::string_view bytes);

}  // namespace flux::tool
