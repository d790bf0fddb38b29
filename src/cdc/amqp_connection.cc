#include "cdc/amqp_connection.h"

#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>
#include <fmt/core.h>

#include <array>
#include <utility>

namespace flux::cdc {
namespace {

timeval timeval_of(Micros time) { return {.tv_sec = time.count() / 1'000'000, .tv_usec = time.count() % 1'000'000}; }

constexpr Micros kBrokerAnswerMax = Millis(10'000);

}  // namespace

AmqpConnection::AmqpConnection(Target target) : target_(std::move(target)) {}

Status AmqpConnection::lost(std::string_view why) const {
  return {ErrorCode::kUnavailable, fmt::format("{}: {}", target_.shown(), why)};
}

void AmqpConnection::close() {
  socket_.clear();
  if (state_ != nullptr) amqp_destroy_connection(state_);
  state_ = nullptr;
}

Status AmqpConnection::open_socket() {
  const bool is_secure = target_.scheme == "amqps";
  amqp_socket_t* const socket = is_secure ? amqp_ssl_socket_new(state_) : amqp_tcp_socket_new(state_);
  if (socket == nullptr) return lost("no memory for a socket");
  if (is_secure) {
    const std::string ca = target_.parameter("ca", "/etc/ssl/certs/ca-certificates.crt");
    if (amqp_ssl_socket_set_cacert(socket, ca.c_str()) != AMQP_STATUS_OK) {
      return Status(ErrorCode::kInvalidArgument, fmt::format("{} has no certificate that can be used", ca));
    }
  }
  timeval timeout = timeval_of(kBrokerAnswerMax);
  const int port = target_.port != 0 ? target_.port : is_secure ? 5671 : 5672;
  const int code = amqp_socket_open_noblock(socket, target_.host.c_str(), port, &timeout);
  if (code != AMQP_STATUS_OK) return lost(amqp_error_string2(code));
  return socket_.set(amqp_get_sockfd(state_));
}

Status AmqpConnection::connect() {
  close();
  state_ = amqp_new_connection();
  timeval timeout = timeval_of(kBrokerAnswerMax);
  amqp_set_handshake_timeout(state_, &timeout);
  amqp_set_rpc_timeout(state_, &timeout);
  FLUX_RETURN_IF_ERROR(open_socket());
  // Heartbeats would need a thread that sends them while there is nothing else to send.
  constexpr int kNoHeartbeat = 0;
  constexpr int kFrameBytes = 131'072;
  std::array<amqp_table_entry_t, 1> entries = {
      {{.key = amqp_text("connection_name"),
        .value = {.kind = AMQP_FIELD_KIND_UTF8, .value = {.bytes = amqp_text("fluxkv cdc")}}}}};
  const amqp_table_t properties = {.num_entries = entries.size(), .entries = entries.data()};
  const std::string vhost = target_.path.empty() ? "/" : target_.path;
  const std::string user = target_.user.empty() ? "guest" : target_.user;
  const std::string password = target_.password.empty() ? "guest" : target_.password;
  FLUX_RETURN_IF_ERROR(
      check(amqp_login_with_properties(state_, vhost.c_str(), 0, kFrameBytes, kNoHeartbeat, &properties,
                                       AMQP_SASL_METHOD_PLAIN, user.c_str(), password.c_str())));
  amqp_channel_open(state_, kChannel);
  return check_last();
}

Status AmqpConnection::check(const amqp_rpc_reply_t& reply) const {
  if (reply.reply_type == AMQP_RESPONSE_NORMAL) return {};
  if (reply.reply_type == AMQP_RESPONSE_LIBRARY_EXCEPTION) return lost(amqp_error_string2(reply.library_error));
  if (reply.reply_type != AMQP_RESPONSE_SERVER_EXCEPTION) return lost("the broker does not answer in AMQP");
  // The connection or the channel is closed, and the broker says why.
  std::string_view why = "the broker has refused this";
  if (reply.reply.id == AMQP_CONNECTION_CLOSE_METHOD) {
    why = amqp_view(static_cast<const amqp_connection_close_t*>(reply.reply.decoded)->reply_text);
  } else if (reply.reply.id == AMQP_CHANNEL_CLOSE_METHOD) {
    why = amqp_view(static_cast<const amqp_channel_close_t*>(reply.reply.decoded)->reply_text);
  }
  return {ErrorCode::kInvalidArgument, fmt::format("{}: {}", target_.shown(), why)};
}

Result<std::optional<amqp_method_t>> AmqpConnection::next_method(Micros wait) {
  amqp_maybe_release_buffers(state_);
  amqp_frame_t frame;
  timeval timeout = timeval_of(wait);
  const int code = amqp_simple_wait_frame_noblock(state_, &frame, &timeout);
  if (code == AMQP_STATUS_TIMEOUT) return std::optional<amqp_method_t>();
  if (code != AMQP_STATUS_OK) return lost(amqp_error_string2(code));
  if (frame.frame_type != AMQP_FRAME_METHOD) return std::optional<amqp_method_t>();
  const amqp_method_t method = frame.payload.method;
  if (method.id == AMQP_CONNECTION_CLOSE_METHOD || method.id == AMQP_CHANNEL_CLOSE_METHOD) {
    return check({.reply_type = AMQP_RESPONSE_SERVER_EXCEPTION, .reply = method, .library_error = 0});
  }
  return std::optional(method);
}

}  // namespace flux::cdc
