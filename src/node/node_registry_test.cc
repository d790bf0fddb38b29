// Goal: a node counts as shut out only while more nodes refuse it than have a link with it.
#include "node/node_registry.h"

#include <gtest/gtest.h>

namespace flux::node {
namespace {

TEST(NodeRegistry, only_a_link_that_is_up_outweighs_a_refusal) {
  NodeRegistry registry;
  registry.set_linked(NodeId(2));
  registry.set_fault(NodeId(3), NodeRegistry::Fault::kUnreachable, "no route");
  registry.set_fault(NodeId(4), NodeRegistry::Fault::kRefusesThisNode, "no member");
  EXPECT_FALSE(registry.is_shut_out());
  registry.set_unused(NodeId(2));
  EXPECT_TRUE(registry.is_shut_out());
  registry.set_linked(NodeId(4));
  EXPECT_FALSE(registry.is_shut_out());
}

}  // namespace
}  // namespace flux::node
