// The names of objects, and text of other programs in messages.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::backup {

// Whether the name consists of words of a-z, 0-9 and '-', with one '/' between them.
bool is_object_name(std::string_view name);
// kInvalidArgument unless is_object_name().
Status check_object_name(std::string_view name);
// kInvalidArgument unless the folder is empty, or an object's name and a '/'.
Status check_folder_name(std::string_view folder);

// Escapes all bytes but letters, digits and "-_.~", for a query or a form.
std::string percent_encoded(std::string_view text);

// Returns at most 300 bytes of the text, safe for a terminal or a log: bytes outside printable ASCII become \xHH.
std::string printable(std::string_view text);

}  // namespace flux::backup
