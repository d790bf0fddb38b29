// Goal: every store keeps the contract of store.h, also when the disk or the server fails.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/resource.h>

#include <atomic>
#include <csignal>
#include <filesystem>
#include <fstream>

#include "backup/stores/directory_store.h"
#include "backup/stores/s3_store.h"
#include "backup/stores/testing/mock_s3.h"
#include "base/entropy.h"

namespace flux::backup {
namespace {

namespace fs = std::filesystem;
using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using testing::MockS3;
using ::testing::Not;
using Fault = MockS3::Fault;

class Stores : public ::testing::Test {
 protected:
  Stores() {
    fs::create_directories(dir);
    std::ofstream(dir / "keys") << "KEY:hunter2\n";
  }
  void TearDown() override { fs::remove_all(dir); }

  std::unique_ptr<Store> s3(const std::string& bucket = "b") {
    using namespace std::chrono_literals;
    return *make_s3_store({server.endpoint(), bucket, "p/", "r", dir / "keys", ""}, {1ms, 1'000ms, 1});
  }
  static std::vector<std::string> all(Store& store, const std::string& folder = "", std::string after = "") {
    std::vector<std::string> names;
    for (std::vector<std::string> page; !(page = *store.list(folder, after)).empty(); after = page.back()) {
      names.insert(names.end(), page.begin(), page.end());
    }
    return names;
  }

  const fs::path dir = fs::temp_directory_path() / fmt::format("flux-stores-{:x}", system_entropy());
  const fs::path root = dir / "new/repo";
  MockS3 server;
};

class Contract : public Stores, public ::testing::WithParamInterface<std::string> {
 protected:
  void SetUp() override {
    if (GetParam() == "link") store = *open_store(root.string());
    if (GetParam() == "rename") store = make_directory_store(root, Publishing::kExclusiveRename);
    if (GetParam() == "lock") store = make_directory_store(root, Publishing::kLockedRename);
    if (GetParam() == "mock") store = s3();
    if (GetParam() == "given") store = *open_store(std::getenv("FLUX_TEST_PLACE"));
    ASSERT_THAT(all(*store), IsEmpty());
    owned = true;
  }
  void TearDown() override {
    if (owned) {
      for (const std::string& name : all(*store)) EXPECT_TRUE(store->remove(name).ok());
    }
    Stores::TearDown();
  }

  std::unique_ptr<Store> store;
  bool owned = false;
};

std::vector<std::string> kinds() {
  std::vector<std::string> names = {"link", "rename", "lock", "mock"};
  if (std::getenv("FLUX_TEST_PLACE") != nullptr) names.emplace_back("given");
  return names;
}
INSTANTIATE_TEST_SUITE_P(Stores, Contract, ::testing::ValuesIn(kinds()), [](const auto& each) { return each.param; });

TEST_P(Contract, AnObjectIsCreatedOnce) {
  EXPECT_EQ(store->get("a/b").status().code(), ErrorCode::kNotFound);
  for (const std::string& bytes : {std::string(), std::string("x\0y", 3), std::string(3_MiB, 'z')}) {
    ASSERT_EQ(store->put("a/b", bytes).to_string(), "ok");
    EXPECT_EQ(store->put("a/b", bytes + "other").code(), ErrorCode::kAlreadyExists);
    EXPECT_TRUE(*store->get("a/b") == bytes);
    EXPECT_TRUE(store->remove("a/b").ok());
    EXPECT_TRUE(store->remove("a/b").ok());
  }
  for (const char* name : {"", "../a", "/a", "a/", "a//b", "A", "a?b"}) {
    EXPECT_EQ(store->put(name, "").code(), ErrorCode::kInvalidArgument) << name;
  }
}

TEST_P(Contract, ListsInOrder) {
  for (const char* name : {"t/log/2", "t-1/a", "t/base/1/0", "config", "t/log/1", "t0"}) {
    ASSERT_TRUE(store->put(name, "x").ok());
  }
  EXPECT_THAT(all(*store), ElementsAre("config", "t-1/a", "t/base/1/0", "t/log/1", "t/log/2", "t0"));
  EXPECT_THAT(all(*store, "t/", "t/base/1/0"), ElementsAre("t/log/1", "t/log/2"));
  EXPECT_THAT(all(*store, "t/log/", "config"), ElementsAre("t/log/1", "t/log/2"));
  EXPECT_THAT(all(*store, "t/", "u"), IsEmpty());
  EXPECT_THAT(all(*store, "none/"), IsEmpty());
}

TEST_P(Contract, OneOfManyWritersWins) {
  std::atomic<int> wins = 0;
  std::vector<std::thread> writers;
  for (int writer = 0; writer < 4; ++writer) {
    writers.emplace_back([&, writer] {
      for (int i = 0; i < 10; ++i) {
        wins += store->put(fmt::format("log/{}", i), "x").ok() ? 1 : 0;
        const std::string own = fmt::format("comes/and/goes/{}", writer);
        EXPECT_EQ(store->put(own, "x").to_string(), "ok");
        EXPECT_EQ(store->remove(own).to_string(), "ok");
      }
    });
  }
  for (std::thread& writer : writers) writer.join();
  EXPECT_EQ(wins, 10);
}

TEST_F(Stores, ADirectoryIsPrivateAndTidy) {
  const std::unique_ptr<Store> store = make_directory_store(root);
  EXPECT_FALSE(fs::exists(root));
  ASSERT_TRUE(store->put("a/b/c", "x").ok());
  EXPECT_EQ(fs::status(root / "a").permissions(), fs::perms::owner_all);
  EXPECT_EQ(fs::status(root / "a/b/c").permissions(), fs::perms::owner_read | fs::perms::owner_write);
  ASSERT_TRUE(store->remove("a/b/c").ok());
  EXPECT_TRUE(fs::is_empty(root));
}

TEST_F(Stores, ADirectoryIgnoresForeignFilesAndRemovesOldTemporaries) {
  fs::create_directories(root / "lost+found");
  fs::create_directory_symlink(".", root / "loop");
  for (const char* name : {".fluxkv-partial-1", ".fluxkv-partial-2", "README.txt", "lost+found/1", "large"}) {
    std::ofstream(root / name) << "x";
  }
  fs::resize_file(root / "large", kObjectBytesMax + 1);
  fs::last_write_time(root / ".fluxkv-partial-1", fs::file_time_type::clock::now() - std::chrono::hours(2));
  const std::unique_ptr<Store> store = make_directory_store(root);
  ASSERT_TRUE(store->put("a", "x").ok());
  EXPECT_THAT(all(*store), ElementsAre("a", "large"));
  EXPECT_EQ(store->get("large").status().code(), ErrorCode::kTooLarge);
  EXPECT_FALSE(fs::exists(root / ".fluxkv-partial-1"));
  EXPECT_TRUE(fs::exists(root / ".fluxkv-partial-2"));
}

TEST_F(Stores, AFailedWriteLeavesNothing) {
  rlimit before{};
  ::getrlimit(RLIMIT_FSIZE, &before);
  const rlimit small{1'000, before.rlim_max};
  const auto handler = std::signal(SIGXFSZ, SIG_IGN);
  ::setrlimit(RLIMIT_FSIZE, &small);
  const Status status = make_directory_store(root)->put("a/b", std::string(2'000, 'x'));
  ::setrlimit(RLIMIT_FSIZE, &before);
  std::signal(SIGXFSZ, handler);
  EXPECT_THAT(status.message(), HasSubstr("repo/a/b"));
  EXPECT_TRUE(fs::is_empty(root));
}

TEST_F(Stores, B15_s3_pages_503_and_stalled_download) {
  const std::unique_ptr<Store> store = s3();
  server.play({{.bytes = MockS3::error(503, "SlowDown")}, {.bytes = MockS3::error(409, "ConditionalRequestConflict")}});
  ASSERT_TRUE(store->put("z", "whole").ok());
  EXPECT_EQ(server.connections(), 1U);
  for (const Fault::Kind kind : {Fault::kCut, Fault::kStall}) {
    server.play({{kind}});
    EXPECT_EQ(*store->get("z"), "whole");
  }
  for (int i = 0; i < 7; ++i) server.plant(fmt::format("p/Foreign +{}", i));
  EXPECT_THAT(all(*store), ElementsAre("z"));
  server.play(std::deque<Fault>(1'000, {.bytes = MockS3::error(500, "InternalError")}));
  EXPECT_EQ(store->get("z").status().code(), ErrorCode::kUnavailable);
}

TEST_F(Stores, APutWhoseAnswerIsLostFindsItsObject) {
  const std::unique_ptr<Store> store = s3();
  for (const char* name : {"new-connection", "used-connection"}) {
    server.play({{Fault::kLoseAnswer}});
    EXPECT_EQ(store->put(name, "x").code(), ErrorCode::kAlreadyExists);
    EXPECT_EQ(*store->get(name), "x");
  }
}

TEST_F(Stores, B16_no_credentials_means_no_connection) {
  const std::unique_ptr<Store> store = s3();
  fs::remove(dir / "keys");
  EXPECT_EQ(store->get("a").status().code(), ErrorCode::kPermissionDenied);
  const std::string place = "s3://b?endpoint=" + server.endpoint();
  EXPECT_THAT(open_store(place).status().message(), HasSubstr("credentials-file is missing"));
  EXPECT_THAT(open_store(place + "&credentials-file=" + (dir / "keys").string()).status().message(),
              HasSubstr("No such file"));
  EXPECT_EQ(server.connections(), 0U);

  std::ofstream(dir / "keys") << "RENEWED:hunter3\nAWS_SESSION_TOKEN=ticket\n";
  ASSERT_TRUE(store->put("a", "x").ok());
  EXPECT_THAT(server.heads().back(),
              AllOf(HasSubstr("Credential=RENEWED/"), HasSubstr("security-token: ticket"), Not(HasSubstr("hunter3"))));
}

TEST_F(Stores, S3IgnoresProxiesAndRedirects) {
  MockS3 other;
  const std::unique_ptr<Store> store = s3();
  ::setenv("http_proxy", other.endpoint().c_str(), 1);
  ::setenv("no_proxy", "", 1);
  ::unsetenv("NO_PROXY");
  server.play({{.bytes = MockS3::answer(307, "", "Location: " + other.endpoint() + "/b/p/a\r\n")}});
  EXPECT_THAT(store->get("a").status().message(), HasSubstr("redirects are not followed"));
  ::unsetenv("http_proxy");
  EXPECT_EQ(other.connections(), 0U);
}

TEST_F(Stores, S3ErrorsAreClearText) {
  EXPECT_EQ(s3("other")->get("a").status().to_string(),
            "io: s3://other/p/a: the bucket does not exist; create it first");
  EXPECT_FALSE(s3("other")->remove("a").ok());
  const std::unique_ptr<Store> store = s3();
  server.play({{.bytes = MockS3::error(403, "AccessDenied", "&#27;[2J hunter2")},
               {.bytes = MockS3::answer(404, "<html>nginx</html>")},
               {.bytes = MockS3::error(507, "XMinioStorageFull")},
               {.bytes = MockS3::answer(200, "<html>a console</html>")}});
  EXPECT_EQ(store->get("a").status().to_string(),
            "permission_denied: s3://b/p/a: the server answers 403: AccessDenied: \\x1b[2J *******");
  EXPECT_EQ(store->get("a").status().code(), ErrorCode::kIo);
  EXPECT_EQ(store->put("a", "x").code(), ErrorCode::kNoSpace);
  EXPECT_THAT(store->list("", "").status().message(), HasSubstr("no listing"));
}

}  // namespace
}  // namespace flux::backup
