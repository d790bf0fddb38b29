#include "rdb/file_writer.h"

#include <fmt/core.h>

#include "rdb/encoding.h"
#include "rdb/format.h"

namespace flux::rdb {

FileWriter::FileWriter(Dialect dialect, Sink sink) : dialect_(dialect), sink_(std::move(sink)) {
  constexpr uint16_t kVersions[] = {kVersionOfRedis70, kVersionOfRedis74, kVersionOfValkey9, kVersionOfRedis86};
  const uint16_t version = kVersions[static_cast<size_t>(dialect)];
  buffer_ = dialect == Dialect::kValkey ? fmt::format("VALKEY{:03}", version) : fmt::format("REDIS{:04}", version);
}

void FileWriter::add_library(std::string_view code) {
  Encoder out(buffer_);
  out.u8(kLibrary);
  write_string(out, code);
}

Status FileWriter::add_key(uint64_t database, std::string_view key, std::optional<WallMillis> deadline,
                           const Value& value) {
  constexpr size_t kBufferBytes = 1_MiB;
  Encoder out(buffer_);
  if (std::exchange(database_, database) != database) out.u8(kSelect), write_length(out, database);
  if (deadline) out.u8(kDeadline), out.u64(deadline->value());
  const auto drain = [this] {
    if (buffer_.size() >= kBufferBytes) flush();
  };
  FLUX_RETURN_IF_ERROR(write_value({buffer_, drain}, key, value, dialect_));
  return failure_;
}

Status FileWriter::finish() {
  Encoder(buffer_).u8(kEnd);
  Encoder(buffer_).u64(crc64(buffer_, crc_));
  flush();
  return failure_;
}

void FileWriter::flush() {
  crc_ = crc64(buffer_, crc_);
  if (failure_.ok()) failure_ = sink_(buffer_);
  buffer_.clear();
}

}  // namespace flux::rdb
