// Writes the fields of protobuf messages. Answers with many keys are made so, because their sizes must be known before
// their values are read, and because all watchers share the bytes of an event.
#pragma once

#include <string>
#include <string_view>

#include "types/etcd/records.h"

namespace flux::server::etcd::wire {

constexpr size_t varint_bytes(uint64_t number) { return static_cast<size_t>(std::bit_width(number | 1) + 6) / 7; }

// These take fields up to 15. A number that is 0 is left out.
inline void add_number(std::string& out, unsigned field, std::integral auto number) {
  if (number != 0) out += static_cast<char>(field << 3), Encoder(out).varint(static_cast<uint64_t>(number));
}
// The bytes must follow.
inline void add_prefix(std::string& out, unsigned field, size_t size) {
  out += static_cast<char>(field << 3 | 2), Encoder(out).varint(size);
}
inline void add_bytes(std::string& out, unsigned field, std::string_view bytes) {
  add_prefix(out, field, bytes.size()), out += bytes;
}
// The size of a field with so many bytes.
constexpr size_t field_bytes(size_t size) { return 1 + varint_bytes(size) + size; }

// The size of a KeyValue whose value has State::size bytes.
inline size_t key_value_bytes(std::string_view key, const types::etcd::State& state) {
  size_t size = field_bytes(key.size()) + (state.size > 0 ? field_bytes(state.size) : 0);
  for (const int64_t number : {state.created, state.at.revision, state.version, state.lease})
    size += number != 0 ? 1 + varint_bytes(static_cast<uint64_t>(number)) : 0;
  return size;
}
// REQUIRES: the value has State::size bytes.
inline void add_key_value(std::string& out, unsigned field, std::string_view key, const types::etcd::State& state,
                          std::string_view value) {
  add_prefix(out, field, key_value_bytes(key, state));
  add_bytes(out, 1, key);
  add_number(out, 2, state.created);
  add_number(out, 3, state.at.revision);
  add_number(out, 4, state.version);
  if (!value.empty()) add_bytes(out, 5, value);
  add_number(out, 6, state.lease);
}

}  // namespace flux::server::etcd::wire
