// Goal: the rest of a move costs as much as the keys that have changed, however often they were written.
#include <gtest/gtest.h>

#include "kv/testing/shard_group.h"

namespace flux::kv::testing {
namespace {

TEST(ShardExport, a_frozen_shard_sends_each_changed_key_once) {
  ShardGroup a{1};
  ShardGroup b{2};
  ASSERT_TRUE(a.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}));
  ASSERT_TRUE(b.configure(1, {}));
  ASSERT_TRUE(a.did(BeginMigrationLog{ShardId(2), 7, 1}));
  ASSERT_TRUE(b.did(BeginStaging{ShardId(2), kMiddle, "", GroupId(1), 7, 1}));
  pull_all(a, b, 2);
  for (uint64_t i = 0; i < 200; ++i) a.set(high_key(i % 10), std::string(1'000, 'x'));
  ASSERT_TRUE(a.configure(2, {cut(Cut::kOwn, 1), cut(Cut::kGive, 2, 2)}));
  ASSERT_TRUE(b.configure(2, {cut(Cut::kOwn, 2, 1)}));
  size_t items = 0;
  while (b.state(2) == "pulling") {
    const ExportRequest request = next_request(b, 2, 2);
    const ShardChunk chunk = a.machine().export_chunk(request).value();
    items += chunk.items.size();
    ASSERT_TRUE(b.did(import_of(request, chunk)));
  }
  EXPECT_EQ(items, 10u);
  EXPECT_EQ(b.hash(kMiddle), a.hash(kMiddle));
}

}  // namespace
}  // namespace flux::kv::testing
