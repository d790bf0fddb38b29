#include "server/etcd/door.h"

#include "rpc/connection.h"
#include "rpc/server.h"
#include "server/etcd/json_connection.h"
#include "server/etcd/keeper.h"
#include "server/etcd/methods.h"
#include "server/etcd/shared_port.h"

namespace flux::server::etcd {
namespace {

// A slightly larger request than the limit gets etcd's error, and not that of gRPC.
constexpr size_t kMessageSlackBytes = 512_KiB;

class GrpcExchange final : public Exchange {
 public:
  GrpcExchange(rpc::CallPtr call, const ByteBudget* budget)
      : Exchange(caller_of(*call)), call_(std::move(call)), budget_(budget) {}

  bool is_open() const override { return call_->is_open(); }
  void begin(size_t size) override {
    // Each stream may keep one answer that its client does not read, and there may be many streams.
    const bool lacks_room = size > ByteShare::kSmallBytes && budget_ != nullptr && budget_->is_exceeded();
    lacks_room ? finish(errors::kTooManyAnswers) : call_->begin_message(size);
  }
  void append(std::string_view bytes) override { call_->append(bytes); }
  void flush() override { call_->flush(); }
  void end(rpc::CallStatus status) override { call_->finish(std::move(status)); }
  bool is_writable() const override { return call_->is_writable(); }
  void when_writable(env::Task task) override { call_->when_writable(std::move(task)); }

 private:
  static Caller caller_of(const rpc::Call& call) {
    Caller caller{.certified_name = call.peer_name(),
                  .wants_leader = call.metadata("hasleader") == "true",
                  .deadline = call.deadline()};
    caller.set_token(call.metadata("token").value_or(call.metadata("authorization").value_or("")));
    caller.set_address(call.peer_address());
    return caller;
  }

  const rpc::CallPtr call_;
  const ByteBudget* const budget_;
};

rpc::Methods grpc_methods(Context& context) {
  rpc::Methods methods;
  for (const Method& each : all_methods()) {
    const auto exchange_of = [&context, &each](rpc::CallPtr call) {
      const auto exchange = std::make_shared<GrpcExchange>(std::move(call), context.options.waiting_bytes);
      return count_call(context, *exchange, each), exchange;
    };
    rpc::Method& method = methods[std::string(each.path)];
    if (each.handle != nullptr) {
      method.take = [=, &context](const rpc::CallPtr& call, std::string_view request) {
        Call::start(context, exchange_of(call), request, each);
      };
    } else {
      method.receive = [=, &context](rpc::Call& call) { return each.receive(context, exchange_of(&call)); };
    }
  }
  return methods;
}

class EtcdDoor final : public Door {
 public:
  EtcdDoor(const std::vector<LoopServices>& services, DoorOptions options) : options_(std::move(options)) {
    for (const LoopServices& each : services) per_loop_.emplace_back(each, options_, facts_);
    Context& first = per_loop_.front().context;
    keeper_.emplace(first);
    first.loop.post(first.lifetime.guard([this] { keeper_->start(); }));
  }

  ~EtcdDoor() override {
    for (PerLoop& here : per_loop_) {
      here.context.lifetime.end();
      for (const auto& [id, connection] : here.connections) connection->abandon();
    }
  }

  Result<env::Address> serve(env::Network& network, const env::Address& address, bool has_tls) override {
    std::vector<rpc::Server::PerLoop> loops;
    for (PerLoop& here : per_loop_)
      loops.push_back({.loop = &here.context.loop, .methods = grpc_methods(here.context)});
    const Tuning& tuning = options_.tuning;
    const JsonPort json{.has_api = tuning.serves_json, .checks_hosts = !has_tls && !tuning.hosts.empty()};
    SharedPort& port =
        ports_.emplace_back(network, std::bind_front(&EtcdDoor::accept_json, this, json), options_.connections_max);
    FLUX_TRY(auto server, rpc::Server::open(port, std::move(loops),
                                            {.listen = address,
                                             .connections_max = options_.connections_max,
                                             .message_bytes_max = tuning.request_bytes_max + kMessageSlackBytes,
                                             .streams_max = static_cast<uint32_t>(tuning.streams_max),
                                             // The timers of clients are not exact.
                                             .ping_interval = tuning.ping_interval * 4 / 5,
                                             .checks_headers = false,
                                             .waiting_bytes = options_.waiting_bytes}));
    return grpc_.emplace_back(std::move(server))->local();
  }

  Status serve_pages(env::Network& network, const env::Address& address) override {
    FLUX_TRY(page_listeners_.emplace_back(),
             network.listen({&per_loop_.front().context.loop}, address, rpc::Connection::stream_options(),
                            std::bind_front(&EtcdDoor::accept_json, this, JsonPort())));
    return {};
  }

  api::StoreClients clients() const override {
    uint64_t connections = json_connections_;
    for (const auto& server : grpc_) connections += server->stats().connections;
    return {options_.keyspace, connections, facts_.watchers, per_loop_.front().context.is_full(), facts_.is_importing};
  }

  void drain(env::Task done) override {
    is_draining_ = true;
    drained_ = std::move(done), draining_ = grpc_.size();
    for (const auto& server : grpc_) {
      server->drain([this] {
        if (--draining_ == 0) drained_();
      });
    }
    for (PerLoop& here : per_loop_) here.context.loop.post([&here] { here.context.streams.end_all(); });
  }

 private:
  struct PerLoop {
    PerLoop(const LoopServices& services, const DoorOptions& options, Facts& facts)
        : context(services, options, facts, all_methods().size()) {}
    Context context;
    std::map<uint64_t, std::shared_ptr<JsonConnection>> connections;
    uint64_t next_id = 0;
  };

  void accept_json(JsonPort port, env::Loop& loop, std::unique_ptr<env::Stream> stream) {
    if (json_connections_ >= options_.connections_max || is_draining_)
      return;  // this drops the stream and so closes it
    ++json_connections_;
    PerLoop& here = *std::ranges::find(per_loop_, &loop, [](const PerLoop& each) { return &each.context.loop; });
    const uint64_t id = here.next_id++;
    here.connections[id] = JsonConnection::start(here.context, std::move(stream), port, [this, &here, id] {
      --json_connections_;
      here.connections.erase(id);
    });
  }

  const DoorOptions options_;
  Facts facts_;
  std::deque<PerLoop> per_loop_;
  std::optional<Keeper> keeper_;
  std::atomic<size_t> json_connections_ = 0;
  std::atomic<bool> is_draining_ = false;
  std::atomic<size_t> draining_ = 0;
  env::Task drained_;
  std::deque<SharedPort> ports_;
  std::vector<std::unique_ptr<rpc::Server>> grpc_;
  std::vector<std::unique_ptr<env::Listener>> page_listeners_;
};

}  // namespace

std::unique_ptr<Door> Door::open(const std::vector<LoopServices>& services, DoorOptions options) {
  return std::make_unique<EtcdDoor>(services, std::move(options));
}

}  // namespace flux::server::etcd
