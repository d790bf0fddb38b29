// Goal: an address on the command line is understood, or the answer says how to write it.
#include "cdc/target.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "cdc/sink.h"
#include "env/testing/fake_fs.h"

namespace flux::cdc {
namespace {

using testing::HasSubstr;

TEST(CdcTarget, IsReadWithItsPassword) {
  env::testing::FakeFs fs;
  ASSERT_TRUE(fs.create_dirs("/data").ok());
  ASSERT_TRUE(env::write_file_atomically(fs, "/data", "secret", "p@ss\nword\n").ok());
  const auto target = parse_target(fs, "mysql://me@[::1]:3307/a%20b?password-file=/data/secret&ca=x", {"ca"});
  ASSERT_TRUE(target.ok()) << target.status().message();
  EXPECT_EQ(target->host, "::1");
  EXPECT_EQ(target->port, 3307);
  EXPECT_EQ(target->user, "me");
  EXPECT_EQ(target->password, "p@ss");
  EXPECT_EQ(target->path, "a b");
  EXPECT_EQ(target->parameter("ca", ""), "x");
  EXPECT_THAT(target->shown(), testing::Not(HasSubstr("ss")));
}

TEST(CdcTarget, IsRefusedWithAReason) {
  env::testing::FakeFs fs;
  const auto refusal = [&](std::string_view target) {
    const Status status = make_sink(fs, {.target = std::string(target), .stream = "s", .epoch = {}}).status();
    EXPECT_EQ(status.code(), ErrorCode::kInvalidArgument) << target;
    return status.message();
  };
  EXPECT_THAT(refusal(""), HasSubstr("file:PATH"));
  EXPECT_THAT(refusal("sqlite:"), HasSubstr("sqlite:archive"));
  EXPECT_THAT(refusal("postgres://h/d"), HasSubstr("mysql://"));
  EXPECT_THAT(refusal("mysql://u:secret@h/d"), HasSubstr("password-file"));
  EXPECT_THAT(refusal("mysql://u:secret@h/d"), testing::Not(HasSubstr("secret")));
  EXPECT_THAT(refusal("mysql:/d"), HasSubstr("mysql://user@host"));
  EXPECT_THAT(refusal("mysql://h:99999/d"), HasSubstr("65535"));
  EXPECT_THAT(refusal("mysql://h/d?colour=red"), HasSubstr("colour"));
  EXPECT_THAT(refusal("postgres://u:secret@h/d"), testing::Not(HasSubstr("secret")));
  EXPECT_THAT(refusal("mysql://h/d?tls=maybe"), HasSubstr("verify-ca"));
  EXPECT_THAT(refusal("mysql://h/d?tls=verify-ca"), HasSubstr("ca=FILE"));
  EXPECT_THAT(refusal("mysql://h/d?tls=no&ca=x"), HasSubstr("ca=FILE"));
  EXPECT_THAT(refusal("amqp://h/?queue=" + std::string(256, 'q')), HasSubstr("255 bytes"));
  EXPECT_THAT(refusal("amqp://h/?message-max=lots"), HasSubstr("message-max"));
  EXPECT_THAT(refusal("amqp://h/?value-max=lots"), HasSubstr("value-max"));
  EXPECT_THAT(refusal("amqp://h/?mandatory=maybe"), HasSubstr("yes or no"));
}

}  // namespace
}  // namespace flux::cdc
