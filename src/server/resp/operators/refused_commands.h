// The commands of Redis and Valkey that make no sense here. They have no rows, so COMMAND does not promise them.
#pragma once

#include <string>

#include "commands/words.h"

namespace flux::server::resp {

// Names such a command, and says what to use instead. Empty for other words.
std::string refusal_by_name(commands::Arguments words);

}  // namespace flux::server::resp
