// Goal: a fiber takes turns with its thread, and keeps its stack meanwhile.
#include "env/fiber.h"

#include <gtest/gtest.h>

#include <string>

namespace flux::env {
namespace {

TEST(Fiber, goes_on_where_it_has_yielded_and_can_be_used_again) {
  Fiber fiber;
  std::string order;
  for (const char last : {'b', 'c'}) {
    fiber.start([&] {
      for (char letter = 'a'; letter <= last; ++letter) order += letter, fiber.yield();
    });
    while (!fiber.is_done()) order += '-', fiber.resume();
  }
  EXPECT_EQ(order, "a-b-a-b-c-");
}

TEST(Fiber, may_run_another_one) {
  Fiber outer, inner;
  std::string order;
  outer.start([&] {
    inner.start([&] { order += 'a', inner.yield(), order += 'c'; });
    outer.yield();
    order += 'd';
  });
  order += 'b';
  inner.resume();
  outer.resume();
  EXPECT_EQ(order, "abcd");
  EXPECT_TRUE(inner.is_done() && outer.is_done());
}

}  // namespace
}  // namespace flux::env
