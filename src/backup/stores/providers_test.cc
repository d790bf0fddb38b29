// Goal: the S3 store tells refusals that pass from those that last, and has valid credentials of a web identity.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "backup/stores/s3_store.h"
#include "backup/stores/testing/mock_s3.h"
#include "base/entropy.h"

namespace flux::backup {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using testing::MockS3;
using ::testing::Not;

class Providers : public ::testing::Test {
 protected:
  void TearDown() override { std::filesystem::remove(file); }

  // `patience`: for how long a call tries again.
  std::unique_ptr<Store> open(const std::string& identity, Millis patience) {
    const std::string place = fmt::format("s3://b?endpoint={}&{}={}", server.endpoint(), identity, file.string());
    return *make_s3_store(std::get<S3Place>(*parse_place(place, "")), {Millis(1), patience, 1});
  }
  std::unique_ptr<Store> open_as_pod() {
    std::ofstream(file) << "hunter2\n";
    return open("sts-endpoint=" + service.endpoint() + "&web-identity-token-file", Millis(5'000));
  }
  static MockS3::Fault lend(std::string_view key, std::string_view expiry = "2200-01-01T00:00:00Z") {
    return {.bytes = MockS3::answer(
                200, fmt::format("<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
                                 "<AccessKeyId>{}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"
                                 "<SessionToken>\n t\n</SessionToken><Expiration>{}</Expiration></Credentials>"
                                 "</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
                                 key, expiry))};
  }

  const std::filesystem::path file =
      std::filesystem::temp_directory_path() / fmt::format("flux-providers-{:x}", system_entropy());
  MockS3 server;
  MockS3 service;
};

TEST_F(Providers, RefusalsHaveTheCodeOfTheirRemedy) {
  using enum ErrorCode;
  std::ofstream(file) << "KEY:SECRET\n";
  const std::unique_ptr<Store> store = open("credentials-file", Millis(0));
  const std::tuple<int, const char*, ErrorCode> cases[] = {{400, "ExpiredToken", kUnavailable},
                                                           {400, "TokenRefreshRequired", kUnavailable},
                                                           {403, "SecurityTokenExpired", kUnavailable},
                                                           {403, "RequestTimeTooSkewed", kUnavailable},
                                                           {400, "KMS.ThrottlingException", kUnavailable},
                                                           {400, "BadDigest", kUnavailable},
                                                           {429, "QuotaExceeded", kUnavailable},
                                                           {409, "OperationAborted", kUnavailable},
                                                           {409, "FileAlreadyExists", kAlreadyExists},
                                                           {409, "ObjectAlreadyExists", kAlreadyExists},
                                                           {400, "XMinioAdminBucketQuotaExceeded", kNoSpace},
                                                           {403, "InsufficientStorageSpace", kNoSpace},
                                                           {403, "SignatureDoesNotMatch", kPermissionDenied},
                                                           {501, "NotImplemented", kIo}};
  for (const auto& [status, name, code] : cases) {
    server.play(std::deque<MockS3::Fault>(2, {.bytes = MockS3::error(status, name)}));
    EXPECT_EQ(store->put("a", "x").code(), code) << name;
  }
  server.play({{.bytes = MockS3::error(409, "FileImmutable")}});
  EXPECT_EQ(store->remove("a").code(), kPermissionDenied);
}

TEST_F(Providers, ManyThreadsShareOneRequestForCredentials) {
  const std::unique_ptr<Store> store = open_as_pod();
  service.play({{.bytes = MockS3::error(400, "IDPCommunicationError")}, lend("FIRST")});
  {
    std::vector<std::jthread> writers;
    for (int i = 0; i < 8; ++i) {
      writers.emplace_back([&, i] { EXPECT_EQ(store->put(std::to_string(i), "x").to_string(), "ok"); });
    }
  }
  EXPECT_EQ(service.heads().size(), 2U);
  EXPECT_THAT(server.heads().back(), AllOf(HasSubstr("Credential=FIRST/"), HasSubstr("security-token: t\r")));
}

// Without the prefix, a bucket would send the names of all its repositories.
TEST_F(Providers, AListAsksOnlyForItsFolder) {
  const std::unique_ptr<Store> store = open_as_pod();
  service.play({lend("FIRST")});
  ASSERT_TRUE(store->list("log/", "").ok());
  EXPECT_THAT(server.heads().back(), HasSubstr("prefix=log%2F"));
}

TEST_F(Providers, CredentialsThatS3RefusesAreReplaced) {
  const std::unique_ptr<Store> store = open_as_pod();
  service.play({lend("FIRST"), lend("SECOND")});
  server.play({{.bytes = MockS3::error(403, "InvalidAccessKeyId")}});
  ASSERT_TRUE(store->put("a", "x").ok());
  EXPECT_THAT(server.heads().back(), HasSubstr("Credential=SECOND/"));
}

TEST_F(Providers, AFailureOfTheTokenServiceRepeatsNoSecret) {
  service.play({{.bytes = MockS3::answer(400,
                                         "<ErrorResponse><Error><Code>IDPRejectedClaim</Code>"
                                         "<Message>bad: hunter2</Message></Error></ErrorResponse>")},
                lend("hunter2", "soon")});
  const Status refused = open_as_pod()->get("a").status();
  EXPECT_EQ(refused.code(), ErrorCode::kPermissionDenied);
  EXPECT_THAT(refused.message(), AllOf(HasSubstr("IDPRejectedClaim"), Not(HasSubstr("hunter2"))));
  EXPECT_THAT(open_as_pod()->get("a").status().message(),
              AllOf(HasSubstr("no credentials"), Not(HasSubstr("hunter2"))));
  EXPECT_EQ(server.connections(), 0U);
}

}  // namespace
}  // namespace flux::backup
