// The words of a request, and the errors that several commands have for them.
#pragma once

#include <algorithm>
#include <span>
#include <string>
#include <string_view>

namespace flux::commands {

using Arguments = std::span<const std::string_view>;

inline constexpr std::string_view kNotInteger = "ERR value is not an integer or out of range";
inline constexpr std::string_view kSyntaxError = "ERR syntax error";

inline bool equals_ignoring_case(std::string_view a, std::string_view b) {
  const auto fold = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
  return std::ranges::equal(a, b, {}, fold, fold);
}

// The part of a client's word that an error quotes: at most 128 bytes, up to the first zero byte, as in Redis.
inline constexpr size_t kShownBytesMax = 128;
inline std::string_view shown(std::string_view word, size_t bytes_max = kShownBytesMax) {
  return word.substr(0, std::min(bytes_max, word.find('\0')));
}

// The name of the keyspace for a database; "0" is the default keyspace.
std::string_view keyspace_name(std::string_view database);
// The databases 0 to 15 exist for clients as in Redis. SELECT creates their keyspaces.
inline constexpr int kDatabases = 16;
bool is_numbered_database(std::string_view database);
// The error for a keyspace that does not exist.
std::string no_keyspace(std::string_view name);

}  // namespace flux::commands
