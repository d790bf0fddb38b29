// The encodings from which an RDB value is made.
//
//   length    by the two highest bits: 0: 6 bits; 1: 14 bits; 0x80: 4 bytes; 0x81: 8 bytes; all big endian
//   string    length | bytes;  0xC0, 0xC1, 0xC2 | an integer of 1, 2, 4 bytes;  0xC3 | length | plain length | LZF
//   listpack  its size (4) | a count (2) | entries, each followed by its size in groups of 7 bits | 0xFF
//   ziplist   its size (4) | the last entry's offset (4) | a count (2) | entries, each after the previous size | 0xFF
//   intset    the size of an integer (4) | a count (4) | ascending integers
//   zipmap    a count (1) | for each field: size, name, size, number of free bytes (1), value, free bytes | 0xFF
//   module    fields, each after its kind: 1, 2: a length; 3: a float; 4: a double; 5: a string | 0
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/codec.h"

namespace flux::rdb {

void write_length(Encoder& out, uint64_t length);
void write_string(Encoder& out, std::string_view text);

// CRC-64/Jones. `crc` is that of the bytes before.
uint64_t crc64(std::string_view bytes, uint64_t crc = 0);

// Fails as a Decoder does, also if its strings expand to more than `expansion_max` bytes in all.
class Input : public Decoder {
 public:
  explicit Input(std::string_view bytes, uint64_t expansion_max = UINT64_MAX)
      : Decoder(bytes), expansion_left_(expansion_max) {}
  uint64_t length() { return length_after(u8()); }
  // The result points into the input, or into `buffer`.
  std::string_view string(std::string& buffer);
  void skip_string();
  // Skips the fields that a module has written.
  void skip_module_fields();

 private:
  uint64_t length_after(uint64_t first_byte);

  uint64_t expansion_left_;
};

// The name in the id of a module's type.
std::string module_type_name(uint64_t id);

// The id of the type ReJSON-RL in its encoding 3, whose only field is the text of the document.
inline constexpr uint64_t kDocumentAsText = 0x45E2'5238'DF91'2C03;
// Whether it is that type in any encoding, which is in the lowest ten bits.
constexpr bool is_document_type(uint64_t id) { return id >> 10 == kDocumentAsText >> 10; }
// The kinds of a module's fields that such a document has.
inline constexpr uint64_t kEndOfFields = 0;
inline constexpr uint64_t kStringField = 5;

// These functions append the entries to a string list (api/elements.h), with integers in decimal. They return false if
// the input is malformed.
bool read_listpack(std::string_view listpack, std::string& strings);
bool read_ziplist(std::string_view ziplist, std::string& strings);
bool read_intset(std::string_view intset, std::string& strings);
bool read_zipmap(std::string_view zipmap, std::string& strings);

class ListpackWriter {
 public:
  void add_string(std::string_view text);
  void add_integer(int64_t number);
  std::string finish() const;

 private:
  void end_entry(size_t begin);

  std::string entries_;
  size_t count_ = 0;
};

}  // namespace flux::rdb
