// A fast keyed hash for tables and content hashes: 64-bit multiply and fold, after the idea of wyhash. It is not safe
// against an attacker who sees its outputs. So the tables use a secret seed, and their hashes never leave the process.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/codec.h"
#include "engine/family.h"

namespace flux::engine {

inline uint64_t fold_multiply(uint64_t a, uint64_t b) {
  const auto product = __extension__ static_cast<unsigned __int128>(a) * b;
  return static_cast<uint64_t>(product) ^ static_cast<uint64_t>(product >> 64);
}

// Returns up to 8 bytes as a little-endian number. Overlapping loads of a fixed size save a call of memcpy.
inline uint64_t load_bytes(const char* at, size_t size) {
  if (size >= 4) {
    const uint64_t low = get_fixed_at<uint32_t>(at), high = get_fixed_at<uint32_t>(at + size - 4);
    return low | high << 8 * (size - 4);
  }
  const auto byte = [at](size_t place) { return uint64_t{static_cast<uint8_t>(at[place])} << 8 * place; };
  return size == 0 ? 0 : byte(0) | byte(size / 2) | byte(size - 1);
}

inline uint64_t hash_bytes(uint64_t seed, std::string_view bytes) {
  constexpr uint64_t kOdd1 = 0xA0761D6478BD642FULL;
  constexpr uint64_t kOdd2 = 0xE7037ED1A0B428DBULL;
  uint64_t state = seed ^ fold_multiply(bytes.size() ^ kOdd1, kOdd2);
  const char* at = bytes.data();
  size_t left = bytes.size();
  for (; left > 16; at += 16, left -= 16)
    state = fold_multiply(get_fixed_at<uint64_t>(at) ^ kOdd1, get_fixed_at<uint64_t>(at + 8) ^ state);
  const uint64_t first = load_bytes(at, left < 8 ? left : 8);
  const uint64_t second = left > 8 ? load_bytes(at + 8, left - 8) : 0;
  return fold_multiply(kOdd2 ^ state, fold_multiply(first ^ kOdd1, second ^ state));
}

// The hash of a state is the sum of these. It never changes, because replicas of different builds compare it.
inline uint64_t record_hash(Family family, std::string_view key, std::string_view value) {
  constexpr uint64_t kSumSeed = 0x464C5558'0001;
  return hash_bytes(hash_bytes(kSumSeed + static_cast<uint64_t>(family), key), value);
}

}  // namespace flux::engine
