// Goal: a walk from one table file into a damaged one ends with an error, and never with fewer keys.
#include <rocksdb/db.h>
#include <rocksdb/sst_file_writer.h>

#include <fstream>

#include "engine/rocksdb/rocks_keys.h"
#include "engine/testing/engine_fixture.h"

namespace flux::engine::testing {
namespace {

// The keys of group 1, in files of one level.
class TableFiles : public ::testing::Test {
 protected:
  static constexpr int kFiles = 30;  // more than RocksDB opens at its start
  static constexpr int kKeysInFile = 200;

  // Each file has keys from `live_begin` up to `live_end`, and deleted ones around them. An upper level has `newer`.
  void make_files(int live_begin, int live_end, const std::vector<std::string>& newer = {}) {
    rocksdb::Options options;
    options.create_if_missing = true;
    rocksdb::DB* opened = nullptr;
    ASSERT_TRUE(rocksdb::DB::Open(options, path, &opened).ok());
    const std::unique_ptr<rocksdb::DB> db(opened);
    RocksKey encoded(GroupId(1));
    for (int number = 0; number < kFiles; ++number) {
      rocksdb::SstFileWriter file({}, options);
      ASSERT_TRUE(file.Open(path + "/part").ok());
      for (int i = 0; i < kKeysInFile; ++i) {
        const rocksdb::Slice key(encoded.of(Family::kData, key_of(number, i)));
        ASSERT_TRUE((i >= live_begin && i < live_end ? file.Put(key, std::string(200, 'v')) : file.Delete(key)).ok());
      }
      ASSERT_TRUE(file.Finish().ok() && db->IngestExternalFile({path + "/part"}, {}).ok());
    }
    std::vector<rocksdb::LiveFileMetaData> tables;
    db->GetLiveFilesMetaData(&tables);
    std::ranges::sort(tables, {}, &rocksdb::LiveFileMetaData::smallestkey);
    for (const rocksdb::LiveFileMetaData& table : tables) files.push_back(path + table.name);
    for (const std::string& key : newer) ASSERT_TRUE(db->Put({}, encoded.of(Family::kData, key), "newer").ok());
    ASSERT_TRUE(db->Flush({}).ok());
  }

  static std::string key_of(int file, int place) { return fmt::format("k{:02}:{:03}", file, place); }

  // Flips a byte; a second call flips it back. A negative offset counts from the end.
  static void flip(const std::string& file, std::streamoff offset) {
    std::fstream stream(file, std::ios::in | std::ios::out | std::ios::binary);
    const auto from = offset < 0 ? std::ios::end : std::ios::beg;
    const auto byte = static_cast<char>(~stream.seekg(offset, from).get());
    stream.seekp(offset, from).put(byte);
  }

  // Returns the number of keys.
  Result<int> walk(bool is_backward, std::string_view low = {}, std::string_view high = {}) const {
    FLUX_TRY(const auto store, RocksStore::open(path, {.is_read_only = true}));
    FLUX_TRY(const auto engine, store->engine(GroupId(1)));
    const auto it =
        is_backward ? engine->iterate_backward(Family::kData, low, high) : engine->iterate(Family::kData, low, high);
    int keys = 0;
    for (; it->valid(); it->next()) ++keys;
    FLUX_RETURN_IF_ERROR(it->status());
    return keys;
  }

  TemporaryDir dir;
  const std::string path = dir.path() + "/db";
  std::vector<std::string> files;  // in the order of their keys
};

TEST_F(TableFiles, whole_files_give_each_key_once) {
  make_files(0, kKeysInFile / 2, {key_of(1, 0)});
  for (const bool is_backward : {false, true}) {
    EXPECT_EQ(walk(is_backward).value(), kFiles * kKeysInFile / 2);
    EXPECT_EQ(walk(is_backward, key_of(kFiles - 2, kKeysInFile - 1)).value(), kKeysInFile / 2);
    EXPECT_EQ(walk(is_backward, key_of(kFiles - 1, kKeysInFile - 1)).value(), 0);
  }
}

TEST_F(TableFiles, F30_damage_at_either_end_of_a_file_is_an_error) {
  make_files(0, kKeysInFile / 2);
  for (const int number : {1, kFiles - 2, kFiles - 1}) {
    const std::string& file = files.at(static_cast<size_t>(number));
    const auto size = static_cast<std::streamoff>(std::filesystem::file_size(file));
    // From the first block, through the last one, to the footer.
    for (const std::streamoff offset : {std::streamoff{10}, size / 2, std::streamoff{-1'200}, std::streamoff{-1}}) {
      SCOPED_TRACE(fmt::format("file {} at {}", number, offset));
      flip(file, offset);
      EXPECT_EQ(walk(false).status().code(), ErrorCode::kCorruption);
      EXPECT_EQ(walk(true).status().code(), ErrorCode::kCorruption);
      EXPECT_EQ(walk(false, key_of(number - 1, kKeysInFile - 1)).status().code(), ErrorCode::kCorruption);
      EXPECT_EQ(walk(true, {}, key_of(number + 1, 1)).status().code(), ErrorCode::kCorruption);
      flip(file, offset);
    }
  }
}

TEST_F(TableFiles, a_file_that_does_not_open_is_noticed_between_newer_keys) {
  constexpr int kDamaged = kFiles - 5;
  make_files(1, kKeysInFile, {key_of(kDamaged - 1, kKeysInFile - 1), key_of(kDamaged + 1, 1)});
  flip(files.at(kDamaged), -1);
  EXPECT_EQ(walk(false).status().code(), ErrorCode::kCorruption);
  EXPECT_EQ(walk(true).status().code(), ErrorCode::kCorruption);
}

}  // namespace
}  // namespace flux::engine::testing
