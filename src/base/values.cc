#include "base/values.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cmath>
#include <string>

#include "base/text.h"

namespace flux {
namespace {

constexpr std::string_view kBlanks = " \t\r\n";
constexpr std::string_view kDecimalDigits = "0123456789";

// Removes the characters of `set` from the beginning of `text`, and returns them.
std::string_view take_run(std::string_view& text, std::string_view set) {
  const std::string_view run = text.substr(0, text.find_first_not_of(set));
  text.remove_prefix(run.size());
  return run;
}

bool take_word(std::string_view& text, std::string_view word) {
  if (!text.starts_with(word)) return false;
  text.remove_prefix(word.size());
  return true;
}

// Removes a number from the beginning of `text`, and returns it without its underscores.
std::string take_numeral(std::string_view& text) {
  take_word(text, "+");
  std::string numeral(take_run(text, "0123456789._"));
  if (numeral.starts_with('_') || numeral.ends_with('_')) return {};
  std::erase(numeral, '_');
  if (take_word(text, "e+") || take_word(text, "e")) numeral.append("e").append(take_run(text, kDecimalDigits));
  return numeral;
}

// The product, if it is below 2^63. It is exact for a numeral that has only digits, and otherwise rounded.
std::optional<uint64_t> scale_numeral(std::string_view numeral, uint64_t factor) {
  const char* const end = numeral.data() + numeral.size();
  uint64_t whole = 0;
  if (const auto [stop, error] = std::from_chars(numeral.data(), end, whole); error == std::errc() && stop == end) {
    return whole <= INT64_MAX / factor ? std::optional(whole * factor) : std::nullopt;
  }
  double value = 0;
  const auto [stop, error] = std::from_chars(numeral.data(), end, value);
  const double product = std::round(value * static_cast<double>(factor));
  // Many settings take 0 for "no limit", so a small value must not become 0.
  if (error != std::errc() || stop != end || product >= 0x1p63 || (product == 0 && value != 0)) return std::nullopt;
  return static_cast<uint64_t>(product);
}

std::optional<uint64_t> bytes_of_unit(std::string_view unit, UnitLetter letter) {
  if (unit.empty() || unit == "b" || unit == "byte" || unit == "bytes") return 1;
  const size_t power = std::string_view("kmgtp").find(unit.front());
  const std::string_view rest = unit.substr(1);
  if (power == std::string_view::npos || !(rest.empty() || rest == "b" || rest == "i" || rest == "ib")) return {};
  const uint64_t base = rest.empty() && letter == UnitLetter::kDecimal ? 1000 : 1024;
  uint64_t bytes = base;
  for (size_t i = 0; i < power; ++i) bytes *= base;
  return bytes;
}

std::optional<uint64_t> micros_of_unit(std::string_view unit) {
  constexpr std::pair<std::string_view, uint64_t> kTimeUnits[] = {
      {"us,usec,usecs,microsecond,microseconds", 1}, {"ms,msec,msecs,millisecond,milliseconds", 1'000},
      {"s,sec,secs,second,seconds", 1'000'000},      {"m,min,mins,minute,minutes", 60'000'000},
      {"h,hr,hrs,hour,hours", 3'600'000'000},        {"d,day,days", 86'400'000'000}};
  for (const auto& [names, micros] : kTimeUnits) {
    if (std::ranges::count(split_list(names), unit) > 0) return micros;
  }
  return std::nullopt;
}

// A capital M is a month to systemd, ISO 8601 and others. It is clearly a minute only after hours or days, as in
// "1H30M", or before seconds, as in "1M30S".
bool may_mean_months(std::string_view text) {
  std::vector<std::string_view> units;
  while (!text.empty()) {
    take_run(text, "0123456789._+ ");
    units.push_back(text.substr(0, text.find_first_of("0123456789.+ ")));
    text.remove_prefix(units.back().size());
  }
  constexpr uint64_t kMinute = 60'000'000;
  const auto micros_at = [&](size_t at) { return micros_of_unit(lower(units[at])).value_or(kMinute); };
  for (size_t at = 0; at < units.size(); ++at) {
    const bool is_clear =
        (at > 0 && micros_at(at - 1) > kMinute) || (at + 1 < units.size() && micros_at(at + 1) < kMinute);
    if (units[at] == "M" && !is_clear) return true;
  }
  return false;
}

// Removes exactly `count` digits from the beginning of `text`, and returns their value; -1 if there are fewer.
int take_digits(std::string_view& text, size_t count) {
  if (std::min(text.find_first_not_of(kDecimalDigits), text.size()) < count) return -1;
  int value = 0;
  std::from_chars(text.data(), text.data() + count, value);
  text.remove_prefix(count);
  return value;
}

// YYYY-MM-DD
std::optional<std::chrono::sys_days> take_date(std::string_view& text) {
  const int year = take_digits(text, 4);
  const int month = take_word(text, "-") ? take_digits(text, 2) : -1;
  const int day = take_word(text, "-") ? take_digits(text, 2) : -1;
  if (year < 0 || month < 0 || day < 0) return std::nullopt;
  const std::chrono::year_month_day date = std::chrono::year(year) / month / day;
  return date.ok() ? std::optional<std::chrono::sys_days>(date) : std::nullopt;
}

// HH:MM[:SS[.FRACTION]]
std::optional<Millis> take_time_of_day(std::string_view& text) {
  const int hour = take_digits(text, 2);
  const int minute = take_word(text, ":") ? take_digits(text, 2) : -1;
  const int second = take_word(text, ":") ? take_digits(text, 2) : 0;
  if (hour < 0 || hour > 23 || minute < 0 || minute > 59 || second < 0 || second > 60) return std::nullopt;
  std::string fraction;
  if (take_word(text, ".") || take_word(text, ",")) fraction = take_run(text, kDecimalDigits);
  fraction.resize(3, '0');
  std::string_view millis = fraction;
  return Millis(((hour * 60 + minute) * 60 + second) * 1000 + take_digits(millis, 3));
}

// The offset from UTC.
std::optional<Millis> parse_zone(std::string_view text) {
  // In the query of a URL, a plus that was not escaped arrives as a space.
  const bool has_space = !take_run(text, " ").empty();
  if (text == "z" || text == "utc" || text == "gmt") return Millis(0);
  const bool is_west = take_word(text, "-");
  if (!is_west && !take_word(text, "+") && !has_space) return std::nullopt;
  const int hours = take_digits(text, 2);
  const int minutes = take_word(text, ":") || !text.empty() ? take_digits(text, 2) : 0;
  if (hours < 0 || hours > 23 || minutes < 0 || minutes > 59 || !text.empty()) return std::nullopt;
  return Millis((hours * 60 + minutes) * (is_west ? -60'000 : 60'000));
}

}  // namespace

std::string_view trimmed(std::string_view text) {
  take_run(text, kBlanks);
  return text.substr(0, text.find_last_not_of(kBlanks) + 1);
}

std::vector<std::string_view> split_list(std::string_view text) {
  std::vector<std::string_view> parts;
  if (trimmed(text).empty()) return parts;
  for (size_t start = 0; start <= text.size();) {
    const size_t end = std::min(text.find(',', start), text.size());
    parts.push_back(trimmed(text.substr(start, end - start)));
    start = end + 1;
  }
  return parts;
}

std::string percent_decoded(std::string_view text, bool* has_bad_escape) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '%' && i + 2 < text.size() && hex_digit(text[i + 1]) >= 0 && hex_digit(text[i + 2]) >= 0) {
      out += static_cast<char>(hex_digit(text[i + 1]) * 16 + hex_digit(text[i + 2]));
      i += 2;
      continue;
    }
    if (text[i] == '%' && has_bad_escape != nullptr) *has_bad_escape = true;
    out += text[i];
  }
  return out;
}

std::optional<bool> parse_switch(std::string_view text) {
  const std::string word = lower(trimmed(text));
  if (word == "yes" || word == "true" || word == "on" || word == "y" || word == "1") return true;
  if (word == "no" || word == "false" || word == "off" || word == "n" || word == "0") return false;
  return std::nullopt;
}

std::optional<uint64_t> parse_whole_number(std::string_view text) {
  const std::string plain = lower(trimmed(text));
  std::string_view rest = plain;
  const std::string numeral = take_numeral(rest);
  if (!rest.empty()) return std::nullopt;
  // Without an exponent a point is refused: "1.000" is one to some people, and a thousand to others.
  if (const size_t point = numeral.find('.'); point != std::string::npos) {
    const size_t mark = numeral.find('e');
    if (mark == std::string::npos || scale_numeral(numeral.substr(mark + 1), 1) < mark - point - 1) return std::nullopt;
  }
  return scale_numeral(numeral, 1);
}

std::optional<uint64_t> parse_size(std::string_view text, UnitLetter letter) {
  const std::string plain = lower(trimmed(text));
  std::string_view rest = plain;
  const std::string numeral = take_numeral(rest);
  const std::optional<uint64_t> unit = bytes_of_unit(trimmed(rest), letter);
  if (!unit) return std::nullopt;
  return *unit == 1 ? parse_whole_number(numeral) : scale_numeral(numeral, *unit);
}

std::optional<Micros> parse_duration(std::string_view text) {
  const std::string plain = lower(trimmed(text));
  if (plain == "0") return Micros(0);
  if (may_mean_months(trimmed(text))) return std::nullopt;
  std::string_view rest = plain;
  uint64_t sum = 0;
  do {
    const std::string numeral = take_numeral(rest);
    take_run(rest, " ");
    const std::optional<uint64_t> unit = micros_of_unit(take_run(rest, "abcdefghijklmnopqrstuvwxyz"));
    const std::optional<uint64_t> part = unit ? scale_numeral(numeral, *unit) : std::nullopt;
    if (!part || *part > INT64_MAX - sum) return std::nullopt;
    sum += *part;
    take_run(rest, " ");
  } while (!rest.empty());
  return Micros(static_cast<int64_t>(sum));
}

Result<WallMillis> parse_date_time(std::string_view text) {
  const std::string plain = lower(trimmed(text));
  std::string_view rest = plain;
  const std::optional<std::chrono::sys_days> date = take_date(rest);
  const bool has_time = date && (take_word(rest, "t") || take_word(rest, " "));
  const std::optional<Millis> time = has_time ? take_time_of_day(rest) : std::nullopt;
  if (time && rest.empty()) return invalid_argument("has no time zone; add Z for UTC, or an offset such as +02:00");
  const std::optional<Millis> offset = time ? parse_zone(rest) : std::nullopt;
  const Millis since_1970 = offset ? date->time_since_epoch() + *time - *offset : Millis(0);
  if (since_1970 <= Millis(0)) return invalid_argument("is not like 2026-01-31T12:00:00Z");
  return WallMillis(static_cast<uint64_t>(since_1970.count()));
}

}  // namespace flux
