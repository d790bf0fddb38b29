// Commands that consist of subcommands, described by a table.
#pragma once

#include "server/resp/command.h"

namespace flux::server::resp {

struct Subcommand {
  std::string_view usage;  // the name in upper case, then the arguments
  size_t arguments_min;    // after the name
  size_t arguments_max;
  void (*run)(Session& session, Arguments after_name);
  std::string_view summary;
};
inline constexpr size_t kManyArguments = SIZE_MAX;

// Runs the subcommand that the second word names, or answers HELP or a mistake. REQUIRES: there is a second word.
void run_subcommand(Session& session, Arguments arguments, std::span<const Subcommand> table);

}  // namespace flux::server::resp
