// Goal: the rules of an etcd store that no client can time: late keys of a lease, and stores of another timeline.
#include <gtest/gtest.h>

#include "kv/testing/shard_group.h"
#include "types/etcd/sending.h"

namespace flux::kv::testing {
namespace {

namespace etcd = types::etcd;

class EtcdStoreTest : public ::testing::Test {
 protected:
  static constexpr int64_t kJumped = 1'000'000'000;

  EtcdStoreTest() {
    EXPECT_TRUE(group.configure(1, {cut(Cut::kOwn, 1), cut(Cut::kOwn, 2)}));
    EXPECT_TRUE(group.did(SetVersion{kVersion3}));
  }

  etcd::Refusal run(const auto& request, etcd::Stamp stamp = {}) {
    const etcd::Encoded command = etcd::Encoded::of(stamp, request);
    const std::string answer = group.run(command.operation()).value;
    const etcd::Reply reply = etcd::read_reply(answer).value();
    head = reply.head;
    return reply.refusal;
  }
  void put(std::string_view key, int64_t lease = 0, etcd::Stamp stamp = {}) {
    EXPECT_EQ(run(etcd::Txn{{{.success = {etcd::Put{key, "v", lease}}}}}, stamp), etcd::Refusal::kNone);
  }
  // As a backup and its restore do.
  void replace_by_copy() {
    Rng rng(1);
    const api::GetRequest get{.keys = {&etcd::kStoreKey, 1}, .query = {api::Aspect::kContents}};
    group.machine().read({.what = get}, {}, rng, group.outcome);
    const std::string contents(group.outcome.items.at(0).value);
    EXPECT_TRUE(group
                    .run(api::Load{.key = etcd::kStoreKey,
                                   .mode = api::Load::Mode::kReplace,
                                   .type = api::ValueType::kEtcd,
                                   .contents = contents})
                    .applied);
  }

  ShardGroup group{1};
  etcd::Head head;
};

TEST_F(EtcdStoreTest, a_revocation_deletes_no_key_outside_the_writable_ranges) {
  using Ranges = std::vector<etcd::Range>;
  run(etcd::Grant{9, 100});
  for (const char* key : {"b", "d", "f"}) put(key, 9);
  put("c");
  for (const Ranges& ranges : {Ranges(), Ranges{{"c", "z"}}, Ranges{{"a", "d"}, {"e", "z"}}, Ranges{{"a", "f"}}})
    EXPECT_EQ(run(etcd::Revoke{9, ranges}), etcd::Refusal::kForeignKey);
  EXPECT_EQ(head.keys, 4U);
  EXPECT_EQ(run(etcd::Revoke{9, Ranges{{"a"}, {"b"}, {"d", etcd::Range::kNoEnd}}}), etcd::Refusal::kNone);
  EXPECT_EQ(head.keys, 1U);
}

TEST_F(EtcdStoreTest, a_loaded_store_forgets_the_recoveries_of_its_old_cluster) {
  put("k", 0, {.timeline = 3});
  replace_by_copy();
  put("k");
  const int64_t seen = head.revision;
  EXPECT_FALSE(head.must_jump(0));
  put("k", 0, {.timeline = 1});
  EXPECT_GT(head.revision, seen + 1);
}

TEST_F(EtcdStoreTest, an_import_that_was_restored_jumps_although_it_is_cancelled) {
  run(etcd::BeginImport{etcd::Import{7, 8}, 5});
  replace_by_copy();
  EXPECT_EQ(run(etcd::BeginImport(), {.import = 7}), etcd::Refusal::kNone);
  put("k");
  EXPECT_GT(head.revision, kJumped);
}

TEST_F(EtcdStoreTest, a_cancelled_import_gives_the_revision_back) {
  run(etcd::Jump{.is_forced = true});
  const int64_t seen = head.revision;
  run(etcd::BeginImport{etcd::Import{7, 8}, 5});
  run(etcd::BeginImport{etcd::Import{9, 8}, 6}, {.import = 7});
  EXPECT_EQ(run(etcd::BeginImport(), {.import = 9}), etcd::Refusal::kNone);
  put("k");
  EXPECT_EQ(head.revision, seen + 1);
}

TEST_F(EtcdStoreTest, an_import_keeps_its_revisions_unless_a_recovery_has_met_it) {
  run(etcd::BeginImport{etcd::Import{7, 8}, 5}, {.timeline = 1});
  run(etcd::EndImport{5, 5}, {.timeline = 1, .import = 7});
  EXPECT_EQ(std::pair(head.revision, head.must_jump(1)), std::pair(int64_t{5}, false));
  run(etcd::BeginImport{etcd::Import{7, 8}, 5}, {.timeline = 1});
  run(etcd::EndImport{5, 5}, {.timeline = 2, .import = 7});
  EXPECT_GT(head.revision, kJumped);
}

}  // namespace
}  // namespace flux::kv::testing
