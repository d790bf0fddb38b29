// Decodes the files that people write, however their editor has saved them.
#pragma once

#include <string>
#include <string_view>

namespace flux {

// Returns the text of a file without byte order marks at the beginnings of lines, and with "\n" for each line end.
// UTF-16, which Windows's programs write, becomes UTF-8. All other bytes stay as they are.
std::string decode_text_file(std::string_view bytes);

// The first line of that text, without its end.
std::string first_line_of_file(std::string_view bytes);

}  // namespace flux
