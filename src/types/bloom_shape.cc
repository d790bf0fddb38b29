#include "types/bloom_shape.h"

#include <absl/numeric/int128.h>
#include <fmt/core.h>

#include <algorithm>
#include <bit>
#include <cmath>
#include <numbers>

#include "api/limits.h"
#include "base/codec.h"

namespace flux::types {
namespace {

constexpr double kSquareOfLn2 = 0.480453013918201;  // with the digits of RedisBloom
constexpr double kBloomErrorMin = 1e-300;
constexpr uint32_t kBloomHashesMax = 1'024;
constexpr size_t kBloomLayersMax = 1'024;

// Returns -ln(number). All replicas must get the same bits, so it uses integers, and not the system's logarithm.
// REQUIRES: 0 < number < 1.
double negated_logarithm(double number) {
  constexpr uint64_t kLn2 = 0xB172'17F7'D1CF'79AC;  // times 2^64
  int exponent = 0;
  auto mantissa = static_cast<uint64_t>(std::ldexp(std::frexp(number, &exponent), 64));  // from 1 to 2, times 2^63
  uint64_t fraction = 0;  // of the binary logarithm. Each square yields one more bit
  for (int bit = 0; bit < 64; ++bit) {
    const absl::uint128 square = absl::uint128(mantissa) * mantissa;
    const bool has_doubled = (square >> 127) != 0;
    fraction = fraction << 1 | (has_doubled ? 1U : 0U);
    mantissa = absl::Uint128Low64(square >> (has_doubled ? 64 : 63));
  }
  const absl::uint128 result = absl::uint128(1 - exponent) * kLn2 - (absl::uint128(fraction) * kLn2 >> 64);
  // Only the conversion of 64 bits rounds alike in all builds.
  const int shift = std::bit_width(absl::Uint128High64(result));
  return std::ldexp(static_cast<double>(absl::Uint128Low64(result >> shift)), shift - 64);
}

bool is_valid_layer(const BloomLayer& layer) {
  return layer.bytes > 0 && layer.bytes <= api::kStringBytesMax && layer.error > 0 && layer.error < 1 &&
         std::isfinite(layer.bits_of_item) && layer.hashes > 0 && layer.hashes <= kBloomHashesMax &&
         layer.capacity > 0 && layer.capacity <= UINT64_MAX >> 16 && layer.items <= UINT64_MAX >> 16;
}

}  // namespace

uint64_t BloomShape::bytes() const {
  uint64_t sum = 0;
  for (const BloomLayer& layer : layers) sum += layer.bytes;
  return sum;
}

Status BloomShape::add_layer(uint64_t capacity, double error) {
  if (!(error >= kBloomErrorMin && error < 1) || layers.size() == kBloomLayersMax)
    return {ErrorCode::kTooLarge, "the error rate of a Bloom filter cannot fall any further"};
  const double bits_of_item = negated_logarithm(error) / kSquareOfLn2;
  const double bits = std::max(1.0, static_cast<double>(capacity) * bits_of_item);
  const uint64_t size = (static_cast<uint64_t>(std::min(bits, 0x1p60)) + 63) / 64 * 8;
  if (bytes() + size > api::kStringBytesMax)
    return {ErrorCode::kTooLarge, fmt::format("a Bloom filter may have {} MiB", api::kStringBytesMax / 1_MiB)};
  layers.push_back({.bytes = size,
                    .error = error,
                    .bits_of_item = bits_of_item,
                    .hashes = static_cast<uint32_t>(std::ceil(std::numbers::ln2 * bits_of_item)),
                    .capacity = capacity});
  return {};
}

bool BloomShape::is_valid() const {
  return (scales() || options == kNotScaling) && expansion <= UINT16_MAX && items <= kItemsMax && !layers.empty() &&
         layers.size() <= kBloomLayersMax && std::ranges::all_of(layers, is_valid_layer) &&
         bytes() <= api::kStringBytesMax;
}

std::string BloomShape::header() const {
  std::string text;
  Encoder out(text);
  out.u64(items), out.u32(static_cast<uint32_t>(layers.size())), out.u32(options), out.u32(expansion);
  for (const BloomLayer& layer : layers) {
    out.u64(layer.bytes), out.u64(8 * layer.bytes), out.u64(layer.items);
    out.u64(std::bit_cast<uint64_t>(layer.error)), out.u64(std::bit_cast<uint64_t>(layer.bits_of_item));
    out.u32(layer.hashes), out.u64(layer.capacity), out.u8(0);
  }
  return text;
}

std::optional<BloomShape> BloomShape::of_header(std::string_view header) {
  Decoder in(header);
  BloomShape shape{.items = in.u64()};
  const uint32_t count = in.u32();
  shape.options = in.u32(), shape.expansion = in.u32();
  while (shape.layers.size() < count && in.ok()) {
    BloomLayer& layer = shape.layers.emplace_back(in.u64());
    if (in.u64() != 8 * layer.bytes) in.fail();
    layer.items = in.u64();
    layer.error = std::bit_cast<double>(in.u64()), layer.bits_of_item = std::bit_cast<double>(in.u64());
    layer.hashes = in.u32(), layer.capacity = in.u64();
    if (in.u8() != 0) in.fail();
  }
  return in.done() && shape.is_valid() ? std::optional(std::move(shape)) : std::nullopt;
}

std::string BloomElement::write() const {
  if (shape) return 'h' + shape->header();
  std::string element = "b";
  Encoder(element).varint(offset);
  return element.append(bytes);
}

std::optional<BloomElement> BloomElement::read(std::string_view element) {
  Decoder in(element);
  const uint8_t tag = in.u8();
  BloomElement read;
  if (tag == 'b') read.offset = in.varint(), read.bytes = in.raw(in.remaining());
  if (tag == 'h') read.shape = BloomShape::of_header(element.substr(1));
  const bool is_stretch = tag == 'b' && in.ok() && read.offset <= api::kStringBytesMax;
  return is_stretch || read.shape ? std::optional(std::move(read)) : std::nullopt;
}

}  // namespace flux::types
