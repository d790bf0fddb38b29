// Any bytes are read as the body of a payload and as a file. What can be read is written and read again as the same.
#include <cstdint>
#include <vector>

#include "base/check.h"
#include "rdb/dump.h"
#include "rdb/file_reader.h"

namespace flux::rdb {
namespace {

void restore_and_dump(std::string_view bytes) {
  static_cast<void>(body_of_dump(bytes));
  const std::optional<DumpedValue> value = read_dump_body(bytes);
  if (!value || value->contents.size() > 100'000) return;
  // Deadlines beyond the range of Redis are lowered, so only the second payload stays the same.
  const std::string payload = write_dump(value->type, value->contents, value->is_document).value();
  const std::optional<DumpedValue> again = read_dump_body(body_of_dump(payload).value());
  FLUX_CHECK(again && write_dump(again->type, again->contents, again->is_document).value() == payload);
  FLUX_CHECK(value->type == api::ValueType::kHash || again == value);
}

void read_file(std::string_view bytes) {
  Result<FileReader> reader = FileReader::open(bytes);
  while (reader.ok()) {
    const Result<Item> item = reader->next();
    if (!item.ok() || item->kind == Item::Kind::kEnd) return;
    if (item->kind != Item::Kind::kKey) continue;
    bool has_ended = false;
    const auto visit = [&](const Piece& piece) {
      FLUX_CHECK(!std::exchange(has_ended, piece.is_last));
      return true;
    };
    if (!reader->read_value({.bytes = 64, .elements = 3}, visit).ok()) return;
    FLUX_CHECK(reader->offset() <= bytes.size());
  }
}

}  // namespace
}  // namespace flux::rdb

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  flux::rdb::restore_and_dump(bytes);
  flux::rdb::read_file(bytes);
  return 0;
}
