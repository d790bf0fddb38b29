#include "rpc/server.h"

#include <atomic>

#include "rpc/connection.h"

namespace flux::rpc {
namespace {

class ServerImpl final : public Server {
 public:
  ServerImpl(std::vector<PerLoop> loops, ServerOptions options) : options_(std::move(options)) {
    for (PerLoop& each : loops) {
      per_loop_[each.loop].methods = std::move(each.methods);
      per_loop_[each.loop].make_guard = std::move(each.make_guard);
    }
  }

  ~ServerImpl() override {
    for (auto& [loop, here] : per_loop_) {
      for (const auto& [id, connection] : std::exchange(here.connections, {})) connection->abandon();
    }
  }

  Status open(env::Network& network, const std::vector<env::Loop*>& loops) {
    FLUX_TRY(listener_, network.listen(loops, options_.listen, Connection::stream_options(),
                                       [this](env::Loop& loop, std::unique_ptr<env::Stream> stream) {
                                         accept(loop, std::move(stream));
                                       }));
    local_ = listener_->local();
    return {};
  }

  env::Address local() const override { return local_; }

  void drain(env::Task done) override {
    on_drained_ = std::move(done);
    busy_loops_ = per_loop_.size();
    for (auto& [loop, here] : per_loop_) {
      loop->post([this, &at_loop = here] {
        at_loop.draining = true;
        // A connection without calls may end at once, and then leaves the map.
        const auto connections = at_loop.connections;
        for (const auto& [id, connection] : connections) connection->drain();
        check_drained(at_loop);
      });
    }
  }

  void set_connections_max(size_t count) override { connections_max_ = count; }

  ServerStats stats() const override {
    ServerStats sum{.connections = connections_};
    for (const auto& [loop, here] : per_loop_) {
      sum.calls += here.stats.calls.value();
      sum.errors += here.stats.errors.value();
    }
    return sum;
  }

 private:
  struct Here {
    Methods methods;
    std::function<std::unique_ptr<Guard>(std::string address)> make_guard;
    LoopStats stats;
    std::map<uint64_t, boost::intrusive_ptr<Connection>> connections;
    uint64_t next_id = 1;
    bool draining = false;
    bool drained = false;
  };

  // The last loop without connections reports the end.
  void check_drained(Here& here) {
    if (!here.draining || !here.connections.empty() || std::exchange(here.drained, true)) return;
    if (--busy_loops_ == 0) on_drained_();
  }

  void accept(env::Loop& loop, std::unique_ptr<env::Stream> stream) {
    Here& here = per_loop_.at(&loop);
    if (connections_ >= connections_max_ || here.draining) return;  // this drops the stream and so closes it
    ++connections_;
    const uint64_t id = here.next_id++;
    std::unique_ptr<Guard> guard = here.make_guard ? here.make_guard(stream->peer_address()) : nullptr;
    const boost::intrusive_ptr<Connection> connection(new Connection(
        loop, here.methods, options_, here.stats, std::move(stream), std::move(guard), [this, &here, id] {
          here.connections.erase(id);
          --connections_;
          check_drained(here);
        }));
    here.connections.emplace(id, connection);
    connection->start();
  }

  const ServerOptions options_;
  std::map<env::Loop*, Here> per_loop_;  // has the same loops since the constructor
  std::atomic<size_t> connections_ = 0;
  std::atomic<size_t> connections_max_ = options_.connections_max;
  std::atomic<size_t> busy_loops_ = 0;  // while draining
  env::Task on_drained_;
  env::Address local_;
  std::unique_ptr<env::Listener> listener_;
};

}  // namespace

Result<std::unique_ptr<Server>> Server::open(env::Network& network, std::vector<PerLoop> loops, ServerOptions options) {
  std::vector<env::Loop*> all;
  for (const PerLoop& each : loops) all.push_back(each.loop);
  auto server = std::make_unique<ServerImpl>(std::move(loops), std::move(options));
  FLUX_RETURN_IF_ERROR(server->open(network, all));
  return std::unique_ptr<Server>(std::move(server));
}

}  // namespace flux::rpc
