// Formats the output of fluxctl.
#pragma once

#include <fmt/core.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/progress.h"
#include "base/table.h"

namespace flux::main::ctl {

enum class Format : uint8_t { kTable, kJson };

inline void print_table(const Rows& rows) { fmt::print("{}", table_text(rows)); }

// Printable ASCII stays as it is; other bytes become \xNN.
std::string escape(std::string_view bytes);

}  // namespace flux::main::ctl
