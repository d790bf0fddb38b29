// Goal: a wait ends with its condition, with an error or at its deadline, and says what it waits for.
#include "tool/wait.h"

#include <gtest/gtest.h>

namespace flux::tool {
namespace {

TEST(Wait, ends_with_the_condition_and_names_each_obstacle_once) {
  int looks = 0;
  ::testing::internal::CaptureStderr();
  const Status status = wait_until({.pause = Micros(1), .quiet = Micros(0)}, [&] {
    ++looks;
    return std::string(looks < 3 ? "no leader" : looks == 3 ? "no copy" : "");
  });
  EXPECT_EQ(::testing::internal::GetCapturedStderr(), "Waiting: no leader.\nWaiting: no copy.\n");
  EXPECT_TRUE(status.ok());
  EXPECT_EQ(looks, 4);
}

TEST(Wait, ends_with_an_error_or_at_its_deadline) {
  EXPECT_EQ(wait_until({.pause = Micros(1)}, [] { return Status(ErrorCode::kIo, "gone"); }).code(), ErrorCode::kIo);
  const Status late = wait_until({.pause = Micros(1), .limit = Millis(2)}, [] { return std::string("no leader"); });
  EXPECT_EQ(late.code(), ErrorCode::kTimeout);
  EXPECT_EQ(late.message(), "no leader");
  EXPECT_TRUE(wait_until({.pause = Micros(1), .limit = Micros(0)}, [] { return std::string(); }).ok());
}

}  // namespace
}  // namespace flux::tool
