// Goal: the encodings of Redis are read, and a damaged payload is refused.
#include "server/resp/dump_format.h"

#include <gtest/gtest.h>

namespace flux::server::resp {
namespace {

using namespace std::string_view_literals;

TEST(DumpFormat, bodies_are_read_only_if_they_are_complete) {
  const std::pair<std::string_view, DumpedValue> cases[] = {
      {"\0\xC1\0\x80"sv, {.contents = "-32768"}},
      {"\0\xC3\5\x15\0a\xE0\x0B\0"sv, {.contents = std::string(21, 'a')}},
      {"\4\1\1k\1v"sv, {.type = api::ValueType::kHash, .contents = "\1k\1v"}},
      {"\x10\x0D\x0D\0\0\0\2\0\x81k\2\xDF\xFF\2\xFF"sv, {.type = api::ValueType::kHash, .contents = "\1k\2-1"}},
  };
  for (const auto& [body, value] : cases) {
    EXPECT_EQ(read_dump_body(body), value);
    for (size_t size = 0; size < body.size(); ++size) EXPECT_FALSE(read_dump_body(body.substr(0, size)));
  }
  EXPECT_FALSE(read_dump_body("\4\0"sv)) << "a hash without fields";
  EXPECT_FALSE(read_dump_body("\0\xC3\5\x15\0a\xE0\x0B\1"sv)) << "a reference before the first byte";
  EXPECT_FALSE(read_dump_body("\4\x81\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF"sv));
}

TEST(DumpFormat, every_changed_byte_is_noticed) {
  const std::string payload = write_dump(api::ValueType::kString, "value").value();
  EXPECT_EQ(body_of_dump(payload), "\0\5value"sv);
  for (size_t i = 0; i < payload.size(); ++i) {
    std::string damaged = payload;
    damaged[i] ^= 1;
    EXPECT_FALSE(body_of_dump(damaged));
  }
}

}  // namespace
}  // namespace flux::server::resp
