// Goal: whatever etcd does, a registration comes back and a watcher loses no service.
#include <etcd/kv.pb.h>
#include <gtest/gtest.h>

#include "discovery/registration.h"
#include "discovery/service_watcher.h"
#include "rpc/testing/loopback.h"

namespace flux::discovery {
namespace {

// Plays an etcd that has one lease and one watch.
class DiscoveryTest : public ::testing::Test {
 protected:
  struct WatchReceiver final : rpc::Receiver {
    explicit WatchReceiver(etcdpb::WatchRequest& to) : request(to) {}
    void on_message(std::string_view message) override { request.ParseFromString(std::string(message)); }
    void on_end() override {}
    etcdpb::WatchRequest& request;
  };

  DiscoveryTest() {
    rpc::Methods methods;
    const auto add = [&](const std::string& name, const std::function<std::string(std::string)>& handler) {
      methods["/etcdserverpb." + name].take = [handler](const rpc::CallPtr& call, std::string_view request) {
        rpc::testing::answer_text(*call, handler(std::string(request)));
      };
    };
    add("Lease/LeaseGrant", [this](const auto&) { return lease = ++grants, lease_response(); });
    add("Lease/LeaseKeepAlive", [this](const auto&) { return lease_response(); });
    add("Lease/LeaseRevoke", [this](const auto&) { return keys.clear(), ""; });
    add("KV/Put", [this](const std::string& bytes) {
      etcdpb::PutRequest request;
      EXPECT_TRUE(request.ParseFromString(bytes) && request.lease() == lease && lease != 0);
      keys[request.key()] = request.value();
      return "";
    });
    add("KV/Range", [this](const auto&) {
      etcdpb::RangeResponse response;
      response.mutable_header()->set_revision(7);
      for (const auto& [key, value] : keys) {
        etcdpb::KeyValue& pair = *response.add_kvs();
        pair.set_key(key);
        pair.set_value(value);
      }
      return response.SerializeAsString();
    });
    methods["/etcdserverpb.Watch/Watch"].receive = [this](rpc::Call& call) {
      watch = &call;
      rpc::testing::send_text(call, "");
      return std::make_unique<WatchReceiver>(watched);
    };
    net.serve(std::move(methods));
  }

  std::string lease_response() const {
    etcdpb::LeaseResponse response;
    response.set_id(grants);
    response.set_ttl(lease != 0 ? 10 : 0);
    return response.SerializeAsString();
  }
  void send_deletion(const std::string& key) {
    etcdpb::WatchResponse response;
    response.add_events()->set_type(etcdpb::Event::DELETE);
    response.mutable_events(0)->mutable_kv()->set_key(key);
    rpc::testing::send_text(*watch, response.SerializeAsString());
    net.run();
  }
  ServiceWatcher make_watcher() {
    return {net.loop, net.transport(), config, [this](const Services& services) {
              seen.clear();
              for (const auto& [name, addresses] : services) {
                for (const env::Address& address : addresses) seen += name + std::to_string(address.port);
              }
            }};
  }

  rpc::testing::Loopback net;
  const EtcdConfig config{.endpoints = {{"etcd", 1}, {"etcd", 2}}};
  std::map<std::string, std::string> keys;
  int64_t lease = 0;
  int64_t grants = 0;
  etcdpb::WatchRequest watched;
  rpc::CallPtr watch;
  std::string seen;  // service and port of each instance
};

TEST_F(DiscoveryTest, a_registration_repairs_its_key_and_its_lease_until_it_stops) {
  net.closed_ports = {1};
  Registration registration(net.loop, net.transport(), config, {{"s", "i", "h:1"}});
  net.run(Millis(1'000));
  EXPECT_EQ(std::exchange(keys, {})["/services/s/i"], "h:1");
  net.run(Millis(33'000));
  EXPECT_TRUE(keys.size() == 1 && grants == 1);
  keys.clear();
  lease = 0;
  net.run(Millis(5'000));
  EXPECT_TRUE(keys.size() == 1 && grants == 2);
  bool stopped = false;
  registration.stop([&] { stopped = true; });
  net.run(Millis(60'000));
  EXPECT_TRUE(stopped && keys.empty());
}

TEST_F(DiscoveryTest, deletions_count_at_once_except_for_the_last_instance) {
  keys = {{"/services/a/1", "h:1"},
          {"/services/a/2", R"({"Addr":"h:2"})"},
          {"/services/a/3", "h:2"},
          {"/services/b/1", R"({"address":"h:3"})"},
          {"/services/c/1", R"({"Addr":1})"},
          {"/services/c/2", "{"},
          {"/services/c/3", "h\n:1"},
          {"/services/d", "h:1"},
          {"/services//1", "h:1"}};
  const ServiceWatcher watcher = make_watcher();
  net.run();
  EXPECT_EQ(seen, "a1a2b3");
  EXPECT_EQ(watched.create_request().start_revision(), 8);
  send_deletion("/services/a/1");
  send_deletion("/services/b/1");
  EXPECT_EQ(seen, "a2b3");
}

TEST_F(DiscoveryTest, after_a_compaction_missing_keys_count_for_a_while) {
  keys = {{"/services/a/1", "h:1"}};
  const ServiceWatcher watcher = make_watcher();
  net.run();
  keys = {{"/services/a/2", "h:2"}};
  etcdpb::WatchResponse compacted;
  compacted.set_compact_revision(9);
  rpc::testing::send_text(*watch, compacted.SerializeAsString());
  net.run(Millis(1'000));
  EXPECT_EQ(seen, "a1a2");
  net.run(Millis(15'000));
  EXPECT_EQ(seen, "a2");
}

TEST_F(DiscoveryTest, an_etcd_that_vanishes_and_returns_empty_changes_nothing) {
  keys = {{"/services/a/1", "h:1"}, {"/services/a/2", "h:2"}};
  const ServiceWatcher watcher = make_watcher();
  net.run();
  net.is_cut = true;
  net.run(Millis(60'000));
  EXPECT_TRUE(watcher.age() > Millis(40'000));
  keys.clear();
  net.is_cut = false;
  net.run(Millis(60'000));
  EXPECT_TRUE(watcher.age() == Micros());
  EXPECT_EQ(seen, "a1a2");
}

}  // namespace
}  // namespace flux::discovery
