#include "types/args.h"

#include <fmt/core.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cmath>
#include <cstdlib>

#include "base/text.h"

namespace flux::types {

bool is_word(std::string_view word, std::string_view name) {
  return std::ranges::equal(word, name, [](char given, char known) {
    return given == known || (known >= 'a' && known <= 'z' && given == known - 'a' + 'A');
  });
}

std::optional<double> parse_score(std::string_view text) {
  if (const std::optional<int64_t> whole = parse_integer(text)) return static_cast<double>(*whole);
  if (text.empty() || std::isspace(static_cast<unsigned char>(text.front())) != 0) return std::nullopt;
  const std::string copy(text);
  char* end = nullptr;
  errno = 0;
  const double number = std::strtod(copy.c_str(), &end);
  const bool is_out_of_range = errno == ERANGE && (std::isinf(number) || number == 0);
  if (end != copy.c_str() + copy.size() || is_out_of_range || std::isnan(number)) return std::nullopt;
  return number;
}

std::string_view Args::word() {
  if (done()) return fail(), std::string_view();
  const std::string_view next = words_.front();
  words_ = words_.subspan(1);
  return next;
}

Words Args::words(size_t count) {
  Words taken;
  if (count > left()) return fail(), taken;
  taken.assign(words_.begin(), words_.begin() + static_cast<ptrdiff_t>(count));
  words_ = words_.subspan(count);
  return taken;
}

void Args::keys(size_t count) {
  for (const std::string_view each : words(count)) add_key(each);
}

int64_t Args::integer(std::string_view error) {
  const std::optional<int64_t> number = parse_integer(word());
  if (!number) fail(error);
  return number.value_or(0);
}

uint64_t Args::at_least(int64_t least, std::string_view error) {
  const int64_t number = integer(error);
  if (number < least) fail(error);
  return ok() ? static_cast<uint64_t>(number) : 0;
}

int64_t Args::negatable() {
  const int64_t number = integer();
  if (number != INT64_MIN) return number;
  fail(fmt::format("value is out of range, value must between {} and {}", -INT64_MAX, INT64_MAX));
  return 0;
}

double Args::score(std::string_view error) {
  const std::optional<double> number = parse_score(word());
  if (!number) fail(error);
  return number.value_or(0);
}

bool Args::option(std::string_view name, size_t values) {
  if (left() <= values || !is_word(peek(), name)) return false;
  word();
  return true;
}

bool Args::either(std::string_view first, std::string_view second) {
  if (option(first)) return true;
  if (!option(second)) fail();
  return false;
}

Millis Args::seconds(std::string_view word) {
  const std::optional<double> time = parse_score(word);
  if (!time) fail("timeout is not a float or out of range");
  const double millis = std::ceil(time.value_or(0) * 1000);
  if (millis < 0) fail("timeout is negative");
  if (millis >= 0x1p63 - static_cast<double>(now_.value())) fail("timeout is out of range");
  return Millis(ok() ? static_cast<int64_t>(millis) : 0);
}

Millis Args::milliseconds() {
  const int64_t millis = integer("timeout is not an integer or out of range");
  if (millis < 0) fail("timeout is negative");
  if (millis > INT64_MAX - static_cast<int64_t>(now_.value())) fail("timeout is out of range");
  return Millis(ok() ? millis : 0);
}

void Args::fail(std::string_view error) {
  if (ok()) error_ = error;
  words_ = {};
}

void Args::fail_arity() { fail(fmt::format("wrong number of arguments for '{}' command", name_)); }

}  // namespace flux::types
