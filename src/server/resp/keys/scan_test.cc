// Goal: SCAN returns every key that exists all the time, whatever happens to other keys between its pages, and any node
// can continue a scan.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "api/slot.h"
#include "base/rng.h"
#include "env/testing/fake_net.h"
#include "server/resp/door.h"
#include "server/resp/keys/scan_cursor.h"
#include "server/testing/fake_admin.h"
#include "server/testing/fake_keys.h"

namespace flux::server::resp {
namespace {

using ::testing::StartsWith;

constexpr uint64_t kLargestExactNumber = (uint64_t{1} << 53) - 1;  // in JavaScript

TEST(ScanCursor, is_a_number_that_every_client_can_hold) {
  const ScanCursor last{.section = api::kSlotCount - 1, .order = kScanOrderEnd - 1};
  EXPECT_EQ(last.number(), kLargestExactNumber);
  EXPECT_EQ(ScanCursor::of(last.number()), last);
  EXPECT_EQ(ScanCursor::of(kLargestExactNumber + 1), std::nullopt);
  EXPECT_EQ(ScanCursor().number(), 0u);
}

// Nodes of different versions continue each other's scans.
TEST(ScanCursor, the_order_of_keys_never_changes) {
  EXPECT_EQ(scan_order(""), 544906892889u);
  EXPECT_EQ(scan_order("user:1"), 263105901493u);
}

TEST(ScanSection, large_sections_are_read_a_few_times) {
  size_t reads = 0;
  std::vector<std::string> all;
  for (std::optional<uint64_t> at = 0; at; ++reads) {
    ScanSection section(*at);
    for (int i = 0; i < 10'000; ++i) section.add("key" + std::to_string(i));
    const size_t before = all.size();
    at = section.take(10, all);
    EXPECT_LE(all.size() - before, 10'000 / ScanSection::kReadsMax);
  }
  EXPECT_LE(reads, ScanSection::kReadsMax + 1);
  EXPECT_EQ(std::set<std::string>(all.begin(), all.end()).size(), 10'000u);
  EXPECT_EQ(all.size(), 10'000u);
}

TEST(ScanSection, a_page_has_a_limit_of_bytes) {
  std::vector<std::string> all;
  for (std::optional<uint64_t> at = 0; at;) {
    ScanSection section(*at, 1000);
    for (int i = 0; i < 100; ++i) section.add(std::string(90, 'x') + std::to_string(i));
    const size_t before = all.size();
    at = section.take(1000, all);
    EXPECT_LE(all.size() - before, 11u);
    EXPECT_GE(all.size() - before, 1u);
  }
  EXPECT_EQ(all.size(), 100u);
}

class FirstHalfElsewhere final : public api::SlotOwners {
 public:
  explicit FirstHalfElsewhere(bool first) : first_(first) {}
  std::string redirect(Slot slot) const override {
    return (slot.value() < api::kSlotCount / 2) == first_ ? "h2:7002" : "";
  }

 private:
  const bool first_;
};

// Doors of two nodes with the same data.
class ScanTest : public ::testing::Test {
 protected:
  struct Page {
    uint64_t cursor = 0;
    std::vector<std::string> keys;
  };
  std::string answer(size_t node, const std::string& request) {
    if (wires.empty()) {
      for (size_t i = 0; i < 2; ++i) {
        doors.push_back(
            Door::open(network, {{.loop = &loop, .kv = &kv, .admin = &admin}}, {.owners = owners[i]}).value());
        wires.push_back(network.dial());
      }
    }
    wires[node]->give(request + "\r\n");
    return wires[node]->take();
  }
  static std::vector<std::string> bulks(const std::string& reply) {
    std::vector<std::string> all;
    for (size_t at = reply.find('$'); at != std::string::npos; at = reply.find("\r\n$", at)) {
      at += reply[at] == '$' ? 1u : 3u;
      const size_t size = std::stoul(reply.substr(at));
      at = reply.find("\r\n", at) + 2;
      all.push_back(reply.substr(at, size));
      at += size;
    }
    return all;
  }
  Page scan(size_t node, uint64_t cursor, const std::string& options = "") {
    std::vector<std::string> all = bulks(answer(node, "SCAN " + std::to_string(cursor) + options));
    Page page;
    if (all.empty()) return ADD_FAILURE() << "no cursor", page;
    page.cursor = std::stoull(all.front());
    EXPECT_LE(page.cursor, kLargestExactNumber);
    page.keys.assign(all.begin() + 1, all.end());
    return page;
  }
  void add(const std::string& key) { kv.keys.insert(api::encoded_key(keyspace, key)); }
  void remove(const std::string& key) { kv.keys.erase(api::encoded_key(keyspace, key)); }

  // Scans with another node for each page, while other keys come and go and the groups' boundaries move.
  void scan_while_keys_change(const std::string& select) {
    Rng rng(7);
    for (int round = 0; round < 20; ++round) {
      kv.keys.clear();
      std::set<std::string> stay;
      for (int i = 0; i < 300; ++i) stay.insert((i % 3 == 0 ? "{tag}" : "k") + std::to_string(rng.below(100'000)));
      for (const std::string& key : stay) add(key);
      std::multiset<std::string> seen;
      uint64_t cursor = 0;
      size_t pages = 0;
      do {
        ASSERT_LT(++pages, 2000u) << "the scan does not end";
        for (int i = 0; i < 20; ++i) {
          const std::string other = (i % 2 == 0 ? "{tag}other" : "other") + std::to_string(rng.below(40));
          rng.chance(0.5) ? add(other) : remove(other);
        }
        kv.boundaries = {api::encoded_key(keyspace, std::to_string(rng.below(1000)))};
        const size_t node = rng.below(2);
        if (!select.empty()) answer(node, select);
        const Page page = scan(node, cursor, " COUNT " + std::to_string(rng.chance(0.1) ? 200 : rng.between(1, 30)));
        seen.insert(page.keys.begin(), page.keys.end());
        cursor = page.cursor;
      } while (cursor != 0);
      for (const std::string& key : stay) EXPECT_EQ(seen.count(key), 1u) << key;
    }
  }

  api::KeyspaceRef keyspace;
  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  testing::FakeAdmin admin{loop};
  testing::FakeKeys kv{loop};
  const api::SlotOwners* owners[2] = {nullptr, nullptr};
  std::vector<std::unique_ptr<Door>> doors;
  std::vector<std::shared_ptr<env::testing::FakeWire>> wires;
};

TEST_F(ScanTest, keys_that_stay_are_returned_in_a_hash_keyspace) { scan_while_keys_change(""); }

TEST_F(ScanTest, keys_that_stay_are_returned_in_another_hash_keyspace) {
  keyspace = {.id = KeyspaceId(9), .kind = api::KeyspaceKind::kHash};
  admin.keyspaces["other"] = keyspace;
  scan_while_keys_change("SELECT other");
}

TEST_F(ScanTest, keys_that_stay_are_returned_in_a_range_keyspace) {
  keyspace = {.id = KeyspaceId(8), .kind = api::KeyspaceKind::kRange};
  admin.keyspaces["ordered"] = keyspace;
  scan_while_keys_change("SELECT ordered");
}

TEST_F(ScanTest, a_few_keys_in_many_groups_are_one_page) {
  for (int i = 0; i < 5; ++i) add(std::to_string(i));
  for (uint16_t slot = 1000; slot < 16'000; slot = static_cast<uint16_t>(slot + 1000)) {
    kv.boundaries.insert(api::slot_start(slot));
  }
  const Page page = scan(0, 0);
  EXPECT_EQ(page.cursor, 0u);
  EXPECT_EQ(page.keys.size(), 5u);
}

TEST_F(ScanTest, a_page_without_keys_ends_after_some_requests) {
  for (uint16_t slot = 1; slot < 200; ++slot) kv.boundaries.insert(api::slot_start(slot));
  const Page page = scan(0, 0);
  EXPECT_NE(page.cursor, 0u);
  EXPECT_LT(kv.reads, 100u);
}

// Cursor 0 means that the scan is complete, so a page of a range keyspace cannot end before its first key.
TEST_F(ScanTest, a_range_keyspace_whose_first_groups_have_no_keys) {
  keyspace = {.id = KeyspaceId(8), .kind = api::KeyspaceKind::kRange};
  admin.keyspaces["ordered"] = keyspace;
  for (int i = 100; i < 300; ++i) kv.boundaries.insert(api::encoded_key(keyspace, std::to_string(i)));
  add("999");
  answer(0, "SELECT ordered");
  const Page page = scan(0, 0);
  EXPECT_EQ(page.cursor, 0u);
  EXPECT_EQ(page.keys, (std::vector<std::string>{"999"}));
}

TEST_F(ScanTest, mistakes) {
  for (const char* cursor : {"abc", "-1", "9007199254740992", "99999999999999999999"}) {
    EXPECT_EQ(answer(0, std::string("SCAN ") + cursor), "-ERR invalid cursor\r\n") << cursor;
  }
  kv.outcome = Status(ErrorCode::kUnavailable, "no leader");
  EXPECT_EQ(answer(0, "SCAN 0"), "-CLUSTERDOWN no leader\r\n");
}

TEST_F(ScanTest, in_cluster_mode_each_master_answers_for_its_own_slots) {
  const FirstHalfElsewhere upper(true);
  const FirstHalfElsewhere lower_half(false);
  owners[0] = &upper;
  owners[1] = &lower_half;
  for (int i = 0; i < 100; ++i) add("k" + std::to_string(i));
  std::multiset<std::string> scanned;
  std::multiset<std::string> listed;
  int64_t counted = 0;
  for (size_t node = 0; node < 2; ++node) {
    for (uint64_t cursor = 0;;) {
      const Page page = scan(node, cursor);
      scanned.insert(page.keys.begin(), page.keys.end());
      cursor = page.cursor;
      if (cursor == 0) break;
    }
    const std::vector<std::string> keys = bulks(answer(node, "KEYS *"));
    EXPECT_GT(keys.size(), 10u);
    listed.insert(keys.begin(), keys.end());
    const std::string size = answer(node, "DBSIZE");
    ASSERT_THAT(size, StartsWith(":"));
    counted += std::stoll(size.substr(1));
  }
  EXPECT_EQ(scanned.size(), 100u);
  EXPECT_EQ(std::set<std::string>(scanned.begin(), scanned.end()).size(), 100u);
  EXPECT_EQ(listed, scanned);
  EXPECT_EQ(counted, 100);
}

}  // namespace
}  // namespace flux::server::resp
