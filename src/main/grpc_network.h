// The network over which a program calls gRPC servers: TCP, or TLS that offers HTTP/2 (ALPN "h2").
#pragma once

#include <memory>

#include "env/posix/posix_fs.h"
#include "env/posix/tcp_network.h"
#include "rpc/channel.h"
#include "tls/network.h"

namespace flux::main {

class GrpcNetwork {
 public:
  // Uses TLS if the options name authorities. kInvalidArgument names the setting whose file cannot be used.
  Status open(tls::ContextOptions options) {
    if (options.authorities.path.empty()) return {};
    FLUX_TRY(std::shared_ptr<tls::Context> context, tls::Context::load(fs_, std::move(options)));
    tls_ = std::make_unique<tls::Network>(tcp_, std::move(context),
                                          tls::NetworkOptions{.name = "client", .protocols = {"h2"}});
    return {};
  }

  rpc::Transport transport() {
    if (tls_ == nullptr) return {.network = &tcp_};
    return {.network = tls_.get(), .is_tls = true};
  }

 private:
  env::PosixFs fs_;
  env::TcpNetwork tcp_;
  std::unique_ptr<tls::Network> tls_;
};

}  // namespace flux::main
