// Conversions between strings and the header fields of libnghttp2.
#pragma once

#include <absl/container/inlined_vector.h>
#include <nghttp2/nghttp2.h>

#include <string_view>

namespace flux::rpc {

inline nghttp2_nv field(std::string_view name, std::string_view value) {
  // libnghttp2 only reads through these pointers, and copies.
  return {.name = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(name.data())),    // NOLINT
          .value = const_cast<uint8_t*>(reinterpret_cast<const uint8_t*>(value.data())),  // NOLINT
          .namelen = name.size(),
          .valuelen = value.size(),
          .flags = NGHTTP2_NV_FLAG_NONE};
}
using Fields = absl::InlinedVector<nghttp2_nv, 8>;

inline std::string_view text_of(const uint8_t* data, size_t size) {
  return {reinterpret_cast<const char*>(data), size};
}

}  // namespace flux::rpc
