// Goal: a file comes back as it was written, in pieces of any size, and each kind of bad file is named.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/elements.h"
#include "rdb/dump.h"
#include "rdb/file_reader.h"
#include "rdb/file_writer.h"

namespace flux::rdb {
namespace {

using namespace std::string_literals;
using testing::ElementsAre;
using testing::HasSubstr;

// Describes each item and piece in a line. The last line is "end", or an error.
std::vector<std::string> story_of(std::string_view file, PieceLimits limits = {}) {
  Result<FileReader> reader = FileReader::open(file);
  if (!reader.ok()) return {reader.status().message()};
  for (std::vector<std::string> lines;;) {
    const Result<Item> item = reader->next();
    if (!item.ok()) return lines.push_back(item.status().message()), lines;
    if (item->kind == Item::Kind::kEnd) return lines.push_back("end"), lines;
    lines.push_back(fmt::format("{} {} {}", item->database, item->text, item->deadline.value_or(WallMillis()).value()));
    if (item->kind != Item::Kind::kKey) continue;
    const Result<Loss> loss = reader->read_value(limits, [&](const Piece& piece) {
      return lines.push_back(std::string(piece.contents) + (piece.is_last ? "." : ",")), true;
    });
    if (!loss.ok()) return lines.push_back(loss.status().message()), lines;
    if (!loss->what.empty()) lines.push_back(loss->what + (loss->is_whole ? "!" : "?"));
  }
}

Result<std::string> file_with(Dialect dialect, api::ValueType type, const std::vector<std::string>& pieces) {
  std::string file;
  FileWriter writer(dialect, [&](std::string_view bytes) { return file += bytes, Status(); });
  const auto for_each_piece = [&](PieceVisitor visit) {
    for (const std::string& each : pieces) visit({.type = type, .contents = each});
    return Status();
  };
  writer.add_library("code");
  FLUX_RETURN_IF_ERROR(writer.add_key(3, "k", WallMillis(77), {type, for_each_piece}));
  FLUX_RETURN_IF_ERROR(writer.finish());
  return file;
}

// Without a checksum.
std::string file_of(const std::string& items) { return "REDIS0014" + items + "\xFF" + std::string(8, '\0'); }

TEST(RdbFile, the_checksum_is_that_of_redis) { EXPECT_EQ(crc64("6789", crc64("12345")), 0xE9C6D914C4B8D9CAU); }

TEST(RdbFile, values_are_cut_into_pieces_within_both_limits) {
  const std::string list = file_with(Dialect::kCommon, api::ValueType::kList, {"\1g\1h", "\1i\5jjjjj\1k"}).value();
  EXPECT_THAT(story_of(list, {.bytes = 6, .elements = 2}),
              ElementsAre("0 code 0", "3 k 77", "\1g\1h,", "\1i,", "\5jjjjj,", "\1k.", "end"));
  const std::string text = file_with(Dialect::kCommon, api::ValueType::kString, {"abc", "d"}).value();
  EXPECT_THAT(story_of(text, {.bytes = 2}), ElementsAre("0 code 0", "3 k 77", "ab,", "cd.", "end"));
}

TEST(RdbFile, deadlines_of_fields_need_a_dialect_and_stay_with_their_pieces) {
  const std::vector<std::string> pieces = {"\1g\1v\1\x09", "\1h\1w", "\1i\1x\1\x07"};
  EXPECT_EQ(file_with(Dialect::kCommon, api::ValueType::kHash, pieces).status().code(), ErrorCode::kUnsupported);
  for (const Dialect dialect : {Dialect::kRedis, Dialect::kValkey}) {
    EXPECT_THAT(story_of(file_with(dialect, api::ValueType::kHash, pieces).value(), {.elements = 1}),
                ElementsAre("0 code 0", "3 k 77", pieces[0] + ",", pieces[1] + ",", pieces[2] + ".", "end"));
  }
}

// A server that is too old then refuses the file at once, and not at some value.
TEST(RdbFile, a_file_begins_with_the_version_of_its_dialect) {
  const auto header_of = [](Dialect dialect) {
    return file_with(dialect, api::ValueType::kString, {"v"}).value().substr(0, 9);
  };
  EXPECT_EQ(header_of(Dialect::kCommon), "REDIS0010");
  EXPECT_EQ(header_of(Dialect::kRedis), "REDIS0012");
  EXPECT_EQ(header_of(Dialect::kRedis86), "REDIS0013");
  EXPECT_EQ(header_of(Dialect::kValkey), "VALKEY080");
}

TEST(RdbFile, old_forms_are_read) {
  EXPECT_THAT(story_of("REDIS0002\xFD\2\0\0\0\x09\1h\x09\1\1k\1\2vxx\xFF\xFF"s),
              ElementsAre("0 h 2000", "\1k\1v.", "end"));
}

TEST(RdbFile, flaws_that_redis_tolerates_do_no_harm) {
  EXPECT_THAT(story_of(file_of("") + std::string(40, 'c')), ElementsAre("end"));
  EXPECT_EQ(story_of(file_of("\x0F\1x\0\2\5\0\0"s)).back(), "end") << "a stream that counts two entries, and has none";
}

TEST(RdbFile, a_deadline_belongs_to_one_key_and_hints_are_skipped) {
  EXPECT_THAT(story_of(file_of("\xF4\1\2\3\xFB\1\1\xFC\5\0\0\0\0\0\0\0\xF8\x41\1\xF9\1\0\1k\1v\0\xC0\7\0"s)),
              ElementsAre("0 k 5", "v.", "0 7 0", ".", "end"));
}

TEST(RdbFile, what_cannot_come_is_named_and_passed_over) {
  const std::string module = "\x81\xBD\xE7\x2D\xA2\xBB\x1E\xB4\0\2\7\3....\4........\5\1s\0"s;
  EXPECT_THAT(story_of(file_of("\7\1m" + module + "\xF7" + module + "\x1C\1r\2\1\1\0\3\1q\1\1........"s +
                               "\xF3\1meta\2\5\0\0\1k\1v\0\1n\1w"s)),
              ElementsAre("0 m 0", "a value of the module type vectorset!", "0 vectorset 0", "0 r 0", "an array!",
                          "0 k 0", "v.", "a key with the metadata of a module?", "0 n 0", "w.", "end"));
  const std::string name = api::write_strings(std::vector<std::string_view>{std::string(64_KiB, 'n'), "v"});
  EXPECT_THAT(story_of(file_with(Dialect::kCommon, api::ValueType::kHash, {name}).value()).at(3), HasSubstr("64 KiB!"));
}

TEST(RdbFile, no_cut_and_no_changed_byte_goes_unnoticed) {
  const std::string file = file_with(Dialect::kCommon, api::ValueType::kSet, {"\1g\1h"}).value();
  for (size_t size = 1; size < file.size(); ++size) {
    EXPECT_THAT(story_of(file.substr(0, size)).back(), HasSubstr("truncated")) << size;
    std::string damaged = file;
    damaged[size] ^= 1;
    EXPECT_NE(story_of(damaged).back(), "end") << size;
  }
}

TEST(RdbFile, other_files_are_named) {
  const std::pair<std::string, std::string> cases[] = {
      {"", "empty"},
      {"\x1F\x8B\x08", "gzip"},
      {"*2\r\n$6\r\nSELECT", "AOF"},
      {file_of("") + "*1\r\n", "AOF"},
      {file_of("") + "more", "4 bytes follow"},
      {"hello, world", "no RDB file"},
      {"REDIS0015\xFF", "REDIS0015"},
      {file_of("\x16\1k\0"s), "unknown type 22"},
      {"VALKEY080\xF3", "received slots"},
      {file_of("\0\1k\xC3\1\x80\xFF\xFF\xFF\xFF."s), "malformed"},
  };
  for (const auto& [file, words] : cases) EXPECT_THAT(story_of(file).back(), HasSubstr(words));
}

}  // namespace
}  // namespace flux::rdb
