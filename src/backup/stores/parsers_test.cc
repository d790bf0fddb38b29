// Goal: places and files of credentials mean the same however people write them, and mistakes get a clear message.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "backup/stores/credentials.h"
#include "backup/stores/place.h"

namespace flux::backup {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

TEST(Place, NamesADirectory) {
  const std::pair<const char*, const char*> cases[] = {
      {"file:/a/b/", "/a/b"}, {"FILE:a", "a"},           {"file:///a%20b", "/a b"}, {"a/b", "a/b"},
      {"./a:b", "./a:b"},     {"file:~/a", "/home/u/a"}, {" /a \n", "/a"},          {"/", "/"}};
  for (const auto& [text, path] : cases) EXPECT_EQ(std::get<DirectoryPlace>(*parse_place(text, "/home/u")).path, path);
}

TEST(Place, NamesABucket) {
  const auto place = std::get<S3Place>(
      *parse_place("S3://b//x/y?Endpoint=HTTPS%3A%2F%2F[::1]:9000/&credentials_file=~/k&region=eu-1&ca=a+b&", "/h"));
  EXPECT_EQ(place.endpoint, "https://[::1]:9000");
  EXPECT_EQ(place.bucket, "b");
  EXPECT_EQ(place.prefix, "x/y/");
  EXPECT_EQ(place.region, "eu-1");
  EXPECT_EQ(place.credentials_file, "/h/k");
  EXPECT_EQ(place.ca_file, "a+b");
}

TEST(Place, KnowsProvidersByTheirHosts) {
  const std::tuple<const char*, const char*, bool> cases[] = {
      {"oss-cn-hangzhou.aliyuncs.com", "alibaba", true},
      {"cos.ap-guangzhou.myqcloud.com:443", "tencent", true},
      {"obs.cn-north-4.myhuaweicloud.com&addressing=Path", "huawei", false},
      {"storage.googleapis.com", "google", false},
      {"storage.googleapis.com&provider=AWS&addressing=virtual", "aws", true},
      {"notaliyuncs.com", "", false}};
  for (const auto& [host, provider, has_virtual_host] : cases) {
    const auto place =
        std::get<S3Place>(*parse_place(std::string("s3://b?credentials-file=k&endpoint=https://") + host, ""));
    EXPECT_EQ(place.provider, provider_named(provider)) << host;
    EXPECT_EQ(place.has_virtual_host, has_virtual_host) << host;
  }
}

TEST(Place, ExplainsMistakesAndRepeatsNoSecret) {
  const std::pair<const char*, const char*> cases[] = {
      {"", "no name"},
      {"s3:/b", "unknown"},
      {"gs://b", "unknown"},
      {"file://a/b", "three slashes"},
      {"s3://b?credentials-file=k", "endpoint is missing"},
      {"s3://b?endpoint=http://h", "credentials-file is missing"},
      {"s3://key:hun/ter2@b", "put them in a file"},
      {"s3://b?secret-key=hunter2", "put them in a file"},
      {"s3://b?hunter2", "unknown parameter"},
      {"s3://b?credentials-file=k&endpoint=http://k:hunter2@h", "put them in a file"},
      {"s3://b?credentials-file=k&endpoint=h:9000", "must begin with https://"},
      {"s3://b?credentials-file=k&endpoint=http://h:99999", "port"},
      {"s3://b?credentials-file=k&endpoint=http://h:1/b", "no path"},
      {"s3://b?credentials-file=k&endpoint=http://h&ca=c", "needs an endpoint with https"},
      {"s3://b?credentials-file=k&endpoint=http://h&region=a:b", "region"},
      {"s3://b?region=a&region=b", "twice"},
      {"s3://b?credentials-file=k&endpoint=http://h&addressing=dns", "path or virtual"},
      {"s3://b?credentials-file=k&endpoint=http://127.0.0.1:9&addressing=virtual", "endpoint with a name"},
      {"s3://B_?credentials-file=k&endpoint=http://h&addressing=virtual", "only a-z"},
      {"s3://b?credentials-file=k&endpoint=http://h&provider=other", "one of aws, google"},
      {"s3://b?endpoint=http://h&role-arn=r", "needs sts-endpoint"},
      {"s3://b?credentials-file=k&endpoint=http://h&sts-endpoint=http://s", "either"},
      {"s3://b?endpoint=http://h&sts-endpoint=s", "sts-endpoint: the endpoint must"},
      {"s3://b/../c", "folders"},
      {"s3://host:9000/b", "bucket"}};
  for (const auto& [text, message] : cases) {
    const Status status = parse_place(text, "").status();
    EXPECT_THAT(status.message(), HasSubstr(message)) << text;
    EXPECT_THAT(status.message(), Not(HasSubstr("ter2")));
  }
}

TEST(Credentials, HaveThreeForms) {
  using namespace std::string_view_literals;
  for (const std::string_view text :
       {"K:s/+="sv, "\xEF\xBB\xBFK:s/+=\r\n"sv, "\xFF\xFEK\0:\0s\0/\0+\0=\0"sv, "# keys\n\n K\xC2\xA0: s/+= \n"sv,
        "[a]\naws_access_key_id=X\n[default]\nregion: r\naws_access_key_id = K # mine\naws_secret_access_key=s/+="sv,
        "export AWS_ACCESS_KEY_ID=\"K\"\nAWS_REGION=r\n$Env:AWS_SECRET_ACCESS_KEY='s/+='\n"sv}) {
    const Result<Credentials> credentials = parse_credentials(text);
    ASSERT_TRUE(credentials.ok()) << text << credentials.status().message();
    EXPECT_EQ(*credentials, (Credentials{"K", "s/+=", ""}));
  }
  EXPECT_EQ(*parse_credentials("K:a:b\nAWS_SESSION_TOKEN=t=="), (Credentials{"K", "a:b", "t=="}));
}

TEST(Credentials, ExplainMistakesAndRepeatNoSecret) {
  const std::pair<const char*, const char*> cases[] = {
      {"", "no aws_access_key_id"},
      {"AWS_ACCESS_KEY_ID=K", "no aws_secret_access_key"},
      {"\nhunter2", "line 2: expected"},
      {"[work]\naws_access_key_id=K\naws_secret_access_key=hunter2", "[default]"},
      {"K:hunter2\nL:hunter2", "line 2: an earlier line"},
      {"K:\xE2\x80\x9Chunter2\xE2\x80\x9D", "ASCII"},
      {"K:'hunter2", "quote"}};
  for (const auto& [text, message] : cases) {
    const Status status = parse_credentials(text).status();
    EXPECT_THAT(status.message(), HasSubstr(message)) << text;
    EXPECT_THAT(status.message(), Not(HasSubstr("hunter2")));
  }
}

}  // namespace
}  // namespace flux::backup
