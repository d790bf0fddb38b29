// One port for HTTP/2 and HTTP/1.1, told apart by the first bytes. To the gRPC server it is a network whose listener
// accepts only the former.
#pragma once

#include <atomic>
#include <map>

#include "env/net.h"

namespace flux::server::etcd {

class SharedPort final : public env::Network {
 public:
  // `inner` must outlive the port. `on_other` gets the streams that are not HTTP/2, as an env::AcceptFn does.
  SharedPort(env::Network& inner, env::AcceptFn on_other, size_t undecided_max);
  // REQUIRES: the loops have stopped.
  ~SharedPort() override;

  // Call it once.
  Result<std::unique_ptr<env::Listener>> listen(const std::vector<env::Loop*>& loops, const env::Address& address,
                                                const env::StreamOptions& options, env::AcceptFn on_accept) override;
  void connect(env::Loop& loop, const env::Address& address, const env::StreamOptions& options, Micros timeout,
               env::ConnectFn done) override {
    inner_.connect(loop, address, options, timeout, std::move(done));
  }

 private:
  class Undecided;
  struct PerLoop {
    std::map<uint64_t, std::unique_ptr<Undecided>> streams;
    uint64_t next_id = 0;
  };

  env::Network& inner_;
  env::AcceptFn on_http2_;
  const env::AcceptFn on_other_;
  const size_t undecided_max_;
  std::atomic<size_t> undecided_ = 0;
  std::map<env::Loop*, PerLoop> per_loop_;  // has the same loops since listen()
};

}  // namespace flux::server::etcd
