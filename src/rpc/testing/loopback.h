// A real gRPC server on a fake network, for tests of clients. Every address leads to this server.
#pragma once

#include <algorithm>
#include <map>
#include <set>

#include "env/testing/fake_net.h"
#include "rpc/channel.h"
#include "rpc/server.h"

namespace flux::rpc::testing {

inline void send_text(Call& call, std::string_view text) {
  call.send(text.size(), [&](char* to) { std::copy(text.begin(), text.end(), to); });
}

inline void answer_text(Call& call, std::string_view text) {
  send_text(call, text);
  call.finish();
}

class Loopback final : public env::Network {
 public:
  void serve(Methods methods) {
    server = Server::open(*this, {{.loop = &loop, .methods = std::move(methods)}}, {}).value();
  }
  Transport transport() { return {.network = this}; }

  // Carries bytes in both directions, while this much time passes.
  void run(Micros time = {}) {
    constexpr Micros kStep = Millis(100);
    for (carry(); time > Micros(); time -= kStep) loop.advance(kStep), carry();
  }
  void hang_up() {
    const auto wires = network_.dialled;  // a client may dial again at once
    for (const auto& wire : wires) wire->hang_up();
  }

  Result<std::unique_ptr<env::Listener>> listen(const std::vector<env::Loop*>& loops, const env::Address& address,
                                                const env::StreamOptions& options, env::AcceptFn on_accept) override {
    return network_.listen(loops, address, options, std::move(on_accept));
  }
  void connect(env::Loop&, const env::Address& address, const env::StreamOptions& options, Micros timeout,
               env::ConnectFn done) override {
    ++connects[address.port];
    if (!closed_ports.contains(address.port)) return network_.connect(loop, address, options, timeout, std::move(done));
    loop.post([refuse = std::move(done)]() mutable { refuse(Status(ErrorCode::kNotFound, "refused")); });
  }

  env::testing::FakeLoop loop;
  std::unique_ptr<Server> server;
  std::set<uint16_t> closed_ports;
  std::map<uint16_t, int> connects;  // by port
  bool is_cut = false;               // no bytes get through

 private:
  static bool carry(env::testing::FakeWire& from, env::testing::FakeWire& to) {
    const std::string bytes = from.take();
    if (!bytes.empty()) to.give(bytes);
    if (from.closed() && !to.closed()) to.hang_up();
    return !bytes.empty();
  }
  void carry() {
    loop.settle();
    for (bool moved = !is_cut; std::exchange(moved, false);) {
      for (size_t i = 0; i < network_.dialled.size(); ++i) {
        if (i == accepted_.size()) accepted_.push_back(network_.dial());
        moved |= carry(*network_.dialled[i], *accepted_[i]);
        moved |= carry(*accepted_[i], *network_.dialled[i]);
      }
    }
  }

  env::testing::FakeNetwork network_;
  std::vector<std::shared_ptr<env::testing::FakeWire>> accepted_;
};

}  // namespace flux::rpc::testing
