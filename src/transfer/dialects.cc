#include "transfer/dialects.h"

#include <absl/strings/ascii.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <limits>
#include <optional>
#include <ranges>

#include "base/text.h"
#include "types/json.h"
#include "types/json_number.h"

namespace flux::transfer {
namespace {

namespace json = types::json;

// The modules for JSON agree on these, if the path names one value. They differ in what wildcards and filters match,
// and in what CLEAR, MERGE and ARRTRIM do.
constexpr std::string_view kPlainJsonWrites[] = {"json.set",    "json.numincrby", "json.arrappend", "json.arrinsert",
                                                 "json.arrpop", "json.strappend", "json.toggle"};

// The number of steps, if each is a name of letters, digits, `_` and `-`, or a place from the start of an array.
std::optional<size_t> count_plain_steps(std::string_view text) {
  const Result<json::Path> path = json::Path::parse(text);
  if (!path.ok()) return std::nullopt;
  for (const auto& step : path->steps) {
    const auto* const place = std::get_if<int64_t>(&step);
    const auto* const name = std::get_if<std::string>(&step);
    const auto is_plain = [](char each) {
      return absl::ascii_isalnum(static_cast<uint8_t>(each)) || each == '_' || each == '-';
    };
    if (place != nullptr ? *place < 0 : name == nullptr || !std::ranges::all_of(*name, is_plain)) return std::nullopt;
  }
  return path->steps.size();
}

bool may_json_differ(std::string_view name, commands::Arguments words) {
  const bool lacks_path = words.size() < (name == "json.strappend" ? 4 : 3);
  if (name == "json.mset") {
    const auto is_root = [](std::string_view path) { return count_plain_steps(path) == 0; };
    return lacks_path || !std::ranges::all_of(words.subspan(2) | std::views::stride(3), is_root);
  }
  const std::optional<size_t> steps = lacks_path ? 0 : count_plain_steps(words[2]);
  // Redis deletes the key with the last child of its document, and Valkey does not.
  if (name == "json.del" || name == "json.forget") return steps.value_or(1) == 1;
  return !steps || !std::ranges::contains(kPlainJsonWrites, name);
}

// 0 unless the text begins with an escape of the form \uD800.
uint16_t escaped_unit(std::string_view text) {
  uint16_t unit = 0;
  if (text.size() >= 6 && text.starts_with("\\u")) std::from_chars(&text[2], &text[2] + 4, unit, 16);
  return unit;
}

// Takes a string without its first quote.
bool take_whole_characters(std::string_view& text) {
  const auto is_half = [](uint16_t unit, uint16_t first) { return (unit & 0xFC00) == first; };
  for (text.remove_prefix(text.find_first_of("\"\\")); text.front() != '"';
       text.remove_prefix(text.find_first_of("\"\\"))) {
    const bool is_pair = is_half(escaped_unit(text), 0xD800);
    if (is_pair ? !is_half(escaped_unit(text.substr(6)), 0xDC00) : is_half(escaped_unit(text), 0xDC00)) return false;
    text.remove_prefix(is_pair ? 12 : 2);
  }
  return text.remove_prefix(1), true;
}

// Valkey also refuses a large exponent of zero.
bool take_number_in_range(std::string_view& text) {
  const std::string_view number = text.substr(0, text.find_first_not_of("0123456789.eE+-"));
  text.remove_prefix(number.size());
  const size_t e = number.find_first_of("eE");
  const double exponent =
      e == std::string_view::npos ? 0 : json::Number::of(number.substr(e + (number[e + 1] == '+' ? 2 : 1))).real;
  return exponent <= std::numeric_limits<double>::max_exponent10 && std::isfinite(json::Number::of(number).real);
}

}  // namespace

bool may_have_other_effect(commands::Arguments words) {
  const std::string name = lower(words.front());
  const auto has = [&](std::string_view option) {
    return std::ranges::any_of(words,
                               [&](std::string_view word) { return commands::equals_ignoring_case(word, option); });
  };
  // Equal weights and distances have no defined order, and the last digits of a distance depend on the library of math.
  if (name == "sort") return has("alpha") && has("by");
  if (name.starts_with("georadius") || name == "geosearchstore") return has("storedist") || has("count");
  return name.starts_with("json.") && may_json_differ(name, words);
}

bool is_document_for_modules(std::string_view text) {
  for (size_t next = 0; (next = text.find_first_of("\"0123456789")) != std::string_view::npos;) {
    const bool is_string = text[next] == '"';
    text.remove_prefix(next + (is_string ? 1 : 0));
    if (!(is_string ? take_whole_characters(text) : take_number_in_range(text))) return false;
  }
  return true;
}

}  // namespace flux::transfer
