#include "discovery/etcd_client.h"

#include <etcd/services.pb.h>
#include <fmt/core.h>

namespace flux::discovery {
namespace {

constexpr Micros kCallTimeout = Millis(2'000);

}  // namespace

EtcdClient::EtcdClient(env::Loop& loop, rpc::Transport transport, EtcdConfig config, OnFailure on_failure)
    : loop_(loop), transport_(transport), config_(std::move(config)), on_failure_(std::move(on_failure)) {
  FLUX_CHECK(!config_.endpoints.empty());
  use_next_endpoint();
}

void EtcdClient::start(rpc::ClientRequest request, OnMessage on_message) {
  if (config_.user.empty() || token_) return send(std::move(request), std::move(on_message));
  etcdpb::AuthenticateRequest login;
  login.set_name(config_.user);
  login.set_password(config_.password);
  const OnMessage logged_in = parsing<etcdpb::AuthenticateResponse>([this, request, on_message](const auto& response) {
    token_ = response.token();
    send(request, on_message);
  });
  call_ = channel_->call({.path = path_of("Auth/Authenticate"),
                          .message = login.SerializeAsString(),
                          .deadline = loop_.now() + kCallTimeout},
                         [this, logged_in](const rpc::CallEnd& end, std::string_view message) {
                           // Authentication is not enabled, as in an etcd that has lost its data.
                           if (end.status.code == rpc::Code::kFailedPrecondition) return logged_in("");
                           end.ok() ? logged_in(message) : fail(end.status.message);
                         });
}

void EtcdClient::send(rpc::ClientRequest request, OnMessage on_message) {
  // Without this, a member that is cut off from the others would keep a watch open and silent.
  request.metadata.emplace_back("hasleader", "true");
  if (token_ && !token_->empty()) request.metadata.emplace_back("token", *token_);
  if (request.stays_open) {
    call_ = channel_->stream(std::move(request), std::move(on_message), [this](const rpc::CallEnd& end) {
      fail(end.ok() ? "the stream has ended" : end.status.message);
    });
    return;
  }
  request.deadline = loop_.now() + kCallTimeout;
  call_ = channel_->call(std::move(request), [this, on_message](const rpc::CallEnd& end, std::string_view message) {
    end.ok() ? on_message(message) : fail(end.status.message);
  });
}

void EtcdClient::fail(std::string_view why) {
  const std::string text = fmt::format("etcd at {}: {}", channel_->address().to_string(), why);
  cancel();
  token_.reset();
  use_next_endpoint();
  on_failure_(text);
}

void EtcdClient::use_next_endpoint() {
  channel_.emplace(loop_, transport_, config_.endpoints[next_endpoint_++ % config_.endpoints.size()]);
}

}  // namespace flux::discovery
