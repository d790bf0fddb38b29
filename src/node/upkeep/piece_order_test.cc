// Goal: pieces leave in their order, and none waits for long.
#include "node/upkeep/piece_order.h"

#include <gtest/gtest.h>

#include "env/testing/fake_net.h"

namespace flux::node {
namespace {

TEST(PieceOrderTest, an_early_piece_waits_for_those_before_it_but_not_for_long) {
  env::testing::FakeLoop loop;
  PieceOrder order(loop);
  std::string sent;
  const auto add = [&](uint64_t attempt, std::initializer_list<uint32_t> pieces) {
    for (const uint32_t piece : pieces) order.add(attempt, piece, [&sent, piece] { sent += std::to_string(piece); });
    return std::exchange(sent, {});
  };
  EXPECT_EQ(add(7, {2, 1}), "");
  EXPECT_EQ(add(6, {0}), "0");
  EXPECT_EQ(add(7, {0, 1, 6, 5, 3}), "01213");
  loop.advance(PieceOrder::kWaitMax);
  EXPECT_EQ(add(7, {7}), "567");

  for (size_t i = 0; i < PieceOrder::kKeptMax; ++i) EXPECT_EQ(add(8, {1}), "");
  EXPECT_EQ(add(8, {1}).size(), PieceOrder::kKeptMax + 1);
}

}  // namespace
}  // namespace flux::node
