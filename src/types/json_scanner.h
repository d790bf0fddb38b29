// The grammar of JSON (RFC 8259), as a cursor over a text.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/text.h"
#include "types/json_budget.h"

namespace flux::types::json {

// After a failure, `at` is the place of the error.
struct Scanner {
  static constexpr size_t kLevelsMax = 128;

  std::string_view text;
  size_t at = 0;
  Budget* budget = nullptr;  // if set, it pays for each value, and its failure fails the scanner
  size_t paid_until = 0;
  size_t levels = 0;  // the deepest nesting of arrays and objects so far
  bool is_too_deep = false;

  using Visit = absl::FunctionRef<void(std::string_view quoted_name, std::string_view value)>;

  bool pay() {
    const size_t begin = std::exchange(paid_until, at);
    return budget == nullptr || budget->spend_on(text.substr(begin, at - begin));
  }
  void skip_spaces() {
    while (at < text.size() && (text[at] == ' ' || text[at] == '\t' || text[at] == '\r' || text[at] == '\n')) ++at;
  }
  bool take(std::string_view word) { return text.substr(at).starts_with(word) && (at += word.size(), true); }
  bool take_one_of(std::string_view bytes) {
    return at < text.size() && bytes.find(text[at]) != std::string_view::npos && (++at, true);
  }
  bool take_digits() {
    const size_t begin = at;
    while (at < text.size() && text[at] >= '0' && text[at] <= '9') ++at;
    return at > begin;
  }
  bool take_number() {
    take("-");
    if (!take("0") && !take_digits()) return false;
    if (take(".") && !take_digits()) return false;
    return !take_one_of("eE") || (take_one_of("+-"), take_digits());
  }
  bool take_escape() {
    if (!take("u")) return take_one_of("\"\\/bfnrt");
    for (const size_t end = at + 4; at < end; ++at) {
      if (at == text.size() || hex_digit(text[at]) < 0) return false;
    }
    return true;
  }
  bool take_string() {
    if (!take("\"")) return false;
    while (at < text.size() && static_cast<unsigned char>(text[at]) >= ' ') {
      const char byte = text[at++];
      if (byte == '"') return true;
      if (byte == '\\' && !take_escape()) return false;
    }
    return false;
  }
  // REQUIRES: an array or an object begins here.
  bool take_children(size_t depth, Visit visit) {
    const bool is_object = text[at++] == '{';
    const std::string_view end = is_object ? "}" : "]";
    skip_spaces();
    if (take(end)) return true;
    do {
      skip_spaces();
      const size_t begin = at;
      if (is_object && !take_string()) return false;
      const std::string_view name = text.substr(begin, at - begin);
      skip_spaces();
      if (is_object && !take(":")) return false;
      skip_spaces();
      const size_t value = at;
      if (!take_value(depth + 1) || !pay()) return false;
      visit(name, text.substr(value, at - value));
      skip_spaces();
    } while (take(","));
    return take(end);
  }
  bool take_value(size_t depth) {
    if (at == text.size()) return false;
    if (text[at] == '"') return take_string();
    if (text[at] == '{' || text[at] == '[') {
      levels = std::max(levels, depth + 1);
      is_too_deep = depth >= kLevelsMax;
      return !is_too_deep && take_children(depth, [](auto, auto) {});
    }
    return take("true") || take("false") || take("null") || take_number();
  }
  // Takes all of the text. Returns its value without the spaces around it; kInvalidArgument, with a position.
  Result<std::string_view> take_all();
};

}  // namespace flux::types::json
