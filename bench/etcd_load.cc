// etcd_load: the loads on etcd's API that grpc_load lacks. One thread, closed loop; it prints JSON.
#include <etcd/kv.pb.h>
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <deque>

#include "base/codec.h"
#include "base/histogram.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/tcp_network.h"
#include "rpc/channel.h"

namespace flux::bench {
namespace {

struct EtcdLoadOptions {
  std::string load = "txn";
  std::string endpoint = "127.0.0.1:2379";
  size_t connections = 16;
  size_t requests = 256;
  size_t watchers = 0;
  size_t stalled = 0;
  size_t value_size = 2'048;
  double seconds = 5;
};

// Counts the fields with a number. Parsing would cost the driver more than the answer costs a server.
uint64_t count_fields(std::string_view message, uint64_t field) {
  uint64_t count = 0;
  for (Decoder fields(message); fields.remaining() > 0;) {
    const uint64_t tag = fields.varint();
    (tag & 7) == 2 ? void(fields.bytes()) : void(fields.varint());
    count += tag >> 3 == field ? 1 : 0;
  }
  return count;
}

class EtcdDriver {
 public:
  EtcdDriver(const EtcdLoadOptions& options, const env::Address& address)
      : options_(options), value_(options.value_size, 'v'), calls_(options.requests), revisions_(options.requests) {
    // Writers have connections of their own, so that their answers do not wait behind events.
    for (size_t i = 0; i < 2 * options.connections; ++i)
      channels_.emplace_back(loop_, rpc::Transport{&network_}, address);
  }

  boost::json::object run() {
    loop_.post([this] {
      for (size_t i = 0; i < options_.watchers; ++i) watch(i);
      if (options_.watchers == 0) start();
    });
    loop_.run();
    const double seconds = std::chrono::duration<double>(loop_.precise_now() - began_).count();
    watches_.clear(), calls_.clear(), channels_.clear();
    return {{"ops_per_second", static_cast<double>(answers_) / seconds},
            {"events_per_second", static_cast<double>(events_) / seconds},
            {"p50_us", latency_.quantile(0.5)},
            {"p99_us", latency_.quantile(0.99)},
            {"errors", error_.empty() ? 0 : 1},
            {"first_error", error_}};
  }

 private:
  std::string key_of(size_t number) const { return fmt::format("/{}/{}/{}", options_.load, ::getpid(), number); }
  void fail(std::string why) { error_ = std::move(why), loop_.stop(); }

  void start() {
    began_ = loop_.precise_now();
    loop_.call_at(began_ + Micros(static_cast<int64_t>(options_.seconds * 1e6)), [this] { loop_.stop(); });
    for (size_t i = 0; i < options_.requests; ++i) send(i);
  }

  // Each watcher has a stream of its own, as in Kubernetes.
  void watch(size_t number) {
    etcdpb::WatchRequest request;
    request.mutable_create_request()->set_key(key_of(0));
    const auto on_message = [this, number](std::string_view message) {
      const uint64_t events = count_fields(message, 11);
      events_ += events;
      if (events > 0 && options_.load == "event") note_time(), send(0);
      if (count_fields(message, 3) == 0) return;
      if (number < options_.stalled) watches_[number]->pause();
      if (++created_ == options_.watchers) start();
    };
    watches_.push_back(channels_[number % options_.connections].stream(
        {.path = "/etcdserverpb.Watch/Watch", .message = request.SerializeAsString(), .stays_open = true}, on_message,
        [this](const rpc::CallEnd& end) { fail("a watch has ended: " + end.status.message); }));
  }

  rpc::ClientRequest request_of(size_t slot) const {
    if (options_.load == "page") {
      etcdpb::RangeRequest range;
      range.set_key("key:"), range.set_range_end("key;"), range.set_limit(500);
      return {.path = "/etcdserverpb.KV/Range", .message = range.SerializeAsString()};
    }
    etcdpb::TxnRequest txn;
    etcdpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(key_of(options_.load == "txn" ? slot : 0)), put.set_value(value_);
    if (options_.load != "txn") return {.path = "/etcdserverpb.KV/Put", .message = put.SerializeAsString()};
    etcdpb::Compare& compare = *txn.add_compare();
    compare.set_key(put.key()), compare.set_target(etcdpb::Compare::MOD), compare.set_mod_revision(revisions_[slot]);
    txn.add_failure()->mutable_request_range()->set_key(put.key());
    return {.path = "/etcdserverpb.KV/Txn", .message = txn.SerializeAsString()};
  }

  void send(size_t slot) {
    sent_ = loop_.precise_now();
    rpc::Channel& channel = channels_[options_.connections + slot % options_.connections];
    calls_[slot] = channel.call(request_of(slot), [this, slot](const rpc::CallEnd& end, std::string_view message) {
      if (!end.ok()) return fail(end.status.message);
      if (options_.load == "page" && count_fields(message, 2) != 500) return fail("a page lacks keys");
      if (etcdpb::TxnResponse response; options_.load == "txn") {
        if (!response.ParseFromArray(message.data(), static_cast<int>(message.size())) || !response.succeeded())
          return fail("a transaction has failed");
        revisions_[slot] = response.header().revision();
      }
      ++answers_;
      if (options_.load != "event") send(slot);
    });
  }

  void note_time() { latency_.record(static_cast<uint64_t>((loop_.precise_now() - sent_).count())); }

  const EtcdLoadOptions& options_;
  const std::string value_;
  env::EpollLoop loop_;
  env::TcpNetwork network_;
  std::deque<rpc::Channel> channels_;
  std::vector<std::unique_ptr<rpc::ClientCall>> calls_;
  std::vector<std::unique_ptr<rpc::ClientCall>> watches_;
  std::vector<int64_t> revisions_;
  size_t created_ = 0;
  MonoTime began_;
  MonoTime sent_;
  uint64_t answers_ = 0;
  uint64_t events_ = 0;
  Histogram latency_;
  std::string error_;
};

int run_etcd_load(int argc, char** argv) {
  EtcdLoadOptions options;
  CLI::App app{"etcd_load: load an etcd or FluxKV's door for it; prints JSON"};
  app.add_option("--load", options.load,
                 "txn: Kubernetes' update; page: 500 keys of grpc_load with their count; put: of the watched key; "
                 "event: the next put follows the event of the last")
      ->check(CLI::IsMember({"txn", "page", "put", "event"}));
  app.add_option("--endpoint", options.endpoint, "HOST:PORT");
  app.add_option("--connections", options.connections, "Connections for requests, and as many for watchers")
      ->check(CLI::PositiveNumber);
  app.add_option("--requests", options.requests, "Requests under way")->check(CLI::PositiveNumber);
  app.add_option("--watchers", options.watchers, "Watchers of the key");
  app.add_option("--stalled", options.stalled, "So many of them never read");
  app.add_option("--value-size", options.value_size, "Bytes of a value");
  app.add_option("--seconds", options.seconds, "How long to measure");
  CLI11_PARSE(app, argc, argv);
  const Result<env::Address> address = env::Address::parse(options.endpoint);
  if (!address.ok()) return fmt::print(stderr, "etcd_load: {}\n", address.status().message()), 2;
  fmt::print("{}\n", serialize(EtcdDriver(options, *address).run()));
  return 0;
}

}  // namespace
}  // namespace flux::bench

int main(int argc, char** argv) { return flux::bench::run_etcd_load(argc, argv); }
