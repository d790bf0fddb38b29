// The commands and documents that FluxKV takes, but that another server may understand differently.
#pragma once

#include <string_view>

#include "commands/words.h"

namespace flux::transfer {

// Whether a command of a master may have another effect in FluxKV, without an error. REQUIRES: there is a word.
bool may_have_other_effect(commands::Arguments words);

// Whether the modules for JSON load this text. They refuse half of a surrogate pair, and a number beyond a double.
// REQUIRES: the text is JSON.
bool is_document_for_modules(std::string_view text);

}  // namespace flux::transfer
