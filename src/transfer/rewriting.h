// Brings the commands of a master into forms that FluxKV takes, with the same effect.
#pragma once

#include <string_view>
#include <vector>

#include "commands/words.h"

namespace flux::transfer {

using Words = std::vector<std::string_view>;

// Returns commands that are within the limits of a request, as far as a command can be divided. They point into
// `words`. XADD loses the options of IDMP. REQUIRES: there is a word.
std::vector<Words> rewrite(commands::Arguments words);
// Whether the command is an XADD with such options.
bool names_producer(commands::Arguments words);

}  // namespace flux::transfer
