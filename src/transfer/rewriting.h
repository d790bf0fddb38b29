// Brings the commands of a master into forms that FluxKV takes, with the same effect.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "commands/words.h"

namespace flux::transfer {

using Words = std::vector<std::string_view>;

// Returns commands that are within the limits of a request, as far as a command can be divided. They point into
// `words` and `buffer`. REQUIRES: there is a word.
std::vector<Words> rewrite(commands::Arguments words, std::string& buffer);

}  // namespace flux::transfer
