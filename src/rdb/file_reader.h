// Reads an RDB file item by item. Errors are for users: they say what is wrong with the file, and where.
//
// Not thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/hlc.h"
#include "rdb/value_reader.h"

namespace flux::rdb {

// Views are valid until the next item.
struct Item {
  enum class Kind : uint8_t {
    kKey,         // its value follows
    kLibrary,     // `text` is its code
    kModuleData,  // `text` names the module, whose data belongs to no key
    kEnd,
  };
  Kind kind = Kind::kEnd;
  std::string_view text = {};
  uint64_t database = 0;
  std::optional<WallMillis> deadline = {};
};

class FileReader {
 public:
  // `on_read` learns about how many more bytes were looked at, so that the caller can free their memory.
  using OnRead = std::function<void(size_t bytes)>;
  // The bytes must outlive the reader.
  static Result<FileReader> open(std::string_view bytes, OnRead on_read = nullptr);

  // Item::Kind::kEnd comes only if the checksum is right. REQUIRES: the value of a key before was read to its end.
  Result<Item> next();
  // Reads the value of the current key, from its beginning on each call. kCancelled: the visitor has stopped. A value
  // beyond the limits of FluxKV is a whole loss, although its pieces are passed.
  Result<Loss> read_value(PieceLimits limits, PieceVisitor visit);

  size_t offset() const { return offset_; }
  // The checksum of the bytes so far. After the end it tells files apart, even those that have none stored.
  uint64_t checksum() const { return crc_; }
  // Whether the file is the base of an append-only file, so that later writes are in other files.
  bool is_aof_base() const { return is_aof_base_; }
  // The database that is selected where the stream of replication goes on. A replica does not select it again.
  uint64_t database_of_stream() const { return database_of_stream_; }

 private:
  FileReader(std::string_view bytes, Family family, uint16_t version, OnRead on_read);
  // Returns an item, or nothing after an opcode that only changes the reader or the next key.
  Result<std::optional<Item>> read_item(Input& in, Item& key);
  Status read_end();
  void advance_checksum(size_t end);
  Status malformed();

  std::string_view bytes_;
  Family family_;
  uint16_t version_;
  OnRead on_read_;
  size_t offset_;  // of the next item
  size_t value_offset_ = 0;
  uint8_t type_ = 0;           // of the current key
  size_t key_bytes_ = 0;       // likewise
  bool has_metadata_ = false;  // likewise
  uint64_t database_ = 0;
  size_t summed_ = 0;  // the bytes that crc_ covers
  uint64_t crc_ = 0;
  bool is_aof_base_ = false;
  uint64_t database_of_stream_ = 0;
  std::string buffer_;
};

}  // namespace flux::rdb
