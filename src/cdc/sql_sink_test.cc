// Goal: an SQL archive has each change once, and its present keys are those of the keyspace, whatever comes twice, late
// or from an owner that has lost the stream. SQLite is real here; tests/cluster/test_cdc.py does the same with MariaDB.
#include "cdc/sql_sink.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>

#include "api/slot.h"
#include "cdc/sqlite_database.h"
#include "cdc/testing/lines.h"

namespace flux::cdc {
namespace {

std::string field(std::string_view name, std::string_view value) {
  return fmt::format(R"({{"name":"{}","value":"{}"}})", name, value);
}
std::string listed(std::string_view fields) { return fmt::format(R"("fields":[{}])", fields); }
std::string whole(std::string_view fields) { return R"("whole":true,)" + listed(fields); }
std::string hash_line(std::string_view key, std::string_view op, uint64_t version, std::string_view members) {
  return fmt::format(
      R"({{"id":"{}","op":"{}","keyspace":"default","key":"{}","type":"hash",{},"version":"{}","time":"{}"}})",
      id_for_test(key, version), op, key, members, version, kTimeForTest);
}

// `more`: further members, each with a comma after it.
std::string elements_line(std::string_view type, uint64_t version, std::string_view more, std::string_view elements,
                          std::string_view op = "set") {
  return fmt::format(R"({{"id":"{}","op":"{}","keyspace":"default","key":"c","type":"{}",{}"elements":[{}],)"
                     R"("version":"{}","prev":"{}","time":"{}"}})",
                     id_for_test("c", version), op, type, more, elements, version, version - 1, kTimeForTest);
}
constexpr std::string_view kWhole = R"("whole":true,)";
std::string list_edit(std::string_view op, size_t index, std::string_view value, size_t count = 1) {
  return fmt::format(R"({{"op":"{}","index":{},"value":"{}","count":{}}})", op, index, value, count);
}

class SqlSinkTest : public testing::Test {
 protected:
  SqlSinkTest() {
    std::string pattern = (std::filesystem::temp_directory_path() / "fluxkv-test-XXXXXX").string();
    dir_ = ::mkdtemp(pattern.data());
    path_ = (dir_ / "archive.db").string();
  }
  ~SqlSinkTest() override { std::filesystem::remove_all(dir_); }

  std::unique_ptr<SqlSink> open(uint64_t epoch = 1) {
    auto sink = std::make_unique<SqlSink>(std::make_unique<SqliteDatabase>(path_), "s", Version(epoch));
    const Result<std::optional<Place>> place = sink->open();
    EXPECT_TRUE(place.ok()) << place.status().message();
    if (place.ok()) place_ = **place;
    return sink;
  }
  static Status write(Sink& sink, const std::vector<std::string>& lines) {
    return sink.write(std::vector<std::string_view>(lines.begin(), lines.end()));
  }
  // The first column of all rows, separated by spaces.
  std::string ask(const std::string& sql) const { return ask(sql, path_); }
  static std::string ask(const std::string& sql, const std::string& path) {
    SqliteDatabase database(path);
    EXPECT_TRUE(database.connect().ok());
    const auto row = database.first_row("SELECT coalesce(group_concat(x,' '),'') FROM (" + sql + ")", {});
    EXPECT_TRUE(row.ok()) << row.status().message();
    return row.ok() ? (**row)[0] : "";
  }
  std::string current() const { return ask("SELECT kv_key||'='||kv_value AS x FROM kv_current ORDER BY kv_key"); }
  std::string fields(const std::string& key) const {
    return ask("SELECT name||'='||value AS x FROM kv_keys JOIN kv_elements USING(key_hash) WHERE kv_key='" + key +
               "' ORDER BY name");
  }
  std::string values_in_order() const { return ask("SELECT value AS x FROM kv_elements ORDER BY name_hash"); }
  void run(const std::vector<std::string_view>& statements) const {
    SqliteDatabase database(path_);
    ASSERT_TRUE(database.connect().ok());
    for (const std::string_view sql : statements) ASSERT_TRUE(database.run(sql, {}).ok()) << sql;
  }

  std::filesystem::path dir_;
  std::string path_;
  Place place_;  // that the last sink had when it was opened
};

TEST_F(SqlSinkTest, KeepsHistoryAndPresent) {
  auto sink = open();
  EXPECT_EQ(place_, "");
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10), set_line("a", "2", 11, 10), set_line("b", "1", 12),
                            resolved_line(12), del_line("b", 13, 12)})
                  .ok());
  EXPECT_EQ(current(), "a=2");
  EXPECT_EQ(ask("SELECT kv_value AS x FROM kv_changelog WHERE kv_key='a' ORDER BY version"), "1 2");
  EXPECT_EQ(ask("SELECT prev_version AS x FROM kv_changelog WHERE event_type='del'"), "12");
  EXPECT_EQ(ask("SELECT event_time AS x FROM kv_changelog WHERE version=13"), "2026-01-31 12:00:00.123");
  EXPECT_EQ(sink->saved(), "12");
  sink = open();
  EXPECT_EQ(place_, "12");
}

TEST_F(SqlSinkTest, IsTheSameAfterRepetitions) {
  auto sink = open();
  const std::vector<std::string> lines = {set_line("a", "1", 10), set_line("a", "2", 11, 10), del_line("b", 12, 9),
                                          resolved_line(12)};
  ASSERT_TRUE(write(*sink, lines).ok());
  const std::string log = ask("SELECT version||event_type AS x FROM kv_changelog ORDER BY version");
  ASSERT_TRUE(write(*sink, lines).ok());
  ASSERT_TRUE(write(*sink, {set_line("b", "late", 9), set_line("a", "1", 10)}).ok());
  EXPECT_EQ(ask("SELECT version||event_type AS x FROM kv_changelog WHERE version>9 ORDER BY version"), log);
  EXPECT_EQ(current(), "a=2");
}

TEST_F(SqlSinkTest, MendsAGapWithAllKeys) {
  auto sink = open();
  ASSERT_TRUE(write(*sink, {set_line("kept", "1", 10), set_line("gone", "1", 11), set_line("changed", "1", 12),
                            set_line("new", "1", 99), resolved_line(12)})
                  .ok());
  ASSERT_TRUE(write(*sink, {gap_line("default"), read_line("kept", "1", 10, 50), read_line("changed", "2", 40, 50),
                            read_line("unseen", "1", 30, 50), complete_line(50), resolved_line(50)})
                  .ok());
  // "new" was written after the keys were read.
  EXPECT_EQ(current(), "changed=2 kept=1 new=1 unseen=1");
  // The last page of the keys comes again, after the decision about those that are gone.
  ASSERT_TRUE(write(*sink, {read_line("unseen", "1", 30, 50), read_line("later", "1", 20, 50)}).ok());
  EXPECT_EQ(current(), "changed=2 kept=1 later=1 new=1 unseen=1");
}

TEST_F(SqlSinkTest, KeepsAKeyThatWasChangedAndFoundInOneBatch) {
  auto sink = open();
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10), set_line("gone", "1", 11), read_line("a", "1", 10, 50),
                            complete_line(50), resolved_line(50)})
                  .ok());
  EXPECT_EQ(current(), "a=1");
}

TEST_F(SqlSinkTest, ForgetsTheKeysOfARangeInOrder) {
  auto sink = open();
  const auto clear = [](std::string_view bounds, uint64_t version) {
    return fmt::format(R"({{"op":"clear","keyspace":"default",{},"version":"{}","time":"{}"}})", bounds, version,
                       kTimeForTest);
  };
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10), set_line("b", "1", 11), set_line("c", "1", 12)}).ok());
  ASSERT_TRUE(write(*sink, {clear(R"("start":"b","end":"c")", 20)}).ok());
  EXPECT_EQ(current(), "a=1 c=1");
  ASSERT_TRUE(write(*sink, {clear(R"("start":"b")", 21)}).ok());
  EXPECT_EQ(current(), "a=1");
}

TEST_F(SqlSinkTest, ForgetsTheKeysOfAClearedRange) {
  auto sink = open();
  const uint32_t slot = api::slot_of("a").value();
  ASSERT_NE(slot, api::slot_of("b").value());
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10), set_line("b", "1", 11), clear_line(20, slot, slot)}).ok());
  EXPECT_EQ(current(), "b=1");
  // The same request may have set the key again.
  ASSERT_TRUE(write(*sink, {set_line("b", "2", 30), clear_line(30, 0, 16'383)}).ok());
  EXPECT_EQ(current(), "b=2");
  ASSERT_TRUE(write(*sink, {clear_line(31, 0, 16'383), set_line("a", "3", 32)}).ok());
  EXPECT_EQ(current(), "a=3");
}

TEST_F(SqlSinkTest, TakesNothingFromAnOwnerThatHasLostTheStream) {
  const auto old = open(/*epoch=*/1);
  ASSERT_TRUE(write(*old, {set_line("a", "1", 10), resolved_line(10)}).ok());
  const auto now = open(/*epoch=*/2);
  ASSERT_TRUE(write(*now, {set_line("a", "2", 20), resolved_line(20)}).ok());
  EXPECT_EQ(write(*old, {set_line("b", "1", 11), resolved_line(11)}).code(), ErrorCode::kPrecondition);
  EXPECT_EQ(current(), "a=2");
  EXPECT_EQ(old->saved(), "10");
  ASSERT_TRUE(write(*now, {set_line("a", "3", 30), resolved_line(30)}).ok());
}

TEST_F(SqlSinkTest, AddsAllOrNothing) {
  auto sink = open();
  EXPECT_EQ(write(*sink, {set_line("a", "1", 10), "damaged"}).code(), ErrorCode::kCorruption);
  EXPECT_EQ(current(), "");
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10)}).ok());
  EXPECT_EQ(current(), "a=1");
}

TEST_F(SqlSinkTest, WritesManyRows) {
  auto sink = open();
  std::vector<std::string> lines;
  for (uint64_t i = 0; i < 1'000; ++i) lines.push_back(set_line(fmt::format("k{}", i % 400), "v", i + 1));
  ASSERT_TRUE(write(*sink, lines).ok());
  EXPECT_EQ(ask("SELECT count(*) AS x FROM kv_changelog"), "1000");
  EXPECT_EQ(ask("SELECT count(*)||','||max(version)||','||min(version) AS x FROM kv_current"), "400,1000,601");
}

TEST_F(SqlSinkTest, KeepsSqlInKeysAndValuesAsText) {
  auto sink = open();
  const std::string sql = "'); DROP TABLE kv_latest; -- %_?{0}";
  ASSERT_TRUE(write(*sink, {set_line(sql, sql, 10), hash_line("h", "set", 11, whole(field(sql, sql)))}).ok());
  EXPECT_EQ(current(), sql + "=" + sql);
  EXPECT_EQ(fields("h"), sql + "=" + sql);
}

TEST_F(SqlSinkTest, KeepsTheRowOfAValueThatWasTooLarge) {
  auto sink = open();
  const std::string large = set_line("a", "large", 11, 10);
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10), without_values(large)}).ok());
  EXPECT_EQ(ask("SELECT kv_key||':'||missing AS x FROM kv_current WHERE kv_value IS NULL"), "a:too large");
  ASSERT_TRUE(write(*sink, {large}).ok());
  EXPECT_EQ(ask("SELECT kv_value AS x FROM kv_current WHERE missing IS NULL"), "large");
  EXPECT_EQ(ask("SELECT kv_value AS x FROM kv_changelog WHERE version=11"), "large");
  ASSERT_TRUE(write(*sink, {without_values(set_line("a", "large", 12, 11)), clear_line(13, 0, 16'383)}).ok());
  EXPECT_EQ(ask("SELECT kv_key AS x FROM kv_current"), "");
}

TEST_F(SqlSinkTest, RebuildsAHashAlsoAfterRepetitions) {
  auto sink = open();
  const std::vector<std::string> lines = {
      hash_line("h", "read", 5, whole(field("a", "1")) + R"(,"as_of":"9")"),
      hash_line("h", "read", 5, listed(field("b", "1")) + R"(,"as_of":"9")"),
      hash_line("h", "set", 10, listed(field("c", "1") + R"(,{"name":"a"})") + R"(,"prev":"5")"),
      hash_line("h", "set", 11, listed(field("c", "2")) + R"(,"prev":"10")")};
  for (int round = 0; round < 2; ++round) {
    for (const std::string& line : lines) ASSERT_TRUE(write(*sink, {line}).ok());
    EXPECT_EQ(fields("h"), "b=1 c=2");
  }
  EXPECT_EQ(ask("SELECT kv_type AS x FROM kv_keys WHERE missing IS NULL"), "hash");
  EXPECT_EQ(ask("SELECT kv_key AS x FROM kv_current"), "") << "its readers expect a value in each row";
  EXPECT_EQ(ask("SELECT edits AS x FROM kv_changelog WHERE version=11"), R"({"fields":[{"name":"c","value":"2"}]})");
}

TEST_F(SqlSinkTest, SaysThatAHashLacksAChangeUntilItIsReadAgain) {
  auto sink = open();
  ASSERT_TRUE(
      write(*sink, {hash_line("h", "set", 10, whole(field("a", "1"))), hash_line("h", "set", 11, R"("prev":"10")"),
                    hash_line("h", "set", 12, listed(field("c", "1")) + R"(,"prev":"11")")})
          .ok());
  EXPECT_EQ(ask("SELECT missing AS x FROM kv_keys"), "fields");
  ASSERT_TRUE(write(*sink, {hash_line("h", "read", 12, whole(field("b", "1")) + R"(,"as_of":"12")")}).ok());
  EXPECT_EQ(ask("SELECT missing AS x FROM kv_keys"), "");
  EXPECT_EQ(fields("h"), "b=1");
}

TEST_F(SqlSinkTest, ForgetsTheFieldsOfAHashThatIsGone) {
  auto sink = open();
  uint64_t version = 10;
  for (const std::string& end :
       {del_line("h", 11, 10), set_line("h", "v", 21, 20), clear_line(31, 0, 16'383), complete_line(41)}) {
    const std::string created = hash_line("h", "set", version, whole(field("a", "1")));
    ASSERT_TRUE(write(*sink, {created}).ok());
    EXPECT_EQ(fields("h"), "a=1");
    ASSERT_TRUE(write(*sink, {end}).ok());
    ASSERT_TRUE(write(*sink, {created}).ok());  // comes again, too late
    EXPECT_EQ(ask("SELECT count(*) AS x FROM kv_elements"), "0") << end;
    version += 10;
  }
}

TEST_F(SqlSinkTest, GoesOnWithTheArchiveOfRelease1) {
  run(
      {"CREATE TABLE kv_changelog(version INTEGER NOT NULL, key_hash BLOB NOT NULL, event_type TEXT NOT NULL, "
       "cause TEXT NOT NULL, keyspace TEXT NOT NULL, kv_key, kv_value, prev_version INTEGER, event_time TEXT NOT NULL, "
       "consumed_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f','now')), PRIMARY KEY(version,key_hash))",
       "CREATE TABLE kv_latest(key_hash BLOB PRIMARY KEY, keyspace TEXT NOT NULL, slot INTEGER NOT NULL, kv_key, "
       "kv_value, seen INTEGER NOT NULL, updated_at TEXT NOT NULL, version INTEGER NOT NULL)",
       "CREATE VIEW kv_current AS SELECT keyspace, kv_key, kv_value, updated_at, version FROM kv_latest "
       "WHERE kv_value IS NOT NULL",
       "CREATE TABLE kv_streams(name TEXT PRIMARY KEY, epoch INTEGER NOT NULL, place TEXT NOT NULL, "
       "resolved INTEGER NOT NULL)",
       "INSERT INTO kv_streams VALUES('s',1,'7',7)",
       "INSERT INTO kv_latest VALUES(x'01','default',0,'old','1',6,'',6),(x'02','default',0,'deleted',NULL,7,'',7)"});
  auto sink = open();
  EXPECT_EQ(place_, "7");
  ASSERT_TRUE(write(*sink, {hash_line("h", "set", 10, whole(field("a", "1")))}).ok());
  EXPECT_EQ(ask("SELECT kv_key||':'||kv_type AS x FROM kv_keys ORDER BY kv_key"), "h:hash old:string");
  EXPECT_EQ(fields("h"), "a=1");
}

TEST_F(SqlSinkTest, FillsPlainTablesWithEachChangeOnce) {
  run({"CREATE TABLE kv_changelog(id INTEGER PRIMARY KEY, event_type, kv_key, kv_value, event_time)",
       "CREATE TABLE kv_current(kv_key PRIMARY KEY, kv_value NOT NULL, updated_at)"});
  auto sink = open();
  const std::vector<std::string> lines = {set_line("a", "1", 10), set_line("b", "1", 11), set_line("c", "1", 12),
                                          del_line("b", 13, 11), set_line("c", std::string(70'000, 'v'), 14, 12)};
  ASSERT_TRUE(write(*sink, lines).ok());
  ASSERT_TRUE(write(*open(), lines).ok());
  ASSERT_TRUE(write(*sink, {lines[1]}).ok());
  EXPECT_EQ(current(), "a=1");
  EXPECT_EQ(ask("SELECT length(kv_value) AS x FROM kv_history WHERE version=14"), "70000");
  ASSERT_TRUE(write(*sink, {clear_line(20, 0, 16'383)}).ok());
  EXPECT_EQ(current(), "");
  EXPECT_EQ(ask("SELECT event_type||kv_key||coalesce(kv_value,'') AS x FROM kv_changelog ORDER BY id"),
            "SETa1 SETb1 SETc1 DELb SETc DELa DELc");
}

TEST_F(SqlSinkTest, NoticesThatTheArchiveWentBack) {
  auto sink = open();
  ASSERT_TRUE(write(*sink, {resolved_line(20)}).ok());
  run({"UPDATE kv_streams SET place='10'"});
  EXPECT_EQ(write(*sink, {resolved_line(30)}).code(), ErrorCode::kUnavailable);
  EXPECT_EQ(sink->open().value(), "10");
}

TEST_F(SqlSinkTest, AFileThatIsMovedHasAllItsChanges) {
  for (const bool is_closed : {false, true}) {
    auto sink = open();
    ASSERT_TRUE(write(*sink, {set_line("a", "1", 10)}).ok());
    const std::string moved = (dir_ / (is_closed ? "closed.db" : "reopened.db")).string();
    std::filesystem::rename(path_, moved);
    EXPECT_EQ(write(*sink, {set_line("b", "1", 11)}).code(), ErrorCode::kUnavailable);
    if (!is_closed) {
      EXPECT_EQ(sink->open().value(), "");
    }
    sink.reset();
    EXPECT_EQ(ask("SELECT kv_key AS x FROM kv_changelog", moved), "a");
  }
}

TEST_F(SqlSinkTest, AnIdleFileIsWholeWithoutItsLog) {
  auto sink = open();
  ASSERT_TRUE(write(*sink, {set_line("a", "1", 10)}).ok());
  ASSERT_TRUE(sink->flush().ok());
  std::filesystem::copy(path_, dir_ / "copy.db");
  EXPECT_EQ(ask("SELECT kv_key AS x FROM kv_changelog", (dir_ / "copy.db").string()), "a");
}

TEST_F(SqlSinkTest, SaysWhatIsWrongWithADatabase) {
  SqlSink missing(std::make_unique<SqliteDatabase>((dir_ / "no" / "folder.db").string()), "s", Version(1));
  EXPECT_THAT(missing.open().status().message(), testing::HasSubstr("folder.db"));
  {
    SqliteDatabase database(path_);
    ASSERT_TRUE(database.connect().ok());
    ASSERT_TRUE(database.run("CREATE TABLE kv_changelog(mine TEXT)", {}).ok());
  }
  SqlSink other(std::make_unique<SqliteDatabase>(path_), "s", Version(1));
  EXPECT_EQ(other.open().status().code(), ErrorCode::kInvalidArgument);
  EXPECT_THAT(other.open().status().message(), testing::HasSubstr("archive.db"));
}

TEST_F(SqlSinkTest, each_edit_of_a_list_is_applied_once) {
  const auto sink = open();
  std::vector<std::string> list = {"first"};
  std::vector<std::string> lines = {elements_line("list", 10, kWhole, list_edit("insert", 0, "first"))};
  for (uint64_t version = 11; version < 200; ++version) {
    const size_t index = version * version / 3 % (list.size() + 1);
    const auto at = list.begin() + static_cast<ptrdiff_t>(index);
    const std::string value = std::to_string(version);
    std::string_view op = "insert";
    if (version % 11 == 0 && index + 3 <= list.size()) {
      op = "trim", list.erase(at, at + 3);
    } else if (version % 7 == 0 && index < list.size()) {
      op = "remove", list.erase(at);
    } else if (version % 5 == 0 && index < list.size()) {
      op = "set", *at = value;
    } else {
      list.insert(at, value);
    }
    lines.insert(lines.end(), 2, elements_line("list", version, "", list_edit(op, index, value, 3)));
    if (version % 4 != 3) continue;
    ASSERT_TRUE(write(*sink, lines).ok());
    ASSERT_EQ(values_in_order(), fmt::format("{}", fmt::join(list, " ")));
    lines = {lines.back()};
  }
}

TEST_F(SqlSinkTest, a_list_skips_the_changes_that_its_read_contains) {
  const auto sink = open();
  const std::string rest = elements_line("list", 10, R"("as_of":"11",)", list_edit("insert", 1, "b"), "read");
  ASSERT_TRUE(
      write(*sink, {elements_line("list", 10, R"("whole":true,"as_of":"11",)", list_edit("insert", 0, "a"), "read"),
                    rest, rest, elements_line("list", 11, "", list_edit("insert", 1, "b")),
                    elements_line("list", 12, "", list_edit("insert", 0, "c"))})
          .ok());
  EXPECT_EQ(values_in_order(), "c a b");
  ASSERT_TRUE(write(*sink, {elements_line("list", 13, "", list_edit("remove", 3, "d"))}).ok());
  EXPECT_EQ(values_in_order(), "");
  EXPECT_EQ(ask("SELECT missing AS x FROM kv_keys"), "fields");
}

TEST_F(SqlSinkTest, the_rows_of_a_key_follow_its_type) {
  const auto sink = open();
  const auto fields_after = [&](const std::string& line) {
    EXPECT_TRUE(write(*sink, {line}).ok());
    return fields("c");
  };
  EXPECT_EQ(fields_after(elements_line("zset", 10, kWhole, R"({"op":"add","member":"m","score":"1.5"})")), "m=1.5");
  EXPECT_EQ(fields_after(elements_line("set", 11, "", R"({"op":"add","member":"n"})")), "");
  EXPECT_EQ(fields_after(elements_line("set", 12, kWhole, R"({"op":"add","member":"n"})")), "n=");
  EXPECT_EQ(fields_after(elements_line("stream", 13, kWhole,
                                       R"({"op":"add","id":"9-0","pairs":[]},{"op":"add","id":"10-0","pairs":[]})")),
            "10-0=[] 9-0=[]");
  EXPECT_EQ(fields_after(elements_line("stream", 14, "", R"({"op":"trim","id":"9-5"})")), "10-0=[]");
  EXPECT_EQ(ask("SELECT kv_type AS x FROM kv_keys WHERE missing IS NULL"), "stream");
}

}  // namespace
}  // namespace flux::cdc
