#include "backup/stores/names.h"

#include <fmt/format.h>

#include <cctype>

namespace flux::backup {

bool is_object_name(std::string_view name) {
  constexpr size_t kNameBytesMax = 255;
  if (name.empty() || name.size() > kNameBytesMax || name.front() == '/' || name.back() == '/') return false;
  return name.find("//") == std::string_view::npos &&
         name.find_first_not_of("0123456789-/abcdefghijklmnopqrstuvwxyz") == std::string_view::npos;
}

Status check_object_name(std::string_view name) {
  if (is_object_name(name)) return {};
  return invalid_argument(fmt::format("'{}' is no name of an object", printable(name)));
}

Status check_folder_name(std::string_view folder) {
  if (folder.empty() || (folder.back() == '/' && is_object_name(folder.substr(0, folder.size() - 1)))) return {};
  return invalid_argument(fmt::format("'{}' is no name of a folder", printable(folder)));
}

std::string percent_encoded(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain = byte < 0x80 && (std::isalnum(byte) != 0 || c == '-' || c == '_' || c == '.' || c == '~');
    out += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return out;
}

std::string printable(std::string_view text) {
  constexpr size_t kShownBytesMax = 300;
  std::string out;
  for (const char c : text.substr(0, kShownBytesMax)) {
    if (c >= ' ' && c <= '~') {
      out += c;
    } else {
      out += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    }
  }
  return text.size() > kShownBytesMax ? out + "..." : out;
}

}  // namespace flux::backup
