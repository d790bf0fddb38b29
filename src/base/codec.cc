#include "base/codec.h"

#include <algorithm>
#include <array>

namespace flux {

void Encoder::long_varint(uint64_t value) {
  std::array<char, 10> bytes;
  size_t size = 0;
  for (; value >= 0x80; value >>= 7) bytes[size++] = static_cast<char>(value | 0x80);
  bytes[size++] = static_cast<char>(value);
  out_.append(bytes.data(), size);
}

uint64_t Decoder::long_varint() {
  uint64_t value = 0;
  const size_t size_max = std::min<size_t>(in_.size(), 10);
  for (size_t i = 0; i < size_max; ++i) {
    const auto byte = static_cast<uint8_t>(in_[i]);
    const uint64_t bits = byte & 0x7F;
    if (i == 9 && bits > 1) break;
    value |= bits << (7 * i);
    if ((byte & 0x80) == 0) {
      if (byte == 0 && i != 0) break;  // a longer encoding of a shorter number
      in_.remove_prefix(i + 1);
      return value;
    }
  }
  return fail(), 0;
}

uint64_t Decoder::count(size_t bytes_each) {
  const uint64_t n = varint();
  if (n > in_.size() / bytes_each) return fail(), 0;
  return n;
}

Status Decoder::finish(std::string_view what) const {
  if (!ok_) return Status(ErrorCode::kCorruption, std::string(what) + " is malformed");
  if (!in_.empty()) return Status(ErrorCode::kCorruption, std::string(what) + " has bytes after its end");
  return {};
}

}  // namespace flux
