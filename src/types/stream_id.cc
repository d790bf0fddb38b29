#include "types/stream_id.h"

#include <fmt/format.h>

#include <bit>
#include <charconv>

namespace flux::types {
namespace {

std::optional<uint64_t> parse_id_number(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  if (text.starts_with('+')) text.remove_prefix(1);
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
  return error == std::errc() && end == text.end() ? std::optional(number) : std::nullopt;
}

uint64_t read_ordered(Decoder& decoder) {
  uint64_t number = 0;
  for (const char byte : decoder.raw(decoder.u8())) number = number << 8 | static_cast<uint8_t>(byte);
  return number;
}

}  // namespace

std::optional<StreamId> StreamId::next() const {
  if (*this == max()) return std::nullopt;
  return sequence < UINT64_MAX ? StreamId{millis, sequence + 1} : StreamId{millis + 1, 0};
}

std::optional<StreamId> StreamId::previous() const {
  if (*this == StreamId()) return std::nullopt;
  return sequence > 0 ? StreamId{millis, sequence - 1} : StreamId{millis - 1, UINT64_MAX};
}

std::string StreamId::text() const {
  return fmt::format_int(millis).str().append(1, '-').append(fmt::format_int(sequence).c_str());
}

std::optional<StreamId> StreamId::parse(std::string_view text, uint64_t missing) {
  const size_t dash = text.find('-');
  const std::optional<uint64_t> first = parse_id_number(text.substr(0, dash));
  const std::optional<uint64_t> second =
      dash == std::string_view::npos ? missing : parse_id_number(text.substr(dash + 1));
  return first && second ? std::optional(StreamId{*first, *second}) : std::nullopt;
}

std::string StreamId::key() const {
  std::string bytes;
  for (const uint64_t number : {millis, sequence}) {
    const auto size = static_cast<unsigned>((std::bit_width(number) + 7) / 8);
    bytes.push_back(static_cast<char>(size));
    for (unsigned i = size; i-- > 0;) bytes.push_back(static_cast<char>(number >> 8 * i));
  }
  return bytes;
}

StreamId StreamId::read_key(Decoder& decoder) {
  return {.millis = read_ordered(decoder), .sequence = read_ordered(decoder)};
}

}  // namespace flux::types
