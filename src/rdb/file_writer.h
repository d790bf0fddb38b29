// Writes an RDB file. Not thread-safe.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/hlc.h"
#include "rdb/value_writer.h"

namespace flux::rdb {

class FileWriter {
 public:
  // `sink` gets the bytes of the file in order. After its first error all calls return that.
  using Sink = std::function<Status(std::string_view bytes)>;
  FileWriter(Dialect dialect, Sink sink);

  void add_library(std::string_view code);
  // The file is of no use after an error. kUnsupported: the value needs another dialect.
  Status add_key(uint64_t database, std::string_view key, std::optional<WallMillis> deadline, const Value& value);
  Status finish();

 private:
  void flush();

  const Dialect dialect_;
  const Sink sink_;
  std::string buffer_;
  std::optional<uint64_t> database_;
  uint64_t crc_ = 0;
  Status failure_;
};

}  // namespace flux::rdb
