// Goal: a message goes to each node that may have a subscriber for it, once.
#include "server/resp/nodes/interests.h"

#include <gtest/gtest.h>

namespace flux::server::resp {
namespace {

TEST(Interests, name_the_subscribed_nodes_and_the_unknown_ones) {
  using enum SubscriptionKind;
  const auto nodes = [](auto... ids) { return Interests::Nodes{NodeId(ids)...}; };
  const MonoTime now;
  Interests interests;
  interests.add(NodeId(1), kChannel, "news");
  EXPECT_EQ(interests.receivers_of("news", false, now), std::nullopt);
  interests.set_unknown(std::vector<Interests::Unknown>{{NodeId(8), now + Millis(1)}, {NodeId(9)}});
  interests.add(NodeId(1), kPattern, "n*");
  interests.add(NodeId(2), kPattern, "news*");
  interests.add(NodeId(2), kPattern, "news?");
  interests.add(NodeId(3), kShardChannel, "news");
  EXPECT_EQ(interests.receivers_of("news", false, now), nodes(1U, 2U, 9U));
  EXPECT_EQ(interests.receivers_of("news", true, now), nodes(3U, 9U));
  EXPECT_EQ(interests.receivers_of("new", false, now), nodes(1U, 9U));
  interests.remove(NodeId(1), kPattern, "n*");
  interests.remove(NodeId(2), kPattern, "news?");
  EXPECT_EQ(interests.receivers_of("newsy", false, now), nodes(2U, 9U));
  interests.remove(NodeId(2), kPattern, "news*");
  EXPECT_EQ(interests.receivers_of("newsy", false, now), nodes(9U));
  EXPECT_EQ(interests.receivers_of("newsy", false, now + Millis(1)), nodes(8U, 9U));
}

}  // namespace
}  // namespace flux::server::resp
