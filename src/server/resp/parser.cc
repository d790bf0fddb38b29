#include "server/resp/parser.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/text.h"

namespace flux::server::resp {
namespace {

// No valid length line, such as "*3\r\n" or "$16777216\r\n", is longer.
constexpr size_t kLengthLineMax = 32;

// After a request with more arguments, their memory is freed.
constexpr size_t kKeptArguments = 256;

enum class Length : uint8_t { kOk, kIncomplete, kBad };

// Reads the number after the type byte at data[at], and the end of the line. '-' is the only sign allowed; leading
// zeros and spaces are errors.
[[gnu::noinline]] Length read_any_length(std::string_view data, size_t& at, int64_t& value) {
  const size_t end = data.find('\n', at);
  if (end == std::string_view::npos) return data.size() - at > kLengthLineMax ? Length::kBad : Length::kIncomplete;
  if (end - at > kLengthLineMax || end < at + 2 || data[end - 1] != '\r') return Length::kBad;
  const std::string_view digits = data.substr(at + 1, end - at - 2);
  const auto [stop, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value);
  if (error != std::errc() || stop != digits.data() + digits.size()) return Length::kBad;
  const std::string_view unsigned_digits = digits.starts_with('-') ? digits.substr(1) : digits;
  if (unsigned_digits.size() > 1 && unsigned_digits.front() == '0') return Length::kBad;
  at = end + 1;
  return Length::kOk;
}

// The same, and faster for lengths from 1 to 9,999.
Length read_length(std::string_view data, size_t& at, int64_t& value) {
  constexpr size_t kDigitsMax = 4;
  if (data.size() - at < kDigitsMax + 3 || data[at + 1] == '0') return read_any_length(data, at, value);
  size_t end = at + 1;
  int64_t number = 0;
  for (; end <= at + kDigitsMax && data[end] >= '0' && data[end] <= '9'; ++end)
    number = number * 10 + (data[end] - '0');
  if (number == 0 || data[end] != '\r' || data[end + 1] != '\n') return read_any_length(data, at, value);
  value = number;
  at = end + 2;
  return Length::kOk;
}

bool is_space(char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\0'; }

// Reads one word of an inline request at line[at], with Redis's quoting. Returns false if quotes are unbalanced.
bool read_word(std::string_view line, size_t& at, std::string& word) {
  word.clear();
  char quote = 0;
  for (; at < line.size(); ++at) {
    const char c = line[at];
    if (quote == 0) {
      if (is_space(c)) return true;
      if (c == '"' || c == '\'') {
        quote = c;
      } else {
        word += c;
      }
      continue;
    }
    if (c == quote) {
      ++at;
      return at == line.size() || is_space(line[at]);  // nothing may follow a closing quote
    }
    if (c != '\\' || at + 1 == line.size()) {
      word += c;
      continue;
    }
    const char next = line[++at];
    if (quote == '\'') {
      if (next != '\'') word += '\\';
      word += next;
    } else if (next == 'x' && at + 2 < line.size() && hex_digit(line[at + 1]) >= 0 && hex_digit(line[at + 2]) >= 0) {
      word += static_cast<char>(hex_digit(line[at + 1]) * 16 + hex_digit(line[at + 2]));
      at += 2;
    } else {
      constexpr std::string_view kFrom = "nrtba";
      constexpr std::string_view kTo = "\n\r\t\b\a";
      const size_t known = kFrom.find(next);
      word += known == std::string_view::npos ? next : kTo[known];
    }
  }
  return quote == 0;
}

}  // namespace

void Parser::begin() {
  arguments_.clear();
  pieces_.clear();
  unquoted_.clear();
  announced_ = 0;
  if (std::max({pieces_.capacity(), arguments_.capacity(), unquoted_.capacity()}) <= kKeptArguments) return;
  arguments_.shrink_to_fit();
  pieces_.shrink_to_fit();
  unquoted_.shrink_to_fit();
}

Parsed Parser::fail(std::string text) {
  at_ = 0;
  error_ = std::move(text);
  return Parsed::kError;
}

Parsed Parser::refuse(int64_t length, std::string_view header, std::string text, size_t& consumed) {
  if (length > static_cast<int64_t>(limits_.skipped_length_max))
    return fail(fmt::format("Protocol error: {} {} length", limits_.excess, header));
  consumed = std::exchange(at_, 0);
  is_skipping_ = true;
  error_ = std::move(text);
  return Parsed::kTooLarge;
}

Parsed Parser::skip(std::string_view data, size_t& consumed) {
  while (consumed < data.size() && (skipped_bytes_ > 0 || missing_ > 0)) {
    if (skipped_bytes_ == 0) {
      if (data[consumed] != '$') return fail(fmt::format("Protocol error: expected '$', got '{}'", data[consumed]));
      int64_t size = 0;
      const Length length = read_length(data, consumed, size);
      if (length == Length::kIncomplete) break;
      if (length == Length::kBad || size < 0 || size > static_cast<int64_t>(limits_.skipped_length_max))
        return fail("Protocol error: invalid bulk length");
      skipped_bytes_ = static_cast<size_t>(size) + 2;
      --missing_;
    }
    const size_t bytes = std::min(skipped_bytes_, data.size() - consumed);
    skipped_bytes_ -= bytes;
    consumed += bytes;
  }
  is_skipping_ = skipped_bytes_ > 0 || missing_ > 0;
  return consumed > 0 ? Parsed::kSkipped : Parsed::kIncomplete;
}

Parsed Parser::parse(std::string_view data, size_t& consumed) {
  consumed = 0;
  if (at_ == 0) begin();
  if (data.empty()) return Parsed::kIncomplete;
  if (is_skipping_) [[unlikely]]
    return skip(data, consumed);
  return data.front() == '*' ? parse_array(data, consumed) : parse_inline(data, consumed);
}

Parser::Announced Parser::announced() const {
  if (at_ == 0 || missing_ <= 0) return {};
  return {std::max(announced_, at_), pieces_.size() + 1, static_cast<size_t>(missing_ - 1)};
}

Parsed Parser::parse_array(std::string_view data, size_t& consumed) {
  if (at_ == 0) {
    switch (read_length(data, at_, missing_)) {
      case Length::kIncomplete:
        return Parsed::kIncomplete;
      case Length::kBad:
        return fail("Protocol error: invalid multibulk length");
      case Length::kOk:
        break;
    }
    if (missing_ > static_cast<int64_t>(limits_.arguments_max)) {
      return refuse(missing_, "multibulk",
                    fmt::format("{} arguments are over the limit of {}", missing_, limits_.arguments_max), consumed);
    }
  }
  for (; missing_ > 0; --missing_) {
    if (at_ == data.size()) return Parsed::kIncomplete;
    if (data[at_] != '$') return fail(fmt::format("Protocol error: expected '$', got '{}'", data[at_]));
    size_t at = at_;
    int64_t size = 0;
    switch (read_length(data, at, size)) {
      case Length::kIncomplete:
        return Parsed::kIncomplete;
      case Length::kBad:
        return fail("Protocol error: invalid bulk length");
      case Length::kOk:
        break;
    }
    const auto bytes = static_cast<size_t>(size);
    if (bytes > limits_.bulk_bytes_max || at + bytes > limits_.request_bytes_max) [[unlikely]] {
      if (size < 0) return fail("Protocol error: invalid bulk length");
      return refuse(size, "bulk",
                    bytes > limits_.bulk_bytes_max
                        ? fmt::format("value of {} bytes is over the limit of {}", bytes, limits_.bulk_bytes_max)
                        : fmt::format("the request is over the limit of {} bytes", limits_.request_bytes_max),
                    consumed);
    }
    if (data.size() - at < bytes + 2) return announced_ = at + bytes + 2, Parsed::kIncomplete;
    if (data[at + bytes] != '\r' || data[at + bytes + 1] != '\n') {
      return fail("Protocol error: bulk string does not end with CRLF");
    }
    pieces_.push_back({.at = at, .size = bytes});
    at_ = at + bytes + 2;
  }
  for (const Piece& piece : pieces_) arguments_.emplace_back(data.data() + piece.at, piece.size);
  consumed = std::exchange(at_, 0);
  return Parsed::kRequest;
}

Parsed Parser::parse_inline(std::string_view data, size_t& consumed) {
  const size_t end = data.find('\n', at_);
  if (end == std::string_view::npos) {
    at_ = data.size();
    return data.size() > limits_.inline_bytes_max ? fail("Protocol error: too big inline request")
                                                  : Parsed::kIncomplete;
  }
  at_ = 0;
  if (end > limits_.inline_bytes_max) return fail("Protocol error: too big inline request");
  const std::string_view line = data.substr(0, end);
  unquoted_.clear();
  std::string word;
  for (size_t at = 0; at < line.size();) {
    if (is_space(line[at])) {
      ++at;
      continue;
    }
    if (!read_word(line, at, word)) return fail("Protocol error: unbalanced quotes in request");
    unquoted_.push_back(word);
    if (unquoted_.size() > limits_.arguments_max) return fail("Protocol error: too many words in an inline request");
  }
  for (const std::string& argument : unquoted_) arguments_.push_back(argument);
  consumed = end + 1;
  return Parsed::kRequest;
}

}  // namespace flux::server::resp
