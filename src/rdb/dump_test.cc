// Goal: the encodings of Redis are read, and a damaged payload is refused.
#include "rdb/dump.h"

#include <gtest/gtest.h>

#include "api/elements.h"
#include "rdb/encoding.h"
#include "types/stream_contents.h"

namespace flux::rdb {
namespace {

using namespace std::string_view_literals;

TEST(DumpFormat, bodies_are_read_only_if_they_are_complete) {
  const std::pair<std::string_view, DumpedValue> cases[] = {
      {"\0\xC1\0\x80"sv, {.contents = "-32768"}},
      {"\0\xC3\5\x15\0a\xE0\x0B\0"sv, {.contents = std::string(21, 'a')}},
      {"\7\x81\x45\xE2\x52\x38\xDF\x91\x2C\3\5\2{}\0"sv, {.contents = "{}", .is_document = true}},
      {"\4\1\1k\1v"sv, {.type = api::ValueType::kHash, .contents = "\1k\1v"}},
      {"\x10\x0D\x0D\0\0\0\2\0\x81k\2\xDF\xFF\2\xFF"sv, {.type = api::ValueType::kHash, .contents = "\1k\2-1"}},
      {"\1\2\1k\1k"sv, {.type = api::ValueType::kList, .contents = "\1k\1k"}},
      {"\x0E\1\x10\x10\0\0\0\x0D\0\0\0\2\0\0\1k\3\xF8\xFF"sv, {.type = api::ValueType::kList, .contents = "\1k\0017"}},
      {"\x12\2\1\1j\2\x0A\x0A\0\0\0\1\0\x81k\2\xFF"sv, {.type = api::ValueType::kList, .contents = "\1j\1k"}},
      {"\x0B\x0C\2\0\0\0\2\0\0\0\xFF\xFF\7\0"sv, {.type = api::ValueType::kSet, .contents = "\2-1\0017"}},
      {"\x14\x0A\x0A\0\0\0\1\0\x81k\2\xFF"sv, {.type = api::ValueType::kSet, .contents = "\1k"}},
      {"\3\2\1k\0041.50\1m\xFF"sv, {.type = api::ValueType::kSortedSet, .contents = "\1k\0031.5\1m\4-inf"}},
  };
  for (const auto& [body, value] : cases) {
    EXPECT_EQ(read_dump_body(body), value);
    for (size_t size = 0; size < body.size(); ++size) EXPECT_FALSE(read_dump_body(body.substr(0, size)));
  }
  EXPECT_FALSE(read_dump_body("\4\0"sv)) << "a hash without fields";
  EXPECT_FALSE(read_dump_body("\0\xC3\5\x15\0a\xE0\x0B\1"sv)) << "a reference before the first byte";
  EXPECT_FALSE(read_dump_body("\4\x81\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF"sv));
}

TEST(DumpFormat, only_the_text_of_a_document_is_read) {
  EXPECT_EQ(module_type_name(kDocumentAsText), "ReJSON-RL");
  const std::string_view binary = "\7\x81\x45\xE2\x52\x38\xDF\x91\x2C\4\5\2{}\0"sv;
  EXPECT_FALSE(read_dump_body(binary));
  EXPECT_TRUE(is_unread_document(binary));
  EXPECT_FALSE(is_unread_document("\7\x81\x45\xE2\x52\x38\xDF\x91\x2C\3\5\2{}\0"sv));
  EXPECT_FALSE(read_dump_body("\7\x81\x45\xE2\x52\x38\xDF\x91\x2C\3\5\2{}\5\1x\0"sv)) << "a second field";
}

TEST(DumpFormat, forged_collections_are_refused) {
  EXPECT_FALSE(read_dump_body("\1\0"sv)) << "an empty list";
  EXPECT_FALSE(read_dump_body("\2\2\1k\1k"sv)) << "a member twice";
  EXPECT_FALSE(read_dump_body("\5\1\1k\0\0\0\0\0\0\xF8\x7F"sv)) << "NaN";
  EXPECT_FALSE(read_dump_body("\x11\x0A\x0A\0\0\0\1\0\x81k\2\xFF"sv)) << "a member without a score";
  EXPECT_FALSE(read_dump_body("\x0B\x0C\2\0\0\0\2\0\0\0\7\0\6\0"sv)) << "an intset out of order";
  EXPECT_FALSE(read_dump_body("\x14\x0A\x0A\0\0\0\2\0\x81k\2\xFF"sv)) << "a wrong count";
  for (char type = 1; type <= 21; ++type) EXPECT_FALSE(read_dump_body(type + ("\x81" + std::string(8, '\xFF'))));
}

std::string contents_of_records(const std::vector<types::StreamRecord>& records) {
  std::string contents;
  for (const types::StreamRecord& record : records) Encoder(contents).bytes(write_fields(record));
  return contents;
}

std::optional<DumpedValue> dumped_and_read(const DumpedValue& value) {
  const std::string payload = write_dump(value.type, value.contents, value.is_document).value();
  return read_dump_body(body_of_dump(payload).value());
}

TEST(DumpFormat, a_document_is_a_string_with_a_mark_behind_it) {
  const DumpedValue document{.contents = "{}", .is_document = true};
  EXPECT_EQ(body_of_dump(write_dump(document.type, document.contents, true).value()), "\0\2{}FLUXJSON"sv);
  EXPECT_EQ(dumped_and_read(document), document);
  EXPECT_FALSE(read_dump_body("\0\2{}FLUX"sv));
  EXPECT_FALSE(read_dump_body("\0\2{}FLUXJSON!"sv));
  EXPECT_FALSE(read_dump_body("\1\1\1kFLUXJSON"sv)) << "a list";
}

TEST(DumpFormat, collections_come_back_as_they_were) {
  const std::string stream = contents_of_records({
      types::StreamEntry{{1, 9}, "\1k\1v"},
      types::StreamEntry{{2, 0}, "\1k\1w"},
      types::StreamEntry{{UINT64_MAX, 3}, "\1m\1v\1n\1w"},
      types::StreamCounters{{UINT64_MAX, 4}, {1, 1}, 5},
      types::StreamGroup{"g", {2, 0}, 3},
      types::StreamGroup{"h", {}, std::nullopt},
      types::StreamConsumer{"g", "c", WallMillis(7)},
      types::StreamPending{"g", {1, 9}, "c", WallMillis(6), 2},
  });
  const std::string of_version_3 =
      contents_of_records({types::StreamActivity{"g", "c", WallMillis(6)}, types::StreamProducing(),
                           types::StreamProduced{"p", "n", {2, 0}}});
  const DumpedValue values[] = {
      {api::ValueType::kList, "\1k\1k"},
      {api::ValueType::kSet, "\1k\1m"},
      {api::ValueType::kSortedSet, "\1k\4-inf\1m\0030.5"},
      {api::ValueType::kStream, stream},
      {api::ValueType::kStream, stream + of_version_3},
      {api::ValueType::kStream, contents_of_records({types::StreamCounters()})},
  };
  for (const DumpedValue& value : values) EXPECT_EQ(dumped_and_read(value), value);
}

TEST(DumpFormat, only_records_of_version_3_may_follow_a_stream) {
  const std::string payload =
      write_dump(api::ValueType::kStream, contents_of_records({types::StreamCounters()})).value();
  const std::string body(body_of_dump(payload).value()), own = contents_of_records({types::StreamProducing()});
  EXPECT_TRUE(read_dump_body(body + "FLUX" + own));
  for (const std::string& rest :
       {own, std::string("FLUX"), "FLUX" + own + '\7', "FLUX" + contents_of_records({types::StreamCounters()})})
    EXPECT_FALSE(read_dump_body(body + rest));
}

TEST(DumpFormat, the_ids_of_a_stream_must_ascend_to_its_last_id) {
  const auto stream = [](types::StreamId second, types::StreamId last) {
    return DumpedValue{api::ValueType::kStream,
                       contents_of_records({types::StreamEntry{{5, 0}, "\1k\1v"}, types::StreamEntry{second, "\1k\1v"},
                                            types::StreamCounters{last, {}, 2}})};
  };
  EXPECT_TRUE(dumped_and_read(stream({6, 0}, {6, 0})));
  EXPECT_FALSE(dumped_and_read(stream({5, 0}, {6, 0})));
  EXPECT_FALSE(dumped_and_read(stream({7, 0}, {6, 0})));
}

// The body of a stream without entries, whose groups all have the same consumers.
std::string body_with_groups(std::string_view groups, std::string_view consumers) {
  std::string body = char{kStream1} + std::string(4, '\0') + static_cast<char>(groups.size());
  for (const char group : groups) {
    body += {1, group, 0, 0, 0, static_cast<char>(consumers.size())};
    for (const char consumer : consumers) body += std::string{1, consumer} + std::string(9, '\0');
  }
  return body;
}

TEST(DumpFormat, groups_and_consumers_come_in_the_order_of_their_names) {
  const std::string sorted = contents_of_records({
      types::StreamCounters(),
      types::StreamGroup{"g", {}, 0},
      types::StreamGroup{"h", {}, 0},
      types::StreamConsumer{"g", "c", {}},
      types::StreamConsumer{"g", "d", {}},
      types::StreamConsumer{"h", "c", {}},
      types::StreamConsumer{"h", "d", {}},
  });
  EXPECT_EQ(read_dump_body(body_with_groups("hg", "dc")), DumpedValue(api::ValueType::kStream, sorted));
  EXPECT_FALSE(read_dump_body(body_with_groups("gg", "c"))) << "a group twice";
  EXPECT_FALSE(read_dump_body(body_with_groups("g", "cc"))) << "a consumer twice";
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
}  // namespace flux::rdb
