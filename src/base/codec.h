// The codec for all bytes on disk and between nodes: little-endian fixed integers, LEB128 varints, length-prefixed
// strings. Each stored format draws its layout in a *_format.h.
//
// Decoder never reads past its input, and never allocates a size that it has not checked against the remaining input.
#pragma once

#include <bit>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace flux {

static_assert(std::endian::native == std::endian::little, "fixed integers are copied as they are");

// Overwrites existing bytes with an integer. For a length or checksum that is known only after the rest is written.
template <typename T>
void put_fixed_at(char* target, T value) {
  std::memcpy(target, &value, sizeof(value));
}
template <typename T>
T get_fixed_at(const char* source) {
  T value;
  std::memcpy(&value, source, sizeof(value));
  return value;
}

// Appends to a string that the caller owns.
class Encoder {
 public:
  explicit Encoder(std::string& out) : out_(out) {}

  void u8(uint8_t value) { out_.push_back(static_cast<char>(value)); }
  void u16(uint16_t value) { fixed(value); }
  void u32(uint32_t value) { fixed(value); }
  void u64(uint64_t value) { fixed(value); }
  void varint(uint64_t value) { value < 0x80 ? u8(static_cast<uint8_t>(value)) : long_varint(value); }
  // Signed integers in zigzag form, so that small negatives stay short.
  void zigzag(int64_t value) { varint((static_cast<uint64_t>(value) << 1) ^ static_cast<uint64_t>(value >> 63)); }
  // A varint length, then the bytes.
  void bytes(std::string_view value) {
    varint(value.size());
    // A string that is full doubles for the next byte, with a copy of all that it has.
    if (value.size() > kLargeBytes) [[unlikely]]
      out_.reserve(out_.size() + value.size() + kLargeBytes / 16);
    out_.append(value);
  }
  void raw(std::string_view value) { out_.append(value); }
  template <typename Tag, typename Rep>
  void id(StrongId<Tag, Rep> value) {
    varint(static_cast<uint64_t>(value.value()));
  }

  std::string& out() { return out_; }

 private:
  static constexpr size_t kLargeBytes = size_t{1} << 20;

  template <typename T>
  void fixed(T value) {
    out_.append(reinterpret_cast<const char*>(&value), sizeof(value));
  }
  void long_varint(uint64_t value);

  std::string& out_;
};

// Reads from bytes that must outlive the decoder; returned string_views point into them. After the first failure every
// read returns zero or empty and ok() stays false, so a caller may read a whole structure and check once.
class Decoder {
 public:
  explicit Decoder(std::string_view in) : in_(in) {}

  uint8_t u8() { return fixed<uint8_t>(); }
  uint16_t u16() { return fixed<uint16_t>(); }
  uint32_t u32() { return fixed<uint32_t>(); }
  uint64_t u64() { return fixed<uint64_t>(); }
  uint64_t varint() {
    if (in_.empty() || (in_.front() & 0x80) != 0) return long_varint();
    const uint64_t value = static_cast<uint8_t>(in_.front());
    in_.remove_prefix(1);
    return value;
  }
  int64_t zigzag() {
    const uint64_t n = varint();
    return static_cast<int64_t>(n >> 1) ^ -static_cast<int64_t>(n & 1);
  }
  std::string_view bytes() { return raw(varint()); }
  std::string_view raw(uint64_t size) {
    if (size > in_.size()) return fail(), std::string_view();
    const std::string_view value = in_.substr(0, size);
    in_.remove_prefix(size);
    return value;
  }
  template <typename Id>
  Id id() {
    const uint64_t value = varint();
    if (value > static_cast<uint64_t>(static_cast<typename Id::rep>(-1))) fail();
    return Id(static_cast<typename Id::rep>(value));
  }
  // Reads a count of items that take at least `bytes_each` bytes each. Fails if the remaining input is too short for
  // that many, so a caller may pass the result to reserve().
  uint64_t count(size_t bytes_each = 1);

  bool ok() const { return ok_; }
  bool done() const { return ok_ && in_.empty(); }
  size_t remaining() const { return in_.size(); }
  void fail() { ok_ = false, in_ = {}; }
  // OK if all input was read without a failure. Otherwise kCorruption, with a message that names `what`.
  Status finish(std::string_view what) const;

 private:
  template <typename T>
  T fixed() {
    if (in_.size() < sizeof(T)) return fail(), T{};
    const T value = get_fixed_at<T>(in_.data());
    in_.remove_prefix(sizeof(T));
    return value;
  }
  uint64_t long_varint();

  std::string_view in_;
  bool ok_ = true;
};

}  // namespace flux
