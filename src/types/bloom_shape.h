// The sizes and counts of a scalable Bloom filter. They follow RedisBloom, because nobody can rebuild a filter from its
// bits. Value types.
//
//   header  items (8) | layers (4) | options (4): 5, or 13 if it does not scale | expansion (4) | each layer
//   layer   bytes (8) | bits (8) | items (8) | error (8) | bits for each item (8) | hashes (4) | capacity (8) | 00
//
// The *contents* (value.h) of a filter are `h` and its header, and then stretches of the bytes of all its layers, in
// ascending order: `b` | offset (varint) | bytes. The other bytes are 0.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::types {

struct BloomLayer {
  uint64_t bytes = 0;
  uint64_t items = 0;
  double error = 0;
  double bits_of_item = 0;
  uint32_t hashes = 0;
  uint64_t capacity = 0;
};

struct BloomShape {
  static constexpr uint32_t kScaling = 5;
  static constexpr uint32_t kNotScaling = 13;
  static constexpr uint64_t kItemsMax = INT64_MAX;

  uint64_t items = 0;
  uint32_t options = kScaling;
  uint32_t expansion = 2;
  std::vector<BloomLayer> layers = {};

  bool scales() const { return options == kScaling; }
  uint64_t bytes() const;
  // kTooLarge if the filter would have more than api::kStringBytesMax, or an error that no double can hold.
  Status add_layer(uint64_t capacity, double error);
  bool is_valid() const;

  std::string header() const;
  // Nothing unless it is the header of a valid shape.
  static std::optional<BloomShape> of_header(std::string_view header);
};

// One element of the contents.
struct BloomElement {
  std::optional<BloomShape> shape = {};  // none: it is a stretch
  uint64_t offset = 0;
  std::string_view bytes = {};

  std::string write() const;
  static std::optional<BloomElement> read(std::string_view element);
};

}  // namespace flux::types
