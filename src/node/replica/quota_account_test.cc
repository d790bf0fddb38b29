#include "node/replica/quota_account.h"

#include <gtest/gtest.h>

namespace flux::node {
namespace {

TEST(QuotaAccount, counts_a_shard_once_while_it_changes_its_group) {
  constexpr GroupId kOwn(1);
  QuotaAccount account("tenant", {}, {.keys = 20}, false);
  account.settle({{kOwn, {.keys = 4}}}, ConfigNum(7), {.others = {.keys = 10}, .is_complete = true});
  account.note(kOwn, ConfigNum(7), {.keys = 5});
  EXPECT_EQ(account.describe().used.keys, 15U);
  account.note(kOwn, ConfigNum(8), {.keys = 15});
  EXPECT_FALSE(account.lacks_keys());
  account.settle({{kOwn, {.keys = 16}}}, ConfigNum(8), {.others = {}, .is_complete = true});
  EXPECT_EQ(account.describe().used.keys, 16U);
  account.note(kOwn, ConfigNum(8), {.keys = 20});
  EXPECT_TRUE(account.lacks_keys());
}

TEST(QuotaAccount, a_late_answer_does_not_undo_a_newer_measure) {
  constexpr GroupId kOwn(1);
  const QuotaStanding standing{.others = {.keys = 10}, .is_complete = true};
  QuotaAccount account("tenant", {}, {.keys = 20}, false);
  account.settle({{kOwn, {.keys = 4}}}, ConfigNum(7), standing);
  account.note(kOwn, ConfigNum(7), {.keys = 10});
  account.settle({{kOwn, {.keys = 5}}}, ConfigNum(7), standing);
  EXPECT_EQ(account.describe().used.keys, 20U);
  EXPECT_TRUE(account.lacks_keys());
}

}  // namespace
}  // namespace flux::node
