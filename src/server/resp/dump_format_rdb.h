// The encodings from which an RDB value is made (server/resp/dump_format.h).
//
//   length    by the two highest bits: 0: 6 bits; 1: 14 bits; 0x80: 4 bytes; 0x81: 8 bytes; all big endian
//   string    length | bytes;  0xC0, 0xC1, 0xC2 | an integer of 1, 2, 4 bytes;  0xC3 | length | plain length | LZF
//   listpack  its size (4) | a count (2) | entries, each followed by its size in groups of 7 bits | 0xFF
//   ziplist   its size (4) | the last entry's offset (4) | a count (2) | entries, each after the previous size | 0xFF
//   intset    the size of an integer (4) | a count (4) | ascending integers
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "api/limits.h"
#include "base/codec.h"

namespace flux::server::resp {

void write_rdb_length(Encoder& out, uint64_t length);
void write_rdb_string(Encoder& out, std::string_view text);

// Reads the body of a payload. It fails as a Decoder does, also if its strings expand to too many bytes in all.
class RdbDecoder : public Decoder {
 public:
  using Decoder::Decoder;
  uint64_t length() { return length_after(u8()); }
  std::string string();

 private:
  uint64_t length_after(uint64_t first_byte);

  // Deleted entries of a stream add no contents, so the limit on contents alone does not bound the work.
  uint64_t expansion_left_ = 4 * api::kAnswerBytesMax;
};

// These functions append the entries to a string list (api/elements.h), with integers in decimal. They return false if
// the input is malformed, or if the list grows beyond api::kAnswerBytesMax.
bool read_listpack(std::string_view listpack, std::string& strings);
bool read_ziplist(std::string_view ziplist, std::string& strings);
bool read_intset(std::string_view intset, std::string& strings);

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

}  // namespace flux::server::resp
