// The digest and the first line of a script or a library, which need no interpreter.
#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>

#include "base/text.h"
#include "lua/interpreter.h"

namespace flux::lua {
namespace {

// Consumes a word and the separator after it.
std::string_view take_word(std::string_view& text, std::string_view separators) {
  const std::string_view word = text.substr(0, text.find_first_of(separators));
  text.remove_prefix(std::min(word.size() + 1, text.size()));
  return word;
}

constexpr size_t kLibraryLineBytesMax = 1_KiB;

// The words of a library's first line, without their quotes. nullopt: a quote does not end at the end of a word.
std::optional<std::vector<std::string>> words_of_library_line(std::string_view line) {
  constexpr std::string_view kSpaces = " \t\r";
  std::vector<std::string> words;
  while (!line.empty()) {
    const std::string_view plain = line.substr(0, line.find_first_of(" \t\r\"'"));
    std::string word(plain);
    line.remove_prefix(plain.size());
    if (line.starts_with('"') || line.starts_with('\'')) {
      const size_t end = line.find(line.front(), 1);
      if (end == std::string_view::npos) return std::nullopt;
      word += line.substr(1, end - 1);
      line.remove_prefix(end + 1);
    }
    if (!take_word(line, kSpaces).empty()) return std::nullopt;
    if (!word.empty()) words.push_back(std::move(word));
  }
  return words;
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

Status check_library_name(std::string_view name) {
  const auto is_allowed = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
  };
  if (!name.empty() && std::ranges::all_of(name, is_allowed)) return {};
  return invalid_argument(
      "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long");
}

Result<std::string> read_library_name(std::string_view code) {
  if (!code.starts_with("#!")) return invalid_argument("Missing library metadata");
  const std::string_view line = code.substr(0, code.find('\n'));
  if (line.size() > kLibraryLineBytesMax) {
    return invalid_argument(fmt::format("the first line of a library may have {} bytes", kLibraryLineBytesMax));
  }
  const std::optional<std::vector<std::string>> words = words_of_library_line(line);
  if (line.size() == code.size() || !words) return invalid_argument("Invalid library metadata");
  constexpr std::string_view kOption = "name=";
  std::optional<std::string> name;
  for (const std::string& word : std::span(*words).subspan(1)) {
    if (!lower(word).starts_with(kOption))
      return invalid_argument(fmt::format("Invalid metadata value given: {}", word));
    if (name) return invalid_argument("Invalid metadata value, name argument was given multiple times");
    name = word.substr(kOption.size());
  }
  if (!name) return invalid_argument("Library name was not given");
  FLUX_RETURN_IF_ERROR(check_library_name(*name));
  const std::string engine = words->front().substr(2);
  if (lower(engine) != "lua") return invalid_argument(fmt::format("Engine '{}' not found", engine));
  return *std::move(name);
}

}  // namespace flux::lua
