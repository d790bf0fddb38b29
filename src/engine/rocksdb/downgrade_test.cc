// Goal: after a downgrade, the system's RocksDB reads all keys. On Debian 12 that is 7.8, as in release 0.2.0.
#include "engine/rocksdb/downgrade.h"

#include <rocksdb/sst_file_writer.h>
#include <rocksdb/version.h>

#include <cstdio>
#include <map>

#include "engine/rocksdb/rocks_options.h"
#include "engine/testing/cut_ranges.h"
#include "engine/testing/engine_fixture.h"

namespace flux::engine::testing {
namespace {

class StoreDowngrade : public ::testing::Test {
 protected:
  void fill(uint64_t seed) {
    std::filesystem::remove_all(path);
    expected = cut_ranges(path, "k", seed).value();
  }

  static std::string output_of(const std::string& command) {
    FILE* const pipe = ::popen((command + " 2>&1").c_str(), "r");  // NOLINT(bugprone-command-processor)
    std::string output;
    for (int byte = 0; (byte = std::fgetc(pipe)) != EOF;) output += static_cast<char>(byte);
    ::pclose(pipe);
    return output;
  }
  bool system_reads_all() const {
    std::string lines;
    for (const auto& [key, value] : expected) lines += fmt::format("{} ==> {}\n", key, value);
    return output_of(fmt::format("ldb --db='{}' --try_load_options=false dump", path)).starts_with(lines + "Keys in");
  }

  TemporaryDir dir;
  const std::string path = dir.path() + "/db";
  std::map<std::string, std::string> expected;
};

TEST_F(StoreDowngrade, lets_the_old_library_read_what_it_refused) {
  const bool must_refuse = ROCKSDB_MAJOR > 7 && output_of("ldb --version").find(" 7.") != std::string::npos;
  int refused = 0;
  // About half of the stores are refused, as the compactions happen to run.
  for (uint64_t seed = 1; seed <= 3 || (must_refuse && refused < 2 && seed <= 60); ++seed) {
    fill(seed);
    refused += system_reads_all() ? 0 : 1;
    // It may be broken off, but must not claim a success then.
    const Status cheap = downgrade_store(path, Millis(seed % 3));
    EXPECT_TRUE(cheap.ok() ? system_reads_all() : cheap.code() == ErrorCode::kTimeout) << seed;
    const Status status = downgrade_store(path, std::nullopt);
    ASSERT_TRUE(status.ok()) << status.to_string();
    EXPECT_TRUE(system_reads_all()) << seed;
    EXPECT_TRUE(downgrade_store(path, Millis(0)).ok()) << "nothing is left to do";
  }
  EXPECT_EQ(refused > 0, must_refuse);
}

#if ROCKSDB_MAJOR > 7
TEST_F(StoreDowngrade, empties_a_first_level_whose_order_is_in_doubt) {
  rocksdb::Options options = common_options(rocksdb::NewLRUCache(1_MiB));
  options.create_if_missing = true;
  std::unique_ptr<rocksdb::DB> db = open_rocks(options, path, RocksAccess::kWrite).value();
  ASSERT_TRUE(db->Put({}, "m", "old").ok() && db->Flush({}).ok());
  // The table of "m" has a sequence number between those of "a" and "z".
  rocksdb::SstFileWriter file({}, options);
  ASSERT_TRUE(file.Open(path + "/part").ok() && file.Put("m", "new").ok() && file.Finish().ok());
  ASSERT_TRUE(db->Put({}, "a", "1").ok() && db->IngestExternalFile({path + "/part"}, {}).ok());
  ASSERT_TRUE(db->Put({}, "z", "2").ok() && db->Flush({}).ok());
  db.reset();
  expected = {{"a", "1"}, {"m", "new"}, {"z", "2"}};
  EXPECT_EQ(downgrade_store(path, Millis(0)).code(), ErrorCode::kTimeout);
  EXPECT_TRUE(downgrade_store(path, std::nullopt).ok());
  EXPECT_TRUE(system_reads_all());
}
#endif

TEST_F(StoreDowngrade, creates_no_store) {
  EXPECT_FALSE(downgrade_store(path, std::nullopt).ok());
  EXPECT_FALSE(std::filesystem::exists(path));
}

}  // namespace
}  // namespace flux::engine::testing
