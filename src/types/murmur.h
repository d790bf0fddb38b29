// MurmurHash64A, which the HyperLogLogs and the Bloom filters of Redis use.
#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

#include "base/codec.h"

namespace flux::types {

inline constexpr uint64_t kMurmurFactor = 0xC6A4A7935BD1E995;

inline uint64_t murmur_hash(std::string_view bytes, uint64_t seed) {
  const auto fold = [](uint64_t bits) { return bits ^ bits >> 47; };
  uint64_t hash = seed ^ bytes.size() * kMurmurFactor;
  for (; bytes.size() >= sizeof(uint64_t); bytes.remove_prefix(sizeof(uint64_t))) {
    hash = (hash ^ fold(get_fixed_at<uint64_t>(bytes.data()) * kMurmurFactor) * kMurmurFactor) * kMurmurFactor;
  }
  if (!bytes.empty()) {
    uint64_t tail = 0;
    std::memcpy(&tail, bytes.data(), bytes.size());
    hash = (hash ^ tail) * kMurmurFactor;
  }
  return fold(fold(hash) * kMurmurFactor);
}

}  // namespace flux::types
