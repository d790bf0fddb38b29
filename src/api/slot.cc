#include "api/slot.h"

#include <array>

namespace flux::api {
namespace {

// tables[n][byte] is the checksum of the byte with n zero bytes behind it. So eight bytes are looked up at once, each
// in its own table ("slicing-by-8", Kounavis and Berry, 2005).
constexpr std::array<std::array<uint16_t, 256>, 8> make_tables() {
  std::array<std::array<uint16_t, 256>, 8> tables{};
  for (unsigned byte = 0; byte < 256; ++byte) {
    unsigned crc = byte << 8;
    for (std::array<uint16_t, 256>& table : tables) {
      for (int bit = 0; bit < 8; ++bit) crc = (crc & 0x8000) != 0 ? (crc << 1) ^ 0x1021 : crc << 1;
      crc &= 0xFFFF;
      table[byte] = static_cast<uint16_t>(crc);
    }
  }
  return tables;
}
constexpr std::array<std::array<uint16_t, 256>, 8> kTables = make_tables();

}  // namespace

uint16_t crc16(std::string_view data) {
  unsigned crc = 0;
  const auto byte = [&](size_t i) { return static_cast<unsigned char>(data[i]); };
  for (; data.size() >= 8; data.remove_prefix(8)) {
    const unsigned first = kTables[7][byte(0) ^ (crc >> 8)] ^ kTables[6][byte(1) ^ (crc & 0xFF)];
    crc = first ^ kTables[5][byte(2)] ^ kTables[4][byte(3)] ^ kTables[3][byte(4)] ^ kTables[2][byte(5)] ^
          kTables[1][byte(6)] ^ kTables[0][byte(7)];
  }
  if (data.size() >= 4) {
    crc = kTables[3][byte(0) ^ (crc >> 8)] ^ kTables[2][byte(1) ^ (crc & 0xFF)] ^ kTables[1][byte(2)] ^
          kTables[0][byte(3)];
    data.remove_prefix(4);
  }
  for (const char c : data) {
    crc = ((crc << 8) & 0xFFFF) ^ kTables[0][((crc >> 8) ^ static_cast<unsigned char>(c)) & 0xFF];
  }
  return static_cast<uint16_t>(crc);
}

Slot slot_of(std::string_view key) {
  const size_t open = key.find('{');
  if (open != std::string_view::npos) {
    const size_t close = key.find('}', open + 1);
    if (close != std::string_view::npos && close != open + 1) key = key.substr(open + 1, close - open - 1);
  }
  return Slot(static_cast<uint16_t>(crc16(key) % kSlotCount));
}

std::string slot_start(uint16_t slot) { return {static_cast<char>(slot >> 8), static_cast<char>(slot & 0xFF)}; }

}  // namespace flux::api
