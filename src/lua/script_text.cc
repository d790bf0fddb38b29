// The digest and the shebang of a script, which need no interpreter.
#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>

#include "lua/interpreter.h"

namespace flux::lua {
namespace {

// Consumes a word and the separator after it.
std::string_view take_word(std::string_view& text, std::string_view separators) {
  const std::string_view word = text.substr(0, text.find_first_of(separators));
  text.remove_prefix(std::min(word.size() + 1, text.size()));
  return word;
}

}  // namespace

std::string sha1_hex(std::string_view text) {
  unsigned char digest[SHA_DIGEST_LENGTH];
  FLUX_CHECK(SHA1(reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest) != nullptr);
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string hex;
  hex.reserve(2 * sizeof digest);
  for (const size_t byte : digest) hex += {kDigits[byte / 16], kDigits[byte % 16]};
  return hex;
}

Result<Shebang> read_shebang(std::string_view text) {
  if (!text.starts_with("#!")) return Shebang{};
  std::string_view line = text.substr(0, text.find('\n'));
  if (line.size() == text.size()) return invalid_argument("Invalid script shebang");
  constexpr std::string_view kSpaces = " \t\r";
  const std::string_view engine = take_word(line, kSpaces);
  if (engine != "#!lua") return invalid_argument(fmt::format("Unexpected engine in script shebang: {}", engine));
  Shebang shebang{.is_present = true};
  while (!line.empty()) {
    std::string_view option = take_word(line, kSpaces);
    if (option.empty()) continue;
    if (!option.starts_with("flags=")) return invalid_argument(fmt::format("Unknown lua shebang option: {}", option));
    for (take_word(option, "="); !option.empty();) {
      const std::string_view flag = take_word(option, ",");
      if (flag == "no-writes") {
        shebang.no_writes = true;
      } else if (flag == "allow-oom") {
        shebang.allow_oom = true;
      } else if (flag != "allow-stale" && flag != "no-cluster" && flag != "allow-cross-slot-keys") {
        return invalid_argument(fmt::format("Unexpected flag in script shebang: {}", flag));
      }
    }
  }
  return shebang;
}

}  // namespace flux::lua
