// Goal: a write or a read costs no more syncs, messages and bytes than it has to. The simulator counts the same on
// every machine. Whoever raises a limit here says why; who makes something cheaper lowers it.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>

#include "scenario.h"

namespace flux::sim {
namespace {

// The work of all three nodes, divided by the number of requests.
struct Cost {
  double syncs = 0;
  double log_bytes = 0;
  double messages = 0;
  double message_bytes = 0;
};

class Budget : public ::testing::Test {
 protected:
  explicit Budget(uint32_t groups = 1)
      : nodes_(91, 3, [groups](size_t, node::NodeOptions& options) {
          options.wal_segment_bytes = 64_MiB;
          options.groups = groups;
        }) {
    leader_ = nodes_.wait_leader();
    nodes_.settle();
    nodes_.network().set_tap([this](Passing& passing) {
      ++messages_;
      message_bytes_ += passing.body.size();
      return Fate::kPass;
    });
  }

  // See Nodes::send_all().
  using Answered = Nodes::Answered;
  Cost run(size_t count, size_t at_once, const std::function<Answered(size_t)>& begin) {
    const env::testing::FsCounts before = disks();
    messages_ = message_bytes_ = 0;
    nodes_.send_all(count, at_once, begin);
    const env::testing::FsCounts after = disks();
    const auto each = [&](uint64_t total) { return static_cast<double>(total) / static_cast<double>(count); };
    return {.syncs = each(after.syncs - before.syncs),
            .log_bytes = each(after.bytes_written - before.bytes_written),
            .messages = each(messages_),
            .message_bytes = each(message_bytes_)};
  }
  Cost write(size_t count, size_t at_once) {
    return run(count, at_once, [this](size_t i) -> Answered {
      const std::string key = "key:" + std::to_string(i % 1'000);
      return [reply = nodes_.begin_write(leader_, {api::Put{.key = key, .value = value_}})] {
        if (!reply->has_value()) return false;
        EXPECT_TRUE((*reply)->status.ok());
        return true;
      };
    });
  }
  // Returns the sums over all nodes.
  env::testing::FsCounts disks() {
    env::testing::FsCounts sum;
    for (size_t i = 0; i < nodes_.size(); ++i) {
      sum.syncs += nodes_.fs(i).counts().syncs;
      sum.bytes_written += nodes_.fs(i).counts().bytes_written;
    }
    return sum;
  }

  Nodes nodes_;
  size_t leader_ = 0;
  uint64_t messages_ = 0;
  uint64_t message_bytes_ = 0;
  const std::string value_ = std::string(100, 'v');
};

// One sync on each node, of one page. Two appends with their answers; the next ones tell of the commit.
TEST_F(Budget, of_a_single_write) {
  const Cost cost = write(200, 1);
  EXPECT_LE(cost.syncs, 3.1);
  EXPECT_LE(cost.log_bytes, 3.1 * 4'096);
  EXPECT_LE(cost.messages, 4.5);
  EXPECT_LE(cost.message_bytes, 330);
}

// Writes share entries, messages, pages and syncs.
TEST_F(Budget, of_many_writes_at_once) {
  const Cost cost = write(5'000, 64);
  EXPECT_LE(cost.syncs, 0.06);
  EXPECT_LE(cost.log_bytes, 450);
  EXPECT_LE(cost.messages, 0.14);
  EXPECT_LE(cost.message_bytes, 255);
}

// Reads do not touch the log. They share confirmations: a message to each follower, and their answers.
TEST_F(Budget, of_reads) {
  const Cost cost = run(5'000, 64, [this](size_t i) -> Answered {
    return [reply = nodes_.begin_get(leader_, "key:" + std::to_string(i))] { return reply->has_value(); };
  });
  EXPECT_EQ(cost.syncs, 0);
  EXPECT_EQ(cost.log_bytes, 0);
  EXPECT_LE(cost.messages, 0.14);
  EXPECT_LE(cost.message_bytes, 1.4);
}

class BudgetOfGroups : public Budget {
 protected:
  BudgetOfGroups() : Budget(4) {}
  // So many nodes lead the groups. The one that gets the requests is among them.
  void lead_with(size_t leaders) {
    for (uint64_t group = 1; group <= 4; ++group) nodes_.make_leader((leader_ + group % leaders) % 3, GroupId(group));
  }
};

// The groups that one node leads share their syncs.
TEST_F(BudgetOfGroups, of_many_writes_at_once) {
  lead_with(1);
  EXPECT_LE(write(5'000, 64).syncs, 0.06);
  lead_with(3);
  EXPECT_LE(write(5'000, 64).syncs, 0.24);
}

// Another leader answers at once, without a round of its own.
TEST_F(BudgetOfGroups, of_reads) {
  lead_with(3);
  const Cost cost = run(5'000, 64, [this](size_t i) -> Answered {
    return [reply = nodes_.begin_get(leader_, "key:" + std::to_string(i))] { return reply->has_value(); };
  });
  EXPECT_LE(cost.messages, 0.26);
}

}  // namespace
}  // namespace flux::sim
