// The id of an entry of a stream.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/codec.h"

namespace flux::types {

struct StreamId {
  uint64_t millis = 0;
  uint64_t sequence = 0;
  static void fields(auto& self, auto& io) { io(self.millis, self.sequence); }
  auto operator<=>(const StreamId&) const = default;

  static constexpr StreamId max() { return {UINT64_MAX, UINT64_MAX}; }
  // Nothing at the ends.
  std::optional<StreamId> next() const;
  std::optional<StreamId> previous() const;

  // "millis-sequence"
  std::string text() const;
  // `missing`: the sequence of a text that has none.
  static std::optional<StreamId> parse(std::string_view text, uint64_t missing = 0);

  // Bytes with the order of the ids: each number as its size (1) and its bytes, big endian.
  std::string key() const;
  static StreamId read_key(Decoder& decoder);
  static StreamId of_key(std::string_view bytes) {
    Decoder decoder(bytes);
    return read_key(decoder);
  }
};

}  // namespace flux::types
